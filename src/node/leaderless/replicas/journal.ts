/**
 * The write-ahead log of the leaderless replicas. Each shard is a group in the same log as the Raft groups, so that one
 * disk write and one sync serve both kinds of bucket.
 *
 * Invariants:
 * 1. The entries of a shard are numbered without gaps, across restarts.
 * 2. An entry is released only once its effects are durable in the engine.
 */
import { type Clock, noReplica, type ReplicaId, type ShardId, type Timer } from '../../../base/index.js';
import { type Configuration, EntryType, type RaftEntry } from '../../../raft/index.js';
import type { LeaderlessStore, ShardPosition } from '../../../storage/state-machine/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';

/** Shard ids have 16 bits, so group ids from here on cannot collide with Raft groups. */
const firstLeaderlessGroupId = 0x1_0000;
const walGroupOf = (shardId: ShardId): ShardId => (firstLeaderlessGroupId + shardId) as ShardId;
/** Whether a group of the log belongs to a leaderless replica. */
export const isLeaderlessGroup = (shardId: ShardId): boolean => shardId >= firstLeaderlessGroupId;

const emptyConfiguration: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };
const term = 1;
const journalReplicaId = (noReplica + 1) as ReplicaId;
const trimIntervalMs = 1000;
const trimEveryBytes = 8 * 1024 * 1024;
/** Limits how many old log segments an idle replica can pin. */
const maxSegmentsBehind = 3;

/** `deferredFlushTimer` is for an entry that no client waits for. It is synced with the next urgent entry, or after `deferredSyncMs`. */
export type Urgency = 'now' | 'later';
const deferredSyncMs = 10;

export type JournalDeps = {
  readonly wal: Wal;
  readonly store: Pick<LeaderlessStore, 'syncWritten' | 'syncMarker'>;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
};

export class Journal {
  /** The index of the last entry, by shard. */
  private readonly lastIndexes = new Map<ShardId, number>();
  private commitCount = 0;
  private durableCommits = 0;
  private readonly releasedIndexes = new Map<ShardId, number>();
  /** The logs recovered at startup, until `openLog` takes them. */
  private readonly recoveredLogs: Map<ShardId, RecoveredGroup>;
  private durabilityWaiters: (() => void)[] = [];
  private isCommitDue = false;
  private timer: Timer | undefined;
  private deferredFlushTimer: Timer | undefined;
  private isTrimming = false;
  private bytesAtLastTrim = 0;
  private appendedBytes = 0;
  /** Called before each commit. The callback may still append entries. */
  onFlush: () => void = () => {};

  constructor(private readonly deps: JournalDeps) {
    const groups = [...deps.wal.recoveredGroups.values()].filter(({ shardId }) => isLeaderlessGroup(shardId));
    this.recoveredLogs = new Map(groups.map((group) => [(group.shardId - firstLeaderlessGroupId) as ShardId, group]));
  }

  /** Whether a log of the shard was recovered at startup and has not been opened yet. */
  hasUnopenedLog(shardId: ShardId): boolean {
    return this.recoveredLogs.has(shardId);
  }

  /** Whether some log that was recovered at startup has not been opened yet. */
  get hasUnopenedLogs(): boolean {
    return this.recoveredLogs.size > 0;
  }

  /**
   * Opens a shard's log, given the engine's applied index. Returns the entries to replay. `isComplete` is false if entries
   * are missing before or among them.
   */
  openLog(
    shardId: ShardId,
    appliedIndex: number,
  ): { readonly entries: readonly RaftEntry[]; readonly isComplete: boolean } {
    const { wal } = this.deps;
    const group = this.recoveredLogs.get(shardId);
    this.recoveredLogs.delete(shardId);
    const lastIndex = group?.entries.at(-1)?.index ?? group?.snapshot.index ?? 0;
    const isComplete = group !== undefined && group.damage === undefined && group.snapshot.index <= appliedIndex;
    if (isComplete && lastIndex >= appliedIndex) {
      this.lastIndexes.set(shardId, lastIndex);
      return { entries: group.entries.filter(({ index }) => index > appliedIndex), isComplete };
    }
    // The engine is ahead of the log, or the log is missing or incomplete. A new log starts after both.
    const index = Math.max(appliedIndex, lastIndex);
    wal.appendGroup(walGroupOf(shardId), journalReplicaId, { index, term, configuration: emptyConfiguration });
    this.lastIndexes.set(shardId, index);
    const isNew = group === undefined && wal.damage === undefined;
    return { entries: isComplete ? [] : (group?.entries ?? []), isComplete: isNew || isComplete };
  }

  lastIndex(shardId: ShardId): number {
    return this.lastIndexes.get(shardId) ?? 0;
  }

  /** The number of the commit that will include an entry appended now. */
  get nextCommit(): number {
    return this.commitCount + 1;
  }

  isDurable(commit: number): boolean {
    return commit <= this.durableCommits;
  }

  /** Returns the entry's index. */
  append(shardId: ShardId, data: Buffer, urgency: Urgency = 'now'): number {
    const index = (this.lastIndexes.get(shardId) ?? 0) + 1;
    this.lastIndexes.set(shardId, index);
    this.deps.wal.appendEntries(walGroupOf(shardId), [{ index, term, type: EntryType.Normal, data }]);
    this.appendedBytes += data.length;
    this.scheduleFlush(urgency);
    return index;
  }

  /** Deletes the log of a replica that is removed from this node. */
  deleteLog(shardId: ShardId): void {
    this.deps.wal.appendTombstone(walGroupOf(shardId));
    this.lastIndexes.delete(shardId);
    this.releasedIndexes.delete(shardId);
    this.flushSoon();
  }

  /** Runs `action` once everything appended by the end of this event loop turn is on disk. */
  afterDurable(action: () => void, urgency: Urgency = 'now'): void {
    this.durabilityWaiters.push(action);
    this.scheduleFlush(urgency);
  }

  private scheduleFlush(urgency: Urgency): void {
    if (urgency === 'now') this.flushSoon();
    else this.deferredFlushTimer ??= this.deps.clock.after(deferredSyncMs, () => this.flushSoon());
  }

  flushSoon(): void {
    if (this.isCommitDue) return;
    this.isCommitDue = true;
    this.deps.clock.defer(() => this.flush());
  }

  private flush(): void {
    const { wal, onFatal } = this.deps;
    this.deferredFlushTimer?.cancel();
    this.deferredFlushTimer = undefined;
    try {
      this.onFlush();
      this.isCommitDue = false;
      const { durabilityWaiters } = this;
      this.durabilityWaiters = [];
      const commit = ++this.commitCount;
      wal.commit((error) => {
        if (error !== undefined) {
          onFatal(error);
          return;
        }
        this.durableCommits = commit;
        for (const action of durabilityWaiters) action();
      });
    } catch (error) {
      onFatal(error);
    }
  }

  start(): void {
    this.timer = this.deps.clock.after(trimIntervalMs, () => {
      this.trim();
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
    this.deferredFlushTimer?.cancel();
  }

  private trim(): void {
    const { wal, store, onFatal } = this.deps;
    const isBehind = [...this.lastIndexes.keys()].some(
      (shardId) => wal.pinnedSegmentCount(walGroupOf(shardId)) > maxSegmentsBehind,
    );
    if (this.isTrimming || this.lastIndexes.size === 0) return;
    if (!isBehind && this.appendedBytes - this.bytesAtLastTrim < trimEveryBytes) return;
    this.isTrimming = true;
    this.bytesAtLastTrim = this.appendedBytes;
    const release = (error: Error | undefined, durablePositions: readonly ShardPosition[]): void => {
      this.isTrimming = false;
      if (error !== undefined) onFatal(error);
      else for (const position of durablePositions) this.release(position);
      this.flushSoon();
    };
    if (isBehind) store.syncMarker(release);
    else store.syncWritten(release);
  }

  private release({ shardId, appliedIndex }: ShardPosition): void {
    if (!this.lastIndexes.has(shardId) || appliedIndex === 0) return;
    const isBehind = this.deps.wal.pinnedSegmentCount(walGroupOf(shardId)) > maxSegmentsBehind;
    if (!isBehind && appliedIndex <= (this.releasedIndexes.get(shardId) ?? 0)) return;
    this.releasedIndexes.set(shardId, appliedIndex);
    this.deps.wal.release(walGroupOf(shardId), { index: appliedIndex, term, configuration: emptyConfiguration });
  }
}
