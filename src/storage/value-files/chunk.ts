/**
 * A chunk: the values that are written to a value file together. Their bytes are copied into pooled blocks to avoid
 * garbage collection.
 */
import type { ValuePointer } from './format.js';

const blocksPerSlice = 8;
const maxSpareBlocks = 2 * blocksPerSlice;

export class BlockPool {
  private readonly freeBlocks: Buffer[] = [];

  /** `sliceBytes` is the usual maximum size of a chunk. */
  constructor(private readonly sliceBytes: number) {}

  acquire(): Buffer {
    return this.freeBlocks.pop() ?? Buffer.allocUnsafeSlow(Math.ceil(this.sliceBytes / blocksPerSlice));
  }

  release(block: Buffer): void {
    if (this.freeBlocks.length < maxSpareBlocks) this.freeBlocks.push(block);
  }
}

export type ChunkValue = Pick<ValuePointer, 'isCompressed' | 'bytes' | 'checksum'> & {
  readonly key: Buffer;
  /** Whether the same batch later overwrote or deleted the key. No pointer is written for such a value. */
  isReplaced: boolean;
};

export class ValueChunk {
  readonly values: ChunkValue[] = [];
  private readonly blocks: Buffer[] = [];
  /** The bytes used in the last block. */
  private usedBytes = 0;

  constructor(private readonly pool: BlockPool) {}

  /** Copies the key and the value. `storedBytes` is the value as it is written to the file, possibly compressed. */
  add(key: Buffer, storedBytes: Buffer, isCompressed: boolean, checksum: number): ChunkValue {
    for (let offset = 0; offset < storedBytes.length;) {
      let block = this.blocks.at(-1);
      if (block === undefined || this.usedBytes === block.length) {
        block = this.pool.acquire();
        this.blocks.push(block);
        this.usedBytes = 0;
      }
      const copiedBytes = storedBytes.copy(block, this.usedBytes, offset);
      this.usedBytes += copiedBytes;
      offset += copiedBytes;
    }
    const value = { key: Buffer.from(key), bytes: storedBytes.length, isCompressed, checksum, isReplaced: false };
    this.values.push(value);
    return value;
  }

  /** The bytes of all values, in order. */
  get buffers(): readonly Buffer[] {
    const { blocks, usedBytes } = this;
    return blocks.map((block, offset) => (offset === blocks.length - 1 ? block.subarray(0, usedBytes) : block));
  }

  /** Returns the blocks to the pool. The pieces must not be used afterwards. */
  release(): void {
    for (const block of this.blocks.splice(0)) this.pool.release(block);
  }
}
