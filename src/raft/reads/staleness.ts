/**
 * Bounds the staleness of a follower's data using only the follower's own clock. It trusts neither the leader's clock
 * nor the network delay.
 *
 * A heartbeat names the latest round for which the leader has this follower's response. The new round therefore began
 * after that response was sent, at a time that the follower knows. When the leader later reports that a majority
 * acknowledged the new round, it was still leader when the round began, and no replica had a higher commit index
 * (thesis §6.4). A follower that has applied that index has data that was current at that time.
 *
 * Invariants:
 * 1. `sentResponses`, `rounds` and `confirmedRounds` ascend in every field.
 * 2. No information from another term is used.
 */

/** A heartbeat round that began after `sinceMs`, and the leader's commit index at its start. */
type TimedRound = { readonly round: number; readonly sinceMs: number; readonly commitIndex: number };
type SentResponse = { readonly round: number; readonly sentMs: number };

/** The staleness information in a heartbeat. 0 means unknown. */
export type StalenessInfo = {
  readonly round: number;
  /** The latest round for which the leader has this replica's response. */
  readonly answeredRound: number;
  /** The latest round that a majority has acknowledged. */
  readonly confirmedRound: number;
  /** The leader's commit index, sent once it has committed an entry of its term. */
  readonly leaderCommitIndex: number;
};

const maxKeptRounds = 64;
/** After a staleness query, the replica expects further ones for this long. */
const queryWindowMs = 1000;

/** Removes leading elements while `isOld` holds. */
function dropWhile<Item>(list: Item[], isOld: (item: Item) => boolean): void {
  let count = 0;
  while (count < list.length && isOld(list[count] as Item)) count++;
  if (count > 0) list.splice(0, count);
}

export class StalenessTracker {
  private term = 0;
  private sentResponses: SentResponse[] = [];
  private rounds: TimedRound[] = [];
  /** Confirmed rounds whose commit index is not known to be applied yet, and the last one that is. */
  private confirmedRounds: TimedRound[] = [];
  /** The time of the last staleness query. */
  private lastQueryMs = Number.NEGATIVE_INFINITY;

  /** Discards everything, because the clock jumped or a new term began. */
  reset(term: number): void {
    this.term = term;
    this.sentResponses = [];
    this.rounds = [];
    this.confirmedRounds = [];
  }

  /**
   * Records a heartbeat with staleness information, whose response is sent at `nowMs`. Later queries never ask about an
   * index below `appliedIndex`.
   */
  onHeartbeat(term: number, stalenessInfo: StalenessInfo, nowMs: number, appliedIndex: number): void {
    const { round, answeredRound, confirmedRound, leaderCommitIndex } = stalenessInfo;
    if (term !== this.term) this.reset(term);
    // A response to an earlier round was sent earlier, so its time is a valid but looser bound.
    const ackedResponse = this.sentResponses.findLast((response) => response.round <= answeredRound);
    const isNewRound = round > (this.rounds.at(-1)?.round ?? 0);
    if (ackedResponse !== undefined && isNewRound) {
      this.rounds.push({ round, sinceMs: ackedResponse.sentMs, commitIndex: leaderCommitIndex });
    }
    if (ackedResponse !== undefined) dropWhile(this.sentResponses, (response) => response.round < ackedResponse.round);
    // For a duplicated round only the first response counts, since that may be the one the leader received.
    if (round > (this.sentResponses.at(-1)?.round ?? 0)) this.sentResponses.push({ round, sentMs: nowMs });
    if (this.sentResponses.length > maxKeptRounds) this.sentResponses.shift();
    const newestConfirmed = this.rounds.findLast((timedRound) => timedRound.round <= confirmedRound);
    if (newestConfirmed !== undefined) this.confirmRound(newestConfirmed, appliedIndex);
    if (this.rounds.length > maxKeptRounds) this.rounds.shift();
  }

  private confirmRound(newestConfirmed: TimedRound, appliedIndex: number): void {
    dropWhile(this.rounds, (timedRound) => timedRound.round <= newestConfirmed.round);
    if (newestConfirmed.commitIndex <= appliedIndex) this.confirmedRounds = [];
    this.confirmedRounds.push(newestConfirmed);
    if (this.confirmedRounds.length > maxKeptRounds) this.confirmedRounds.shift();
  }

  /**
   * Returns the maximum staleness in milliseconds of data applied up to `appliedIndex`, or undefined if it is unknown.
   */
  maxStalenessMs(appliedIndex: number, nowMs: number): number | undefined {
    this.lastQueryMs = nowMs;
    const newestIndex = this.confirmedRounds.findLastIndex(({ commitIndex }) => commitIndex <= appliedIndex);
    if (newestIndex < 0) return undefined;
    this.confirmedRounds.splice(0, newestIndex);
    return Math.max(0, nowMs - (this.confirmedRounds[0] as TimedRound).sinceMs);
  }

  isRecentlyQueried(nowMs: number): boolean {
    return nowMs < this.lastQueryMs + queryWindowMs;
  }
}
