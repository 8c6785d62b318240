/**
 * The changes that a shard has applied since it was last written to the engine. They are written atomically with the
 * applied position, so the engine always holds a shard's state as of exactly one log entry.
 */
import { bytesToMapKey } from '../../../base/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { IndexChanges } from '../indexes/index-changes.js';
import type { DirtyValueSet } from '../values/value-table.js';

/** The approximate memory of a pending pair, besides its bytes. */
const mutationOverheadBytes = 64;

export class PendingWrites {
  /** Changes other than user data, in order, as alternating keys and values. An undefined value deletes the key. */
  private readonly systemMutations: (Buffer | undefined)[] = [];
  private systemMutationBytes = 0;
  /** The records among `systemMutations` that may be read before they are in the engine. */
  private readonly readableRecords = new Map<string, Buffer>();
  /** The changes to secondary indexes, if any. */
  indexUpdates: IndexChanges | undefined;
  /** The values of `bytes` and `addedKeyCount` that the pipeline has accounted for so far. */
  countedBytes = 0;
  countedAddedKeys = 0;
  /** The earliest time among the expiry hints of ordered buckets. */
  earliestOrderedExpiryMs = Number.POSITIVE_INFINITY;
  /** Callbacks to run once the changes are written. */
  readonly writtenCallbacks: (() => void)[] = [];

  constructor(
    /** The changes to user data. */
    readonly values: DirtyValueSet,
    readonly createdAtMs: number,
  ) {}

  get bytes(): number {
    return this.values.bytes + this.systemMutationBytes + (this.indexUpdates?.bytes ?? 0);
  }

  /** The number of keys and index entries that the engine's indexes may not contain yet. */
  get addedKeyCount(): number {
    return this.values.addedKeyCount + (this.indexUpdates?.size ?? 0);
  }

  get indexChanges(): IndexChanges {
    this.indexUpdates ??= new IndexChanges();
    return this.indexUpdates;
  }

  put(key: Buffer, value: Buffer): void {
    this.systemMutations.push(key, value);
    this.systemMutationBytes += key.length + value.length + mutationOverheadBytes;
  }

  /** Like `put`, but `readPending` can read the record before it is written. */
  putReadable(key: Buffer, value: Buffer): void {
    this.put(key, value);
    this.readableRecords.set(bytesToMapKey(key), value);
  }

  /** `name` is the engine key as a string. */
  readPending(name: string): Buffer | undefined {
    return this.readableRecords.get(name);
  }

  delete(key: Buffer): void {
    this.systemMutations.push(key, undefined);
    this.systemMutationBytes += key.length + mutationOverheadBytes;
  }

  /**
   * Writes everything except user data and secondary index entries to the batch. For the index entries it only starts
   * the incremental write.
   */
  writeTo(batch: EngineBatch): void {
    const { systemMutations } = this;
    this.indexUpdates?.beginWriting(batch);
    for (let i = 0; i < systemMutations.length; i += 2) {
      const value = systemMutations[i + 1];
      if (value === undefined) batch.delete(systemMutations[i] as Buffer);
      else batch.put(systemMutations[i] as Buffer, value);
    }
  }
}
