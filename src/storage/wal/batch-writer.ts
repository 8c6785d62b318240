/**
 * Serializes a log batch as records are appended. The records go into one buffer, so that a batch of many groups is a
 * single piece to write and headers allocate no objects. Large payloads are not copied: each becomes a piece of its
 * own.
 *
 * Invariant: the pieces of a taken batch do not change until it is passed to `release`.
 */
import { crc32 } from 'node:zlib';
import { type ShardId, withItem } from '../../base/index.js';
import {
  batchHeaderBytes,
  type RecordType,
  recordHeaderBytes,
  recordSeed,
  writeBatchHeader,
  writeU53,
} from './record.js';

/** Payloads of at least this size are not copied. */
const largeBytes = 16 * 1024;
const initialBytes = 64 * 1024;
/** A larger buffer is not reused, so that its memory is freed. */
const maxKeptBytes = 1024 * 1024;
/**
 * Scratch space for checksumming a record's length. A view into the batch would allocate one more object per record.
 */
const lengthBytes = Buffer.alloc(4);

export type TakenBatch = {
  /** Header and records, in order. */
  readonly pieces: readonly Buffer[];
  /** The total size of the pieces. */
  readonly bytes: number;
  readonly records: number;
  readonly memory: Buffer;
};

export class BatchWriter {
  private memory: Buffer = Buffer.allocUnsafeSlow(initialBytes);
  private spare: Buffer | undefined;
  /** The offsets of the next byte and of the start of the current piece. */
  private at = batchHeaderBytes;
  private pieceStart = 0;
  private pieces: Buffer[] = [];
  private batchBytes = 0;
  private batchRecords = 0;
  /** The buffer that begins with the batch header. */
  private first = this.memory;
  /**
   * The record being written: the location of its header, and the offset from which its checksum is not computed yet.
   */
  private header = this.memory;
  private headerAt = 0;
  private crcFrom = 0;
  private crc = 0;
  private seed: number;

  /** `number` is the number of the batch being built. */
  constructor(public number: number) {
    this.seed = recordSeed(number);
  }

  /** The size of the records so far, without the batch header. */
  get bytes(): number {
    return this.batchBytes;
  }

  get records(): number {
    return this.batchRecords;
  }

  /** Begins a record; exactly `length` bytes of payload follow, then `end`. */
  begin(shardId: ShardId, type: RecordType, length: number): void {
    this.reserve(recordHeaderBytes);
    const { memory, at } = this;
    memory.writeUInt32BE(length, at);
    memory.writeUInt32BE(shardId, at + 8);
    memory[at + 12] = type;
    this.header = memory;
    this.headerAt = at;
    lengthBytes.writeUInt32BE(length, 0);
    this.crc = crc32(lengthBytes, this.seed);
    this.crcFrom = at + 8;
    this.at = at + recordHeaderBytes;
    this.batchBytes += recordHeaderBytes + length;
    this.batchRecords++;
  }

  u8(value: number): void {
    this.reserve(1);
    this.memory[this.at++] = value;
  }

  u32(value: number): void {
    this.reserve(4);
    this.at = this.memory.writeUInt32BE(value, this.at);
  }

  /** Writes eight bytes. */
  u53(value: number): void {
    this.reserve(8);
    this.at = writeU53(this.memory, value, this.at);
  }

  data(bytes: Buffer): void {
    if (bytes.length >= largeBytes) {
      this.closePiece();
      this.pieces.push(bytes);
      this.crc = crc32(bytes, this.crc);
      return;
    }
    this.reserve(bytes.length);
    bytes.copy(this.memory, this.at);
    this.at += bytes.length;
  }

  end(): void {
    this.count();
    this.header.writeUInt32BE(this.crc, this.headerAt + 4);
  }

  /** Returns the finished batch, and starts the next one. */
  take(): TakenBatch {
    writeBatchHeader(this.first, { number: this.number, bytes: this.batchBytes, records: this.batchRecords });
    const { memory, batchRecords: records } = this;
    const pieces = withItem(this.pieces, memory.subarray(this.pieceStart, this.at));
    const bytes = batchHeaderBytes + this.batchBytes;
    this.memory = this.spare ?? Buffer.allocUnsafeSlow(initialBytes);
    this.spare = undefined;
    this.first = this.memory;
    // Drops the reference to the old buffer, which may be many megabytes, because the next record may not come for a
    // long time.
    this.header = this.memory;
    this.pieces = [];
    this.pieceStart = 0;
    this.at = batchHeaderBytes;
    this.batchBytes = 0;
    this.batchRecords = 0;
    this.seed = recordSeed(++this.number);
    return { pieces, bytes, records, memory };
  }

  /** Recycles the buffer of a batch whose pieces are no longer needed. */
  release({ memory }: TakenBatch): void {
    if (memory.length <= maxKeptBytes) this.spare = memory;
  }

  /** Adds the bytes written since the last call to the record's checksum. */
  private count(): void {
    // Node's crc32 returns 0 for empty input, whatever the initial value is.
    if (this.at > this.crcFrom) this.crc = crc32(this.memory.subarray(this.crcFrom, this.at), this.crc);
    this.crcFrom = this.at;
  }

  private closePiece(): void {
    this.count();
    if (this.at > this.pieceStart) this.pieces.push(this.memory.subarray(this.pieceStart, this.at));
    this.pieceStart = this.at;
  }

  /** Makes sure that `bytes` more bytes fit into the buffer. Finished pieces do not move. */
  private reserve(bytes: number): void {
    if (this.at + bytes <= this.memory.length) return;
    const { memory: old, pieceStart } = this;
    const begun = this.at - pieceStart;
    const memory = Buffer.allocUnsafeSlow(Math.max(2 * old.length, begun + bytes));
    old.copy(memory, 0, pieceStart, this.at);
    this.memory = memory;
    // Headers inside the moved piece have moved with it.
    if (this.first === old && pieceStart === 0) this.first = memory;
    if (this.header === old && this.headerAt >= pieceStart) {
      this.header = memory;
      this.headerAt -= pieceStart;
    }
    this.crcFrom -= pieceStart;
    this.pieceStart = 0;
    this.at = begun;
  }
}
