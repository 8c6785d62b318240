/**
 * Serializes a log batch as records are appended. The records go into one buffer, so that a batch of many groups is a
 * single chunk to write and headers allocate no objects. Large payloads are not copied: each becomes a chunk of its
 * own.
 *
 * Invariant: the chunks of a taken batch do not change until it is passed to `release`.
 */
import { crc32 } from 'node:zlib';
import { assert, pushOrCreate, type ShardId } from '../../base/index.js';
import {
  batchHeaderBytes,
  type RecordType,
  recordCrcSeed,
  recordHeaderBytes,
  writeBatchHeader,
  writeU53,
} from './record.js';

/** Payloads of at least this size are not copied. */
const minZeroCopyBytes = 16 * 1024;
const initialBytes = 64 * 1024;
/** A larger buffer is not reused, so that its memory is freed. */
const maxPooledBytes = 1024 * 1024;
/**
 * Scratch space for checksumming a record's length. A view into the batch would allocate one more object per record.
 */
const lengthScratch = Buffer.alloc(4);

export type SealedBatch = {
  /** Header and records, in order. */
  readonly chunks: readonly Buffer[];
  /** The total size of the chunks. */
  readonly bytes: number;
  readonly recordCount: number;
  readonly buffer: Buffer;
};

export class BatchWriter {
  private buffer: Buffer = Buffer.allocUnsafeSlow(initialBytes);
  private spareBuffer: Buffer | undefined;
  /** The offsets of the next byte and of the start of the current chunk. */
  private offset = batchHeaderBytes;
  private chunkStart = 0;
  private chunks: Buffer[] = [];
  /** The total size of `chunks`. */
  private closedChunkBytes = 0;
  private batchBytes = 0;
  private batchRecordCount = 0;
  /** The buffer that begins with the batch header. */
  private batchHeaderBuffer = this.buffer;
  /**
   * The record being written: the location of its header, and the offset from which its checksum is not computed yet.
   */
  private recordHeaderBuffer = this.buffer;
  private recordHeaderOffset = 0;
  private crcStart = 0;
  private crc = 0;
  private crcSeed: number;

  /** `number` is the number of the batch being built. */
  constructor(public batchNumber: number) {
    this.crcSeed = recordCrcSeed(batchNumber);
  }

  /** The size of the records so far, without the batch header. */
  get bytes(): number {
    return this.batchBytes;
  }

  get recordCount(): number {
    return this.batchRecordCount;
  }

  /** Begins a record; exactly `length` bytes of payload follow, then `end`. */
  begin(shardId: ShardId, type: RecordType, length: number): void {
    this.reserve(recordHeaderBytes);
    const { buffer, offset } = this;
    buffer.writeUInt32BE(length, offset);
    buffer.writeUInt32BE(shardId, offset + 8);
    buffer[offset + 12] = type;
    this.recordHeaderBuffer = buffer;
    this.recordHeaderOffset = offset;
    lengthScratch.writeUInt32BE(length, 0);
    this.crc = crc32(lengthScratch, this.crcSeed);
    this.crcStart = offset + 8;
    this.offset = offset + recordHeaderBytes;
    this.batchBytes += recordHeaderBytes + length;
    this.batchRecordCount++;
  }

  u8(value: number): void {
    this.reserve(1);
    this.buffer[this.offset++] = value;
  }

  u32(value: number): void {
    this.reserve(4);
    this.offset = this.buffer.writeUInt32BE(value, this.offset);
  }

  /** Writes eight bytes. */
  u53(value: number): void {
    this.reserve(8);
    this.offset = writeU53(this.buffer, value, this.offset);
  }

  data(bytes: Buffer): void {
    if (bytes.length >= minZeroCopyBytes) {
      this.closeChunk();
      this.chunks.push(bytes);
      this.closedChunkBytes += bytes.length;
      this.crc = crc32(bytes, this.crc);
      return;
    }
    this.reserve(bytes.length);
    bytes.copy(this.buffer, this.offset);
    this.offset += bytes.length;
  }

  end(): void {
    const writtenBytes = this.closedChunkBytes + this.offset - this.chunkStart;
    assert(writtenBytes === batchHeaderBytes + this.batchBytes, 'a record must have the length that its header states');
    this.updateCrc();
    this.recordHeaderBuffer.writeUInt32BE(this.crc, this.recordHeaderOffset + 4);
  }

  /** Returns the finished batch, and starts the next one. */
  seal(): SealedBatch {
    writeBatchHeader(this.batchHeaderBuffer, {
      number: this.batchNumber,
      bytes: this.batchBytes,
      recordCount: this.batchRecordCount,
    });
    const { buffer, batchRecordCount: recordCount } = this;
    const chunks = pushOrCreate(this.chunks, buffer.subarray(this.chunkStart, this.offset));
    const bytes = batchHeaderBytes + this.batchBytes;
    this.buffer = this.spareBuffer ?? Buffer.allocUnsafeSlow(initialBytes);
    this.spareBuffer = undefined;
    this.batchHeaderBuffer = this.buffer;
    // Drops the reference to the old buffer, which may be many megabytes, because the next record may not come for a
    // long time.
    this.recordHeaderBuffer = this.buffer;
    this.chunks = [];
    this.closedChunkBytes = 0;
    this.chunkStart = 0;
    this.offset = batchHeaderBytes;
    this.batchBytes = 0;
    this.batchRecordCount = 0;
    this.crcSeed = recordCrcSeed(++this.batchNumber);
    return { chunks, bytes, recordCount, buffer };
  }

  /** Recycles the buffer of a batch whose chunks are no longer needed. */
  release({ buffer }: SealedBatch): void {
    assert(
      buffer !== this.buffer && buffer !== this.spareBuffer,
      'a batch is released once, or its memory would be shared',
    );
    if (buffer.length <= maxPooledBytes) this.spareBuffer = buffer;
  }

  /** Adds the bytes written since the last call to the record's checksum. */
  private updateCrc(): void {
    this.crc = crc32(this.buffer.subarray(this.crcStart, this.offset), this.crc);
    this.crcStart = this.offset;
  }

  private closeChunk(): void {
    this.updateCrc();
    if (this.offset > this.chunkStart) this.chunks.push(this.buffer.subarray(this.chunkStart, this.offset));
    this.closedChunkBytes += this.offset - this.chunkStart;
    this.chunkStart = this.offset;
  }

  /** Makes sure that `bytes` more bytes fit into the buffer. Finished chunks do not move. */
  private reserve(bytes: number): void {
    if (this.offset + bytes <= this.buffer.length) return;
    const { buffer: oldBuffer, chunkStart } = this;
    const partialBytes = this.offset - chunkStart;
    const buffer = Buffer.allocUnsafeSlow(Math.max(2 * oldBuffer.length, partialBytes + bytes));
    oldBuffer.copy(buffer, 0, chunkStart, this.offset);
    this.buffer = buffer;
    // Headers inside the moved chunk have moved with it.
    if (this.batchHeaderBuffer === oldBuffer && chunkStart === 0) this.batchHeaderBuffer = buffer;
    if (this.recordHeaderBuffer === oldBuffer && this.recordHeaderOffset >= chunkStart) {
      this.recordHeaderBuffer = buffer;
      this.recordHeaderOffset -= chunkStart;
    }
    this.crcStart -= chunkStart;
    this.chunkStart = 0;
    this.offset = partialBytes;
  }
}
