/**
 * A shard's changes to secondary indexes that are not in the engine yet. Queries overlay them on what the engine
 * returns. A *name* is an engine key as a Latin-1 string, which sorts like its bytes.
 */
import { lowerBound } from '../../../base/index.js';
import type { EngineBatch } from '../../engine/index.js';

/** A null record deletes the entry. */
export type EntryChange = readonly [name: string, record: Buffer | null];

/** The approximate memory of a change, besides its bytes. */
const overheadBytes = 96;

export class IndexChanges {
  private readonly records = new Map<string, Buffer | null>();
  private readonly engineKeyStrings: string[] = [];
  private isSorted = true;
  private writeCursor: { readonly batch: EngineBatch; nextIndex: number } | undefined;
  bytes = 0;

  get size(): number {
    return this.engineKeyStrings.length;
  }

  set(name: string, record: Buffer | null): void {
    if (!this.records.has(name)) {
      this.engineKeyStrings.push(name);
      this.isSorted = false;
      this.bytes += name.length + overheadBytes;
    }
    this.records.set(name, record);
    this.bytes += record?.length ?? 0;
  }

  /** The changes in [`gte`, `lt`), in order. */
  changesInRange(gte: string, lt: string): readonly EntryChange[] {
    if (!this.isSorted) this.engineKeyStrings.sort();
    this.isSorted = true;
    const start = lowerBound(this.engineKeyStrings, (name) => name < gte);
    const end = lowerBound(this.engineKeyStrings, (name) => name < lt);
    return this.engineKeyStrings.slice(start, end).map((name) => [name, this.records.get(name) as Buffer | null]);
  }

  /** Starts writing the changes to the batch. No change may be added afterwards. */
  beginWriting(batch: EngineBatch): void {
    if (!this.isSorted) this.engineKeyStrings.sort();
    this.isSorted = true;
    this.writeCursor = { batch, nextIndex: 0 };
  }

  /** Puts up to `count` more changes into the batch, and returns the unused part of `count`. */
  write(count: number): number {
    const { engineKeyStrings, records } = this;
    const writeCursor = this.writeCursor;
    if (writeCursor === undefined) return count;
    const end = Math.min(engineKeyStrings.length, writeCursor.nextIndex + count);
    const remainingCount = count - (end - writeCursor.nextIndex);
    for (; writeCursor.nextIndex < end; writeCursor.nextIndex++) {
      const name = engineKeyStrings[writeCursor.nextIndex] as string;
      const record = records.get(name);
      const key = Buffer.from(name, 'latin1');
      if (record == null) writeCursor.batch.delete(key);
      else writeCursor.batch.put(key, record);
    }
    return remainingCount;
  }
}
