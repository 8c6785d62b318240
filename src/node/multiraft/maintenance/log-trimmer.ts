/**
 * Log compaction: discards the log entries that are no longer needed, in memory and on disk.
 *
 * Invariants:
 * 1. An entry leaves the write-ahead log only once it is applied and the result is durable in the engine (a synced
 *    marker), so a machine crash never leaves a gap between the two. It may leave memory as soon as it is applied,
 *    since the engine stores applied data asynchronously.
 * 2. Enough of the log stays in memory for members that lag a little. A member further behind gets a snapshot. If none
 *    lags, little is kept. The entries after a snapshot stay until its receiver has them, within a limit. The rest is
 *    read back from disk (`log-retention.ts`).
 * 3. Retained entries that every member has are soon packed, that is, copied into a ring buffer. As objects with a
 *    medium lifetime, they would be the most expensive kind for V8 to collect.
 */
import type { Timer } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';
import type { ShardPosition } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';

const checkIntervalMs = 250;
/** A group whose oldest record is more segments back than this has its log released up to its applied index. */
const maxSegmentsBehind = 3;

export type LogTrimmerDeps = HostContext & {
  readonly retention: { readonly backlogBytes: number };
};

export class LogTrimmer {
  private timer: Timer | undefined;
  private isTrimming = false;
  private bytesAtLastTrim = 0;
  private bytesAtLastPack = 0;
  /** The number of groups with a member that is catching up from a snapshot, as of the last `compactInMemoryLogs`. */
  private restoringGroupCount = 0;
  readonly counters = { logTrims: 0 };

  constructor(private readonly deps: LogTrimmerDeps) {}

  start(): void {
    // The bytes logged by earlier incarnations count towards the next trim. Every start opens a new segment, so a node
    // that restarts often would otherwise never trim its log.
    const { segments, bytesOnDisk } = this.deps.wal.statistics;
    this.bytesAtLastTrim = segments > maxSegmentsBehind ? Number.NEGATIVE_INFINITY : -bytesOnDisk;
    this.schedule();
  }

  private schedule(): void {
    this.timer = this.deps.clock.after(checkIntervalMs, () => {
      this.trimIfDue();
      this.schedule();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  private trimIfDue(): void {
    const { wal, store, groups, options } = this.deps;
    const { bytesWritten } = wal.statistics;
    if (bytesWritten > this.bytesAtLastPack) this.compactInMemoryLogs(bytesWritten);
    if (this.isTrimming || bytesWritten - this.bytesAtLastTrim < options.limits.trimEveryBytes) return;
    this.bytesAtLastTrim = bytesWritten;
    this.isTrimming = true;
    store.syncWritten((error, durablePositions) => {
      this.isTrimming = false;
      if (error !== undefined) {
        groups.fail(error);
        return;
      }
      for (const position of durablePositions) this.trim(position);
      wal.commit((commitError) => {
        if (commitError !== undefined) groups.fail(commitError);
      });
      this.counters.logTrims++;
    });
  }

  /** Called on every tick, so that memory is released earlier under heavy write load. */
  onTick(): void {
    const { bytesWritten } = this.deps.wal.statistics;
    if (bytesWritten - this.bytesAtLastPack >= this.deps.options.limits.packEveryBytes)
      this.compactInMemoryLogs(bytesWritten);
  }

  /**
   * Discards unneeded entries from memory, and copies those that are kept but unlikely to be read into a compact
   * buffer.
   */
  private compactInMemoryLogs(bytesWritten: number): void {
    this.bytesAtLastPack = bytesWritten;
    this.restoringGroupCount = 0;
    for (const { raft } of this.deps.groups)
      if (raft.minBacklogIndex < Number.POSITIVE_INFINITY) this.restoringGroupCount++;
    for (const { raft } of this.deps.groups) {
      raft.compact(Math.min(raft.appliedIndex, this.lastUnneededIndex(raft)));
      raft.pack(Math.min(raft.appliedIndex, raft.minMatchIndex));
    }
  }

  private trim(position: ShardPosition): void {
    const group = this.deps.groups.get(position.shardId);
    if (group === undefined || group.isInstallingSnapshot) return;
    // The engine is ahead of the core while a snapshot is being installed. A later trim handles this group.
    if (position.appliedIndex > group.raft.appliedIndex) return;
    this.release(group, position, Math.min(position.appliedIndex, this.lastUnneededIndex(group.raft)));
  }

  /**
   * Releases the on-disk log up to `index`. If the group pins old segments, it releases all that is durable in the
   * engine.
   */
  private release(
    group: RaftGroup,
    { shardId, appliedIndex, appliedTerm, configuration }: ShardPosition,
    index: number,
  ): void {
    const { wal } = this.deps;
    const durablePosition = { index: appliedIndex, term: appliedTerm, configuration };
    // Entries kept in memory for followers need not stay on disk, where an idle group would pin old segments forever.
    if (wal.pinnedSegmentCount(shardId) > maxSegmentsBehind) {
      wal.release(shardId, durablePosition);
      if (wal.pinnedSegmentCount(shardId) > maxSegmentsBehind) this.rewriteUncommitted(group, appliedIndex);
    } else if (index > group.releasedIndex) {
      wal.release(shardId, index === appliedIndex ? durablePosition : group.raft.snapshotMetadataAt(index));
      group.releasedIndex = index;
    }
  }

  /**
   * Rewrites uncommitted entries into the newest segment. Segments are deleted only from the front, so these entries
   * would otherwise pin everything that other shards log meanwhile, until the disk is full.
   */
  private rewriteUncommitted({ raft, shardId, pendingLogWrites }: RaftGroup, releasedIndex: number): void {
    const isFullyPersisted = pendingLogWrites === 0 && !raft.hasReady();
    if (!isFullyPersisted || raft.commitIndex !== releasedIndex || raft.lastIndex === releasedIndex) return;
    this.deps.wal.appendEntries(shardId, raft.entries(releasedIndex + 1, raft.lastIndex), releasedIndex);
  }

  /** The last index that no member is expected to need from this replica. */
  private lastUnneededIndex(raft: Raft): number {
    const { trailingLogBytes, retainedLogBytes, restoringLogBytes } = this.deps.options.limits;
    const index = raft.indexForTrailingBytes(trailingLogBytes) - 1;
    const { minMatchIndex, minBacklogIndex } = raft;
    if (index <= minMatchIndex) return index;
    const laggingIndex = Math.max(minMatchIndex, Math.min(index, raft.indexForTrailingBytes(retainedLogBytes) - 1));
    if (laggingIndex <= minBacklogIndex) return laggingIndex;
    const maxBytes =
      Math.max(0, restoringLogBytes - this.deps.retention.backlogBytes) / Math.max(1, this.restoringGroupCount);
    return Math.min(laggingIndex, Math.max(minBacklogIndex, raft.indexForTrailingBytes(maxBytes) - 1));
  }
}
