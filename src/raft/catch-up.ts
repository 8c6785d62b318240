/**
 * Whether a follower keeps up, as the follower sees it. It does not know the size of the entries that it lacks, so it goes
 * by time: it must have applied the commit index of a recent heartbeat. Only status reports use this.
 */

const maxBehindMs = 5000;

export class CatchUp {
  /** The leader's commit index in the newest heartbeat, and when that arrived. */
  private newestIndex = 0;
  private newestMs = 0;
  /** The commit index that the follower is working towards, and when it arrived. */
  private targetIndex = 0;
  private targetMs = Number.NEGATIVE_INFINITY;
  /** When the last target that has been applied arrived. */
  private reachedMs = Number.NEGATIVE_INFINITY;

  onHeartbeat(leaderCommitIndex: number, appliedIndex: number, nowMs: number): void {
    this.newestIndex = leaderCommitIndex;
    this.newestMs = nowMs;
    if (appliedIndex < this.targetIndex) return;
    this.reachedMs = this.targetMs;
    this.targetIndex = leaderCommitIndex;
    this.targetMs = nowMs;
  }

  /** The number of committed entries that the follower has not applied, or 0 if it keeps up. */
  overdueEntries(appliedIndex: number): number {
    const currentAtMs = appliedIndex < this.targetIndex ? this.reachedMs : this.targetMs;
    return this.newestMs - currentAtMs > maxBehindMs ? Math.max(0, this.newestIndex - appliedIndex) : 0;
  }
}
