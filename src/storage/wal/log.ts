/**
 * The write-ahead log (WAL) of a node, shared by all its Raft groups. It appends to one segment file, one write at a
 * time.
 *
 * Invariants:
 * 1. Batches have consecutive numbers. A batch is one durable write, and lies in one segment.
 * 2. At most one write is in flight. Records appended meanwhile form the next batch (group commit).
 * 3. A callback runs after its batch is durable, in the order of `commit` calls.
 * 4. A failed write poisons the log, and nothing is written afterwards: whether it reached the disk is unknowable
 *    (tests/unit/pitfalls.md 34).
 * 5. A segment is removed only when no group or reader needs a record in it.
 */
import {
  assert,
  compactTimestampOf,
  FixedLatencyHistogram,
  isDiskFullError,
  type LatencySnapshot,
  messageOf,
  pushOrCreate,
  type ReplicaId,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import { BatchWriter } from './batch-writer.js';
import type { Disk } from './disk.js';
import { GroupSegmentTracker } from './group-index.js';
import { type LogPosition, SegmentReader } from './log-reader.js';
import {
  batchHeaderBytes,
  RecordType,
  segmentHeaderBytes,
  writeEntries,
  writeHardState,
  writeLogBaseRecord,
  writeTombstone,
} from './record.js';
import { recoverWal, type WalRecovery } from './recover.js';
import { newSegment, type WalSegment, WalSegments } from './segments.js';
import type { LogReader, RecoveredGroup, Wal, WalOptions, WalStatistics } from './types.js';
import { WriteStopwatch } from './write-stopwatch.js';

type CommitCallback = (error: Error | undefined) => void;

const diskFullRetryMs = 1000;
/** The next segment is preallocated once this share of the current one is used. */
const preallocateAtShare = 0.5;

class SegmentedWal implements Wal {
  recoveredGroups: ReadonlyMap<ShardId, RecoveredGroup>;
  readonly damage: string | undefined;
  private readonly segmentTracker: GroupSegmentTracker;
  private readonly segments: WalSegments;
  private readonly pendingBatch: BatchWriter;
  private commitCallbacks: CommitCallback[] = [];
  private isWriting = false;
  private segmentWriteOffset = segmentHeaderBytes;
  private nextSegment: WalSegment | undefined;
  private isPreallocatingSegment = false;
  /** Set while the disk is known to be full. */
  private retryTimer: Timer | undefined;
  /** Whether to look for segments that are no longer needed once the next batch is durable. */
  private isSegmentCleanupDue = false;
  private nextSequence: number;
  private fatalError: Error | undefined;
  private isDiskFull = false;
  private isClosed = false;
  private onIdle: (() => void) | undefined;
  private totals = { bytesWritten: 0, records: 0, syncs: 0, writingMs: 0 };
  private readonly syncTimes = new FixedLatencyHistogram();
  private readonly stopwatch = new WriteStopwatch();
  chargedWritingMs = 0;
  lastDurableBatchNumber: number;
  writingSinceMs: number | undefined;
  fullSinceMs: number | undefined;

  constructor(
    private readonly disk: Disk,
    private readonly options: WalOptions,
    recovery: WalRecovery,
    private currentSegment: WalSegment,
  ) {
    this.recoveredGroups = recovery.groups;
    this.damage = recovery.damage;
    this.nextSequence = currentSegment.sequence + 1;
    this.lastDurableBatchNumber = recovery.nextBatchNumber - 1;
    this.pendingBatch = new BatchWriter(recovery.nextBatchNumber);
    this.segments = new WalSegments(disk, options, recovery.segments);
    this.segments.add(currentSegment);
    this.segmentTracker = new GroupSegmentTracker(recovery.groups, recovery.oldestSegmentByShard);
  }

  forgetRecovered(): void {
    this.recoveredGroups = new Map();
  }

  get isFull(): boolean {
    return this.isDiskFull;
  }

  get backlogBytes(): number {
    return this.pendingBatch.bytes;
  }

  get isBacklogTooLarge(): boolean {
    return this.fullSinceMs !== undefined && this.backlogBytes >= this.options.segmentBytes / 2;
  }

  get statistics(): WalStatistics {
    const { count, bytesOnDisk } = this.segments;
    return { segments: count, bytesOnDisk, ...this.totals };
  }

  get syncLatencies(): LatencySnapshot {
    return this.syncTimes.stats;
  }

  observeWrite(nowMs: number, nextCallInMs: number): number {
    this.stopwatch.onTick(nowMs, nextCallInMs);
    return this.isWriting ? this.stopwatch.observedMs : 0;
  }

  /** The batch being built. */
  private get batch(): BatchWriter {
    assert(!this.isClosed, 'the log must be open');
    return this.pendingBatch;
  }

  appendGroup(shardId: ShardId, replicaId: ReplicaId, snapshot: SnapshotMetadata): void {
    this.segmentTracker.addGroup(shardId, replicaId, snapshot);
    writeLogBaseRecord(this.batch, shardId, RecordType.Group, replicaId, snapshot);
  }

  appendEntries(shardId: ShardId, entries: readonly RaftEntry[], commitIndex = 0): void {
    if (entries.length === 0) return;
    const knownCommitIndex = this.segmentTracker.trackEntries(shardId, entries, commitIndex);
    writeEntries(this.batch, shardId, entries, knownCommitIndex);
  }

  appendHardState(shardId: ShardId, hardState: HardState): void {
    this.segmentTracker.trackHardState(shardId, hardState);
    writeHardState(this.batch, shardId, hardState);
  }

  appendSnapshot(shardId: ShardId, snapshot: SnapshotMetadata): void {
    this.segmentTracker.trackSnapshot(shardId, snapshot);
    writeLogBaseRecord(
      this.batch,
      shardId,
      RecordType.Snapshot,
      this.segmentTracker.groupOf(shardId).replicaId,
      snapshot,
    );
    writeHardState(this.batch, shardId, this.segmentTracker.groupOf(shardId).hardState);
  }

  release(shardId: ShardId, snapshot: SnapshotMetadata): void {
    // The position at which a group's log begins (its base) never moves back, because the entries before it are gone.
    if (snapshot.index < this.segmentTracker.groupOf(shardId).baseIndex) return;
    this.segmentTracker.trackRelease(shardId, snapshot);
    writeLogBaseRecord(
      this.batch,
      shardId,
      RecordType.Release,
      this.segmentTracker.groupOf(shardId).replicaId,
      snapshot,
    );
    // With its base and hard state in the newest segment, the group needs older segments only for their entries.
    writeHardState(this.batch, shardId, this.segmentTracker.groupOf(shardId).hardState);
  }

  appendProbe(shardId: ShardId): void {
    writeHardState(this.batch, shardId, this.segmentTracker.groupOf(shardId).hardState);
  }

  appendTombstone(shardId: ShardId): void {
    this.segmentTracker.remove(shardId);
    writeTombstone(this.batch, shardId);
  }

  pinnedSegmentCount(shardId: ShardId): number {
    return this.currentSegment.sequence - this.segmentTracker.oldestSegment(shardId, this.currentSegment.sequence);
  }

  openReader(shardId: ShardId, term: number): LogReader {
    const durableEnd = (): LogPosition => ({ sequence: this.currentSegment.sequence, offset: this.segmentWriteOffset });
    return new SegmentReader(this.segments, durableEnd, shardId, term);
  }

  get retainedBytes(): number {
    return this.segments.retainedBytes;
  }

  commit(callback: CommitCallback): void {
    if (this.fatalError !== undefined) {
      const error = this.fatalError;
      this.options.clock.defer(() => callback(error));
      return;
    }
    this.commitCallbacks = pushOrCreate(this.commitCallbacks, callback);
    this.write();
  }

  /** Writes the pending batch, unless a write is in flight or the disk is full. */
  private write(): void {
    if (this.isWriting || this.fatalError !== undefined || this.isDiskFull) return;
    if (this.commitCallbacks.length === 0) {
      this.onIdle?.();
      return;
    }
    const bytes = batchHeaderBytes + this.pendingBatch.bytes;
    const { recordCount } = this.pendingBatch;
    if (this.segmentWriteOffset + bytes > this.currentSegment.sizeBytes && recordCount > 0) {
      this.rollSegment(bytes);
      return;
    }
    const { commitCallbacks } = this;
    this.commitCallbacks = [];
    if (recordCount === 0) {
      this.completeBatch(commitCallbacks, 0, 0);
      return;
    }
    // The numbers differ while a write is in flight and after one has failed, so this covers invariants 1, 2 and 4.
    assert(
      this.pendingBatch.batchNumber === this.lastDurableBatchNumber + 1,
      'a batch must follow the last durable one',
    );
    const batch = this.pendingBatch.seal();
    assert(this.segmentWriteOffset + batch.bytes <= this.currentSegment.sizeBytes, 'a batch must lie in one segment');
    this.segmentTracker.assignSegment(this.currentSegment.sequence);
    // The oldest segment needed once this batch is durable. Computed now, because later appends are not durable and
    // must not free a segment.
    const oldestNeeded = this.isSegmentCleanupDue
      ? this.segmentTracker.oldestNeededSegment(this.currentSegment.sequence)
      : undefined;
    this.isSegmentCleanupDue = false;
    this.isWriting = true;
    const startedMs = this.options.clock.nowMs();
    this.writingSinceMs = startedMs;
    this.stopwatch.start(startedMs);
    this.currentSegment.file.writeDurably(batch.chunks, this.segmentWriteOffset, (error) => {
      assert(this.isWriting, 'only a write in flight can complete');
      this.pendingBatch.release(batch);
      this.isWriting = false;
      this.writingSinceMs = undefined;
      if (error !== undefined) {
        this.fail(error, commitCallbacks);
        return;
      }
      this.segmentWriteOffset += bytes;
      this.lastDurableBatchNumber++;
      this.totals.syncs++;
      const nowMs = this.options.clock.nowMs();
      this.totals.writingMs += nowMs - startedMs;
      this.chargedWritingMs += nowMs - startedMs - this.stopwatch.doubtfulMs(nowMs);
      this.syncTimes.record(compactTimestampOf(startedMs), compactTimestampOf(nowMs));
      if (oldestNeeded !== undefined) this.removeOldSegments(oldestNeeded);
      this.completeBatch(commitCallbacks, bytes, recordCount);
    });
    if (this.segmentWriteOffset > this.currentSegment.sizeBytes * preallocateAtShare) this.prepareNextSegment(0);
  }

  private completeBatch(commitCallbacks: readonly CommitCallback[], bytes: number, recordCount: number): void {
    assert(
      this.lastDurableBatchNumber === this.pendingBatch.batchNumber - 1,
      'a callback runs only after every earlier batch is durable',
    );
    this.totals.bytesWritten += bytes;
    this.totals.records += recordCount;
    for (const callback of commitCallbacks) callback(undefined);
    this.write();
  }

  private fail(cause: Error, commitCallbacks: readonly CommitCallback[]): void {
    const error = new RingraftError('CORRUPT', `the write-ahead log failed: ${messageOf(cause)}`, {
      cause,
      happened: 'unknown',
      fields: { isWriteFailure: true },
    });
    this.fatalError = error;
    const pendingCallbacks = [...commitCallbacks, ...this.commitCallbacks];
    this.commitCallbacks = [];
    for (const callback of pendingCallbacks) callback(error);
    this.onIdle?.();
  }

  /** Switches to the next segment, which must be able to hold `bytes`. */
  private rollSegment(bytes: number): void {
    const { nextSegment } = this;
    if (nextSegment === undefined || nextSegment.sizeBytes < segmentHeaderBytes + bytes) {
      if (nextSegment !== undefined && !this.isPreallocatingSegment) {
        // The next segment is too small for this batch. It is recreated with spare capacity for records that arrive
        // meanwhile, or a busy log would never write again.
        this.nextSegment = undefined;
        this.nextSequence = nextSegment.sequence;
        this.isPreallocatingSegment = true;
        void nextSegment.file
          .close()
          .then(() => this.disk.remove(nextSegment.path))
          .then(
            () => {
              this.isPreallocatingSegment = false;
              this.prepareNextSegment(2 * bytes);
            },
            (error: Error) => this.fail(error, []),
          );
        return;
      }
      this.prepareNextSegment(bytes);
      this.setDiskFull(this.retryTimer !== undefined);
      return;
    }
    assert(!this.isWriting, 'a segment is not closed during a write');
    assert(nextSegment.sequence === this.currentSegment.sequence + 1, 'segments have consecutive numbers');
    this.segments.finishSegment(this.currentSegment, this.segmentWriteOffset);
    this.currentSegment = nextSegment;
    this.nextSegment = undefined;
    this.segmentWriteOffset = segmentHeaderBytes;
    this.isSegmentCleanupDue = true;
    this.write();
  }

  private setDiskFull(isFull: boolean): void {
    this.isDiskFull = isFull;
    // `fullSinceMs` stays set across retries, whereas `isDiskFull` is reset for each one.
    if (isFull) this.fullSinceMs ??= this.options.clock.nowMs();
  }

  /** Creates the next segment, ahead of its use where possible. On a full disk it retries until there is space. */
  private prepareNextSegment(bytes: number): void {
    if (this.isPreallocatingSegment || this.nextSegment !== undefined || this.retryTimer !== undefined) return;
    if (this.isClosed || this.fatalError !== undefined) return;
    this.isPreallocatingSegment = true;
    const sequence = this.nextSequence;
    this.segments.createOrRecycle(sequence, segmentHeaderBytes + bytes, this.pendingBatch.batchNumber).then(
      (segment) => {
        this.isPreallocatingSegment = false;
        if (this.isClosed) {
          void segment.file.close().catch(() => {});
          return;
        }
        this.isDiskFull = false;
        this.fullSinceMs = undefined;
        this.nextSequence = sequence + 1;
        this.nextSegment = segment;
        this.segments.add(segment);
        this.write();
      },
      (error: NodeJS.ErrnoException) => {
        this.isPreallocatingSegment = false;
        if (!isDiskFullError(error)) {
          this.fail(error, []);
          return;
        }
        // Everything acknowledged is on disk, so it is safe to wait for free space.
        this.setDiskFull(this.commitCallbacks.length > 0 && !this.isWriting);
        this.retryTimer = this.options.clock.after(diskFullRetryMs, () => {
          this.retryTimer = undefined;
          this.isDiskFull = false;
          this.prepareNextSegment(bytes);
          this.write();
        });
      },
    );
  }

  /** Removes the segments before `oldestNeeded`. */
  private removeOldSegments(oldestNeeded: number): void {
    assert(
      oldestNeeded <= this.segmentTracker.oldestNeededSegment(this.currentSegment.sequence),
      'neither the current segment nor one that a group needs is removed',
    );
    if (this.segments.isRemovingSegments) this.isSegmentCleanupDue = true;
    else void this.segments.removeBefore(oldestNeeded);
  }

  async close(): Promise<void> {
    if (this.isClosed) return;
    await new Promise<void>((resolve) => {
      this.onIdle = resolve;
      if (this.pendingBatch.recordCount > 0) this.commitCallbacks.push(() => {});
      this.write();
      if (this.fatalError !== undefined || this.isDiskFull) resolve();
    });
    this.isClosed = true;
    this.retryTimer?.cancel();
    await this.currentSegment.file.close();
    await this.nextSegment?.file.close();
  }
}

/** Opens the log in a directory, or creates one. Appends go to a new segment. */
export async function openWal(disk: Disk, options: WalOptions): Promise<Wal & { readonly notes: readonly string[] }> {
  const recovery = await recoverWal(disk, options.directory);
  const currentSegment = await newSegment(disk, options, recovery.nextSequence, segmentHeaderBytes);
  const wal = new SegmentedWal(disk, options, recovery, currentSegment);
  return Object.assign(wal, { notes: recovery.notes });
}
