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
import { headerTag, pairHeadBytes, pairTag, snapshotVersion, trailerBytes, trailerTag } from './snapshot-source.js';

export type SnapshotHeader = {
  readonly version: number;
  readonly shardId: number;
  readonly index: number;
  readonly term: number;
  /** The encoded Raft configuration, in base64. */
  readonly configuration: string;
};

/** Receives views of the stream's bytes. The stream's checksum is verified only at its end. */
export type OnPair = (key: Buffer, value: Buffer) => void;

const headerHeadBytes = 5;
/** Values are under 1 MB, but a shard's session table is a single record and can be much larger. */
const maxRecordBytes = 512 * 1024 * 1024;

const corrupt = (what: string): RingraftError => new RingraftError('CORRUPT', `the staged snapshot ${what}`);

export class SnapshotParser {
  private pieces: Buffer[] = [];
  private held = 0;
  /** The number of buffered bytes needed before parsing can continue. */
  private wanted = 1;
  private crc = 0;
  private pairs = 0;
  private header: SnapshotHeader | undefined;
  private isEnded = false;

  /** Without `onPair`, the snapshot is only verified. */
  constructor(private readonly onPair?: OnPair) {}

  /** Parses the records that these bytes complete. Throws CORRUPT on damage. */
  add(piece: Buffer): void {
    if (piece.length === 0) return;
    if (this.isEnded) throw corrupt('has data after its trailer');
    this.pieces.push(piece);
    this.held += piece.length;
    if (this.held < this.wanted) return;
    const bytes = this.pieces.length === 1 ? piece : Buffer.concat(this.pieces);
    let at = 0;
    for (;;) {
      this.wanted = recordBytes(bytes, at);
      const end = at + this.wanted;
      if (end > bytes.length || bytes[at] === trailerTag) break;
      if (bytes[at] === headerTag) this.header = parseHeader(bytes.subarray(at, end));
      else this.parsePair(bytes, at, end);
      at = end;
    }
    // One call covers all these records, because a call costs more than the checksum of a small pair.
    if (at > 0) this.crc = crc32(bytes.subarray(0, at), this.crc);
    const rest = bytes.subarray(at);
    this.pieces = rest.length === 0 ? [] : [rest];
    this.held = rest.length;
    if (rest.length >= this.wanted) this.checkTrailer(rest);
  }

  /** Throws CORRUPT unless the stream was a complete snapshot of this shard, and matches `expected`. */
  end(shardId: ShardId, expected?: SnapshotMetadata): void {
    if (!this.isEnded) throw corrupt('is truncated');
    const header = this.header;
    if (header?.version !== snapshotVersion || header.shardId !== shardId) {
      throw corrupt(`is not a valid snapshot of shard ${shardId}`);
    }
    if (expected === undefined) return;
    const { index, term, configuration } = expected;
    if (header.index !== index || header.term !== term) {
      throw corrupt(`has index ${header.index} and term ${header.term}, but ${index} and ${term} were announced`);
    }
    if (header.configuration !== encodeConfiguration(configuration).toString('base64')) {
      throw corrupt('has a different Raft configuration than announced');
    }
  }

  private parsePair(bytes: Buffer, at: number, end: number): void {
    this.pairs++;
    const keyAt = at + pairHeadBytes;
    const valueAt = keyAt + u32At(bytes, at + 1);
    const value = bytes.subarray(valueAt, end);
    if (valueAt > keyAt && bytes[keyAt] === dataTag) this.checkPair(bytes, keyAt, valueAt, value);
    this.onPair?.(bytes.subarray(keyAt, valueAt), value);
  }

  /** The snapshot's checksum covers only the transfer. A value's own checksum also detects damage at the sender. */
  private checkPair(bytes: Buffer, keyAt: number, valueAt: number, value: Buffer): void {
    if (isWellFormed(value) && isRecordIntact(bytes, keyAt, valueAt, valueAt + value.length)) return;
    throw corrupt('contains a damaged value');
  }

  private checkTrailer(rest: Buffer): void {
    if (rest.readUIntBE(1, 6) !== this.pairs) throw corrupt('has the wrong number of records');
    if (rest.readUInt32BE(7) !== this.crc) throw corrupt('does not match its checksum');
    if (rest.length > trailerBytes) throw corrupt('has data after its trailer');
    this.isEnded = true;
  }
}

/** The size of the record that starts at `at` or, while its header is incomplete, the size of the header. */
function recordBytes(bytes: Buffer, at: number): number {
  if (at === bytes.length) return 1;
  const size = wholeRecordBytes(bytes, at);
  if (size > maxRecordBytes) throw corrupt(`has an oversized record of ${size} bytes`);
  return size;
}

function wholeRecordBytes(bytes: Buffer, at: number): number {
  const left = bytes.length - at;
  switch (bytes[at]) {
    case trailerTag:
      return trailerBytes;
    case headerTag:
      return left < headerHeadBytes ? headerHeadBytes : headerHeadBytes + u32At(bytes, at + 1);
    case pairTag:
      return left < pairHeadBytes ? pairHeadBytes : pairHeadBytes + u32At(bytes, at + 1) + u32At(bytes, at + 5);
    default:
      throw corrupt('contains an unknown type of record');
  }
}

function parseHeader(record: Buffer): SnapshotHeader {
  try {
    return JSON.parse(record.toString('utf8', headerHeadBytes)) as SnapshotHeader;
  } catch {
    throw corrupt('has an invalid header');
  }
}
