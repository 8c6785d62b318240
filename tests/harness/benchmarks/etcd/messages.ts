/**
 * Encodes and decodes the few messages of etcd's v3 API that the benchmark needs, by field number (etcd's rpc.proto and
 * kv.proto). Other fields of a response are skipped.
 */
import { Reader, Writer } from '../../../../src/protocol/proto/index.js';

export const methods = {
  range: '/etcdserverpb.KV/Range',
  put: '/etcdserverpb.KV/Put',
  txn: '/etcdserverpb.KV/Txn',
  status: '/etcdserverpb.Maintenance/Status',
  watch: '/etcdserverpb.Watch/Watch',
} as const;

/** The protobuf tags of a length-delimited field and of a varint field. */
const bytesField = (number: number): number => (number << 3) | 2;
const numberField = (number: number): number => number << 3;

export type RangeRequest = {
  readonly key: string;
  /** The exclusive end of the range. If undefined, only `key` is read. */
  readonly end?: string;
  readonly limit?: number;
  /** The member that receives the request serves it locally, without a quorum. */
  readonly serializable?: boolean;
};

function rangeTo(writer: InstanceType<typeof Writer>, request: RangeRequest): InstanceType<typeof Writer> {
  writer.uint32(bytesField(1)).string(request.key);
  if (request.end !== undefined) writer.uint32(bytesField(2)).string(request.end);
  if (request.limit !== undefined) writer.uint32(numberField(3)).int64(request.limit);
  if (request.serializable === true) writer.uint32(numberField(7)).bool(true);
  return writer;
}

const putTo = (writer: InstanceType<typeof Writer>, key: string, value: Uint8Array): InstanceType<typeof Writer> =>
  writer.uint32(bytesField(1)).string(key).uint32(bytesField(2)).bytes(value);

export const encodeRange = (request: RangeRequest): Uint8Array => rangeTo(Writer.create(), request).finish();

export const encodePut = (key: string, value: Uint8Array): Uint8Array => putTo(Writer.create(), key, value).finish();

/**
 * Encodes a TxnRequest. `compare` (1) requires for each key of `present` that its version (target 0) is greater (result
 * 1) than 0. `success` (2) holds the operations, each a range (1) or a put (2).
 */
export function encodePuts(keys: readonly string[], value: Uint8Array, present: readonly string[] = []): Uint8Array {
  const writer = Writer.create();
  for (const key of present) {
    writer.uint32(bytesField(1)).fork().uint32(numberField(1)).int32(1).uint32(bytesField(3)).string(key);
    writer.uint32(numberField(4)).int64(0).ldelim();
  }
  for (const key of keys) {
    writer.uint32(bytesField(2)).fork();
    putTo(writer.uint32(bytesField(2)).fork(), key, value)
      .ldelim()
      .ldelim();
  }
  return writer.finish();
}

export function encodeRanges(keys: readonly string[]): Uint8Array {
  const writer = Writer.create();
  for (const key of keys) {
    writer.uint32(bytesField(2)).fork();
    rangeTo(writer.uint32(bytesField(1)).fork(), { key })
      .ldelim()
      .ldelim();
  }
  return writer.finish();
}

/** Calls `field` with the number of each field. If it returns false, the field is skipped. */
function eachField(bytes: Uint8Array, field: (number: number, reader: InstanceType<typeof Reader>) => boolean): void {
  const reader = Reader.create(bytes);
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (!field(tag >>> 3, reader)) reader.skipType(tag & 7);
  }
}

/** The values of a RangeResponse: `kvs` (2), each with `value` (5). */
export function decodeRange(bytes: Uint8Array): readonly Uint8Array[] {
  const values: Uint8Array[] = [];
  eachField(bytes, (number, reader) => {
    if (number !== 2) return false;
    values.push(storedValue(reader.bytes()));
    return true;
  });
  return values;
}

function storedValue(keyValue: Uint8Array): Uint8Array {
  // Protobuf omits an empty value.
  let value: Uint8Array = new Uint8Array(0);
  eachField(keyValue, (number, reader) => {
    if (number !== 5) return false;
    value = reader.bytes();
    return true;
  });
  return value;
}

/** Reads `succeeded` (2) of a TxnResponse. */
export function decodeSucceeded(bytes: Uint8Array): boolean {
  let succeeded = false;
  eachField(bytes, (number, reader) => {
    if (number === 2) succeeded = reader.bool();
    return number === 2;
  });
  return succeeded;
}

/** Counts the ranges of a TxnResponse that found their key: `responses` (3), each with a range (1). */
export function decodeFoundRanges(bytes: Uint8Array): number {
  let found = 0;
  eachField(bytes, (number, reader) => {
    if (number !== 3) return false;
    eachField(reader.bytes(), (kind, inner) => {
      if (kind !== 1) return false;
      found += decodeRange(inner.bytes()).length;
      return true;
    });
    return true;
  });
  return found;
}

/**
 * Encodes a WatchRequest that creates a watch of a key range: `create_request` (1) with `key` (1) and `range_end` (2).
 */
export function encodeWatch(key: string, end: string): Uint8Array {
  const writer = Writer.create().uint32(bytesField(1)).fork();
  return writer.uint32(bytesField(1)).string(key).uint32(bytesField(2)).string(end).ldelim().finish();
}

/** Decodes a WatchResponse: `created` (3), `canceled` (4), and the keys of its `events` (11), each with `kv` (2). */
export function decodeWatch(bytes: Uint8Array): {
  readonly isCreated: boolean;
  readonly isCanceled: boolean;
  readonly keys: readonly string[];
} {
  const keys: string[] = [];
  let [isCreated, isCanceled] = [false, false];
  eachField(bytes, (number, reader) => {
    if (number === 3) isCreated = reader.bool();
    else if (number === 4) isCanceled = reader.bool();
    else if (number === 11) keys.push(eventKey(reader.bytes()));
    else return false;
    return true;
  });
  return { isCreated, isCanceled, keys };
}

function eventKey(event: Uint8Array): string {
  let key = '';
  eachField(event, (number, reader) => {
    if (number !== 2) return false;
    eachField(reader.bytes(), (of, inner) => {
      if (of !== 1) return false;
      key = inner.string();
      return true;
    });
    return true;
  });
  return key;
}

/** Whether the member that sent this StatusResponse is the leader: `header.member_id` (1.2) equals `leader` (4). */
export function decodeIsLeader(bytes: Uint8Array): boolean {
  let member = -1;
  let leader = -2;
  eachField(bytes, (number, reader) => {
    if (number === 4) {
      leader = Number(reader.uint64());
      return true;
    }
    if (number !== 1) return false;
    eachField(reader.bytes(), (of, header) => {
      if (of !== 2) return false;
      member = Number(header.uint64());
      return true;
    });
    return true;
  });
  return member === leader;
}
