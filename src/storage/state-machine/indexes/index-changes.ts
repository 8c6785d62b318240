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
  private readonly names: string[] = [];
  private isSorted = true;
  private writing: { readonly batch: EngineBatch; next: number } | undefined;
  bytes = 0;

  get size(): number {
    return this.names.length;
  }

  set(name: string, record: Buffer | null): void {
    if (!this.records.has(name)) {
      this.names.push(name);
      this.isSorted = false;
      this.bytes += name.length + overheadBytes;
    }
    this.records.set(name, record);
    this.bytes += record?.length ?? 0;
  }

  /** The changes in [`gte`, `lt`), in order. */
  within(gte: string, lt: string): readonly EntryChange[] {
    if (!this.isSorted) this.names.sort();
    this.isSorted = true;
    const start = lowerBound(this.names, (name) => name < gte);
    const end = lowerBound(this.names, (name) => name < lt);
    return this.names.slice(start, end).map((name) => [name, this.records.get(name) as Buffer | null]);
  }

  /** Starts writing the changes to the batch. No change may be added afterwards. */
  beginWriting(batch: EngineBatch): void {
    if (!this.isSorted) this.names.sort();
    this.isSorted = true;
    this.writing = { batch, next: 0 };
  }

  /** Puts up to `count` more changes into the batch, and returns the unused part of `count`. */
  write(count: number): number {
    const { names, records } = this;
    const writing = this.writing;
    if (writing === undefined) return count;
    const end = Math.min(names.length, writing.next + count);
    const left = count - (end - writing.next);
    for (; writing.next < end; writing.next++) {
      const name = names[writing.next] as string;
      const record = records.get(name);
      const key = Buffer.from(name, 'latin1');
      if (record == null) writing.batch.delete(key);
      else writing.batch.put(key, record);
    }
    return left;
  }
}
