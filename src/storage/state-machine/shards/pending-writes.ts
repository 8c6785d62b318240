/**
 * The changes that a shard has applied since it was last written to the engine. They are written atomically with the
 * applied position, so the engine always holds a shard's state as of exactly one log entry.
 */
import { mapKey } from '../../../base/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { IndexChanges } from '../indexes/index-changes.js';
import type { GatheredValues } from '../values/gathered-values.js';

/** The approximate memory of a pending pair, besides its bytes. */
const mutationOverheadBytes = 64;

export class PendingWrites {
  /** Changes other than user data, in order, as alternating keys and values. An undefined value deletes the key. */
  private readonly others: (Buffer | undefined)[] = [];
  private otherBytes = 0;
  /** The records among `others` that may be read before they are in the engine. */
  private readonly recallable = new Map<string, Buffer>();
  /** The changes to secondary indexes, if any. */
  indexed: IndexChanges | undefined;
  /** The values of `bytes` and `added` that the pipeline has accounted for so far. */
  countedBytes = 0;
  countedAdded = 0;
  /** The earliest time among the expiry hints of ordered buckets. */
  firstOrderedHintMs = Number.POSITIVE_INFINITY;
  /** Callbacks to run once the changes are written. */
  readonly actions: (() => void)[] = [];

  constructor(
    /** The changes to user data. */
    readonly values: GatheredValues,
    readonly beganMs: number,
  ) {}

  get bytes(): number {
    return this.values.bytes + this.otherBytes + (this.indexed?.bytes ?? 0);
  }

  /** The number of keys and index entries that the engine's indexes may not contain yet. */
  get added(): number {
    return this.values.added + (this.indexed?.size ?? 0);
  }

  get indexChanges(): IndexChanges {
    this.indexed ??= new IndexChanges();
    return this.indexed;
  }

  put(key: Buffer, value: Buffer): void {
    this.others.push(key, value);
    this.otherBytes += key.length + value.length + mutationOverheadBytes;
  }

  /** Like `put`, but `recall` can read the record before it is written. */
  putRecallable(key: Buffer, value: Buffer): void {
    this.put(key, value);
    this.recallable.set(mapKey(key), value);
  }

  /** `name` is the engine key as a string. */
  recall(name: string): Buffer | undefined {
    return this.recallable.get(name);
  }

  delete(key: Buffer): void {
    this.others.push(key, undefined);
    this.otherBytes += key.length + mutationOverheadBytes;
  }

  /**
   * Writes everything except user data and secondary index entries to the batch. For the index entries it only starts
   * the incremental write.
   */
  writeTo(batch: EngineBatch): void {
    const { others } = this;
    this.indexed?.beginWriting(batch);
    for (let at = 0; at < others.length; at += 2) {
      const value = others[at + 1];
      if (value === undefined) batch.delete(others[at] as Buffer);
      else batch.put(others[at] as Buffer, value);
    }
  }
}
