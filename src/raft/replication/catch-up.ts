/**
 * Whether a follower keeps up, as the follower sees it. It does not know the size of the entries that it lacks, so it goes
 * by time: it must have applied the commit index of a recent heartbeat. Only status reports use this.
 */

const maxBehindMs = 5000;
const sampleIntervalMs = 1000;

export class CatchUpTracker {
  private leaderCommitIndex = 0;
  /** The leader's recent commit indexes, oldest first. A follower that has applied the first one keeps up. */
  private samples: readonly { readonly index: number; readonly sampledAtMs: number }[] = [];

  onHeartbeat(leaderCommitIndex: number, nowMs: number): void {
    this.leaderCommitIndex = leaderCommitIndex;
    const newestSample = this.samples.at(-1);
    if (newestSample !== undefined && nowMs - newestSample.sampledAtMs < sampleIntervalMs) return;
    const recentSamples = this.samples.filter(
      ({ index, sampledAtMs }) => index < leaderCommitIndex && nowMs - sampledAtMs < maxBehindMs + sampleIntervalMs,
    );
    this.samples = [...recentSamples, { index: leaderCommitIndex, sampledAtMs: nowMs }];
  }

  /** The number of committed entries that the follower has not applied, or 0 if it keeps up. */
  overdueEntries(appliedIndex: number): number {
    return appliedIndex < (this.samples[0]?.index ?? 0) ? Math.max(0, this.leaderCommitIndex - appliedIndex) : 0;
  }
}
