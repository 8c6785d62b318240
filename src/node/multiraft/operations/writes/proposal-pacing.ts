/**
 * Adaptive batching of log entries. The proposals of one turn form a round: they share one message to each peer and one
 * sync on each node, which cost far more than a write. Plain requests trickle in one by one, so without pacing
 * each round would carry a few writes. While many writes arrive and the node competes for a core, a round therefore
 * waits until it is large, or until twice the usual commit time has passed since the last one.
 *
 * Writes from other processes arrive in batches. While all writes come from the node's router, nothing has batched
 * them, so rounds grow larger. Such a round also ends once it has most of the writes that were recently in flight,
 * because callers that await their responses send no more.
 *
 * A node with a core of its own never waits: it would only add latency, and once that core is saturated, the rounds grow
 * by themselves.
 */
import type { Clock, Timer } from '../../../../base/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';

export type CpuState = { readonly isContended: boolean };

type PacingThresholds = {
  /** A round waits only if it and the previous one have this many writes together. */
  readonly minWritesToWait: number;
  /** A round of this weight gains little by growing. A write weighs 1, plus 1 for each whole KiB of its value. */
  readonly fullRoundWeight: number;
};

const batchedThresholds: PacingThresholds = { minWritesToWait: 16, fullRoundWeight: 48 };
const localThresholds: PacingThresholds = { minWritesToWait: 8, fullRoundWeight: 256 };
/** A round of local writes ends with this share of `peakInFlight`. */
const releaseShareOfPeak = 2 / 3;
/** The number of rounds, from that of a write from another process on, to which `batchedThresholds` applies. */
const roundsAfterRemoteWrite = 4;
const bytesPerWeight = 1024;
/** The interval between rounds, as a multiple of the commit time. */
const intervalFactor = 2;
const maxIntervalMs = 15;
/** After this time without a round, the writes of the last one no longer indicate a load. */
const idleAfterMs = 100;
/** Timers are no more precise than this. */
const minWaitMs = 1;
/** The weight of a new sample in the moving average of the commit time. */
const smoothingFactor = 1 / 16;

export class ProposalPacing {
  /** `released`: the round is proposed at the next opportunity. `proposed`: it ends with this turn. */
  private state: 'gathering' | 'released' | 'proposed' = 'gathering';
  private roundWrites = 0;
  private roundWeight = 0;
  private lastRoundWrites = 0;
  private batchedRoundsLeft = 0;
  /** The node's writes in flight when the latest local write arrived, and their maximum since the last round. */
  private inFlight = 0;
  private peakInFlight = 0;
  private lastRoundMs = Number.NEGATIVE_INFINITY;
  private averageCommitMs = 0;
  private timer: Timer | undefined;
  private readonly waitingGroups = new Set<RaftGroup>();

  constructor(
    private readonly clock: Pick<Clock, 'after' | 'nowMs'>,
    private readonly groups: Pick<RaftGroups, 'markForTurn'>,
    private readonly cpu: CpuState | undefined,
  ) {}

  /** Whether a round would wait under the current load. */
  get isActive(): boolean {
    if (this.roundWrites + this.lastRoundWrites < this.thresholds.minWritesToWait || this.cpu === undefined)
      return false;
    return this.clock.nowMs() - this.lastRoundMs < idleAfterMs && this.cpu.isContended;
  }

  private get thresholds(): PacingThresholds {
    return this.batchedRoundsLeft > 0 ? batchedThresholds : localThresholds;
  }

  /** Records a write from another process. */
  recordRemoteWrite(valueBytes: number): void {
    this.batchedRoundsLeft = roundsAfterRemoteWrite;
    this.addWrite(valueBytes, false);
  }

  /** Records a write from the node's router. `inFlight` counts the node's unanswered writes, with this one. */
  recordLocalWrite(valueBytes: number, inFlight: number): void {
    this.inFlight = inFlight;
    this.peakInFlight = Math.max(this.peakInFlight, inFlight);
    this.addWrite(
      valueBytes,
      this.thresholds === localThresholds && this.roundWrites + 1 >= releaseShareOfPeak * this.peakInFlight,
    );
  }

  private addWrite(valueBytes: number, isRoundComplete: boolean): void {
    this.roundWrites++;
    this.roundWeight += 1 + Math.floor(valueBytes / bytesPerWeight);
    if ((isRoundComplete || this.roundWeight >= this.thresholds.fullRoundWeight) && this.state === 'gathering')
      this.release();
  }

  /** Records the time from a proposal to its commit. */
  recordCommit(durationMs: number): void {
    this.averageCommitMs += (durationMs - this.averageCommitMs) * smoothingFactor;
  }

  /** Whether the group may propose its writes in this turn. If not, it is marked when it may. */
  admitsProposal(group: RaftGroup): boolean {
    if (this.state === 'gathering' && (this.timer !== undefined || this.beginWaiting())) {
      this.waitingGroups.add(group);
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
    this.lastRoundWrites = this.roundWrites;
    this.roundWrites = 0;
    this.roundWeight = 0;
    this.peakInFlight = this.inFlight;
    if (this.batchedRoundsLeft > 0) this.batchedRoundsLeft--;
  }

  /** Returns false if the round need not wait. */
  private beginWaiting(): boolean {
    if (!this.isActive) return false;
    const intervalMs = Math.min(intervalFactor * this.averageCommitMs, maxIntervalMs);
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
    if (this.waitingGroups.size === 0) return;
    for (const group of this.waitingGroups) this.groups.markForTurn(group);
    this.waitingGroups.clear();
  }
}
