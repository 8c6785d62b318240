/**
 * Judges whether one move makes progress, from its leader's reports and status. Reports have only log positions, which
 * stand still during a snapshot.
 */
import { lowest, type NodeId, type ShardId } from '../../../base/index.js';
import type { FollowerStatus, NodeStatus, ShardReport } from '../../../protocol/wire/index.js';

/** A transfer that has started over this often makes progress only by getting further than before. */
const maxRestarts = 3;
/** Further means by this factor, because a shard may grow between attempts. */
const minSnapshotGainFactor = 1.25;
const lagSampleIntervalMs = 10_000;
/** More than a leader sends in offers that are refused, between two status requests. */
const minSentBytes = 32 * 1024;
/** The same moment of progress seems later in a status that took longer to arrive. */
const statusJitterMs = 1000;

export class MoveProgressTracker {
  /** The leader's last report on the move. */
  lastReport: { readonly report: ShardReport; readonly leader: NodeId | undefined; readonly atMs: number } | undefined;
  /** The nodes of the voters, or undefined if they may have changed since the leader's last status. */
  voters: readonly NodeId[] | undefined;
  /** Why the last snapshot failed, if the move has not advanced since. */
  failure: string | undefined;
  private lastProgressMs: number;
  private lagSample: { readonly entries: number; readonly atMs: number } | undefined;
  private snapshotBytes = 0;
  private maxSnapshotBytes = 0;
  /** The failed transfers according to the bytes sent, which miss short ones, and to the failures named. */
  private snapshotRestarts = 0;
  private failures = 0;
  private leaderSentBytes = Number.POSITIVE_INFINITY;

  constructor(
    private readonly shardId: ShardId,
    readonly startedMs: number,
  ) {
    this.lastProgressMs = startedMs;
  }

  /** The time without progress. */
  stalledMs(nowMs: number): number {
    return nowMs - this.lastProgressMs;
  }

  get keepsRestarting(): boolean {
    return Math.max(this.snapshotRestarts, this.failures) > maxRestarts;
  }

  recordReport(report: ShardReport, leader: NodeId | undefined, nowMs: number): void {
    const previousReport = this.lastReport?.report;
    if (report.phase !== previousReport?.phase || report.missing.length !== previousReport.missing.length) {
      this.voters = undefined;
      this.lagSample = undefined;
      this.markProgress(nowMs);
    }
    if (leader !== this.lastReport?.leader) this.leaderSentBytes = Number.POSITIVE_INFINITY;
    if (report.matchIndex > 0) this.recordLag(report.lastIndex - report.matchIndex, nowMs);
    this.lastReport = { report, leader, atMs: nowMs };
  }

  recordStatus(status: NodeStatus, nowMs: number): void {
    const { role, detail } = status.shards.find(({ shardId }) => shardId === this.shardId) ?? {};
    if (status.nodeId !== this.lastReport?.leader || role !== 'leader' || detail === undefined) return;
    this.voters = detail.voters.flatMap((id) => detail.nodes[id] ?? []);
    const { sendingSnapshots = [], counters } = status;
    const shardSnapshots = sendingSnapshots.filter(({ shardId }) => shardId === this.shardId);
    this.recordSnapshotBytes(
      shardSnapshots.reduce((sum, { bytes }) => sum + bytes, 0),
      nowMs,
    );
    this.recordLearners(
      detail.followers.filter(({ replicaId, matchIndex }) => detail.learners.includes(replicaId) && matchIndex === 0),
      nowMs,
    );
    // A leader sends only a few snapshots at a time. A move that is queued behind running transfers is not stuck.
    const sentBytes = counters.snapshotBytesSent ?? 0;
    const isQueued = shardSnapshots.length === 0 && sendingSnapshots.length > 0;
    if (isQueued && this.lastReport.report.phase === 'copying' && sentBytes >= this.leaderSentBytes + minSentBytes)
      this.lastProgressMs = nowMs;
    this.leaderSentBytes = sentBytes;
  }

  /** A learner that falls behind, or merely keeps up with new writes, gets no nearer to its promotion. */
  private recordLag(entries: number, nowMs: number): void {
    const previousSample = this.lagSample;
    if (previousSample !== undefined && nowMs - previousSample.atMs < lagSampleIntervalMs) return;
    if (previousSample === undefined || (entries < previousSample.entries && !this.keepsRestarting))
      this.markProgress(nowMs);
    this.lagSample = { entries, atMs: nowMs };
  }

  private recordLearners(learners: readonly FollowerStatus[], nowMs: number): void {
    const [failure] = learners.flatMap(({ snapshotFailure }) => snapshotFailure ?? []);
    const progressedMs =
      nowMs - lowest(learners.map(({ snapshotProgressAgoMs }) => snapshotProgressAgoMs ?? Number.POSITIVE_INFINITY));
    if (progressedMs > this.lastProgressMs + statusJitterMs && !this.keepsRestarting) {
      this.lastProgressMs = progressedMs;
      if (failure !== undefined) this.failures++;
    }
    this.failure = failure ?? this.failure;
  }

  private recordSnapshotBytes(bytes: number, nowMs: number): void {
    const previousBytes = this.snapshotBytes;
    if (bytes < previousBytes) {
      this.snapshotRestarts++;
      this.maxSnapshotBytes = Math.max(this.maxSnapshotBytes, previousBytes);
    }
    if (bytes > Math.max(previousBytes, this.keepsRestarting ? minSnapshotGainFactor * this.maxSnapshotBytes : 0))
      this.markProgress(nowMs);
    this.snapshotBytes = bytes;
  }

  private markProgress(nowMs: number): void {
    this.lastProgressMs = nowMs;
    this.failure = undefined;
  }
}
