/**
 * The extra fields of operations and results on leaderless buckets, as protobuf (src/protocol/proto/kv.proto). Buckets
 * with leaders rarely use them.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type MergeMetadata,
  type MergeRequestFields,
  pooledWriter,
  typedMessages,
  writeMergeFacts,
} from '../../proto/index.js';
import { decode, encode } from '../codecs/message-codec.js';

export type { MergeMetadata };

/** The extra fields of an operation on a leaderless bucket. An absent field is undefined, and never null. */
export type MergeRequest = { [Name in keyof Required<MergeRequestFields>]: Exclude<MergeRequestFields[Name], null> };

export const emptyMergeMetadata: MergeMetadata = {
  context: emptyBytes,
  values: [],
  copies: 0,
  isQuorumMissed: false,
  isOverlapping: false,
};

export const defaultMergeRequest: MergeRequest = {
  field: emptyBytes,
  context: undefined,
  quorum: 0,
  isStrict: undefined,
};

const malformedMessage = 'malformed leaderless fields in a request or response';

/** A request with only default values is encoded as no bytes. */
export function encodeMergeRequest({ field, context, quorum, isStrict }: MergeRequest): Buffer {
  if (field.length === 0 && context === undefined && quorum === 0 && isStrict === undefined) return emptyBytes;
  return encode(typedMessages.MergeRequest, { field, context, quorum, isStrict });
}

/** Throws BAD_REQUEST. */
export function decodeMergeRequest(bytes: Buffer): MergeRequest {
  if (bytes.length === 0) return defaultMergeRequest;
  const { field, context, quorum, isStrict } = decode(typedMessages.MergeRequest, bytes, malformedMessage);
  return { field, context: context ?? undefined, quorum, isStrict: isStrict ?? undefined };
}

export const encodeMergeMetadata = (metadata: MergeMetadata): Buffer =>
  writeMergeFacts(metadata, pooledWriter).finish();

/** Returns undefined if the result is not from a leaderless bucket. Throws BAD_REQUEST. */
export function decodeMergeMetadata(bytes: Buffer): MergeMetadata | undefined {
  if (bytes.length === 0) return undefined;
  const metadata = decode(typedMessages.MergeFacts, bytes, malformedMessage);
  const { context, values, copies, isQuorumMissed, isOverlapping } = metadata;
  return { context, values, copies, isQuorumMissed, isOverlapping };
}
