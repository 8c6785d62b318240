import type { Clock, LatencySnapshot, ReplicaId, ShardId } from '../../base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../raft/index.js';

/** The state of one Raft group, as recovered when the log is opened. */
export type RecoveredGroup = {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly hardState: HardState;
  /**
   * The log begins after this position. For a group without a snapshot it is index 0 with the initial configuration.
   */
  readonly snapshot: SnapshotMetadata;
  /** The entries after `snapshot.index` that were not released yet, without gaps. */
  readonly entries: readonly RaftEntry[];
  /**
   * Set when records of this group may be lost in the middle of the log. The replica must not vote, acknowledge or lead
   * until it is rebuilt from its leader. The text describes the damage for the operator.
   */
  readonly damage: string | undefined;
};

export type WalOptions = {
  readonly directory: string;
  /** Size of one preallocated segment. */
  readonly segmentBytes: number;
  readonly clock: Clock;
  /** If absent, new segments always have their full size, regardless of free space. */
  readonly space?: SegmentSpace;
};

/** Provides the disk space for new segments. */
export type SegmentSpace = {
  /** Whether a segment of this size leaves enough free space for the engine. */
  hasFreeSpaceFor(bytes: number): Promise<boolean>;
  /** Runs `create` with this many bytes free, or rejects with ENOSPC. */
  lend<T>(bytes: number, create: () => Promise<T>): Promise<T>;
};

export type WalStatistics = {
  readonly segments: number;
  readonly bytesOnDisk: number;
  readonly bytesWritten: number;
  readonly records: number;
  readonly syncs: number;
  /** The total time spent in synced writes. */
  readonly writingMs: number;
};

/** Reads entries back from the log, and keeps their segments on disk. While a read runs, only `close` may be called. */
export type LogReader = {
  /**
   * Scans about `maxBytes` more of the log, and returns the consecutive entries from index `fromIndex` that it finds, possibly none.
   * Entry `fromIndex` must be durable, and follow all that were returned or skipped. Rejects with CORRUPT if the log is damaged.
   */
  read(fromIndex: number, maxBytes: number): Promise<readonly RaftEntry[]>;
  /**
   * Declares that the entries up to `index` will not be read, which frees their segments if it is called regularly. No entry after
   * `lastIndex` may have been appended yet.
   */
  skipTo(index: number, lastIndex: number): void;
  close(): void;
};

/**
 * The node's write-ahead log, shared by its Raft groups. Appends are buffered in memory, and `commit` makes everything
 * appended so far durable with one write and sync. While a write is in flight, later appends accumulate for the next
 * one (group commit).
 *
 * A failed write or sync poisons the log: every pending and later commit fails with the same error, nothing is retried,
 * and the node stops. The exception is a full disk that is noticed *before* a write, when the next segment cannot be
 * created. Then `isFull` is true, and `commit` waits until there is free space.
 */
export type Wal = {
  /** The latencies of synced writes since the log was opened. */
  readonly syncLatencies: LatencySnapshot;
  /** The groups that were in the log when it was opened, until `forgetRecovered`. */
  readonly recoveredGroups: ReadonlyMap<ShardId, RecoveredGroup>;
  /** Empties `recoveredGroups`, whose entries would otherwise stay in memory for as long as the log is open. */
  forgetRecovered(): void;
  /** Describes unreadable parts of the log, if any. A group that is absent from `recoveredGroups` may have been in them. */
  readonly damage: string | undefined;
  /** The number of the last durable batch, or 0 if there is none. Numbering continues across restarts. */
  readonly lastDurableBatchNumber: number;
  /** A new group, or a new incarnation of one: its log is empty after `snapshot`. */
  appendGroup(shardId: ShardId, replicaId: ReplicaId, snapshot: SnapshotMetadata): void;
  /**
   * Replaces the group's log from `entries[0].index` on. The entries' data must not change afterwards. `commitIndex` is
   * stored with them and must not exceed the last entry's index. If it is omitted, the stored commit index stays the
   * same.
   */
  appendEntries(shardId: ShardId, entries: readonly RaftEntry[], commitIndex?: number): void;
  appendHardState(shardId: ShardId, hardState: HardState): void;
  /**
   * Resets the group's log to `snapshot` and discards all its entries. To keep the entries after a snapshot, use
   * `release`.
   */
  appendSnapshot(shardId: ShardId, snapshot: SnapshotMetadata): void;
  /** Appends a record that changes nothing, to probe the disk's latency. */
  appendProbe(shardId: ShardId): void;
  /** The replica is gone from this node; its records may be dropped. */
  appendTombstone(shardId: ShardId): void;
  /** `callback` runs once everything appended before this call is durable, in the order of calls. */
  commit(callback: (error: Error | undefined) => void): void;
  /**
   * Declares that the group no longer needs the entries up to `snapshot.index`, because they are applied and durable in
   * the engine. The record is written with the next commit, and lets old segments be removed. Does nothing if a higher
   * index was already released.
   */
  release(shardId: ShardId, snapshot: SnapshotMetadata): void;
  /**
   * How many segments before the current one the group's oldest needed record is. An idle group that pins old segments
   * should be released up to its applied index.
   */
  pinnedSegmentCount(shardId: ShardId): number;
  /** Opens a reader of the group's entries of `term` that are appended from now on, even if they are released. */
  openReader(shardId: ShardId, term: number): LogReader;
  /** The size of the segments that only readers need. They do not count in `statistics`, and do not outlive the process. */
  readonly retainedBytes: number;
  /** The monotonic time at which the write in flight began, for the watchdog. Undefined if there is none. */
  readonly writingSinceMs: number | undefined;
  /**
   * Call it from a periodic timer. While that timer is overdue, the process is busy or has no CPU, and could not see a write
   * complete. Returns the duration of the write in flight without that time, or 0.
   */
  observeWrite(nowMs: number, nextCallInMs: number): number;
  /** `statistics.writingMs` without the time in which finished writes may have waited for the event loop. */
  readonly chargedWritingMs: number;
  /** The size of the appended records whose write has not begun. */
  readonly backlogBytes: number;
  readonly isFull: boolean;
  /** The monotonic time since which a commit has been waiting for free space. Undefined if none is waiting. */
  readonly fullSinceMs: number | undefined;
  /**
   * Whether half a segment of records is waiting for free space. They all become one batch in one file, so a much
   * larger backlog might never fit.
   */
  readonly isBacklogTooLarge: boolean;
  readonly statistics: WalStatistics;
  /** Makes all appended records durable, then closes the log. */
  close(): Promise<void>;
};
