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
import type { Deletions } from './deletions.js';
import type { Engine, EngineBatch, SeparatedValues } from './engine.js';

type Callback = (error: Error | undefined) => void;
type Waiting = { readonly bytes: number; readonly write: (callback: Callback) => void; readonly callback: Callback };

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
    private readonly submit: (waiting: Waiting) => void,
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

  write(sync: boolean, callback: Callback): void {
    this.submit({ bytes: this.bytes, write: (done) => this.batch.write(sync, done), callback });
  }
}

export class WaitingEngine implements Engine {
  readonly name: string;
  readonly deletions?: Deletions;
  readonly apart?: SeparatedValues;
  /** Whether a write hit a full disk. The engine must be reopened once there is free space. */
  isBroken = false;
  /** Whether waiting has ended: a batch for which there is no space now fails with DISK_FULL. */
  hasStoppedWaiting = false;
  private readonly waiting: Waiting[] = [];
  private isWriting = false;
  /**
   * An error of the lender other than lack of space. The engine never saw that batch, so this wrapper fails all later
   * ones.
   */
  private failure: Error | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly clock: Pick<Clock, 'defer'>,
    private readonly hasSpace: () => boolean,
    /** Provides the disk space for writes while `hasSpace` returns false. */
    private readonly lender?: SpaceLender,
  ) {
    this.name = engine.name;
    if (engine.deletions !== undefined) this.deletions = engine.deletions;
    if (engine.apart !== undefined) this.apart = engine.apart;
  }

  batch(): EngineBatch {
    return new SizedBatch(this.engine.batch(), this.submit);
  }

  private readonly submit = (one: Waiting): void => {
    this.waiting.push(one);
    this.goOn();
  };

  /** Tries to write the next waiting batch. Call it when space may have been freed. */
  goOn(): void {
    const next = this.waiting[0];
    if (next === undefined || this.isWriting) return;
    if (this.failure !== undefined) this.giveUp();
    else if (!this.isBroken && this.hasSpace()) {
      this.isWriting = true;
      next.write((error) => this.end(next, error));
    } else if (!this.isBroken && this.lender?.canLend(next.bytes) === true) this.writeOnLoan(next, this.lender);
    else if (this.hasStoppedWaiting) this.giveUp();
  }

  private writeOnLoan(one: Waiting, lender: SpaceLender): void {
    this.isWriting = true;
    lender
      .lend(one.bytes, () => new Promise<Error | undefined>(one.write))
      .then(
        (error) => this.end(one, error),
        // Nothing was written. After a lack of space the batch waits for the next `goOn`.
        (error: Error) => {
          this.isWriting = false;
          if (!isDiskFullError(error)) this.failure = error;
          if (this.hasStoppedWaiting || this.failure !== undefined) this.giveUp();
        },
      );
  }

  private end(one: Waiting, error: Error | undefined): void {
    this.isWriting = false;
    if (error !== undefined && isDiskFullError(error)) this.isBroken = true;
    else {
      this.waiting.shift();
      one.callback(error);
    }
    this.goOn();
  }

  /** Stops waiting for space, because the node is stopping or restarting. */
  stopWaiting(): void {
    this.hasStoppedWaiting = true;
    this.goOn();
  }

  private giveUp(): void {
    const waiting = this.waiting.splice(0);
    if (waiting.length === 0) return;
    // Deferred, like every engine callback.
    this.clock.defer(() => {
      for (const { callback } of waiting)
        callback(
          this.failure ??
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

  getMany: Engine['getMany'] = (keys, callback, skipping) => this.engine.getMany(keys, callback, skipping);
  iterate: Engine['iterate'] = (range) => this.engine.iterate(range);
  memoryUse = () => this.engine.memoryUse?.();
  tables: Engine['tables'] = () => this.engine.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.engine.approximateBytes(gte, lt);
}
