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
  isDiskFullError,
  LatencyCounts,
  type LatencySnapshot,
  messageOf,
  momentOf,
  type ReplicaId,
  RingraftError,
  type ShardId,
  type Timer,
  withItem,
} from '../../base/index.js';
import type { Entry, HardState, SnapshotMetadata } from '../../raft/index.js';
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
import { type Recovered, recover } from './recover.js';
import { newSegment, type Segment, Segments } from './segments.js';
import type { LogReader, RecoveredGroup, Wal, WalOptions, WalStatistics } from './types.js';

type Callback = (error: Error | undefined) => void;

const fullRetryMs = 1000;
/** The next segment is preallocated once this share of the current one is used. */
const prepareAtShare = 0.5;

class SegmentedWal implements Wal {
  recovered: ReadonlyMap<ShardId, RecoveredGroup>;
  readonly damage: string | undefined;
  private readonly index: GroupIndex;
  private readonly segments: Segments;
  private readonly gathering: BatchWriter;
  private callbacks: Callback[] = [];
  private writing = false;
  private position = segmentHeaderBytes;
  private next: Segment | undefined;
  private preparing = false;
  /** Set while the disk is known to be full. */
  private retry: Timer | undefined;
  /** Whether to look for segments that are no longer needed once the next batch is durable. */
  private collectDue = false;
  private nextSequence: number;
  private poison: Error | undefined;
  private full = false;
  private closed = false;
  private idle: (() => void) | undefined;
  private totals = { bytesWritten: 0, records: 0, syncs: 0, writingMs: 0 };
  private readonly syncTimes = new LatencyCounts();
  durableBatch: number;
  writingSinceMs: number | undefined;
  fullSinceMs: number | undefined;

  constructor(
    private readonly disk: Disk,
    private readonly options: WalOptions,
    found: Recovered,
    private current: Segment,
  ) {
    this.recovered = found.groups;
    this.damage = found.damage;
    this.nextSequence = current.sequence + 1;
    this.durableBatch = found.nextBatch - 1;
    this.gathering = new BatchWriter(found.nextBatch);
    this.segments = new Segments(disk, options, found.segments);
    this.segments.add(current);
    this.index = new GroupIndex(found.groups, found.oldestNeeded);
  }

  forgetRecovered(): void {
    this.recovered = new Map();
  }

  get isFull(): boolean {
    return this.full;
  }

  get isOverrun(): boolean {
    return this.fullSinceMs !== undefined && this.gathering.bytes >= this.options.segmentBytes / 2;
  }

  get statistics(): WalStatistics {
    const { count, bytesOnDisk } = this.segments;
    return { segments: count, bytesOnDisk, ...this.totals };
  }

  get syncLatencies(): LatencySnapshot {
    return this.syncTimes.figures;
  }

  /** The batch being built. */
  private get batch(): BatchWriter {
    assert(!this.closed, 'the log must be open');
    return this.gathering;
  }

  appendGroup(shardId: ShardId, replicaId: ReplicaId, snapshot: SnapshotMetadata): void {
    this.index.begin(shardId, replicaId, snapshot);
    writeBase(this.batch, shardId, RecordType.Group, replicaId, snapshot);
  }

  appendEntries(shardId: ShardId, entries: readonly Entry[], commitIndex = 0): void {
    if (entries.length === 0) return;
    const known = this.index.noteEntries(shardId, entries, commitIndex);
    writeEntries(this.batch, shardId, entries, known);
  }

  appendHardState(shardId: ShardId, hardState: HardState): void {
    this.index.noteHardState(shardId, hardState);
    writeHardState(this.batch, shardId, hardState);
  }

  appendSnapshot(shardId: ShardId, snapshot: SnapshotMetadata): void {
    this.index.noteSnapshot(shardId, snapshot);
    writeBase(this.batch, shardId, RecordType.Snapshot, this.index.of(shardId).replicaId, snapshot);
    writeHardState(this.batch, shardId, this.index.of(shardId).hardState);
  }

  release(shardId: ShardId, snapshot: SnapshotMetadata): void {
    // The position at which a group's log begins (its base) never moves back, because the entries before it are gone.
    if (snapshot.index < this.index.of(shardId).baseIndex) return;
    this.index.noteRelease(shardId, snapshot);
    writeBase(this.batch, shardId, RecordType.Release, this.index.of(shardId).replicaId, snapshot);
    // With its base and hard state in the newest segment, the group needs older segments only for their entries.
    writeHardState(this.batch, shardId, this.index.of(shardId).hardState);
  }

  appendNothing(shardId: ShardId): void {
    writeHardState(this.batch, shardId, this.index.of(shardId).hardState);
  }

  appendTombstone(shardId: ShardId): void {
    this.index.remove(shardId);
    writeTombstone(this.batch, shardId);
  }

  segmentsBehind(shardId: ShardId): number {
    return this.current.sequence - this.index.oldestSegment(shardId, this.current.sequence);
  }

  openReader(shardId: ShardId, term: number): LogReader {
    const durableEnd = (): LogPosition => ({ sequence: this.current.sequence, offset: this.position });
    return new SegmentReader(this.segments, durableEnd, shardId, term);
  }

  get retainedBytes(): number {
    return this.segments.retainedBytes;
  }

  commit(callback: Callback): void {
    if (this.poison !== undefined) {
      const error = this.poison;
      this.options.clock.defer(() => callback(error));
      return;
    }
    this.callbacks = withItem(this.callbacks, callback);
    this.write();
  }

  /** Writes the pending batch, unless a write is in flight or the disk is full. */
  private write(): void {
    if (this.writing || this.poison !== undefined || this.full) return;
    if (this.callbacks.length === 0) {
      this.idle?.();
      return;
    }
    const bytes = batchHeaderBytes + this.gathering.bytes;
    const { records } = this.gathering;
    if (this.position + bytes > this.current.sizeBytes && records > 0) {
      this.roll(bytes);
      return;
    }
    const { callbacks } = this;
    this.callbacks = [];
    if (records === 0) {
      this.finish(callbacks, 0, 0);
      return;
    }
    const batch = this.gathering.take();
    this.index.flushed(this.current.sequence);
    // The oldest segment needed once this batch is durable. Computed now, because later appends are not durable and
    // must not free a segment.
    const oldest = this.collectDue ? this.index.oldestOfAll(this.current.sequence) : undefined;
    this.collectDue = false;
    this.writing = true;
    const beganMs = this.options.clock.nowMs();
    this.writingSinceMs = beganMs;
    this.current.file.writeDurably(batch.pieces, this.position, (error) => {
      this.gathering.release(batch);
      this.writing = false;
      this.writingSinceMs = undefined;
      if (error !== undefined) {
        this.fail(error, callbacks);
        return;
      }
      this.position += bytes;
      this.durableBatch++;
      this.totals.syncs++;
      const nowMs = this.options.clock.nowMs();
      this.totals.writingMs += nowMs - beganMs;
      this.syncTimes.note(momentOf(beganMs), momentOf(nowMs));
      if (oldest !== undefined) this.collect(oldest);
      this.finish(callbacks, bytes, records);
    });
    if (this.position > this.current.sizeBytes * prepareAtShare) this.prepare(0);
  }

  private finish(callbacks: readonly Callback[], bytes: number, records: number): void {
    this.totals.bytesWritten += bytes;
    this.totals.records += records;
    for (const callback of callbacks) callback(undefined);
    this.write();
  }

  private fail(cause: Error, callbacks: readonly Callback[]): void {
    const error = new RingraftError('CORRUPT', `the write-ahead log failed: ${messageOf(cause)}`, {
      cause,
      happened: 'unknown',
      fields: { isWriteFailure: true },
    });
    this.poison = error;
    const waiting = [...callbacks, ...this.callbacks];
    this.callbacks = [];
    for (const callback of waiting) callback(error);
    this.idle?.();
  }

  /** Switches to the next segment, which must be able to hold `bytes`. */
  private roll(bytes: number): void {
    const { next } = this;
    if (next === undefined || next.sizeBytes < segmentHeaderBytes + bytes) {
      if (next !== undefined && !this.preparing) {
        // The next segment is too small for this batch. It is recreated with spare capacity for records that arrive
        // meanwhile, or a busy log would never write again.
        this.next = undefined;
        this.nextSequence = next.sequence;
        this.preparing = true;
        void next.file
          .close()
          .then(() => this.disk.remove(next.path))
          .then(
            () => {
              this.preparing = false;
              this.prepare(2 * bytes);
            },
            (error: Error) => this.fail(error, []),
          );
        return;
      }
      this.prepare(bytes);
      this.noteFull(this.retry !== undefined);
      return;
    }
    this.segments.end(this.current, this.position);
    this.current = next;
    this.next = undefined;
    this.position = segmentHeaderBytes;
    this.collectDue = true;
    this.write();
  }

  private noteFull(isFull: boolean): void {
    this.full = isFull;
    // `fullSinceMs` stays set across retries, whereas `full` is reset for each one.
    if (isFull) this.fullSinceMs ??= this.options.clock.nowMs();
  }

  /** Creates the next segment, ahead of its use where possible. On a full disk it retries until there is space. */
  private prepare(bytes: number): void {
    if (this.preparing || this.next !== undefined || this.retry !== undefined) return;
    if (this.closed || this.poison !== undefined) return;
    this.preparing = true;
    const sequence = this.nextSequence;
    this.segments.make(sequence, segmentHeaderBytes + bytes, this.gathering.number).then(
      (segment) => {
        this.preparing = false;
        if (this.closed) {
          void segment.file.close().catch(() => {});
          return;
        }
        this.full = false;
        this.fullSinceMs = undefined;
        this.nextSequence = sequence + 1;
        this.next = segment;
        this.segments.add(segment);
        this.write();
      },
      (error: NodeJS.ErrnoException) => {
        this.preparing = false;
        if (!isDiskFullError(error)) {
          this.fail(error, []);
          return;
        }
        // Everything acknowledged is on disk, so it is safe to wait for free space.
        this.noteFull(this.callbacks.length > 0 && !this.writing);
        this.retry = this.options.clock.after(fullRetryMs, () => {
          this.retry = undefined;
          this.full = false;
          this.prepare(bytes);
          this.write();
        });
      },
    );
  }

  /** Removes the segments before `oldest`. */
  private collect(oldest: number): void {
    if (this.segments.isCollecting) this.collectDue = true;
    else void this.segments.collect(oldest);
  }

  async close(): Promise<void> {
    if (this.closed) return;
    await new Promise<void>((resolve) => {
      this.idle = resolve;
      if (this.gathering.records > 0) this.callbacks.push(() => {});
      this.write();
      if (this.poison !== undefined || this.full) resolve();
    });
    this.closed = true;
    this.retry?.cancel();
    await this.current.file.close();
    await this.next?.file.close();
  }
}

/** Opens the log in a directory, or creates one. Appends go to a new segment. */
export async function openWal(disk: Disk, options: WalOptions): Promise<Wal & { readonly notes: readonly string[] }> {
  const found = await recover(disk, options.directory);
  const current = await newSegment(disk, options, found.nextSequence, segmentHeaderBytes);
  const wal = new SegmentedWal(disk, options, found, current);
  return Object.assign(wal, { notes: found.notes });
}
