/**
 * Keeps a leader's log behind each snapshot, from the start of its transfer until the follower has caught up. Otherwise the
 * follower of a busy shard would need one snapshot after another. Entries that have left memory (`log-trimmer.ts`) are read
 * back from the write-ahead log into the follower's backlog in the Raft core.
 *
 * Invariants:
 * 1. Every backlog of the core has a `FollowerLogRetention` here, and the two end together.
 * 2. The log is kept only for a follower whose node is alive, and that makes progress and gains on the writers.
 * 3. Segments are kept only while the disk's reserve is safe. Without them, the follower depends on the log in memory.
 */
import { messageOf, type NodeId, type ReplicaId } from '../../../base/index.js';
import type { BacklogState } from '../../../raft/index.js';
import type { LogReader } from '../../../storage/wal/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { maxStallMs } from './snapshot-transfer.js';

/** Long enough for the follower's node to restart or to reconnect. */
const maxSilenceMs = 30_000;
/** How long a follower must keep up. It easily falls behind again while its engine compacts the snapshot. */
export const minCaughtUpMs = 10_000;
/** A follower that does not gain on the writers may hold this many times the size of its snapshot on disk. */
const maxLogToSnapshotRatio = 4;
const reviewIntervalMs = 100;
const maxBacklogBytes = 8 * 1024 * 1024;
/** One read is parsed in one piece, during which clients wait. */
const maxReadBytes = 512 * 1024;

export type LogRetentionDeps = HostContext & {
  readonly peers: { lastContactMs(nodeId: NodeId): number };
};

/** The log that is kept for one follower. */
export type FollowerLogRetention = {
  readonly group: RaftGroup;
  readonly replicaId: ReplicaId;
  readonly nodeId: NodeId;
  readonly backlog: BacklogState;
  readonly startedMs: number;
  /** Undefined once the segments were released for lack of disk space. */
  reader: LogReader | undefined;
  isReading: boolean;
  /** Whether the snapshot was delivered. */
  isSnapshotSent: boolean;
  /** Open from the delivery of the snapshot until the follower acknowledges it. */
  installPoll: { close(): void } | undefined;
  snapshotBytes: number;
  /** Why the log was released early. */
  failure?: string;
  matchIndex: number;
  /** The entries that the follower lacked at the start of the current period of `maxStallMs`, once it has installed the snapshot. */
  lag?: { readonly entries: number; readonly atMs: number };
  /** When the follower last needed more of the log than is kept for any lagging member. */
  lastBehindMs: number;
};

export class LogRetention {
  private readonly retentions = new Set<FollowerLogRetention>();
  private lastReviewMs = Number.NEGATIVE_INFINITY;
  private readonly totals = { catchUpEntriesRead: 0, catchUpsAbandoned: 0 };

  constructor(private readonly deps: LogRetentionDeps) {}

  get counters(): Readonly<Record<string, number>> {
    return { catchUps: this.retentions.size, catchUpLogBytes: this.deps.wal.retainedBytes, ...this.totals };
  }

  /** The memory that all backlogs take. */
  get backlogBytes(): number {
    let bytes = 0;
    for (const { backlog } of this.retentions) bytes += backlog.bytes;
    return bytes;
  }

  /** Must be called before the snapshot is taken. Returns undefined if the core no longer wants one. */
  begin(group: RaftGroup, replicaId: ReplicaId, nodeId: NodeId): FollowerLogRetention | undefined {
    const { raft, shardId } = group;
    const backlog = raft.openBacklog(replicaId);
    if (backlog === undefined) return undefined;
    const nowMs = this.deps.clock.nowMs();
    const retention = {
      group,
      replicaId,
      nodeId,
      backlog,
      startedMs: nowMs,
      lastBehindMs: nowMs,
      isReading: false,
      isSnapshotSent: false,
      snapshotBytes: 0,
      installPoll: undefined,
      reader: this.deps.wal.openReader(shardId, raft.currentTerm),
      matchIndex: raft.progressOf(replicaId)?.matchIndex ?? 0,
    };
    this.retentions.add(retention);
    return retention;
  }

  /** Called when the follower has, or may have, the whole snapshot. */
  onSnapshotSent(
    retention: FollowerLogRetention,
    snapshotBytes: number,
    startPoll: () => FollowerLogRetention['installPoll'],
  ): void {
    if (!this.isCurrent(retention)) return;
    retention.isSnapshotSent = true;
    retention.snapshotBytes = snapshotBytes;
    retention.installPoll = startPoll();
    retention.group.catchUpBacklogs.add(retention.backlog);
  }

  stop(): void {
    for (const retention of this.retentions) this.end(retention);
  }

  onTick(nowMs: number): void {
    if (this.retentions.size === 0) return;
    const isReviewDue = Math.abs(nowMs - this.lastReviewMs) >= reviewIntervalMs;
    if (isReviewDue) this.lastReviewMs = nowMs;
    for (const retention of this.retentions) {
      if (!this.isCurrent(retention)) this.end(retention);
      else if (isReviewDue) this.endIfDoneOrFailing(retention, nowMs);
      this.refillBacklog(retention);
    }
  }

  private isCurrent({ group, replicaId, backlog }: FollowerLogRetention): boolean {
    return !group.isRemoved && group.raft.progressOf(replicaId)?.backlog === backlog;
  }

  private endIfDoneOrFailing(retention: FollowerLogRetention, nowMs: number): void {
    const { wal, diskSpace, peers } = this.deps;
    const { group, replicaId, nodeId, backlog, startedMs } = retention;
    if (wal.isFull || (diskSpace !== undefined && diskSpace.state !== 'roomy')) {
      retention.reader?.close();
      retention.reader = undefined;
    }
    if (!retention.isReading) retention.reader?.skipTo(backlog.lastIndex, group.raft.lastIndex);
    this.trackProgress(retention, nowMs);
    const progressedMs = Math.max(startedMs, group.snapshotProgress.get(replicaId)?.progressedMs ?? startedMs);
    if (nowMs - retention.lastBehindMs >= minCaughtUpMs) {
      group.hasInterruptedRepair = false;
      group.snapshotProgress.delete(replicaId);
      this.end(retention);
    } else if (retention.reader === undefined && needsLogOnDisk(retention)) {
      this.abandon(retention, "this node's disk is nearly full");
    } else if (nowMs - peers.lastContactMs(nodeId) >= maxSilenceMs) {
      this.abandon(retention, `${nodeId} has been silent for ${maxSilenceMs / 1000} s`);
    } else if (nowMs - progressedMs >= maxStallMs) {
      this.abandon(retention, `the replica has made no progress for ${maxStallMs / 1000} s`);
    } else if (this.isOutpaced(retention, nowMs)) {
      this.abandon(retention, 'the replica stores entries more slowly than clients write them');
    }
  }

  /** Such a follower advances but never arrives, and its log would grow until the disk is nearly full. */
  private isOutpaced(retention: FollowerLogRetention, nowMs: number): boolean {
    const { group, backlog, matchIndex, lag, snapshotBytes } = retention;
    if (matchIndex < backlog.baseIndex || (lag !== undefined && nowMs - lag.atMs < maxStallMs)) return false;
    const lagEntries = group.raft.lastIndex - matchIndex;
    retention.lag = { entries: lagEntries, atMs: nowMs };
    if (lag === undefined || lagEntries < lag.entries || !needsLogOnDisk(retention)) return false;
    return this.deps.wal.retainedBytes > maxLogToSnapshotRatio * snapshotBytes;
  }

  /** Notes the follower's progress and how far it is behind. */
  private trackProgress(retention: FollowerLogRetention, nowMs: number): void {
    const { retainedLogBytes, trailingLogBytes } = this.deps.options.limits;
    const { group, replicaId, backlog } = retention;
    const { raft } = group;
    const matchIndex = raft.progressOf(replicaId)?.matchIndex ?? 0;
    if (matchIndex > retention.matchIndex) group.snapshotProgress.set(replicaId, { progressedMs: nowMs });
    retention.matchIndex = matchIndex;
    const isInstalled = matchIndex >= backlog.baseIndex;
    if (isInstalled) {
      retention.installPoll?.close();
      retention.installPoll = undefined;
    }
    const isWithin = (bytes: number): boolean =>
      isInstalled && (matchIndex >= raft.appliedIndex || matchIndex + 1 >= raft.indexForTrailingBytes(bytes));
    if (!isWithin(retainedLogBytes)) retention.lastBehindMs = nowMs;
    // The other replicas keep only the trailing bytes, so that is all that the next leader could send.
    if (isWithin(trailingLogBytes)) group.catchUpBacklogs.delete(backlog);
    else if (retention.isSnapshotSent) group.catchUpBacklogs.add(backlog);
  }

  /** Fills the backlog up to its share of the memory for restoring members. */
  private refillBacklog(retention: FollowerLogRetention): void {
    const { groups, options } = this.deps;
    const { group, replicaId, backlog, reader } = retention;
    if (reader === undefined || retention.isReading || !retention.isSnapshotSent || !needsLogOnDisk(retention)) return;
    const shareBytes = Math.min(maxBacklogBytes, options.limits.restoringLogBytes / 4 / this.retentions.size);
    const maxBytes = Math.max(options.raft.maxAppendBytes, Math.floor(shareBytes));
    if (backlog.bytes >= maxBytes) return;
    retention.isReading = true;
    const afterRead = (action: () => void): void => {
      retention.isReading = false;
      if (retention.reader === reader && this.isCurrent(retention)) groups.runGuarded(action);
    };
    reader.read(backlog.lastIndex + 1, Math.min(maxReadBytes, maxBytes)).then(
      (entries) =>
        afterRead(() => {
          this.totals.catchUpEntriesRead += entries.length;
          // A slow disk may take long to pass the records of other shards.
          group.snapshotProgress.set(replicaId, { progressedMs: this.deps.clock.nowMs() });
          group.raft.fillBacklog(replicaId, entries);
          groups.markForTurn(group);
          this.refillBacklog(retention);
        }),
      (error: unknown) => afterRead(() => this.abandon(retention, `cannot read the log: ${messageOf(error)}`)),
    );
  }

  private abandon(retention: FollowerLogRetention, reason: string): void {
    const { group, replicaId, nodeId } = retention;
    this.totals.catchUpsAbandoned++;
    retention.failure = reason;
    group.recordSnapshotFailure(replicaId, reason);
    this.deps.logger.warn(
      { shardId: group.shardId, to: nodeId, reason },
      'stopped keeping log entries for a replica that is catching up: it may need another Raft snapshot, which is sent automatically',
    );
    this.end(retention);
  }

  private end(retention: FollowerLogRetention): void {
    const { group, replicaId, backlog } = retention;
    if (this.isCurrent(retention)) group.raft.closeBacklog(replicaId);
    group.catchUpBacklogs.delete(backlog);
    retention.installPoll?.close();
    retention.reader?.close();
    retention.reader = undefined;
    this.retentions.delete(retention);
  }
}

/** Whether there are entries between the backlog and the log in memory. */
const needsLogOnDisk = ({ backlog, group }: FollowerLogRetention): boolean =>
  backlog.lastIndex + 1 < group.raft.firstIndex;
