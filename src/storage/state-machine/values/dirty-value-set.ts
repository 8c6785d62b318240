/** The unwritten mutations of the `ValueTable` that go into one batch. */
import type { EngineBatch } from '../../engine/index.js';

/** The progress of copying a gathering into a batch. */
export type BatchWriteProgress = {
  readonly batch: EngineBatch;
  /** The shard's feature level, which determines the format of the ordered index entries. */
  readonly featureLevel: number;
  /** For each record of the gathering, the `WrittenFlag` flags of what is in the batch. */
  readonly writtenFlags: Uint8Array;
  /** Sorted numbers that combine ring position and record index, for up to `maxSortedRecords` records at a time. */
  sortOrder: Float64Array;
  /** The number of records visited so far. */
  nextIndex: number;
};

export const WrittenFlag = { Value: 1, Entry: 2 } as const;

/** A gathering: mutations in memory that will be written to the engine together. Created by `ValueTable.gathering`. */
export class DirtyValueSet {
  /** The references of the records. An entry is 0 once its record has left the gathering. */
  readonly recordRefs: number[] = [];
  /** The total size of all records that were added, including their headers. */
  bytes = 0;
  /** The number of keys that the ordered index may lack. */
  addedKeyCount = 0;
  /** Set once writing has started. Nothing may be added afterwards. */
  writeProgress: BatchWriteProgress | undefined;

  constructor(readonly id: number) {}
}
