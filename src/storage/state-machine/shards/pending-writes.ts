/**
 * What a shard has applied since its state was last written to the engine: it goes there as a whole, with the position it leads to,
 * so that the engine always has the state of a shard as it was after one entry of the log.
 */
import { mapKey } from '../../../base/index.js';
import type { EngineBatch } from '../../engine/index.js';
import { IndexChanges } from '../indexes/index-changes.js';
import type { GatheredValues } from '../values/value-table.js';

/** What a key-value pair costs on its way beside its bytes; rough. */
const mutationOverheadBytes = 64;

export class PendingWrites {
  /** Keys and values that are not of user data, one after another, in order; undefined: the key is deleted. */
  private readonly others: (Buffer | undefined)[] = [];
  private otherBytes = 0;
  /** Of these, what may be asked for before the engine shows it. */
  private readonly recallable = new Map<string, Buffer>();
  /** Of indexes of users; undefined: none of their entries changed. */
  indexed: IndexChanges | undefined;
  /** What the pipeline has counted of these so far. */
  countedBytes = 0;
  countedAdded = 0;
  /** Whoever waits for them to be written. */
  readonly actions: (() => void)[] = [];

  constructor(
    /** User data. */
    readonly values: GatheredValues,
    readonly beganMs: number,
  ) {}

  get bytes(): number {
    return this.values.bytes + this.otherBytes + (this.indexed?.bytes ?? 0);
  }

  /** Keys and entries that the engine's indexes may not show. */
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

  /** The same, for `recall` to find. */
  putRecallable(key: Buffer, value: Buffer): void {
    this.put(key, value);
    this.recallable.set(mapKey(key), value);
  }

  /** By the key as a map key. */
  recall(name: string): Buffer | undefined {
    return this.recallable.get(name);
  }

  delete(key: Buffer): void {
    this.others.push(key, undefined);
    this.otherBytes += key.length + mutationOverheadBytes;
  }

  /** All but the user data, and but what follows from them in indexes of users: that begins to be written. */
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
