/** What is said of leaderless buckets beside what every operation has, as protobuf (src/protocol/proto/kv.proto). Rare where buckets have leaders. */
import { emptyBytes } from '../../base/index.js';
import {
  bytesFieldBytes,
  encoded,
  flagFieldBytes,
  lengthFieldBytes,
  messages,
  numberFieldBytes,
  WireWriter,
} from '../proto/index.js';
import { decode } from './message-codec.js';

/** What an operation on a leaderless bucket may say beside the rest. */
export type MergeRequest = {
  /** Of a map: the field that is meant; empty: the value itself. */
  readonly field: Buffer;
  /**
   * What the writer had seen, as an answer told it: that is replaced, and nothing else. undefined: what the node that takes the write
   * knows.
   */
  readonly context: Buffer | undefined;
  /** Nodes that are to have a write, or to answer a read; 0: as many as the bucket says. */
  readonly quorum: number;
  /** Whether fewer, or others than the key's replicas, will not do. undefined: as the bucket says. */
  readonly isStrict: boolean | undefined;
};

/** What an answer of a leaderless bucket says beside the rest. */
export type MergeFacts = {
  /** What was seen: to be given with the write that follows from it. */
  readonly context: Buffer;
  /** Several values that stand side by side, the first of which is the answer's `value`; or all members of a set. */
  readonly values: readonly Buffer[];
  /** Nodes that have the write, or that answered the read. */
  readonly copies: number;
  /** Fewer of the key's replicas than were asked for took part. */
  readonly isQuorumMissed: boolean;
  /** Every acknowledged write of a strict bucket shows in this read. */
  readonly isOverlapping: boolean;
};

export const plainMergeRequest: MergeRequest = {
  field: emptyBytes,
  context: undefined,
  quorum: 0,
  isStrict: undefined,
};

const unreadable = 'what goes with the operation does not read';

/** Empty for a plain one. */
export function encodeMergeRequest({ field, context, quorum, isStrict }: MergeRequest): Buffer {
  if (field.length === 0 && context === undefined && quorum === 0 && isStrict === undefined) return emptyBytes;
  const fields = {
    field,
    quorum,
    ...(context === undefined ? {} : { context }),
    ...(isStrict === undefined ? {} : { isStrict }),
  };
  return encoded((writer) => messages.MergeRequest.encode(fields, writer));
}

/** Throws BAD_REQUEST. */
export function decodeMergeRequest(bytes: Buffer): MergeRequest {
  if (bytes.length === 0) return plainMergeRequest;
  const { field, context, quorum, isStrict } = decode(messages.MergeRequest, bytes, unreadable);
  return {
    field: asBytes(field),
    context: context === undefined || context === null ? undefined : asBytes(context),
    quorum: quorum ?? 0,
    isStrict: isStrict ?? undefined,
  };
}

/** Hot: what protobufjs would write. */
export function encodeMergeFacts({ context, values, copies, isQuorumMissed, isOverlapping }: MergeFacts): Buffer {
  let size = bytesFieldBytes(context) + numberFieldBytes(copies);
  size += flagFieldBytes(isQuorumMissed) + flagFieldBytes(isOverlapping);
  for (const value of values) size += lengthFieldBytes(value.length);
  const writer = new WireWriter(Buffer.allocUnsafe(size));
  writer.bytesField(10, context);
  for (const value of values) {
    // An empty one is a value, too.
    if (value.length === 0) writer.lengthField(18, 0);
    else writer.bytesField(18, value);
  }
  writer.numberField(24, copies);
  writer.flagField(32, isQuorumMissed);
  writer.flagField(40, isOverlapping);
  return writer.finish();
}

/** undefined: the answer is of another kind of bucket. Throws BAD_REQUEST. */
export function decodeMergeFacts(bytes: Buffer): MergeFacts | undefined {
  if (bytes.length === 0) return undefined;
  const { context, values, copies, isQuorumMissed, isOverlapping } = decode(messages.MergeFacts, bytes, unreadable);
  return {
    context: asBytes(context),
    values: (values ?? []).map(asBytes),
    copies: copies ?? 0,
    isQuorumMissed: isQuorumMissed ?? false,
    isOverlapping: isOverlapping ?? false,
  };
}

const asBytes = (bytes: Uint8Array | null | undefined): Buffer => (bytes ?? emptyBytes) as Buffer;
