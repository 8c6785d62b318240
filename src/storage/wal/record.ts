/**
 * The byte format of the log (docs/internals/data-format.md). All numbers are big-endian.
 *
 *   segment = header batch*            header = "RRWAL\0\0\2" sequence:u64 minBatchNumber:u64 crc:u32 zero:u32
 *   batch   = "BTCH" crc:u32 number:u64 bytes:u32 records:u32 record*     crc is over number, bytes and records
 *   record  = length:u32 crc:u32 shard:u32 type:u8 payload                length is of payload; crc is over the batch's number
 *                                                                         and the rest
 *
 * A segment may be a recycled file. The stale batches after its own have numbers below `minBatchNumber`. A record's checksum
 * includes the batch number, so a stale record cannot pass for a new one, wherever a write was torn. Version 1 has no
 * `minBatchNumber`, and no batch number in a record's checksum.
 *
 * These constants are on disk: changing one loses data.
 */
import { crc32 } from 'node:zlib';
import type { ReplicaId, ShardId } from '../../base/index.js';
import {
  decodeConfiguration,
  type EntryType,
  encodeConfiguration,
  type HardState,
  type RaftEntry,
  type SnapshotMetadata,
} from '../../raft/index.js';

export const segmentHeaderBytes = 32;
const v1HeaderBytes = 24;
export const batchHeaderBytes = 24;
export const recordHeaderBytes = 13;
const segmentMagic = Buffer.from('RRWAL\0\0\x02', 'latin1');
const v1Magic = Buffer.from('RRWAL\0\0\x01', 'latin1');
const batchMagic = 0x42544348;
const entryHeaderBytes = 13;
const entriesHeaderBytes = 20;
const hardStateBytes = 20;
/** The payload of a Group, Snapshot or Release record, without its configuration. */
const baseRecordFixedBytes = 20;

export const RecordType = { Group: 1, Entries: 2, HardState: 3, Snapshot: 4, Release: 5, Tombstone: 6 } as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

/** Writes a number up to 2^53 as eight bytes. Returns the offset after them. */
export function writeU53(bytes: Buffer, value: number, offset: number): number {
  bytes.writeUInt32BE(Math.floor(value / 0x1_0000_0000), offset);
  return bytes.writeUInt32BE(value % 0x1_0000_0000, offset + 4);
}

const readU53 = (bytes: Buffer, offset: number): number =>
  bytes.readUInt32BE(offset) * 0x1_0000_0000 + bytes.readUInt32BE(offset + 4);

export type SegmentHeader = {
  readonly sequence: number;
  /** Batches with lower numbers are left over from an earlier use of the file. 0 if the file was never recycled. */
  readonly minBatchNumber: number;
  /** The size of the header, and so the offset of the first batch. */
  readonly bytes: number;
  /** Whether record checksums are seeded with the batch number. */
  readonly hasSeededChecksums: boolean;
};

export function encodeSegmentHeader(sequence: number, minBatchNumber = 0): Buffer {
  const bytes = Buffer.alloc(segmentHeaderBytes);
  segmentMagic.copy(bytes, 0);
  writeU53(bytes, sequence, 8);
  writeU53(bytes, minBatchNumber, 16);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, 24)), 24);
  return bytes;
}

/** Returns undefined if the bytes do not begin with a valid segment header. */
export function decodeSegmentHeader(bytes: Buffer): SegmentHeader | undefined {
  if (bytes.length < segmentHeaderBytes) return undefined;
  const magic = bytes.subarray(0, 8);
  if (magic.equals(v1Magic)) {
    if (crc32(bytes.subarray(0, 16)) !== bytes.readUInt32BE(16)) return undefined;
    return { sequence: readU53(bytes, 8), minBatchNumber: 0, bytes: v1HeaderBytes, hasSeededChecksums: false };
  }
  if (!magic.equals(segmentMagic) || crc32(bytes.subarray(0, 24)) !== bytes.readUInt32BE(24)) return undefined;
  return {
    sequence: readU53(bytes, 8),
    minBatchNumber: readU53(bytes, 16),
    bytes: segmentHeaderBytes,
    hasSeededChecksums: true,
  };
}

const numberScratch = Buffer.alloc(8);

/** The initial value of the record checksums of a batch. */
export function recordCrcSeed(batchNumber: number): number {
  writeU53(numberScratch, batchNumber, 0);
  return crc32(numberScratch);
}

export type BatchHeader = { readonly number: number; readonly bytes: number; readonly recordCount: number };

/** Writes the batch header at offset 0 of `header`. */
export function writeBatchHeader(header: Buffer, { number, bytes, recordCount }: BatchHeader): void {
  header.writeUInt32BE(batchMagic, 0);
  writeU53(header, number, 8);
  header.writeUInt32BE(bytes, 16);
  header.writeUInt32BE(recordCount, 20);
  header.writeUInt32BE(crc32(header.subarray(8, batchHeaderBytes)), 4);
}

/** Returns undefined if no valid batch header is at `offset`. */
export function decodeBatchHeader(bytes: Buffer, offset: number): BatchHeader | undefined {
  if (offset + batchHeaderBytes > bytes.length || bytes.readUInt32BE(offset) !== batchMagic) return undefined;
  if (crc32(bytes.subarray(offset + 8, offset + batchHeaderBytes)) !== bytes.readUInt32BE(offset + 4)) return undefined;
  return {
    number: readU53(bytes, offset + 8),
    bytes: bytes.readUInt32BE(offset + 16),
    recordCount: bytes.readUInt32BE(offset + 20),
  };
}

/** The methods of `BatchWriter` that encode one record. */
type RecordWriter = {
  begin(shardId: ShardId, type: RecordType, length: number): void;
  u8(value: number): void;
  u32(value: number): void;
  u53(value: number): void;
  data(bytes: Buffer): void;
  end(): void;
};

/** Writes a base record (Group, Snapshot or Release): the replica's id and the position at which its log begins. */
export function writeLogBaseRecord(
  batch: RecordWriter,
  shardId: ShardId,
  type: typeof RecordType.Group | typeof RecordType.Snapshot | typeof RecordType.Release,
  replicaId: ReplicaId,
  snapshot: SnapshotMetadata,
): void {
  const configuration = encodeConfiguration(snapshot.configuration);
  batch.begin(shardId, type, baseRecordFixedBytes + configuration.length);
  batch.u32(replicaId);
  batch.u53(snapshot.index);
  batch.u53(snapshot.term);
  batch.data(configuration);
  batch.end();
}

/**
 * The payload is the first index, the count and the known commit index, then term, type, length and data of each entry.
 * The entries are consecutive.
 */
export function writeEntries(
  batch: RecordWriter,
  shardId: ShardId,
  entries: readonly RaftEntry[],
  commitIndex: number,
): void {
  let length = entriesHeaderBytes;
  for (const { data } of entries) length += entryHeaderBytes + data.length;
  batch.begin(shardId, RecordType.Entries, length);
  batch.u53((entries[0] as RaftEntry).index);
  batch.u32(entries.length);
  batch.u53(commitIndex);
  for (const { term, type, data } of entries) {
    batch.u53(term);
    batch.u8(type);
    batch.u32(data.length);
    batch.data(data);
  }
  batch.end();
}

export function writeHardState(batch: RecordWriter, shardId: ShardId, hardState: HardState): void {
  batch.begin(shardId, RecordType.HardState, hardStateBytes);
  batch.u53(hardState.currentTerm);
  batch.u32(hardState.votedFor);
  batch.u53(hardState.commitIndex);
  batch.end();
}

export function writeTombstone(batch: RecordWriter, shardId: ShardId): void {
  batch.begin(shardId, RecordType.Tombstone, 0);
  batch.end();
}

export type DecodedRecord =
  | {
      readonly type: 'Group' | 'Snapshot' | 'Release';
      readonly shardId: ShardId;
      readonly replicaId: ReplicaId;
      readonly snapshot: SnapshotMetadata;
    }
  | {
      readonly type: 'Entries';
      readonly shardId: ShardId;
      readonly entries: readonly RaftEntry[];
      readonly commitIndex: number;
    }
  | { readonly type: 'HardState'; readonly shardId: ShardId; readonly hardState: HardState }
  | { readonly type: 'Tombstone'; readonly shardId: ShardId };

/** The shard and the total size of the record at `offset`, from its header. Neither is verified. */
export const peekRecord = (bytes: Buffer, offset: number): { readonly shardId: ShardId; readonly bytes: number } => ({
  shardId: bytes.readUInt32BE(offset + 8) as ShardId,
  bytes: recordHeaderBytes + bytes.readUInt32BE(offset),
});

/**
 * Decodes the record at `offset`, and returns it with the offset of the next one. Undefined if it is incomplete or invalid.
 * `seed` comes from `recordCrcSeed`.
 */
export function decodeRecord(
  bytes: Buffer,
  offset: number,
  end: number,
  seed: number,
): { readonly record: DecodedRecord; readonly nextOffset: number } | undefined {
  if (offset + recordHeaderBytes > end) return undefined;
  const nextOffset = offset + recordHeaderBytes + bytes.readUInt32BE(offset);
  if (nextOffset > end) return undefined;
  const crc = crc32(bytes.subarray(offset + 8, nextOffset), crc32(bytes.subarray(offset, offset + 4), seed));
  if (crc !== bytes.readUInt32BE(offset + 4)) return undefined;
  const shardId = bytes.readUInt32BE(offset + 8) as ShardId;
  const record = decodePayload(
    shardId,
    bytes.readUInt8(offset + 12),
    bytes.subarray(offset + recordHeaderBytes, nextOffset),
  );
  return record === undefined ? undefined : { record, nextOffset };
}

function decodePayload(shardId: ShardId, type: number, payload: Buffer): DecodedRecord | undefined {
  switch (type) {
    case RecordType.Group:
      return { type: 'Group', shardId, ...decodeLogBaseRecord(payload) };
    case RecordType.Snapshot:
      return { type: 'Snapshot', shardId, ...decodeLogBaseRecord(payload) };
    case RecordType.Release:
      return { type: 'Release', shardId, ...decodeLogBaseRecord(payload) };
    case RecordType.Entries:
      return { type: 'Entries', shardId, entries: decodeEntries(payload), commitIndex: readU53(payload, 12) };
    case RecordType.HardState: {
      const votedFor = payload.readUInt32BE(8) as ReplicaId;
      const hardState = { currentTerm: readU53(payload, 0), votedFor, commitIndex: readU53(payload, 12) };
      return { type: 'HardState', shardId, hardState };
    }
    case RecordType.Tombstone:
      return { type: 'Tombstone', shardId };
    default:
      return undefined;
  }
}

const decodeLogBaseRecord = (payload: Buffer): { replicaId: ReplicaId; snapshot: SnapshotMetadata } => ({
  replicaId: payload.readUInt32BE(0) as ReplicaId,
  snapshot: {
    index: readU53(payload, 4),
    term: readU53(payload, 12),
    configuration: decodeConfiguration(payload.subarray(baseRecordFixedBytes)),
  },
});

function decodeEntries(payload: Buffer): readonly RaftEntry[] {
  const firstIndex = readU53(payload, 0);
  const count = payload.readUInt32BE(8);
  const entries: RaftEntry[] = [];
  let offset = entriesHeaderBytes;
  for (let i = 0; i < count; i++) {
    const length = payload.readUInt32BE(offset + 9);
    const start = offset + entryHeaderBytes;
    entries.push({
      term: readU53(payload, offset),
      index: firstIndex + i,
      type: payload.readUInt8(offset + 8) as EntryType,
      data: payload.subarray(start, start + length),
    });
    offset = start + length;
  }
  return entries;
}
