/**
 * Finds the secondary index entries to delete together with cleared data. They cannot be derived from a damaged value.
 * In that case all entries of the bucket are scanned, and those of keys on the arc are deleted.
 */
import type { BucketId, Pacer } from '../../../base/index.js';
import { userKeyOfIndexKey } from '../../../protocol/indexes/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import { type Arc, bucketOfDataKey } from '../records/keys.js';
import { readPages, writeBatch } from '../records/ranges.js';
import { entryPositionOffset, secondaryIndexRange } from './field-keys.js';
import type { KnownIndexes } from './known-indexes.js';

export class ClearedIndexEntryFinder {
  private readonly scannedBuckets = new Set<BucketId>();

  constructor(
    private readonly engine: Engine,
    private readonly knownIndexes: KnownIndexes,
    private readonly arc: Arc,
    private readonly pacer: Pacer,
  ) {}

  /** The engine keys of the index entries of these data pairs, which must be of one bucket. */
  async entryKeysOf(pairs: readonly EnginePair[]): Promise<readonly Buffer[]> {
    const keys: Buffer[] = [];
    for (const [key, encoded] of pairs) {
      if (!isIntact(key, encoded)) await this.scanAndDeleteEntries(bucketOfDataKey(key));
      else for (const [name] of this.knownIndexes.entriesOf(key, encoded)) keys.push(Buffer.from(name, 'latin1'));
    }
    return keys;
  }

  private async scanAndDeleteEntries(bucketId: BucketId): Promise<void> {
    if (this.scannedBuckets.has(bucketId)) return;
    this.scannedBuckets.add(bucketId);
    const engine = this.engine;
    const { start, end } = this.arc;
    for (const index of this.knownIndexes.forBucket(bucketId)) {
      for await (const pairs of readPages(engine, { ...secondaryIndexRange(index), keysOnly: true })) {
        const batch = engine.batch();
        for (const [key] of pairs) {
          const ringPosition = ringHash(userKeyOfIndexKey(key.subarray(entryPositionOffset)));
          if (ringPosition >= start && ringPosition < end) batch.delete(key);
        }
        if (batch.size > 0) await writeBatch(batch, false);
        await this.pacer.pace();
      }
    }
  }
}
