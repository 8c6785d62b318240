/**
 * Adaptive batching of log entries. The proposals of one turn form a round: they share one message to each peer and one
 * sync on each node, which cost far more than a write. Plain requests trickle in through all nodes, so without pacing
 * each round would carry a few writes. While many writes arrive and the node competes for a core, a round therefore
 * waits until it is large, or until twice the usual commit time has passed since the last one.
 *
 * A node with a core of its own never waits: it would only add latency, and once that core is saturated, the rounds grow
 * by themselves.
 */
import type { Clock, Timer } from '../../../base/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';

export type CpuState = { readonly isContended: boolean };

/** A round waits only if it and the previous one have this many writes together. */
const manyWrites = 16;
/** A round of this weight gains little by growing. A write weighs 1, plus 1 for each whole KiB of its value. */
const fullWeight = 48;
const bytesPerWeight = 1024;
/** The interval between rounds, as a multiple of the commit time. */
const intervalFactor = 2;
const maxIntervalMs = 15;
/** After this time without a round, the writes of the last one no longer indicate a load. */
const idleMs = 100;
/** Timers are no more precise than this. */
const minWaitMs = 1;
/** The weight of a new sample in the moving average of the commit time. */
const newestWeight = 1 / 16;

export class ProposalPacing {
  /** `released`: the round is proposed at the next opportunity. `proposed`: it ends with this turn. */
  private state: 'gathering' | 'released' | 'proposed' = 'gathering';
  private writes = 0;
  private weight = 0;
  private lastWrites = 0;
  private lastRoundMs = Number.NEGATIVE_INFINITY;
  private commitMs = 0;
  private timer: Timer | undefined;
  private readonly waiting = new Set<Group>();

  constructor(
    private readonly clock: Pick<Clock, 'after' | 'nowMs'>,
    private readonly groups: Pick<RaftGroups, 'mark'>,
    private readonly cpu: CpuState | undefined,
  ) {}

  /** Whether a round would wait under the current load. */
  get isActive(): boolean {
    if (this.writes + this.lastWrites < manyWrites || this.cpu === undefined) return false;
    return this.clock.nowMs() - this.lastRoundMs < idleMs && this.cpu.isContended;
  }

  noteWrite(valueBytes: number): void {
    this.writes++;
    this.weight += 1 + Math.floor(valueBytes / bytesPerWeight);
    if (this.weight >= fullWeight && this.state === 'gathering') this.release();
  }

  /** Records the time from a proposal to its commit. */
  noteCommit(tookMs: number): void {
    this.commitMs += (tookMs - this.commitMs) * newestWeight;
  }

  /** Whether the group may propose its writes in this turn. If not, it is marked when it may. */
  admits(group: Group): boolean {
    if (this.state === 'gathering' && (this.timer !== undefined || this.beginWaiting())) {
      this.waiting.add(group);
      return false;
    }
    this.state = 'proposed';
    return true;
  }

  /** Called at the end of every turn. */
  endTurn(nowMs: number): void {
    if (this.state !== 'proposed') return;
    this.state = 'gathering';
    this.lastRoundMs = nowMs;
    this.lastWrites = this.writes;
    this.writes = 0;
    this.weight = 0;
  }

  /** Returns false if the round need not wait. */
  private beginWaiting(): boolean {
    if (!this.isActive) return false;
    const intervalMs = Math.min(intervalFactor * this.commitMs, maxIntervalMs);
    // The age is negative if the clock jumped back.
    const waitMs = intervalMs - Math.abs(this.clock.nowMs() - this.lastRoundMs);
    if (waitMs < minWaitMs) return false;
    this.timer = this.clock.after(waitMs, () => this.release());
    return true;
  }

  private release(): void {
    this.state = 'released';
    this.timer?.cancel();
    this.timer = undefined;
    for (const group of this.waiting) this.groups.mark(group);
    this.waiting.clear();
  }
}
