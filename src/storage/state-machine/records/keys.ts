/**
 * The key layout of the engine (docs/internals/data-format.md). Numbers are big-endian, so that byte order is numeric
 * order.
 *
 *   data key    = "d" bucket:u16 ring:u32 user-key       value = see `stored-values.ts`
 *   index key   = "i" bucket:u16 user-key                value = see `index-entries.ts`
 *   expiry key  = "x" expires:u48 data-key               value = `placeholderValue`; a hint, see `ExpiredKey`
 *   system key  = "s" shard:u16 kind:u8 [index:u48]
 *   request key = "q" ...                                 see `deduplication-keys.ts`
 *   order key   = "o" ...                                 see `revision-index.ts`
 *   field key   = "f" ...                                 see `../indexes/field-keys.ts`
 *   transaction = "t" ...                                 see `transaction-records.ts`
 *   file record = "v" ...                                 see `src/storage/value-files/format.ts`
 *
 * A shard is an arc of the ring, so its data is one contiguous range per bucket. These constants are on disk: changing
 * one loses data.
 */
import { type BucketId, emptyBytes, type ShardId, systemShardId } from '../../../base/index.js';
import { u32At, writeU16, writeU32, writeU48 } from './numbers.js';

/** A contiguous range of the hash ring. */
export type Arc = {
  /** The first ring position. */
  readonly start: number;
  /** The exclusive end, at most 2^32. */
  readonly end: number;
};

export const isOnArc = (ringPosition: number, { start, end }: Arc): boolean =>
  ringPosition >= start && ringPosition < end;

export type ShardIdAndArc = { readonly shardId: ShardId; readonly arc: Arc };

export const dataTag = 0x64;
const orderedIndexTag = 0x69;
const systemTag = 0x73;
const expiryTag = 0x78;
const expiryHeaderBytes = 7;
/** The bytes of a data key that precede the user's key. */
export const dataHeaderBytes = 7;
const indexHeaderBytes = 3;
const ringEnd = 0x1_0000_0000;

export const SystemKind = {
  Position: 1,
  SessionTable: 2,
  Outcomes: 3,
  Installing: 4,
  Marker: 5,
  Started: 6,
  Incarnation: 7,
  ClusterMap: 8,
  DroppedBuckets: 9,
  ParkedSession: 10,
  Deletions: 11,
  Copy: 12,
  CopyEvents: 13,
  Removals: 14,
  FieldIndexes: 15,
  SessionCopy: 16,
  SessionsIncomplete: 17,
  Leases: 30,
  LeasedKeys: 31,
  UniqueFields: 32,
  Cuts: 33,
  Arc: 40,
  FailoverLog: 41,
  BucketHeads: 42,
  Receiver: 43,
  KeyFences: 44,
  PublicSubjects: 50,
} as const;
export type SystemKind = (typeof SystemKind)[keyof typeof SystemKind];

/**
 * The records that form a shard's state besides its data. They are included in snapshots, and removed with the shard.
 */
export const shardRecordKinds = [
  SystemKind.Position,
  SystemKind.SessionTable,
  SystemKind.Outcomes,
  SystemKind.DroppedBuckets,
  SystemKind.ParkedSession,
  SystemKind.Copy,
  SystemKind.CopyEvents,
  SystemKind.Removals,
  SystemKind.Leases,
  SystemKind.LeasedKeys,
  SystemKind.UniqueFields,
  SystemKind.Cuts,
  SystemKind.Arc,
  SystemKind.FailoverLog,
  SystemKind.BucketHeads,
  SystemKind.Receiver,
  SystemKind.KeyFences,
] as const;

/** The node's own records (`NodeMetadata`): one of each kind, under the system shard's id. */
export const nodeRecordKinds = [
  SystemKind.Started,
  SystemKind.Incarnation,
  SystemKind.ClusterMap,
  SystemKind.PublicSubjects,
] as const;

/** A shard has at most one record of each of these kinds. */
export const singletonRecordKinds: readonly SystemKind[] = [
  SystemKind.Position,
  SystemKind.SessionTable,
  SystemKind.DroppedBuckets,
  SystemKind.Arc,
  SystemKind.FailoverLog,
  SystemKind.BucketHeads,
  SystemKind.Receiver,
];

export const lastBucketId = 0xffff as BucketId;

/** Up to this length, a loop is faster than a call of `copy`. */
const maxLoopCopyBytes = 48;

export function copyBytes(source: Buffer, target: Buffer, offset: number): void {
  const { length } = source;
  if (length > maxLoopCopyBytes) source.copy(target, offset);
  else for (let i = 0; i < length; i++) target[offset + i] = source[i] as number;
}

export const dataKeyBytes = (key: Buffer): number => dataHeaderBytes + key.length;

/** Writes a data key, and returns the offset after it. */
export function writeDataKey(
  bytes: Buffer,
  offset: number,
  bucketId: BucketId,
  ringPosition: number,
  key: Buffer,
): number {
  bytes[offset] = dataTag;
  writeU16(bytes, bucketId, offset + 1);
  writeU32(bytes, ringPosition, offset + 3);
  copyBytes(key, bytes, offset + dataHeaderBytes);
  return offset + dataHeaderBytes + key.length;
}

/** Whether the data key of `length` bytes at `offset` is that of this bucket and key. */
export function isDataKeyOf(bytes: Buffer, offset: number, length: number, bucketId: BucketId, key: Buffer): boolean {
  if (length !== dataHeaderBytes + key.length || bucketOfDataKey(bytes, offset) !== bucketId) return false;
  const start = offset + dataHeaderBytes;
  if (key.length > maxLoopCopyBytes) return key.compare(bytes, start, start + key.length) === 0;
  for (let i = 0; i < key.length; i++) if (bytes[start + i] !== key[i]) return false;
  return true;
}

export function dataKey(bucketId: BucketId, ringPosition: number, key: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(dataKeyBytes(key));
  writeDataKey(bytes, 0, bucketId, ringPosition, key);
  return bytes;
}

const scratch = Buffer.allocUnsafeSlow(1024);

/** The data key as a string (see `bytesToMapKey`), built without allocating a buffer. */
export function dataKeyString(bucketId: BucketId, ringPosition: number, key: Buffer): string {
  const length = dataHeaderBytes + key.length;
  const bytes = length > scratch.length ? Buffer.allocUnsafe(length) : scratch;
  writeDataKey(bytes, 0, bucketId, ringPosition, key);
  return bytes.toString('latin1', 0, length);
}

/** Accessors for the data key that starts at `offset`. */
export const ringPositionOfDataKey = (bytes: Buffer, offset = 0): number => u32At(bytes, offset + 3);
export const bucketOfDataKey = (bytes: Buffer, offset = 0): BucketId =>
  (((bytes[offset + 1] as number) << 8) | (bytes[offset + 2] as number)) as BucketId;
/** The bucket of a data key that is given as a string. */
export const bucketOfKeyString = (name: string): BucketId =>
  ((name.charCodeAt(1) << 8) | name.charCodeAt(2)) as BucketId;
export const userKeyOfDataKey = (bytes: Buffer): Buffer => bytes.subarray(dataHeaderBytes);
/** The offset in a data key at which its *place* begins: the ring position followed by the user's key. */
export const ringPositionOffset = 3;
export const isSystemKey = (bytes: Buffer): boolean => bytes[0] === systemTag;
export const isDataKey = (bytes: Buffer): boolean => bytes[0] === dataTag;

/** The data of one bucket on the arc [start, end). */
export function dataRange(
  bucketId: BucketId,
  start: number,
  end: number,
): { readonly gte: Buffer; readonly lt: Buffer } {
  const lt = end >= ringEnd ? taggedPrefix(dataTag, bucketId + 1) : dataKey(bucketId, end, emptyBytes);
  return { gte: dataKey(bucketId, start, emptyBytes), lt };
}

/** A tag followed by a u16. A number above 0xffff yields the next tag. */
function taggedPrefix(tag: number, number: number): Buffer {
  if (number > 0xffff) return Buffer.from([tag + 1]);
  const bytes = Buffer.from([tag, 0, 0]);
  bytes.writeUInt16BE(number, 1);
  return bytes;
}

export function orderedIndexKey(bucketId: BucketId, key: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(indexHeaderBytes + key.length);
  bytes[0] = orderedIndexTag;
  writeU16(bytes, bucketId, 1);
  copyBytes(key, bytes, indexHeaderBytes);
  return bytes;
}

/** Views of `scratch`, by length. */
const scratchViews: Buffer[] = [];

/**
 * The index key of the data key at `from`. It is valid only until the next call into this file, which saves an
 * allocation.
 */
export function transientIndexKeyOf(bytes: Buffer, start = 0, dataBytes = bytes.length): Buffer {
  const length = dataBytes - dataHeaderBytes + indexHeaderBytes;
  const bucketId = bucketOfDataKey(bytes, start);
  if (length > maxLoopCopyBytes)
    return orderedIndexKey(bucketId, bytes.subarray(start + dataHeaderBytes, start + dataBytes));
  scratch[0] = orderedIndexTag;
  writeU16(scratch, bucketId, 1);
  for (let offset = indexHeaderBytes; offset < length; offset++) {
    scratch[offset] = bytes[start + offset + dataHeaderBytes - indexHeaderBytes] as number;
  }
  scratchViews[length] ??= scratch.subarray(0, length);
  return scratchViews[length];
}

/**
 * The value of records whose key is all that matters, in the ordered index and in expiry hints. It is not empty,
 * because RocksDB's binding copies each value and leaks the copy of an empty one (32 bytes per put).
 */
export const placeholderValue = Buffer.from([1]);

export const userKeyOfIndexKey = (bytes: Buffer): Buffer => bytes.subarray(indexHeaderBytes);

/**
 * The range of a bucket's ordered index for the user keys [`gte`, `lt`). An undefined `lt` means the end of the bucket.
 */
export const orderedIndexRange = (
  bucketId: BucketId,
  gte: Buffer,
  lt: Buffer | undefined,
): { gte: Buffer; lt: Buffer } => ({
  gte: orderedIndexKey(bucketId, gte),
  lt: lt === undefined ? taggedPrefix(orderedIndexTag, bucketId + 1) : orderedIndexKey(bucketId, lt),
});

/** The caller fills the last `extraBytes`. */
export function systemKey(shardId: ShardId, kind: SystemKind, index?: number, extraBytes = 0): Buffer {
  const bytes = Buffer.allocUnsafe((index === undefined ? 4 : 10) + extraBytes);
  bytes[0] = systemTag;
  writeU16(bytes, shardId, 1);
  bytes[3] = kind;
  if (index !== undefined) writeU48(bytes, index, 4);
  return bytes;
}

/** In the leaderless key space: the arcs of the shards that splits have created. */
export const leaderlessLayoutKey = systemKey(systemShardId, SystemKind.Arc);

/** The range of a shard's system records of one kind. */
export const systemRange = (shardId: ShardId, kind: SystemKind): { readonly gte: Buffer; readonly lt: Buffer } => ({
  gte: systemKey(shardId, kind),
  lt: systemKey(shardId, (kind + 1) as SystemKind),
});

/**
 * The key of an expiry hint. Hints sort by time, so expired keys can be found by a scan. The stored value's expiry time
 * is authoritative, and a hint may be stale.
 */
export function expiryHintKey(expiresAtMs: number, storedKey: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(expiryHeaderBytes + storedKey.length);
  bytes[0] = expiryTag;
  writeU48(bytes, expiresAtMs, 1);
  storedKey.copy(bytes, expiryHeaderBytes);
  return bytes;
}

/** The range of the hints that are due at `nowMs`, starting after the hint `afterHint`. */
export function dueHintRange(
  nowMs: number,
  afterHint: Buffer | undefined,
): { readonly gte: Buffer; readonly lt: Buffer } {
  const gte = afterHint === undefined ? expiryHintKey(0, emptyBytes) : Buffer.concat([afterHint, Buffer.from([0])]);
  return { gte, lt: expiryHintKey(nowMs + 1, emptyBytes) };
}

/** A decoded expiry hint that was due when it was found. */
export type ExpiredKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  readonly expiresAtMs: number;
  /** The engine key of the hint. */
  readonly hintKey: Buffer;
};

/** The data key that a hint refers to. */
export const dataKeyOfHint = ({ hintKey }: Pick<ExpiredKey, 'hintKey'>): Buffer => hintKey.subarray(expiryHeaderBytes);

export function decodeExpiryHintKey(hintKey: Buffer): ExpiredKey {
  const storedKey = hintKey.subarray(expiryHeaderBytes);
  return {
    bucketId: bucketOfDataKey(storedKey),
    key: userKeyOfDataKey(storedKey),
    expiresAtMs: hintKey.readUIntBE(1, 6),
    hintKey,
  };
}
