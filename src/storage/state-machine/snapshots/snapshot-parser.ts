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
import type { EnginePair } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import { isDataKey } from '../records/keys.js';
import { headerTag, pairHeadBytes, pairTag, snapshotVersion, trailerBytes, trailerTag } from './snapshot-source.js';

export type SnapshotHeader = {
  readonly version: number;
  readonly shardId: number;
  readonly index: number;
  readonly term: number;
  /** The encoded Raft configuration, in base64. */
  readonly configuration: string;
};

export type SnapshotRecord = { readonly header: SnapshotHeader } | { readonly pair: EnginePair };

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
  private isEnded = false;

  /** Yields the records that these bytes complete, as views where possible. Throws CORRUPT on damage. */
  *records(piece: Buffer): Generator<SnapshotRecord> {
    if (piece.length === 0) return;
    this.pieces.push(piece);
    this.held += piece.length;
    if (this.held < this.wanted) return;
    let rest = this.pieces.length === 1 ? piece : Buffer.concat(this.pieces);
    for (;;) {
      if (this.isEnded && rest.length > 0) throw corrupt('goes on after its end');
      const size = recordBytes(rest);
      this.wanted = size;
      if (rest.length < size) break;
      const record = rest.subarray(0, size);
      rest = rest.subarray(size);
      if (record[0] === trailerTag) this.checkTrailer(record);
      else yield this.parse(record);
    }
    this.pieces = rest.length === 0 ? [] : [rest];
    this.held = rest.length;
  }

  /** Throws CORRUPT unless the trailer was parsed. */
  end(): void {
    if (!this.isEnded) throw corrupt('has no end');
  }

  private parse(record: Buffer): SnapshotRecord {
    this.crc = crc32(record, this.crc);
    if (record[0] === headerTag) return { header: parseHeader(record) };
    this.pairs++;
    const valueAt = pairHeadBytes + record.readUInt32BE(1);
    const pair = [record.subarray(pairHeadBytes, valueAt), record.subarray(valueAt)] as const;
    this.checkPair(pair);
    return { pair };
  }

  /** The snapshot's checksum covers only the transfer. A value's own checksum also detects damage at the sender. */
  private checkPair([key, value]: EnginePair): void {
    if (isDataKey(key) && !isIntact(key, value)) throw corrupt('holds a value that is not as it was written');
  }

  private checkTrailer(record: Buffer): void {
    if (record.readUIntBE(1, 6) !== this.pairs) throw corrupt('has fewer pairs than it should');
    if (record.readUInt32BE(7) !== this.crc) throw corrupt('does not match its checksum');
    this.isEnded = true;
  }
}

/** The size of the record that starts here or, while its header is incomplete, the size of the header. */
function recordBytes(bytes: Buffer): number {
  if (bytes.length === 0) return 1;
  const size = wholeRecordBytes(bytes);
  if (size > maxRecordBytes) throw corrupt(`has a record of ${size} bytes`);
  return size;
}

function wholeRecordBytes(bytes: Buffer): number {
  switch (bytes[0]) {
    case trailerTag:
      return trailerBytes;
    case headerTag:
      return bytes.length < headerHeadBytes ? headerHeadBytes : headerHeadBytes + bytes.readUInt32BE(1);
    case pairTag:
      if (bytes.length < pairHeadBytes) return pairHeadBytes;
      return pairHeadBytes + bytes.readUInt32BE(1) + bytes.readUInt32BE(5);
    default:
      throw corrupt('holds something unknown');
  }
}

function parseHeader(record: Buffer): SnapshotHeader {
  try {
    return JSON.parse(record.toString('utf8', headerHeadBytes)) as SnapshotHeader;
  } catch {
    throw corrupt('has a header that does not read');
  }
}

/** Verifies a snapshot as it streams by, without keeping its data. */
export class SnapshotCheck {
  private readonly parser = new SnapshotParser();
  private header: SnapshotHeader | undefined;
  /** The number of pairs seen so far. */
  pairs = 0;

  /** Throws CORRUPT on damage. */
  add(piece: Buffer): void {
    for (const record of this.parser.records(piece)) {
      if ('header' in record) this.header = record.header;
      else this.pairs++;
    }
  }

  /** Throws CORRUPT unless the stream was a complete snapshot of this shard, and matches `expected`. */
  end(shardId: ShardId, expected?: SnapshotMetadata): void {
    this.parser.end();
    const { header } = this;
    if (header?.version !== snapshotVersion || header.shardId !== shardId) {
      throw corrupt(`is not one of shard ${shardId}`);
    }
    if (expected === undefined) return;
    const { index, term, configuration } = expected;
    if (header.index !== index || header.term !== term) {
      throw corrupt(`is of (${header.index}, ${header.term}), not as announced`);
    }
    if (header.configuration !== encodeConfiguration(configuration).toString('base64')) {
      throw corrupt('is of another configuration than announced');
    }
  }
}
