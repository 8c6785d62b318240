/**
 * The keys of a shard's deduplication records. `request-records.ts` describes their values.
 *
 *   request key = "q" ring:u32 bucket:u16 crc-32 of the user's key:u32 client id:8 bytes slot:u32
 *   parked key  = system key of kind `ParkedSession`, client id:8 bytes [splits:u16] slot:u32
 *   page key    = system key of kind `ParkedSession`, client id:8 bytes first sequence:u48 splits:u16 slot:u32
 *
 * `slot` is a slot of the shard's session time (`ShardState.sessionSlot`). `splits` counts the shard's splits in that
 * slot before the record was written, and a parked key omits a 0. The two together are the record's *epoch*.
 */
import { crc32 } from 'node:zlib';
import type { BucketId, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Arc, SystemKind, systemKey } from './keys.js';
import { writeU48 } from './numbers.js';

export const clientIdBytes = 8;
const requestTag = 0x71;
const ringEnd = 0x1_0000_0000;
const clientIdOffset = 11;
const requestKeyBytes = clientIdOffset + clientIdBytes + 4;

/** The range of the request records on a shard's arc. */
export function requestRecordRange({ start, end }: Arc): { readonly gte: Buffer; readonly lt: Buffer } {
  return { gte: requestPrefix(start), lt: end >= ringEnd ? Buffer.from([requestTag + 1]) : requestPrefix(end) };
}

function requestPrefix(ringPosition: number): Buffer {
  const bytes = Buffer.alloc(5);
  bytes[0] = requestTag;
  bytes.writeUInt32BE(ringPosition, 1);
  return bytes;
}

export function requestRecordKey(
  { bucketId, key }: { readonly bucketId: BucketId; readonly key: Buffer },
  clientId: string,
  slot: number,
): Buffer {
  const bytes = Buffer.allocUnsafe(requestKeyBytes);
  bytes[0] = requestTag;
  bytes.writeUInt32BE(ringHash(key), 1);
  bytes.writeUInt16BE(bucketId, 5);
  bytes.writeUInt32BE(crc32(key), 7);
  bytes.write(clientId, clientIdOffset, clientIdBytes, 'latin1');
  bytes.writeUInt32BE(slot, requestKeyBytes - 4);
  return bytes;
}

const epochsPerSlot = 0x1_0000;
const parkedPrefixBytes = 4 + clientIdBytes;

/** Later epochs have higher numbers. */
export const epochOf = (slot: number, splits: number): number => slot * epochsPerSlot + splits;

/** The caller fills the `middleBytes` after the client id. */
function parkedKey(shardId: ShardId, clientId: string, epoch: number, middleBytes: number): Buffer {
  const splits = epoch % epochsPerSlot;
  const hasSplits = splits > 0 || middleBytes > 0;
  const bytes = systemKey(
    shardId,
    SystemKind.ParkedSession,
    undefined,
    clientIdBytes + middleBytes + (hasSplits ? 6 : 4),
  );
  bytes.write(clientId, 4, clientIdBytes, 'latin1');
  if (hasSplits) bytes.writeUInt16BE(splits, bytes.length - 6);
  bytes.writeUInt32BE(Math.floor(epoch / epochsPerSlot), bytes.length - 4);
  return bytes;
}

export const parkedSessionKey = (shardId: ShardId, clientId: string, epoch: number): Buffer =>
  parkedKey(shardId, clientId, epoch, 0);

export function outcomePageKey(shardId: ShardId, clientId: string, firstSequence: number, epoch: number): Buffer {
  const bytes = parkedKey(shardId, clientId, epoch, 6);
  writeU48(bytes, firstSequence, parkedPrefixBytes);
  return bytes;
}

/** The slot of any of these keys. */
export const sessionSlotOfKey = (key: Buffer): number => key.readUInt32BE(key.length - 4);

/** The epoch of a parked key or a page key. */
export const epochOfKey = (key: Buffer): number =>
  epochOf(sessionSlotOfKey(key), key.length > parkedPrefixBytes + 4 ? key.readUInt16BE(key.length - 6) : 0);
