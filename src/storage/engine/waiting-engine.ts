/**
 * An engine wrapper that keeps the engine from hitting a full disk: a batch waits until there is free space for it.
 * Reads never wait.
 *
 * If a write hits a full disk anyway, because another writer took the space first, the engine's log may end in a
 * partial record, and anything written after it would be lost at the next start. So all writes stop until the engine is
 * reopened. Reads continue.
 *
 * Invariants:
 * 1. Batches reach the engine one at a time, in the order of their `write` calls. None is written after one that
 *    failed.
 * 2. A waiting batch has not failed: its callback runs only when it is written, or after `stopWaiting`.
 */
import { type Clock, isDiskFullError, RingraftError } from '../../base/index.js';
import type { DeletionSampler } from './deletion-sampler.js';
import type { Engine, EngineBatch, SeparatedValues } from './engine.js';

type WriteCallback = (error: Error | undefined) => void;
type QueuedBatch = {
  readonly bytes: number;
  readonly write: (callback: WriteCallback) => void;
  readonly callback: WriteCallback;
};

/** Provides disk space for one write at a time when little or nothing is free. */
export type SpaceLender = {
  /** Whether this many bytes can be lent, by the last measurement of free space. */
  canLend(bytes: number): boolean;
  /**
   * Runs a write that adds about `bytes` to the disk, and removes `freedBytes` from it. Rejects with ENOSPC, without running it, when
   * the space is not available.
   */
  lend<T>(bytes: number, write: () => Promise<T>, freedBytes?: number): Promise<T>;
};

/** The bytes that the engine's log adds to each put or delete: lengths and a type. */
const mutationOverheadBytes = 8;

/** A batch that estimates how many bytes it will take on disk. */
class SizedBatch implements EngineBatch {
  private bytes = 0;

  constructor(
    private readonly batch: EngineBatch,
    private readonly submit: (queuedBatch: QueuedBatch) => void,
  ) {}

  get size(): number {
    return this.batch.size;
  }

  put(key: Buffer, value: Buffer): void {
    // The key counts twice, because a value file stores it too.
    this.bytes += 2 * key.length + value.length + mutationOverheadBytes;
    this.batch.put(key, value);
  }

  delete(key: Buffer): void {
    this.bytes += key.length + mutationOverheadBytes;
    this.batch.delete(key);
  }

  write(sync: boolean, callback: WriteCallback): void {
    this.submit({ bytes: this.bytes, write: (done) => this.batch.write(sync, done), callback });
  }
}

export class DiskSpaceWaitingEngine implements Engine {
  readonly name: string;
  readonly deletionSampler?: DeletionSampler;
  readonly separatedValues?: SeparatedValues;
  /** Whether a write hit a full disk. The engine must be reopened once there is free space. */
  hasHitFullDisk = false;
  /** Whether waiting has ended: a batch for which there is no space now fails with DISK_FULL. */
  hasStoppedWaiting = false;
  private readonly queue: QueuedBatch[] = [];
  private isWriting = false;
  /**
   * An error of the lender other than lack of space. The engine never saw that batch, so this wrapper fails all later
   * ones.
   */
  private lenderError: Error | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly clock: Pick<Clock, 'defer'>,
    private readonly hasSpace: () => boolean,
    /** Provides the disk space for writes while `hasSpace` returns false. */
    private readonly lender?: SpaceLender,
  ) {
    this.name = engine.name;
    if (engine.deletionSampler !== undefined) this.deletionSampler = engine.deletionSampler;
    if (engine.separatedValues !== undefined) this.separatedValues = engine.separatedValues;
  }

  batch(): EngineBatch {
    return new SizedBatch(this.engine.batch(), this.submit);
  }

  private readonly submit = (queuedBatch: QueuedBatch): void => {
    this.queue.push(queuedBatch);
    this.writeNext();
  };

  /** Tries to write the next waiting batch. Call it when space may have been freed. */
  writeNext(): void {
    const nextBatch = this.queue[0];
    if (nextBatch === undefined || this.isWriting) return;
    if (this.lenderError !== undefined) this.failQueuedBatches();
    else if (!this.hasHitFullDisk && this.hasSpace()) {
      this.isWriting = true;
      nextBatch.write((error) => this.onWritten(nextBatch, error));
    } else if (!this.hasHitFullDisk && this.lender?.canLend(nextBatch.bytes) === true)
      this.writeWithBorrowedSpace(nextBatch, this.lender);
    else if (this.hasStoppedWaiting) this.failQueuedBatches();
  }

  private writeWithBorrowedSpace(queuedBatch: QueuedBatch, lender: SpaceLender): void {
    this.isWriting = true;
    lender
      .lend(queuedBatch.bytes, () => new Promise<Error | undefined>(queuedBatch.write))
      .then(
        (error) => this.onWritten(queuedBatch, error),
        // Nothing was written. After a lack of space the batch waits for the next `writeNext`.
        (error: Error) => {
          this.isWriting = false;
          if (!isDiskFullError(error)) this.lenderError = error;
          if (this.hasStoppedWaiting || this.lenderError !== undefined) this.failQueuedBatches();
        },
      );
  }

  private onWritten(queuedBatch: QueuedBatch, error: Error | undefined): void {
    this.isWriting = false;
    if (error !== undefined && isDiskFullError(error)) this.hasHitFullDisk = true;
    else {
      this.queue.shift();
      queuedBatch.callback(error);
    }
    this.writeNext();
  }

  /** Stops waiting for space, because the node is stopping or restarting. */
  stopWaiting(): void {
    this.hasStoppedWaiting = true;
    this.writeNext();
  }

  private failQueuedBatches(): void {
    const queue = this.queue.splice(0);
    if (queue.length === 0) return;
    // Deferred, like every engine callback.
    this.clock.defer(() => {
      for (const { callback } of queue)
        callback(
          this.lenderError ??
            new RingraftError('DISK_FULL', 'the disk is full, so the storage engine cannot write. Free disk space'),
        );
    });
  }

  open(): Promise<void> {
    return this.engine.open();
  }

  close(): Promise<void> {
    return this.engine.close();
  }

  getMany: Engine['getMany'] = (keys, callback, skipLarge) => this.engine.getMany(keys, callback, skipLarge);
  iterate: Engine['iterate'] = (range) => this.engine.iterate(range);
  memoryUse = () => this.engine.memoryUse?.();
  compactionDebt = () => this.engine.compactionDebt?.();
  tables: Engine['tables'] = () => this.engine.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.engine.approximateBytes(gte, lt);
}
