/**
 * A chunk: the values that are written to a value file together. Their bytes are copied into pooled blocks to avoid
 * garbage collection.
 */
import type { Pointer } from './format.js';

const blocksOfSlice = 8;
const maxSpareBlocks = 2 * blocksOfSlice;

export class BlockPool {
  private readonly spares: Buffer[] = [];

  /** `sliceBytes` is the usual maximum size of a chunk. */
  constructor(private readonly sliceBytes: number) {}

  take(): Buffer {
    return this.spares.pop() ?? Buffer.allocUnsafeSlow(Math.ceil(this.sliceBytes / blocksOfSlice));
  }

  giveBack(block: Buffer): void {
    if (this.spares.length < maxSpareBlocks) this.spares.push(block);
  }
}

export type ChunkValue = Pick<Pointer, 'isCompressed' | 'bytes' | 'seal'> & {
  readonly key: Buffer;
  /** Whether the same batch later overwrote or deleted the key. No pointer is written for such a value. */
  isReplaced: boolean;
};

export class Chunk {
  readonly values: ChunkValue[] = [];
  private readonly blocks: Buffer[] = [];
  /** The bytes used in the last block. */
  private usedBytes = 0;

  constructor(private readonly pool: BlockPool) {}

  /** Copies the key and the value. `stored` is the value as it is written to the file, possibly compressed. */
  add(key: Buffer, stored: Buffer, isCompressed: boolean, seal: number): ChunkValue {
    for (let at = 0; at < stored.length; ) {
      let block = this.blocks.at(-1);
      if (block === undefined || this.usedBytes === block.length) {
        block = this.pool.take();
        this.blocks.push(block);
        this.usedBytes = 0;
      }
      const copied = stored.copy(block, this.usedBytes, at);
      this.usedBytes += copied;
      at += copied;
    }
    const value = { key: Buffer.from(key), bytes: stored.length, isCompressed, seal, isReplaced: false };
    this.values.push(value);
    return value;
  }

  /** The bytes of all values, in order. */
  get pieces(): readonly Buffer[] {
    const { blocks, usedBytes } = this;
    return blocks.map((block, at) => (at === blocks.length - 1 ? block.subarray(0, usedBytes) : block));
  }

  /** Returns the blocks to the pool. The pieces must not be used afterwards. */
  release(): void {
    for (const block of this.blocks.splice(0)) this.pool.giveBack(block);
  }
}
