/** A batch that collects large values for a value file, and passes everything else to a batch of the tree. */
import { bytesToMapKey } from '../../base/index.js';
import type { EngineBatch } from '../engine/index.js';
import { compress } from '../engine/index.js';
import { type BlockPool, type ChunkValue, ValueChunk } from './chunk.js';
import { looksIncompressible } from './compressibility.js';
import { checksumOf } from './format.js';
import type { ValueFileDeps } from './options.js';
import type { SeparationThreshold } from './threshold.js';

/** Compression that saves less is not worth the time to decompress. */
const maxCompressedShare = 7 / 8;

export type ValueBatchContents = {
  readonly treeBatch: EngineBatch;
  /** The values for a value file. Undefined if there are none. */
  readonly chunk: ValueChunk | undefined;
  /** Whether the batch may replace or delete a value in a file. */
  readonly mayMakeGarbage: boolean;
};

type WriteCallback = (error: Error | undefined) => void;

export class ValueBatch implements EngineBatch {
  private readonly treeBatch: EngineBatch;
  /**
   * The values for a value file. Their pointers are added to the batch last, and must not undo later changes of the same
   * keys.
   */
  private chunk: ValueChunk | undefined;
  /** The values of `chunk` by key. It is not needed while the keys ascend, as those of a snapshot do. */
  private byKey: Map<string, ChunkValue> | undefined;
  private mayMakeGarbage = false;

  constructor(
    private readonly deps: ValueFileDeps,
    private readonly pool: BlockPool,
    private readonly separationThreshold: SeparationThreshold,
    private readonly submit: (contents: ValueBatchContents, sync: boolean, callback: WriteCallback) => void,
  ) {
    this.treeBatch = deps.tree.batch();
  }

  get size(): number {
    return this.treeBatch.size + (this.chunk?.values.length ?? 0);
  }

  put(key: Buffer, value: Buffer): void {
    const shouldSeparate = this.trackChange(key) && this.separationThreshold.shouldSeparate(key.length, value.length);
    if (!shouldSeparate || !this.tryPutSeparated(key, value)) this.treeBatch.put(key, value);
  }

  delete(key: Buffer): void {
    this.trackChange(key);
    this.treeBatch.delete(key);
  }

  /** Notes a change of the key, and returns whether its values may be stored in value files. */
  private trackChange(key: Buffer): boolean {
    if (!this.deps.rules.isInRanges(key)) return false;
    this.mayMakeGarbage = true;
    const values = this.chunk?.values;
    if (values === undefined) return true;
    if (this.byKey === undefined && Buffer.compare(key, (values.at(-1) as ChunkValue).key) > 0) return true;
    this.byKey ??= new Map(values.map((value) => [bytesToMapKey(value.key), value]));
    const earlierValue = this.byKey.get(bytesToMapKey(key));
    if (earlierValue !== undefined) earlierValue.isReplaced = true;
    return true;
  }

  /** Returns false if the value should stay in the tree. */
  private tryPutSeparated(key: Buffer, value: Buffer): boolean {
    const { rules, limits, maySeparate } = this.deps;
    if (!rules.hasChecksum(value) || !maySeparate()) return false;
    let storedBytes = value;
    if (!looksIncompressible(value)) {
      if (value.length < limits.minCompressibleBytes) return false;
      const compressed = compress(value);
      if (compressed.length <= maxCompressedShare * value.length) storedBytes = compressed;
    }
    this.chunk ??= new ValueChunk(this.pool);
    const chunkValue = this.chunk.add(key, storedBytes, storedBytes !== value, checksumOf(value));
    this.byKey?.set(bytesToMapKey(key), chunkValue);
    return true;
  }

  write(sync: boolean, callback: WriteCallback): void {
    this.submit({ treeBatch: this.treeBatch, chunk: this.chunk, mayMakeGarbage: this.mayMakeGarbage }, sync, callback);
  }
}
