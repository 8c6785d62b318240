/** A batch that collects large values for a value file, and passes everything else to a batch of the tree. */
import { mapKey } from '../../base/index.js';
import type { EngineBatch } from '../engine/index.js';
import { type BlockPool, Chunk, type ChunkValue } from './chunk.js';
import { looksLikeNoise } from './compression.js';
import { sealOf } from './format.js';
import type { ValueFileParts } from './options.js';
import type { Threshold } from './threshold.js';

/** Compression that saves less is not worth the time to decompress. */
const maxCompressedShare = 7 / 8;

export type Gathered = {
  readonly inTree: EngineBatch;
  /** The values for a value file. Undefined if there are none. */
  readonly chunk: Chunk | undefined;
  /** Whether the batch may replace or delete a value in a file. */
  readonly mayMakeGarbage: boolean;
};

type Callback = (error: Error | undefined) => void;

export class ValueBatch implements EngineBatch {
  private readonly inTree: EngineBatch;
  /**
   * The values for a value file. Their pointers are added to the batch last, and must not undo later changes of the same
   * keys.
   */
  private chunk: Chunk | undefined;
  /** The values of `chunk` by key. It is not needed while the keys ascend, as those of a snapshot do. */
  private byKey: Map<string, ChunkValue> | undefined;
  private mayMakeGarbage = false;

  constructor(
    private readonly parts: ValueFileParts,
    private readonly pool: BlockPool,
    private readonly threshold: Threshold,
    private readonly submit: (gathered: Gathered, sync: boolean, callback: Callback) => void,
  ) {
    this.inTree = parts.tree.batch();
  }

  get size(): number {
    return this.inTree.size + (this.chunk?.values.length ?? 0);
  }

  put(key: Buffer, value: Buffer): void {
    const mayBeApart = this.noteChange(key) && this.threshold.admits(key.length, value.length);
    if (!mayBeApart || !this.putApart(key, value)) this.inTree.put(key, value);
  }

  delete(key: Buffer): void {
    this.noteChange(key);
    this.inTree.delete(key);
  }

  /** Notes a change of the key, and returns whether its values may be stored in value files. */
  private noteChange(key: Buffer): boolean {
    if (!this.parts.rules.isInRanges(key)) return false;
    this.mayMakeGarbage = true;
    const values = this.chunk?.values;
    if (values === undefined) return true;
    if (this.byKey === undefined && Buffer.compare(key, (values.at(-1) as ChunkValue).key) > 0) return true;
    this.byKey ??= new Map(values.map((value) => [mapKey(value.key), value]));
    const earlier = this.byKey.get(mapKey(key));
    if (earlier !== undefined) earlier.isReplaced = true;
    return true;
  }

  /** Returns false if the value should stay in the tree. */
  private putApart(key: Buffer, value: Buffer): boolean {
    const { rules, limits, compression, maySeparate } = this.parts;
    if (!rules.hasChecksum(value) || !maySeparate()) return false;
    let stored = value;
    if (!looksLikeNoise(value)) {
      if (value.length < limits.minCompressibleBytes || compression.compress === undefined) return false;
      const compressed = compression.compress(value);
      if (compressed.length <= maxCompressedShare * value.length) stored = compressed;
    }
    this.chunk ??= new Chunk(this.pool);
    const added = this.chunk.add(key, stored, stored !== value, sealOf(value));
    this.byKey?.set(mapKey(key), added);
    return true;
  }

  write(sync: boolean, callback: Callback): void {
    this.submit({ inTree: this.inTree, chunk: this.chunk, mayMakeGarbage: this.mayMakeGarbage }, sync, callback);
  }
}
