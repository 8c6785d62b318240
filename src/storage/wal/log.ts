/**
 * The write-ahead log (WAL) of a node, shared by all its Raft groups. It appends to one segment file, one write at a
 * time.
 *
 * Invariants:
 * 1. Batches have consecutive numbers. A batch is one write and one sync, and lies in one segment.
 * 2. At most one write is in flight. Records appended meanwhile form the next batch (group commit).
 * 3. A callback runs after its batch is durable, in the order of `commit` calls.
 * 4. A failed write poisons the log, and nothing is written afterwards: whether it reached the disk is unknowable
 *    (docs/internals/pitfalls.md 34).
 * 5. A segment is removed only when no group or reader needs a record in it.
 */
import {
  assert,
  compactTimestampOf,
  FixedLatencyHistogram,
  isDiskFullError,
  type LatencySnapshot,
  messageOf,
  type ReplicaId,
  RingraftError,
  type ShardId,
  type Timer,
  withItem,
} from '../../base/index.js';
import type { HardState, RaftEntry, SnapshotMetadata } from '../../raft/index.js';
import { BatchWriter } from './batch-writer.js';
import type { Disk } from './disk.js';
import { GroupIndex } from './group-index.js';
import { type LogPosition, SegmentReader } from './log-reader.js';
import {
  batchHeaderBytes,
  RecordType,
  segmentHeaderBytes,
  writeBase,
  writeEntries,
  writeHardState,
  writeTombstone,
} from './record.js';
import { recoverWal, type WalRecovery } from './recover.js';
import { newSegment, type WalSegment, WalSegments } from './segments.js';
import type { LogReader, RecoveredGroup, Wal, WalOptions, WalStatistics } from './types.js';

type CommitCallback = (error: Error | undefined) => void;

const fullRetryMs = 1000;
/** The next segment is preallocated once this share of the current one is used. */
const prepareAtShare = 0.5;

class SegmentedWal implements Wal {
  recovered: ReadonlyMap<ShardId, RecoveredGroup>;
  readonly damage: string | undefined;
  private readonly groupIndex: GroupIndex;
  private readonly segments: WalSegments;
  private readonly pendingBatch: BatchWriter;
  private callbacks: CommitCallback[] = [];
  private isWriting = false;
  private position = segmentHeaderBytes;
  private nextSegment: WalSegment | undefined;
  private isPreparing = false;
  /** Set while the disk is known to be full. */
  private retryTimer: Timer | undefined;
  /** Whether to look for segments that are no longer needed once the next batch is durable. */
  private isCollectionDue = false;
  private nextSequence: number;
  private fatalError: Error | undefined;
  private isDiskFull = false;
  private isClosed = false;
  private onIdle: (() => void) | undefined;
  private totals = { bytesWritten: 0, records: 0, syncs: 0, writingMs: 0 };
  private readonly syncTimes = new FixedLatencyHistogram();
  durableBatch: number;
  writingSinceMs: number | undefined;
  fullSinceMs: number | undefined;

  constructor(
    private readonly disk: Disk,
    private readonly options: WalOptions,
    recovery: WalRecovery,
    private currentSegment: WalSegment,
  ) {
    this.recovered = recovery.groups;
    this.damage = recovery.damage;
    this.nextSequence = currentSegment.sequence + 1;
    this.durableBatch = recovery.nextBatch - 1;
    this.pendingBatch = new BatchWriter(recovery.nextBatch);
    this.segments = new WalSegments(disk, options, recovery.segments);
    this.segments.add(currentSegment);
    this.groupIndex = new GroupIndex(recovery.groups, recovery.oldestNeeded);
  }

  forgetRecovered(): void {
    this.recovered = new Map();
  }

  get isFull(): boolean {
    return this.isDiskFull;
  }

  get isOverrun(): boolean {
    return this.fullSinceMs !== undefined && this.pendingBatch.bytes >= this.options.segmentBytes / 2;
  }

  get statistics(): WalStatistics {
    const { count, bytesOnDisk } = this.segments;
    return { segments: count, bytesOnDisk, ...this.totals };
  }

  get syncLatencies(): LatencySnapshot {
    return this.syncTimes.stats;
  }

  /** The batch being built. */
  private get batch(): BatchWriter {
    assert(!this.isClosed, 'the log must be open');
    return this.pendingBatch;
  }

  appendGroup(shardId: ShardId, replicaId: ReplicaId, snapshot: SnapshotMetadata): void {
    this.groupIndex.addGroup(shardId, replicaId, snapshot);
    writeBase(this.batch, shardId, RecordType.Group, replicaId, snapshot);
  }

  appendEntries(shardId: ShardId, entries: readonly RaftEntry[], commitIndex = 0): void {
    if (entries.length === 0) return;
    const knownCommitIndex = this.groupIndex.trackEntries(shardId, entries, commitIndex);
    writeEntries(this.batch, shardId, entries, knownCommitIndex);
  }

  appendHardState(shardId: ShardId, hardState: HardState): void {
    this.groupIndex.trackHardState(shardId, hardState);
    writeHardState(this.batch, shardId, hardState);
  }

  appendSnapshot(shardId: ShardId, snapshot: SnapshotMetadata): void {
    this.groupIndex.trackSnapshot(shardId, snapshot);
    writeBase(this.batch, shardId, RecordType.Snapshot, this.groupIndex.groupOf(shardId).replicaId, snapshot);
    writeHardState(this.batch, shardId, this.groupIndex.groupOf(shardId).hardState);
  }

  release(shardId: ShardId, snapshot: SnapshotMetadata): void {
    // The position at which a group's log begins (its base) never moves back, because the entries before it are gone.
    if (snapshot.index < this.groupIndex.groupOf(shardId).baseIndex) return;
    this.groupIndex.trackRelease(shardId, snapshot);
    writeBase(this.batch, shardId, RecordType.Release, this.groupIndex.groupOf(shardId).replicaId, snapshot);
    // With its base and hard state in the newest segment, the group needs older segments only for their entries.
    writeHardState(this.batch, shardId, this.groupIndex.groupOf(shardId).hardState);
  }

  appendProbe(shardId: ShardId): void {
    writeHardState(this.batch, shardId, this.groupIndex.groupOf(shardId).hardState);
  }

  appendTombstone(shardId: ShardId): void {
    this.groupIndex.remove(shardId);
    writeTombstone(this.batch, shardId);
  }

  segmentsBehind(shardId: ShardId): number {
    return this.currentSegment.sequence - this.groupIndex.oldestSegment(shardId, this.currentSegment.sequence);
  }

  openReader(shardId: ShardId, term: number): LogReader {
    const durableEnd = (): LogPosition => ({ sequence: this.currentSegment.sequence, offset: this.position });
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
    this.callbacks = withItem(this.callbacks, callback);
    this.write();
  }

  /** Writes the pending batch, unless a write is in flight or the disk is full. */
  private write(): void {
    if (this.isWriting || this.fatalError !== undefined || this.isDiskFull) return;
    if (this.callbacks.length === 0) {
      this.onIdle?.();
      return;
    }
    const bytes = batchHeaderBytes + this.pendingBatch.bytes;
    const { recordCount } = this.pendingBatch;
    if (this.position + bytes > this.currentSegment.sizeBytes && recordCount > 0) {
      this.rollSegment(bytes);
      return;
    }
    const { callbacks } = this;
    this.callbacks = [];
    if (recordCount === 0) {
      this.completeBatch(callbacks, 0, 0);
      return;
    }
    // The numbers differ while a write is in flight and after one has failed, so this covers invariants 1, 2 and 4.
    assert(this.pendingBatch.batchNumber === this.durableBatch + 1, 'a batch must follow the last durable one');
    const batch = this.pendingBatch.seal();
    assert(this.position + batch.bytes <= this.currentSegment.sizeBytes, 'a batch must lie in one segment');
    this.groupIndex.assignSegment(this.currentSegment.sequence);
    // The oldest segment needed once this batch is durable. Computed now, because later appends are not durable and
    // must not free a segment.
    const oldestNeeded = this.isCollectionDue
      ? this.groupIndex.oldestNeededSegment(this.currentSegment.sequence)
      : undefined;
    this.isCollectionDue = false;
    this.isWriting = true;
    const startedMs = this.options.clock.nowMs();
    this.writingSinceMs = startedMs;
    this.currentSegment.file.writeDurably(batch.chunks, this.position, (error) => {
      assert(this.isWriting, 'only a write in flight can complete');
      this.pendingBatch.release(batch);
      this.isWriting = false;
      this.writingSinceMs = undefined;
      if (error !== undefined) {
        this.fail(error, callbacks);
        return;
      }
      this.position += bytes;
      this.durableBatch++;
      this.totals.syncs++;
      const nowMs = this.options.clock.nowMs();
      this.totals.writingMs += nowMs - startedMs;
      this.syncTimes.record(compactTimestampOf(startedMs), compactTimestampOf(nowMs));
      if (oldestNeeded !== undefined) this.removeOldSegments(oldestNeeded);
      this.completeBatch(callbacks, bytes, recordCount);
    });
    if (this.position > this.currentSegment.sizeBytes * prepareAtShare) this.prepareNextSegment(0);
  }

  private completeBatch(callbacks: readonly CommitCallback[], bytes: number, recordCount: number): void {
    assert(
      this.durableBatch === this.pendingBatch.batchNumber - 1,
      'a callback runs only after every earlier batch is durable',
    );
    this.totals.bytesWritten += bytes;
    this.totals.records += recordCount;
    for (const callback of callbacks) callback(undefined);
    this.write();
  }

  private fail(cause: Error, callbacks: readonly CommitCallback[]): void {
    const error = new RingraftError('CORRUPT', `the write-ahead log failed: ${messageOf(cause)}`, {
      cause,
      happened: 'unknown',
      fields: { isWriteFailure: true },
    });
    this.fatalError = error;
    const pendingCallbacks = [...callbacks, ...this.callbacks];
    this.callbacks = [];
    for (const callback of pendingCallbacks) callback(error);
    this.onIdle?.();
  }

  /** Switches to the next segment, which must be able to hold `bytes`. */
  private rollSegment(bytes: number): void {
    const { nextSegment } = this;
    if (nextSegment === undefined || nextSegment.sizeBytes < segmentHeaderBytes + bytes) {
      if (nextSegment !== undefined && !this.isPreparing) {
        // The next segment is too small for this batch. It is recreated with spare capacity for records that arrive
        // meanwhile, or a busy log would never write again.
        this.nextSegment = undefined;
        this.nextSequence = nextSegment.sequence;
        this.isPreparing = true;
        void nextSegment.file
          .close()
          .then(() => this.disk.remove(nextSegment.path))
          .then(
            () => {
              this.isPreparing = false;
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
    this.segments.finishSegment(this.currentSegment, this.position);
    this.currentSegment = nextSegment;
    this.nextSegment = undefined;
    this.position = segmentHeaderBytes;
    this.isCollectionDue = true;
    this.write();
  }

  private setDiskFull(isFull: boolean): void {
    this.isDiskFull = isFull;
    // `fullSinceMs` stays set across retries, whereas `isDiskFull` is reset for each one.
    if (isFull) this.fullSinceMs ??= this.options.clock.nowMs();
  }

  /** Creates the next segment, ahead of its use where possible. On a full disk it retries until there is space. */
  private prepareNextSegment(bytes: number): void {
    if (this.isPreparing || this.nextSegment !== undefined || this.retryTimer !== undefined) return;
    if (this.isClosed || this.fatalError !== undefined) return;
    this.isPreparing = true;
    const sequence = this.nextSequence;
    this.segments.createOrRecycle(sequence, segmentHeaderBytes + bytes, this.pendingBatch.batchNumber).then(
      (segment) => {
        this.isPreparing = false;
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
        this.isPreparing = false;
        if (!isDiskFullError(error)) {
          this.fail(error, []);
          return;
        }
        // Everything acknowledged is on disk, so it is safe to wait for free space.
        this.setDiskFull(this.callbacks.length > 0 && !this.isWriting);
        this.retryTimer = this.options.clock.after(fullRetryMs, () => {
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
    assert(oldestNeeded <= this.currentSegment.sequence, 'the current segment is never removed');
    if (this.segments.isCollecting) this.isCollectionDue = true;
    else void this.segments.removeBefore(oldestNeeded);
  }

  async close(): Promise<void> {
    if (this.isClosed) return;
    await new Promise<void>((resolve) => {
      this.onIdle = resolve;
      if (this.pendingBatch.recordCount > 0) this.callbacks.push(() => {});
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
