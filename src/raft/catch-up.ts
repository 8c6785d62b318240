/**
 * Whether a follower keeps up, as the follower sees it. It does not know the size of the entries that it lacks, so it goes
 * by time: it must have applied the commit index of a recent heartbeat. Only status reports use this.
 */

const maxBehindMs = 5000;
const sampleEveryMs = 1000;

export class CatchUp {
  private leaderCommitIndex = 0;
  /** The leader's recent commit indexes, oldest first. A follower that has applied the first one keeps up. */
  private samples: readonly { readonly index: number; readonly atMs: number }[] = [];

  onHeartbeat(leaderCommitIndex: number, nowMs: number): void {
    this.leaderCommitIndex = leaderCommitIndex;
    const newest = this.samples.at(-1);
    if (newest !== undefined && nowMs - newest.atMs < sampleEveryMs) return;
    const recent = this.samples.filter(
      ({ index, atMs }) => index < leaderCommitIndex && nowMs - atMs < maxBehindMs + sampleEveryMs,
    );
    this.samples = [...recent, { index: leaderCommitIndex, atMs: nowMs }];
  }

  /** The number of committed entries that the follower has not applied, or 0 if it keeps up. */
  overdueEntries(appliedIndex: number): number {
    return appliedIndex < (this.samples[0]?.index ?? 0) ? Math.max(0, this.leaderCommitIndex - appliedIndex) : 0;
  }
}
