/**
 * A streaming parser for snapshots. The layout is in `snapshot-source.ts`.
 *
 * Invariants:
 * 1. Every byte is verified: by the checksum, by the count of pairs, or by its position, at which nothing else is
 *    valid.
 * 2. At most one record is buffered, of at most `maxRecordBytes`, so that a damaged length cannot exhaust memory.
 */
import { crc32 } from 'node:zlib';
import { RingraftError, type ShardId } from '../../../base/index.js';
import { encodeConfiguration, type SnapshotMetadata } from '../../../raft/index.js';
import { isRecordIntact } from '../records/checksums.js';
import { dataTag } from '../records/keys.js';
import { u32At } from '../records/numbers.js';
import { isWellFormed } from '../records/stored-values.js';
import { headerTag, pairHeaderBytes, pairTag, snapshotVersion, trailerBytes, trailerTag } from './snapshot-source.js';

export type SnapshotHeader = {
  readonly version: number;
  readonly shardId: number;
  readonly index: number;
  readonly term: number;
  /** The encoded Raft configuration, in base64. */
  readonly configuration: string;
};

/** Receives views of the stream's bytes. The stream's checksum is verified only at its end. */
export type SnapshotPairHandler = (key: Buffer, value: Buffer) => void;

const headerPrefixBytes = 5;
/** A shard's session table is a single record, and can be much larger than any value. */
const maxRecordBytes = 512 * 1024 * 1024;

const corruptError = (problem: string): RingraftError => new RingraftError('CORRUPT', `the staged snapshot ${problem}`);

export class SnapshotParser {
  private chunks: Buffer[] = [];
  private bufferedBytes = 0;
  /** The number of buffered bytes needed before parsing can continue. */
  private neededBytes = 1;
  private crc = 0;
  private pairCount = 0;
  private header: SnapshotHeader | undefined;
  private isEnded = false;

  /** Without `onPair`, the snapshot is only verified. */
  constructor(private readonly onPair?: SnapshotPairHandler) {}

  /** Parses the records that these bytes complete. Throws CORRUPT on damage. */
  add(chunk: Buffer): void {
    if (chunk.length === 0) return;
    if (this.isEnded) throw corruptError('has data after its trailer');
    this.chunks.push(chunk);
    this.bufferedBytes += chunk.length;
    if (this.bufferedBytes < this.neededBytes) return;
    const bytes = this.chunks.length === 1 ? chunk : Buffer.concat(this.chunks);
    let offset = 0;
    for (;;) {
      this.neededBytes = recordBytes(bytes, offset);
      const end = offset + this.neededBytes;
      if (end > bytes.length || bytes[offset] === trailerTag) break;
      if (bytes[offset] === headerTag) this.header = parseHeader(bytes.subarray(offset, end));
      else this.parsePair(bytes, offset, end);
      offset = end;
    }
    // One call covers all these records, because a call costs more than the checksum of a small pair.
    this.crc = crc32(bytes.subarray(0, offset), this.crc);
    const remainder = bytes.subarray(offset);
    this.chunks = remainder.length === 0 ? [] : [remainder];
    this.bufferedBytes = remainder.length;
    if (remainder.length >= this.neededBytes) this.checkTrailer(remainder);
  }

  /** Throws CORRUPT unless the stream was a complete snapshot of this shard, and matches `expected`. */
  end(shardId: ShardId, expected?: SnapshotMetadata): void {
    if (!this.isEnded) throw corruptError('is truncated');
    const header = this.header;
    if (header?.version !== snapshotVersion || header.shardId !== shardId) {
      throw corruptError(`is not a valid snapshot of shard ${shardId}`);
    }
    if (expected === undefined) return;
    const { index, term, configuration } = expected;
    if (header.index !== index || header.term !== term) {
      throw corruptError(`has index ${header.index} and term ${header.term}, but ${index} and ${term} were announced`);
    }
    if (header.configuration !== encodeConfiguration(configuration).toString('base64')) {
      throw corruptError('has a different Raft configuration than announced');
    }
  }

  private parsePair(bytes: Buffer, offset: number, end: number): void {
    this.pairCount++;
    const keyOffset = offset + pairHeaderBytes;
    const valueOffset = keyOffset + u32At(bytes, offset + 1);
    const value = bytes.subarray(valueOffset, end);
    if (valueOffset > keyOffset && bytes[keyOffset] === dataTag) this.checkPair(bytes, keyOffset, valueOffset, value);
    this.onPair?.(bytes.subarray(keyOffset, valueOffset), value);
  }

  /** The snapshot's checksum covers only the transfer. A value's own checksum also detects damage at the sender. */
  private checkPair(bytes: Buffer, keyOffset: number, valueOffset: number, value: Buffer): void {
    if (isWellFormed(value) && isRecordIntact(bytes, keyOffset, valueOffset, valueOffset + value.length)) return;
    throw corruptError('contains a damaged value');
  }

  private checkTrailer(remainder: Buffer): void {
    if (remainder.readUIntBE(1, 6) !== this.pairCount) throw corruptError('has the wrong number of records');
    if (remainder.readUInt32BE(7) !== this.crc) throw corruptError('does not match its checksum');
    if (remainder.length > trailerBytes) throw corruptError('has data after its trailer');
    this.isEnded = true;
  }
}

/** The size of the record that starts at `offset` or, while its header is incomplete, the size of the header. */
function recordBytes(bytes: Buffer, offset: number): number {
  if (offset === bytes.length) return 1;
  const size = declaredRecordBytes(bytes, offset);
  if (size > maxRecordBytes) throw corruptError(`has an oversized record of ${size} bytes`);
  return size;
}

function declaredRecordBytes(bytes: Buffer, offset: number): number {
  const remainingBytes = bytes.length - offset;
  switch (bytes[offset]) {
    case trailerTag:
      return trailerBytes;
    case headerTag:
      return remainingBytes < headerPrefixBytes ? headerPrefixBytes : headerPrefixBytes + u32At(bytes, offset + 1);
    case pairTag:
      return remainingBytes < pairHeaderBytes
        ? pairHeaderBytes
        : pairHeaderBytes + u32At(bytes, offset + 1) + u32At(bytes, offset + 5);
    default:
      throw corruptError('contains an unknown type of record');
  }
}

function parseHeader(record: Buffer): SnapshotHeader {
  try {
    return JSON.parse(record.toString('utf8', headerPrefixBytes)) as SnapshotHeader;
  } catch {
    throw corruptError('has an invalid header');
  }
}
