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
 * 1. `answers`, `rounds` and `points` ascend in every field.
 * 2. No information from another term is used.
 */

/** A heartbeat round that began after `sinceMs`, and the leader's commit index at its start. */
type Round = { readonly round: number; readonly sinceMs: number; readonly commitIndex: number };
type Answer = { readonly round: number; readonly sentMs: number };

/** The staleness information in a heartbeat. 0 means unknown. */
export type RoundFacts = {
  readonly round: number;
  /** The latest round for which the leader has this replica's response. */
  readonly answeredRound: number;
  /** The latest round that a majority has acknowledged. */
  readonly confirmedRound: number;
  /** The leader's commit index, sent once it has committed an entry of its term. */
  readonly leaderCommitIndex: number;
};

const maxKept = 64;
/** After a staleness query, the replica expects further ones for this long. */
const interestMs = 1000;

/** Removes leading elements while `isOld` holds. */
function forget<One>(list: One[], isOld: (one: One) => boolean): void {
  let count = 0;
  while (count < list.length && isOld(list[count] as One)) count++;
  if (count > 0) list.splice(0, count);
}

export class Freshness {
  private term = 0;
  private answers: Answer[] = [];
  private rounds: Round[] = [];
  /** Confirmed rounds whose commit index is not known to be applied yet, and the last one that is. */
  private points: Round[] = [];
  /** The time of the last staleness query. */
  private askedMs = Number.NEGATIVE_INFINITY;

  /** Discards everything, because the clock jumped or a new term began. */
  reset(term: number): void {
    this.term = term;
    this.answers = [];
    this.rounds = [];
    this.points = [];
  }

  /**
   * Records a heartbeat with staleness information, whose response is sent at `nowMs`. Later queries never ask about an
   * index below `appliedIndex`.
   */
  onHeartbeat(term: number, facts: RoundFacts, nowMs: number, appliedIndex: number): void {
    const { round, answeredRound, confirmedRound, leaderCommitIndex } = facts;
    if (term !== this.term) this.reset(term);
    // A response to an earlier round was sent earlier, so its time is a valid but looser bound.
    const answered = this.answers.findLast((answer) => answer.round <= answeredRound);
    const isNew = round > (this.rounds.at(-1)?.round ?? 0);
    if (answered !== undefined && isNew) {
      this.rounds.push({ round, sinceMs: answered.sentMs, commitIndex: leaderCommitIndex });
    }
    if (answered !== undefined) forget(this.answers, (answer) => answer.round < answered.round);
    // For a duplicated round only the first response counts, since that may be the one the leader received.
    if (round > (this.answers.at(-1)?.round ?? 0)) this.answers.push({ round, sentMs: nowMs });
    if (this.answers.length > maxKept) this.answers.shift();
    const confirmed = this.rounds.findLast((known) => known.round <= confirmedRound);
    if (confirmed !== undefined) this.confirm(confirmed, appliedIndex);
    if (this.rounds.length > maxKept) this.rounds.shift();
  }

  private confirm(confirmed: Round, appliedIndex: number): void {
    forget(this.rounds, (known) => known.round <= confirmed.round);
    if (confirmed.commitIndex <= appliedIndex) this.points = [];
    this.points.push(confirmed);
    if (this.points.length > maxKept) this.points.shift();
  }

  /**
   * Returns the maximum staleness in milliseconds of data applied up to `appliedIndex`, or undefined if it is unknown.
   */
  ageMs(appliedIndex: number, nowMs: number): number | undefined {
    this.askedMs = nowMs;
    const newest = this.points.findLastIndex(({ commitIndex }) => commitIndex <= appliedIndex);
    if (newest < 0) return undefined;
    this.points.splice(0, newest);
    return Math.max(0, nowMs - (this.points[0] as Round).sinceMs);
  }

  isAsked(nowMs: number): boolean {
    return nowMs < this.askedMs + interestMs;
  }
}
