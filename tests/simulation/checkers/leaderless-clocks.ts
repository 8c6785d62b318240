/**
 * Clock faults and time checks for runs with leaderless buckets. While only one node has ever had a wrong wall clock,
 * writes must be stamped with the true time and nothing may expire early, whichever node that is.
 */
import { clockToleranceMs } from '../../../src/node/leaderless/nodes/cluster-time.js';
import { clusterTimeOf } from '../workloads/leaderless-buckets.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimWorld } from '../world/world.js';
import { describeWrite, type RecordedWrite } from './leaderless-ledger.js';
import { Violation } from './raft-checks.js';

const clockErrorsMs = [8000, 50_000, 3_600_000, 2 * 365 * 86_400_000];
/** Every run has faults for at least this long, and sets all clocks right when they end. */
const minFaultPhaseMs = 1900;
/** The maximum drift of a simulated monotonic clock, as a fraction. */
const maxDrift = 0.1;

export class LeaderlessClocks {
  private readonly skewedNodes = new Set<SimNode>();
  private readonly driftedNodes = new Set<SimNode>();
  /** The true wall time at the world's time 0. */
  private originMs = 0;
  private latestSeenMs = 0;

  constructor(
    private readonly world: SimWorld,
    private readonly nodes: () => readonly SimNode[],
  ) {}

  start(): void {
    const { world } = this;
    const remainingMs = minFaultPhaseMs - world.nowMs;
    if (remainingMs <= 0 || world.pick([true, false, false])) return;
    const { clockFault } = world.pick(this.nodes());
    const errorMs = world.pick(clockErrorsMs) * world.pick([1, -1]);
    const jumpsAtMs = world.pick([0, world.between(0, remainingMs)]);
    world.schedule(jumpsAtMs, () => {
      clockFault.wallOffsetMs += errorMs;
    });
    if (world.pick([true, true, false])) return;
    world.schedule(world.between(jumpsAtMs, remainingMs), () => {
      clockFault.wallOffsetMs -= errorMs;
    });
  }

  /** Call after every event of the node. */
  observe(node: SimNode): void {
    const { process, host, clockFault } = node;
    if (process === undefined) return;
    const wallMs = process.clock.wallMs();
    if (Math.abs(clockFault.wallOffsetMs) >= 1) this.skewedNodes.add(node);
    else this.originMs = wallMs - this.world.nowMs;
    if (clockFault.rate !== 1) this.driftedNodes.add(node);
    this.latestSeenMs = Math.max(this.latestSeenMs, wallMs, (host && clusterTimeOf(host).wallMs()) ?? 0);
  }

  private get trueTimeMs(): number {
    return this.originMs + this.world.nowMs;
  }

  private get slackMs(): number {
    return 2 * clockToleranceMs + (this.driftedNodes.size > 0 ? maxDrift * this.world.nowMs : 0);
  }

  /** A value that expires before this time may be hidden from a read. */
  get hiddenUpToMs(): number {
    return this.latestSeenMs;
  }

  /** A value that expires before this time may have been removed. */
  get removedUpToMs(): number {
    return this.skewedNodes.size > 1 ? this.latestSeenMs : Math.min(this.latestSeenMs, this.trueTimeMs + this.slackMs);
  }

  /** The times of all nodes, which agree again soon after the faults end. */
  get nodeTimesMs(): readonly number[] {
    return this.nodes().flatMap(({ host }) => (host && clusterTimeOf(host).wallMs()) ?? []);
  }

  get areAllCorrect(): boolean {
    return this.nodeTimesMs.every((wallMs) => Math.abs(wallMs - this.trueTimeMs) < 2);
  }

  /** Reads seldom show an early removal, because most values are overwritten or expire before the clocks agree again. */
  checkExpiry(expiresAtMs: number): void {
    const earlyMs = Math.round(expiresAtMs - this.trueTimeMs);
    if (this.skewedNodes.size > 1 || this.originMs === 0 || earlyMs <= this.slackMs) return;
    this.world.fail(
      new Violation('time', `${this.world.currentProcess} removes a value ${earlyMs} ms before it expires`),
    );
  }

  checkWrite(write: RecordedWrite): void {
    const host = this.nodes().find(({ id }) => id === write.node)?.host;
    if (this.skewedNodes.size > 1 || host === undefined || !clusterTimeOf(host).isConfirmed) return;
    const errorMs = Math.round(write.wallMs - this.trueTimeMs);
    if (this.originMs === 0 || Math.abs(errorMs) <= this.slackMs) return;
    throw new Violation('time', `${describeWrite(write)} is stamped ${errorMs} ms from the true time`);
  }
}
