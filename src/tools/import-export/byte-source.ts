/** Reads an exact number of bytes at a time from a stream. */
import { emptyBytes, RingraftError } from '../../base/index.js';
import { Crc64 } from './crc64.js';
import type { Chunks } from './input.js';

export class ByteSource {
  /** The checksum of all bytes consumed so far. */
  readonly checksum = new Crc64();
  private buffer: Buffer = emptyBytes;
  private at = 0;
  private readonly chunks: AsyncIterator<Buffer>;

  constructor(chunks: Chunks) {
    this.chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns a view into the read buffer. Later reads do not overwrite it. */
  async take(count: number): Promise<Buffer> {
    if (this.buffer.length - this.at < count) await this.need(count);
    const bytes = this.buffer.subarray(this.at, this.at + count);
    this.at += count;
    this.checksum.add(bytes);
    return bytes;
  }

  /** Returns fewer than `count` bytes only at the end of the stream. */
  async takeUpTo(count: number): Promise<Buffer> {
    if (this.buffer.length - this.at < count) await this.more(count);
    return this.take(Math.min(count, this.buffer.length - this.at));
  }

  async byte(): Promise<number> {
    return (await this.take(1))[0] as number;
  }

  async skip(count: number): Promise<void> {
    for (let left = count; left > 0; ) {
      if (this.at === this.buffer.length) await this.need(1);
      const some = Math.min(left, this.buffer.length - this.at);
      await this.take(some);
      left -= some;
    }
  }

  async close(): Promise<void> {
    await this.chunks.return?.();
  }

  private async need(count: number): Promise<void> {
    await this.more(count);
    if (this.buffer.length < count)
      throw new RingraftError('BAD_REQUEST', 'the file is truncated. Copy or create it again');
  }

  /** Collects chunks until there are `count` bytes or the stream ends, so that a long value is copied only once. */
  private async more(count: number): Promise<void> {
    const pieces = [this.buffer.subarray(this.at)];
    let bytes = (pieces[0] as Buffer).length;
    while (bytes < count) {
      const next = await this.chunks.next();
      if (next.done === true) break;
      pieces.push(next.value);
      bytes += next.value.length;
    }
    this.buffer = Buffer.concat(pieces);
    this.at = 0;
  }
}
