/** Reads an exact number of bytes at a time from a stream. */
import { emptyBytes, RingraftError } from '../../../base/index.js';
import type { Chunks } from '../files/input.js';
import { Crc64 } from './crc64.js';

export class ByteSource {
  /** The checksum of all bytes consumed so far. */
  readonly checksum = new Crc64();
  private buffer: Buffer = emptyBytes;
  private offset = 0;
  private readonly chunks: AsyncIterator<Buffer>;

  constructor(chunks: Chunks) {
    this.chunks = chunks[Symbol.asyncIterator]();
  }

  /** Returns a view into the read buffer. Later reads do not overwrite it. */
  async read(count: number): Promise<Buffer> {
    if (this.buffer.length - this.offset < count) await this.requireBytes(count);
    const bytes = this.buffer.subarray(this.offset, this.offset + count);
    this.offset += count;
    this.checksum.add(bytes);
    return bytes;
  }

  /** Returns fewer than `count` bytes only at the end of the stream. */
  async readUpTo(count: number): Promise<Buffer> {
    if (this.buffer.length - this.offset < count) await this.fill(count);
    return this.read(Math.min(count, this.buffer.length - this.offset));
  }

  async readByte(): Promise<number> {
    return (await this.read(1))[0] as number;
  }

  async skip(count: number): Promise<void> {
    for (let remainingBytes = count; remainingBytes > 0;) {
      if (this.offset === this.buffer.length) await this.requireBytes(1);
      const stepBytes = Math.min(remainingBytes, this.buffer.length - this.offset);
      await this.read(stepBytes);
      remainingBytes -= stepBytes;
    }
  }

  async close(): Promise<void> {
    await this.chunks.return?.();
  }

  private async requireBytes(count: number): Promise<void> {
    await this.fill(count);
    if (this.buffer.length < count)
      throw new RingraftError('BAD_REQUEST', 'the file is truncated. Copy or create it again');
  }

  /** Collects chunks until there are `count` bytes or the stream ends, so that a long value is copied only once. */
  private async fill(count: number): Promise<void> {
    const buffers = [this.buffer.subarray(this.offset)];
    let bytes = (buffers[0] as Buffer).length;
    while (bytes < count) {
      const next = await this.chunks.next();
      if (next.done === true) break;
      buffers.push(next.value);
      bytes += next.value.length;
    }
    this.buffer = Buffer.concat(buffers);
    this.offset = 0;
  }
}
