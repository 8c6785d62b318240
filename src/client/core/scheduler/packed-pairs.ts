/** Copies of many keys and values in a few large buffers, which cost the garbage collector almost nothing. */
import { emptyBytes, systemRandom } from '../../../base/index.js';
import { hashOfBytes } from './key-table.js';

const minChunkBytes = 1024 * 1024;
const noPosition = -1;

/** A hash table of positions. Each chain is in ascending order. */
type PositionIndex = { readonly seed: number; readonly chainHeads: Int32Array; readonly nextPositions: Int32Array };

export class PackedPairs {
  private readonly chunks: (Buffer | undefined)[];
  private readonly keyStarts: Uint32Array;
  private readonly keyEnds: Uint32Array;
  private readonly valueEnds: Uint32Array;
  private chunk: Buffer = emptyBytes;
  private usedBytes = 0;
  private index: PositionIndex | undefined;

  constructor(private readonly count: number) {
    this.chunks = new Array(count);
    this.keyStarts = new Uint32Array(count);
    this.keyEnds = new Uint32Array(count);
    this.valueEnds = new Uint32Array(count);
  }

  /** Must not be called after `takePositionsOf`. */
  set(position: number, key: Buffer, value: Buffer): void {
    const bytes = key.length + value.length;
    if (this.usedBytes + bytes > this.chunk.length) {
      this.chunk = Buffer.allocUnsafeSlow(Math.max(minChunkBytes, bytes));
      this.usedBytes = 0;
    }
    const { chunk, usedBytes } = this;
    chunk.set(key, usedBytes);
    if (value.length > 0) chunk.set(value, usedBytes + key.length);
    this.chunks[position] = chunk;
    this.keyStarts[position] = usedBytes;
    this.keyEnds[position] = usedBytes + key.length;
    this.valueEnds[position] = usedBytes + bytes;
    this.usedBytes += bytes;
  }

  keyAt(position: number): Buffer {
    return (this.chunks[position] as Buffer).subarray(this.keyStarts[position], this.keyEnds[position]);
  }

  valueAt(position: number): Buffer {
    if (this.keyEnds[position] === this.valueEnds[position]) return emptyBytes;
    return (this.chunks[position] as Buffer).subarray(this.keyEnds[position], this.valueEnds[position]);
  }

  /** The positions of a key in ascending order. Each position is returned only once. */
  takePositionsOf(key: Buffer): number[] {
    this.index ??= this.buildIndex();
    const { seed, chainHeads, nextPositions } = this.index;
    const slot = hashOfBytes(seed, key, 0, key.length) % this.count;
    const positions: number[] = [];
    let previous = noPosition;
    for (
      let position = chainHeads[slot] as number;
      position !== noPosition;
      position = nextPositions[position] as number
    ) {
      if (!key.equals(this.keyAt(position))) {
        previous = position;
        continue;
      }
      positions.push(position);
      if (previous === noPosition) chainHeads[slot] = nextPositions[position] as number;
      else nextPositions[previous] = nextPositions[position] as number;
    }
    return positions;
  }

  private buildIndex(): PositionIndex {
    const { count } = this;
    const seed = systemRandom.nextU32();
    const chainHeads = new Int32Array(count).fill(noPosition);
    const nextPositions = new Int32Array(count);
    for (let position = count - 1; position >= 0; position--) {
      const chunk = this.chunks[position];
      if (chunk === undefined) continue;
      const slot =
        hashOfBytes(seed, chunk, this.keyStarts[position] as number, this.keyEnds[position] as number) % count;
      nextPositions[position] = chainHeads[slot] as number;
      chainHeads[slot] = position;
    }
    return { seed, chainHeads, nextPositions };
  }
}
