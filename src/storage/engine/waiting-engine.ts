/**
 * An engine that does not meet the end of its disk: a batch waits until there is room for it. Reads never wait.
 *
 * Where it meets the end all the same, since somebody else was faster, its log may end in half a record, and what is written behind that
 * would be lost at the next start. So nothing is written to it any more until it is opened anew; reads go on.
 *
 * Invariants: 1. Batches reach the engine one after another, in the order of their `write`: none is behind one that failed. 2. One that
 * waits has not failed: nobody hears of it until it is written, or the engine is let go.
 */
import { type Clock, RingraftError } from '../../base/index.js';
import type { Deletions } from './deletions.js';
import type { Engine, EngineBatch, ValuesApart } from './engine.js';
import { isWantOfRoom } from './engine-errors.js';

type Callback = (error: Error | undefined) => void;
type Waiting = { readonly bytes: number; readonly write: (callback: Callback) => void; readonly callback: Callback };

/** Provides disk space for one write at a time when little or nothing is free. */
export type SpaceLender = {
  /** As last measured. */
  canLend(bytes: number): boolean;
  /**
   * Runs a write that adds about `bytes` to the disk, and removes `freedBytes` from it. Rejects with ENOSPC, without running it, when
   * the space is not available.
   */
  lend<T>(bytes: number, write: () => Promise<T>, freedBytes?: number): Promise<T>;
};

/** Lengths and a type in the engine's log. */
const mutationOverheadBytes = 8;

/** Counts the bytes that it will take on the disk. */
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
    // The key of a value in a value file is written there too.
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
  readonly apart?: ValuesApart;
  /** It has met the end of the disk: to be opened anew once there is room. */
  isBroken = false;
  /** Nothing waits any more: what finds no room fails with DISK_FULL. */
  isLetGo = false;
  private readonly waiting: Waiting[] = [];
  private isWriting = false;
  /** The lender failed, and not for lack of space. The engine knows nothing of that batch, so later ones are failed here. */
  private failure: Error | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly clock: Pick<Clock, 'defer'>,
    private readonly hasRoom: () => boolean,
    /** Asked while `hasRoom` is false. */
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

  /** There may be room now. */
  goOn(): void {
    const next = this.waiting[0];
    if (next === undefined || this.isWriting) return;
    if (this.failure !== undefined) this.giveUp();
    else if (!this.isBroken && this.hasRoom()) {
      this.isWriting = true;
      next.write((error) => this.end(next, error));
    } else if (!this.isBroken && this.lender?.canLend(next.bytes) === true) this.writeOnLoan(next, this.lender);
    else if (this.isLetGo) this.giveUp();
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
          if (!isWantOfRoom(error)) this.failure = error;
          if (this.isLetGo || this.failure !== undefined) this.giveUp();
        },
      );
  }

  private end(one: Waiting, error: Error | undefined): void {
    this.isWriting = false;
    if (error !== undefined && isWantOfRoom(error)) this.isBroken = true;
    else {
      this.waiting.shift();
      one.callback(error);
    }
    this.goOn();
  }

  /** The node stops, or begins anew. */
  letGo(): void {
    this.isLetGo = true;
    this.goOn();
  }

  private giveUp(): void {
    const waiting = this.waiting.splice(0);
    if (waiting.length === 0) return;
    // On a later turn, as every callback of an engine.
    this.clock.defer(() => {
      for (const { callback } of waiting)
        callback(this.failure ?? new RingraftError('DISK_FULL', 'the disk has no room for the state'));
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
  tables: Engine['tables'] = () => this.engine.tables();
  compactRange: Engine['compactRange'] = (gte, lt) => this.engine.compactRange(gte, lt);
  approximateBytes: Engine['approximateBytes'] = (gte, lt) => this.engine.approximateBytes(gte, lt);
}
