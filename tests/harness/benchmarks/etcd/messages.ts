/**
 * Encodes and decodes the few messages of etcd's v3 API that the benchmark needs, by field number (etcd's rpc.proto and
 * kv.proto). Other fields of a response are skipped.
 */
import { Reader, Writer } from '../../../../src/protocol/proto/index.js';

export const grpcMethods = {
  range: '/etcdserverpb.KV/Range',
  put: '/etcdserverpb.KV/Put',
  txn: '/etcdserverpb.KV/Txn',
  status: '/etcdserverpb.Maintenance/Status',
  watch: '/etcdserverpb.Watch/Watch',
} as const;

/** The protobuf tags of a length-delimited field and of a varint field. */
const bytesTag = (fieldNumber: number): number => (fieldNumber << 3) | 2;
const varintTag = (fieldNumber: number): number => fieldNumber << 3;

export type RangeRequest = {
  readonly key: string;
  /** The exclusive end of the range. If undefined, only `key` is read. */
  readonly end?: string;
  readonly limit?: number;
  /** The member that receives the request serves it locally, without a quorum. */
  readonly serializable?: boolean;
};

function writeRange(writer: InstanceType<typeof Writer>, request: RangeRequest): InstanceType<typeof Writer> {
  writer.uint32(bytesTag(1)).string(request.key);
  if (request.end !== undefined) writer.uint32(bytesTag(2)).string(request.end);
  if (request.limit !== undefined) writer.uint32(varintTag(3)).int64(request.limit);
  if (request.serializable === true) writer.uint32(varintTag(7)).bool(true);
  return writer;
}

const writePut = (writer: InstanceType<typeof Writer>, key: string, value: Uint8Array): InstanceType<typeof Writer> =>
  writer.uint32(bytesTag(1)).string(key).uint32(bytesTag(2)).bytes(value);

export const encodeRange = (request: RangeRequest): Uint8Array => writeRange(Writer.create(), request).finish();

export const encodePut = (key: string, value: Uint8Array): Uint8Array => writePut(Writer.create(), key, value).finish();

/**
 * Encodes a TxnRequest. `compare` (1) requires for each key of `requiredKeys` that its version (target 0) is greater (result
 * 1) than 0. `success` (2) holds the operations, each a range (1) or a put (2).
 */
export function encodePuts(
  keys: readonly string[],
  value: Uint8Array,
  requiredKeys: readonly string[] = [],
): Uint8Array {
  const writer = Writer.create();
  for (const key of requiredKeys) {
    writer.uint32(bytesTag(1)).fork().uint32(varintTag(1)).int32(1).uint32(bytesTag(3)).string(key);
    writer.uint32(varintTag(4)).int64(0).ldelim();
  }
  for (const key of keys) {
    writer.uint32(bytesTag(2)).fork();
    writePut(writer.uint32(bytesTag(2)).fork(), key, value)
      .ldelim()
      .ldelim();
  }
  return writer.finish();
}

export function encodeRanges(keys: readonly string[]): Uint8Array {
  const writer = Writer.create();
  for (const key of keys) {
    writer.uint32(bytesTag(2)).fork();
    writeRange(writer.uint32(bytesTag(1)).fork(), { key })
      .ldelim()
      .ldelim();
  }
  return writer.finish();
}

/**
 * Encodes a TxnRequest that puts the value if the key's `mod_revision` (target 2, field 6) is the given one. Otherwise its
 * `failure` (3) reads the key.
 */
export function encodeSwap(key: string, modRevision: number, value: Uint8Array): Uint8Array {
  const writer = Writer.create();
  writer.uint32(bytesTag(1)).fork().uint32(varintTag(2)).int32(2).uint32(bytesTag(3)).string(key);
  writer.uint32(varintTag(6)).int64(modRevision).ldelim();
  writePut(writer.uint32(bytesTag(2)).fork().uint32(bytesTag(2)).fork(), key, value)
    .ldelim()
    .ldelim();
  writeRange(writer.uint32(bytesTag(3)).fork().uint32(bytesTag(1)).fork(), { key })
    .ldelim()
    .ldelim();
  return writer.finish();
}

/** Calls `onField` with the number of each field. If it returns false, the field is skipped. */
function forEachField(
  bytes: Uint8Array,
  onField: (fieldNumber: number, reader: InstanceType<typeof Reader>) => boolean,
): void {
  const reader = Reader.create(bytes);
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (!onField(tag >>> 3, reader)) reader.skipType(tag & 7);
  }
}

/** The values of a RangeResponse: `kvs` (2), each with `value` (5). */
export function decodeRange(bytes: Uint8Array): readonly Uint8Array[] {
  const values: Uint8Array[] = [];
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber !== 2) return false;
    values.push(fieldOf(reader.bytes(), 5));
    return true;
  });
  return values;
}

/** Reads `succeeded` (2) of a TxnResponse. */
export function decodeSucceeded(bytes: Uint8Array): boolean {
  let succeeded = false;
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber === 2) succeeded = reader.bool();
    return fieldNumber === 2;
  });
  return succeeded;
}

/** The last length-delimited field with this number. Empty if there is none. */
function fieldOf(bytes: Uint8Array, wantedNumber: number): Uint8Array {
  let field: Uint8Array = new Uint8Array(0);
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber === wantedNumber) field = reader.bytes();
    return fieldNumber === wantedNumber;
  });
  return field;
}

/** Both are 0 for a missing key. */
export type Counter = { readonly value: number; readonly modRevision: number };

/** The key of a RangeResponse: `kvs` (2) with `mod_revision` (3) and a decimal `value` (5). */
export function decodeCounter(bytes: Uint8Array): Counter {
  const keyValue = fieldOf(bytes, 2);
  let modRevision = 0;
  forEachField(keyValue, (fieldNumber, reader) => {
    if (fieldNumber === 3) modRevision = Number(reader.uint64());
    return fieldNumber === 3;
  });
  return { value: Number(Buffer.from(fieldOf(keyValue, 5)).toString()), modRevision };
}

/** What a swap has read instead of writing: `responses` (3) with a range (1). Undefined if it has succeeded. */
export const decodeFailedSwap = (bytes: Uint8Array): Counter | undefined =>
  decodeSucceeded(bytes) ? undefined : decodeCounter(fieldOf(fieldOf(bytes, 3), 1));

/** Counts the ranges of a TxnResponse that found their key: `responses` (3), each with a range (1). */
export function decodeFoundRanges(bytes: Uint8Array): number {
  let foundCount = 0;
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber !== 3) return false;
    forEachField(reader.bytes(), (innerField, innerReader) => {
      if (innerField !== 1) return false;
      foundCount += decodeRange(innerReader.bytes()).length;
      return true;
    });
    return true;
  });
  return foundCount;
}

/**
 * Encodes a WatchRequest that creates a watch of a key range: `create_request` (1) with `key` (1) and `range_end` (2).
 */
export function encodeWatch(key: string, end: string): Uint8Array {
  const writer = Writer.create().uint32(bytesTag(1)).fork();
  return writer.uint32(bytesTag(1)).string(key).uint32(bytesTag(2)).string(end).ldelim().finish();
}

/** Decodes a WatchResponse: `created` (3), `canceled` (4), and the keys of its `events` (11), each with `kv` (2). */
export function decodeWatch(bytes: Uint8Array): {
  readonly isCreated: boolean;
  readonly isCanceled: boolean;
  readonly keys: readonly string[];
} {
  const keys: string[] = [];
  let [isCreated, isCanceled] = [false, false];
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber === 3) isCreated = reader.bool();
    else if (fieldNumber === 4) isCanceled = reader.bool();
    else if (fieldNumber === 11) keys.push(decodeEventKey(reader.bytes()));
    else return false;
    return true;
  });
  return { isCreated, isCanceled, keys };
}

function decodeEventKey(event: Uint8Array): string {
  let key = '';
  forEachField(event, (fieldNumber, reader) => {
    if (fieldNumber !== 2) return false;
    forEachField(reader.bytes(), (innerField, innerReader) => {
      if (innerField !== 1) return false;
      key = innerReader.string();
      return true;
    });
    return true;
  });
  return key;
}

/** Whether the member that sent this StatusResponse is the leader: `header.member_id` (1.2) equals `leaderId` (4). */
export function decodeIsLeader(bytes: Uint8Array): boolean {
  let memberId = -1;
  let leaderId = -2;
  forEachField(bytes, (fieldNumber, reader) => {
    if (fieldNumber === 4) {
      leaderId = Number(reader.uint64());
      return true;
    }
    if (fieldNumber !== 1) return false;
    forEachField(reader.bytes(), (innerField, header) => {
      if (innerField !== 2) return false;
      memberId = Number(header.uint64());
      return true;
    });
    return true;
  });
  return memberId === leaderId;
}
