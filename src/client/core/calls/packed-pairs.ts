/** Copies of many keys and values in a few large buffers, which cost the garbage collector almost nothing. */
import { emptyBytes, systemRandom } from '../../../base/index.js';
import { hashOfBytes } from './key-table.js';

const minChunkBytes = 1024 * 1024;
const none = -1;

/** A hash table of positions. Each chain is in ascending order. */
type Index = { readonly seed: number; readonly heads: Int32Array; readonly nexts: Int32Array };

export class PackedPairs {
  private readonly chunks: (Buffer | undefined)[];
  private readonly keyStarts: Uint32Array;
  private readonly keyEnds: Uint32Array;
  private readonly valueEnds: Uint32Array;
  private chunk: Buffer = emptyBytes;
  private usedBytes = 0;
  private index: Index | undefined;

  constructor(private readonly count: number) {
    this.chunks = new Array(count);
    this.keyStarts = new Uint32Array(count);
    this.keyEnds = new Uint32Array(count);
    this.valueEnds = new Uint32Array(count);
  }

  /** Must not be called after `takePositionsOf`. */
  set(at: number, key: Buffer, value: Buffer): void {
    const bytes = key.length + value.length;
    if (this.usedBytes + bytes > this.chunk.length) {
      this.chunk = Buffer.allocUnsafeSlow(Math.max(minChunkBytes, bytes));
      this.usedBytes = 0;
    }
    const { chunk, usedBytes } = this;
    chunk.set(key, usedBytes);
    if (value.length > 0) chunk.set(value, usedBytes + key.length);
    this.chunks[at] = chunk;
    this.keyStarts[at] = usedBytes;
    this.keyEnds[at] = usedBytes + key.length;
    this.valueEnds[at] = usedBytes + bytes;
    this.usedBytes += bytes;
  }

  keyAt(at: number): Buffer {
    return (this.chunks[at] as Buffer).subarray(this.keyStarts[at], this.keyEnds[at]);
  }

  valueAt(at: number): Buffer {
    if (this.keyEnds[at] === this.valueEnds[at]) return emptyBytes;
    return (this.chunks[at] as Buffer).subarray(this.keyEnds[at], this.valueEnds[at]);
  }

  /** The positions of a key in ascending order. Each position is returned only once. */
  takePositionsOf(key: Buffer): number[] {
    this.index ??= this.buildIndex();
    const { seed, heads, nexts } = this.index;
    const slot = hashOfBytes(seed, key, 0, key.length) % this.count;
    const positions: number[] = [];
    let previous = none;
    for (let at = heads[slot] as number; at !== none; at = nexts[at] as number) {
      if (!key.equals(this.keyAt(at))) {
        previous = at;
        continue;
      }
      positions.push(at);
      if (previous === none) heads[slot] = nexts[at] as number;
      else nexts[previous] = nexts[at] as number;
    }
    return positions;
  }

  private buildIndex(): Index {
    const { count } = this;
    const seed = systemRandom.nextU32();
    const heads = new Int32Array(count).fill(none);
    const nexts = new Int32Array(count);
    for (let at = count - 1; at >= 0; at--) {
      const chunk = this.chunks[at];
      if (chunk === undefined) continue;
      const slot = hashOfBytes(seed, chunk, this.keyStarts[at] as number, this.keyEnds[at] as number) % count;
      nexts[at] = heads[slot] as number;
      heads[slot] = at;
    }
    return { seed, heads, nexts };
  }
}
