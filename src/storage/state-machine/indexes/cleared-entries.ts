/**
 * Finds the secondary index entries to delete together with cleared data. They cannot be derived from a damaged value.
 * In that case all entries of the bucket are scanned, and those of keys on the arc are deleted.
 */
import type { BucketId, Pacer } from '../../../base/index.js';
import { keyOfPlace } from '../../../protocol/indexes/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import { type Arc, bucketOfDataKey } from '../records/keys.js';
import { pages, writeBatch } from '../records/ranges.js';
import { fieldRange, placeAt } from './field-keys.js';
import type { KnownIndexes } from './known-indexes.js';

export class ClearedEntries {
  private readonly lookedThrough = new Set<BucketId>();

  constructor(
    private readonly engine: Engine,
    private readonly known: KnownIndexes,
    private readonly arc: Arc,
    private readonly work: Pacer,
  ) {}

  /** The engine keys of the index entries of these data pairs, which must be of one bucket. */
  async of(pairs: readonly EnginePair[]): Promise<readonly Buffer[]> {
    const keys: Buffer[] = [];
    for (const [key, encoded] of pairs) {
      if (!isIntact(key, encoded)) await this.lookThrough(bucketOfDataKey(key));
      else for (const [name] of this.known.entriesOf(key, encoded)) keys.push(Buffer.from(name, 'latin1'));
    }
    return keys;
  }

  private async lookThrough(bucketId: BucketId): Promise<void> {
    if (this.lookedThrough.has(bucketId)) return;
    this.lookedThrough.add(bucketId);
    const engine = this.engine;
    const { start, end } = this.arc;
    for (const index of this.known.of(bucketId)) {
      for await (const pairs of pages(engine, { ...fieldRange(index), keysOnly: true })) {
        const batch = engine.batch();
        for (const [key] of pairs) {
          const ring = ringHash(keyOfPlace(key.subarray(placeAt)));
          if (ring >= start && ring < end) batch.delete(key);
        }
        if (batch.size > 0) await writeBatch(batch, false);
        await this.work.rest();
      }
    }
  }
}
