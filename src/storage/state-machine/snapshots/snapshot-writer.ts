/**
 * Writes the pairs of a snapshot into the engine, with the records that are derived from them. The engine writes one
 * batch while the next one is being built.
 *
 * Invariant: the shard's position is written by `commit` alone, in a synced batch that also deletes the intent record.
 * Until then the shard has no state, whatever else the engine holds.
 */
import { firstFeatureLevel, type Pacer, RingraftError, type ShardId, supports } from '../../../base/index.js';
import type { Engine, EngineBatch, EnginePair } from '../../engine/index.js';
import { indexOfSecondaryKey } from '../indexes/field-keys.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { encodeShardIndexes, type ShardIndex } from '../indexes/shard-indexes.js';
import { encodeOrderedIndexEntry } from '../records/index-entries.js';
import {
  bucketOfDataKey,
  expiryHintKey,
  isDataKey,
  placeholderValue,
  SystemKind,
  systemKey,
  transientIndexKeyOf,
} from '../records/keys.js';
import { isBatchFull, writeBatch } from '../records/ranges.js';
import { decodeValue } from '../records/stored-values.js';
import { isRemoved, removalTimeMs } from '../records/versions.js';
import { decodePosition } from '../shards/shard-records.js';
import type { SnapshotParser } from './snapshot-parser.js';

/** The bytes that are parsed, and the pairs whose records are derived, between two chances to pause. */
const sliceBytes = 16 * 1024;
const pairsPerSlice = 64;

/** Passes bytes to a parser in slices, with a chance to pause after each. */
export async function parseInSlices(parser: SnapshotParser, bytes: Buffer, pacer: Pacer): Promise<void> {
  for (let offset = 0; offset < bytes.length; offset += sliceBytes) {
    parser.add(bytes.subarray(offset, offset + sliceBytes));
    await pacer.pace();
  }
}

/** Puts the records that are derived from a data pair: the ordered index entry and the expiry hint. */
export function putDerivedRecords(batch: EngineBatch, key: Buffer, value: Buffer, featureLevel: number): void {
  batch.put(transientIndexKeyOf(key), encodeOrderedIndexEntry(value, featureLevel));
  const stored = decodeValue(value);
  // For a removed key with history the hint is due at once. The leader then determines when the history expires.
  const expiresAtMs = isRemoved(stored) ? removalTimeMs(stored) : stored.expiresAtMs;
  if (expiresAtMs > 0) batch.put(expiryHintKey(expiresAtMs, key), placeholderValue);
}

export class SnapshotWriter {
  /** The indexes that get entries: those known at the start and not dropped since. Later ones are built afterwards. */
  private readonly indexes: KnownIndexes;
  private readonly positionKey: Buffer;
  private positionRecord: Buffer | undefined;
  /** Taken from the position record, which precedes the data in the snapshot. */
  private featureLevel = firstFeatureLevel;
  private batch: EngineBatch;
  private batchBytes = 0;
  /** The data pairs of the batch whose derived records are not in it yet. */
  private readonly pairsToDerive: EnginePair[] = [];
  /** The keys of the secondary index entries in the batch. */
  private readonly secondaryIndexKeys: Buffer[] = [];
  private writePromise: Promise<void> = Promise.resolve();

  constructor(
    private readonly engine: Engine,
    private readonly shardId: ShardId,
    private readonly knownIndexes: KnownIndexes,
  ) {
    this.indexes = knownIndexes.clone();
    this.positionKey = systemKey(shardId, SystemKind.Position);
    this.batch = engine.batch();
  }

  private get hasWholeLists(): boolean {
    return supports(this.featureLevel, 'wholeLists');
  }

  /** The buffers must not change until the batch is written. Hot path. */
  put(key: Buffer, value: Buffer): void {
    const isData = isDataKey(key);
    if (!isData && key.equals(this.positionKey)) {
      this.positionRecord = Buffer.from(value);
      this.featureLevel = decodePosition(this.shardId, value).featureLevel;
      return;
    }
    this.batch.put(key, value);
    this.batchBytes += key.length + value.length;
    if (isData) this.pairsToDerive.push([key, value]);
  }

  /**
   * Adds the derived records after all the pairs of the batch. The pairs are sorted, and the engine inserts a sorted run
   * much faster than one that is interleaved with other keys.
   */
  private async addDerivedRecords(pacer: Pacer): Promise<void> {
    let pairCount = 0;
    for (const [key, value] of this.pairsToDerive.splice(0)) {
      if (++pairCount % pairsPerSlice === 0) await pacer.pace();
      putDerivedRecords(this.batch, key, value, this.featureLevel);
      if (this.indexes.forBucket(bucketOfDataKey(key)).length === 0) continue;
      for (const [name, record] of this.indexes.entriesOf(key, value, this.hasWholeLists)) {
        const entryKey = Buffer.from(name, 'latin1');
        this.batch.put(entryKey, record);
        this.secondaryIndexKeys.push(entryKey);
      }
    }
  }

  /**
   * Must be called in the turn that writes the batch. A dropped index is cleared only once, so an entry that is written
   * after the drop would stay.
   */
  private removeDroppedIndexEntries(): void {
    const secondaryIndexKeys = this.secondaryIndexKeys.splice(0);
    const droppedIndexes = [...this.indexes.all()].filter((index) => !this.knownIndexes.has(index));
    if (droppedIndexes.length === 0) return;
    for (const index of droppedIndexes) this.indexes.remove(index);
    for (const key of secondaryIndexKeys) if (!this.indexes.has(indexOfSecondaryKey(key))) this.batch.delete(key);
  }

  /** Starts to write the batch if it is large enough. Rejects if the batch before it has failed. */
  async writeIfFull(pacer: Pacer): Promise<void> {
    if (!isBatchFull({ size: this.batch.size + this.pairsToDerive.length }, this.batchBytes)) return;
    await this.addDerivedRecords(pacer);
    await this.writePromise;
    this.removeDroppedIndexEntries();
    this.writePromise = writeBatch(this.batch, false);
    // The next call reports a failure.
    this.writePromise.catch(() => {});
    this.batch = this.engine.batch();
    this.batchBytes = 0;
  }

  /** Resolves once no batch is being written. */
  untilWritten(): Promise<void> {
    return this.writePromise;
  }

  /** Throws CORRUPT if the snapshot had no position. */
  requirePosition(): Buffer {
    if (this.positionRecord === undefined) throw new RingraftError('CORRUPT', 'the staged snapshot has no position');
    return this.positionRecord;
  }

  /** Durably makes the pairs the shard's state. */
  async commit(pacer: Pacer): Promise<void> {
    const { batch, shardId } = this;
    await this.addDerivedRecords(pacer);
    await this.writePromise;
    this.removeDroppedIndexEntries();
    batch.put(this.positionKey, this.requirePosition());
    const lists: ShardIndex['lists'] = this.hasWholeLists ? 'whole' : 'truncated';
    const builtIndexes = Array.from(this.indexes.all(), (index) => ({ index, builtUpTo: undefined, lists }));
    if (builtIndexes.length > 0)
      batch.put(systemKey(shardId, SystemKind.FieldIndexes), encodeShardIndexes(builtIndexes));
    batch.delete(systemKey(shardId, SystemKind.Installing));
    await writeBatch(batch, true);
  }
}
