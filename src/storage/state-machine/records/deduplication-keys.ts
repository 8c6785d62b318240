/**
 * The keys of a shard's deduplication records. `request-records.ts` describes their values.
 *
 *   request key = "q" ring:u32 bucket:u16 crc-32 of the user's key:u32 client id:8 bytes slot:u32
 *   parked key  = system key of kind `ParkedSession`, client id:8 bytes slot:u32
 *
 * `slot` is a slot of the shard's session time (`ShardState.sessionSlot`).
 */
import { crc32 } from 'node:zlib';
import type { BucketId, ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Arc, SystemKind, systemKey } from './keys.js';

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

export function parkedSessionKey(shardId: ShardId, clientId: string, slot: number): Buffer {
  const bytes = Buffer.allocUnsafe(clientIdBytes + 4);
  bytes.write(clientId, 0, clientIdBytes, 'latin1');
  bytes.writeUInt32BE(slot, clientIdBytes);
  return Buffer.concat([systemKey(shardId, SystemKind.ParkedSession), bytes]);
}

/** The slot of a request key or a parked key. */
export const sessionSlotOfKey = (key: Buffer): number => key.readUInt32BE(key.length - 4);
