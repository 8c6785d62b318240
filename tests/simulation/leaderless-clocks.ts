/**
 * Clock faults and time checks for runs with leaderless buckets. While only one node has ever had a wrong wall clock,
 * writes must be stamped with the true time and nothing may expire early, whichever node that is.
 */
import { toleranceMs } from '../../src/node/leaderless/nodes/cluster-time.js';
import { Violation } from './checks.js';
import { timeOf } from './leaderless-buckets.js';
import { type Deed, describe } from './leaderless-ledger.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

const errorsMs = [8000, 50_000, 3_600_000, 2 * 365 * 86_400_000];
/** Every run has faults for at least this long, and sets all clocks right when they end. */
const faultyMs = 1900;
/** The maximum drift of a simulated monotonic clock, as a fraction. */
const maxDrift = 0.1;

export class LeaderlessClocks {
  private readonly wrong = new Set<SimNode>();
  private readonly drifted = new Set<SimNode>();
  /** The true wall time at the world's time 0. */
  private originMs = 0;
  private latestSeenMs = 0;

  constructor(
    private readonly world: World,
    private readonly nodes: () => readonly SimNode[],
  ) {}

  start(): void {
    const { world } = this;
    const leftMs = faultyMs - world.nowMs;
    if (leftMs <= 0 || world.pick([true, false, false])) return;
    const { clockFault } = world.pick(this.nodes());
    const errorMs = world.pick(errorsMs) * world.pick([1, -1]);
    const jumpsAtMs = world.pick([0, world.between(0, leftMs)]);
    world.at(jumpsAtMs, () => {
      clockFault.wallOffsetMs += errorMs;
    });
    if (world.pick([true, true, false])) return;
    world.at(world.between(jumpsAtMs, leftMs), () => {
      clockFault.wallOffsetMs -= errorMs;
    });
  }

  /** Call after every event of the node. */
  observe(node: SimNode): void {
    const { life, host, clockFault } = node;
    if (life === undefined) return;
    const wallMs = life.clock.wallMs();
    if (Math.abs(clockFault.wallOffsetMs) >= 1) this.wrong.add(node);
    else this.originMs = wallMs - this.world.nowMs;
    if (clockFault.rate !== 1) this.drifted.add(node);
    this.latestSeenMs = Math.max(this.latestSeenMs, wallMs, (host && timeOf(host).wallMs()) ?? 0);
  }

  private get trueMs(): number {
    return this.originMs + this.world.nowMs;
  }

  private get slackMs(): number {
    return 2 * toleranceMs + (this.drifted.size > 0 ? maxDrift * this.world.nowMs : 0);
  }

  /** A value that expires before this time may be hidden from a read. */
  get hiddenUpToMs(): number {
    return this.latestSeenMs;
  }

  /** A value that expires before this time may have been removed. */
  get removedUpToMs(): number {
    return this.wrong.size > 1 ? this.latestSeenMs : Math.min(this.latestSeenMs, this.trueMs + this.slackMs);
  }

  /** The times of all nodes, which agree again soon after the faults end. */
  get timesMs(): readonly number[] {
    return this.nodes().flatMap(({ host }) => (host && timeOf(host).wallMs()) ?? []);
  }

  get areRight(): boolean {
    return this.timesMs.every((wallMs) => Math.abs(wallMs - this.trueMs) < 2);
  }

  /** Reads seldom show an early removal, because most values are overwritten or expire before the clocks agree again. */
  judgeExpiry(expiresAtMs: number): void {
    const earlyMs = Math.round(expiresAtMs - this.trueMs);
    if (this.wrong.size > 1 || this.originMs === 0 || earlyMs <= this.slackMs) return;
    this.world.fail(new Violation('time', `${this.world.running} removes a value ${earlyMs} ms before it expires`));
  }

  judgeWrite(deed: Deed): void {
    const host = this.nodes().find(({ id }) => id === deed.node)?.host;
    if (this.wrong.size > 1 || host === undefined || !timeOf(host).isConfirmed) return;
    const errorMs = Math.round(deed.wallMs - this.trueMs);
    if (this.originMs === 0 || Math.abs(errorMs) <= this.slackMs) return;
    throw new Violation('time', `${describe(deed)} is stamped ${errorMs} ms from the true time`);
  }
}
