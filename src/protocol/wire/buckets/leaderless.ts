/**
 * The extra fields of operations and results on leaderless buckets, as protobuf (src/protocol/proto/kv.proto). Buckets
 * with leaders rarely use them.
 */
import { emptyBytes } from '../../../base/index.js';
import { encodeWith, messages, pooledWriter, writeMergeFacts } from '../../proto/index.js';
import { decode } from '../codecs/message-codec.js';

/** The extra fields of an operation on a leaderless bucket. */
export type MergeRequest = {
  /** The field of a map that the operation addresses; empty: the whole value. */
  readonly field: Buffer;
  /**
   * The causal context from an earlier response. The write replaces exactly the values that it covers. undefined: the
   * coordinating node's own context.
   */
  readonly context: Buffer | undefined;
  /** The number of nodes that must acknowledge the write or respond to the read; 0: the bucket's setting. */
  readonly quorum: number;
  /**
   * Whether the quorum must be met in full by the key's own replicas, without fallback replicas. undefined: the
   * bucket's setting.
   */
  readonly isStrict: boolean | undefined;
};

/** The extra fields of a result from a leaderless bucket. */
export type MergeMetadata = {
  /** The causal context of the result. A client passes it with a write that depends on the result. */
  readonly context: Buffer;
  /** The siblings if there are several, of which the first is the result's `value`; or all members of a set. */
  readonly values: readonly Buffer[];
  /** The number of nodes that acknowledged the write or responded to the read. */
  readonly copies: number;
  /** Fewer of the key's own replicas took part than the quorum requires. */
  readonly isQuorumMissed: boolean;
  /** The read and write quorums overlap: this read reflects every acknowledged write of a strict bucket. */
  readonly isOverlapping: boolean;
};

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
  const fields = {
    field,
    quorum,
    ...(context === undefined ? {} : { context }),
    ...(isStrict === undefined ? {} : { isStrict }),
  };
  return encodeWith((writer) => messages.MergeRequest.encode(fields, writer));
}

/** Throws BAD_REQUEST. */
export function decodeMergeRequest(bytes: Buffer): MergeRequest {
  if (bytes.length === 0) return defaultMergeRequest;
  const { field, context, quorum, isStrict } = decode(messages.MergeRequest, bytes, malformedMessage);
  return {
    field: asBytes(field),
    context: context === undefined || context === null ? undefined : asBytes(context),
    quorum: quorum ?? 0,
    isStrict: isStrict ?? undefined,
  };
}

export const encodeMergeMetadata = (metadata: MergeMetadata): Buffer =>
  writeMergeFacts(metadata, pooledWriter).finish();

/** Returns undefined if the result is not from a leaderless bucket. Throws BAD_REQUEST. */
export function decodeMergeMetadata(bytes: Buffer): MergeMetadata | undefined {
  if (bytes.length === 0) return undefined;
  const { context, values, copies, isQuorumMissed, isOverlapping } = decode(
    messages.MergeFacts,
    bytes,
    malformedMessage,
  );
  return {
    context: asBytes(context),
    values: (values ?? []).map(asBytes),
    copies: copies ?? 0,
    isQuorumMissed: isQuorumMissed ?? false,
    isOverlapping: isOverlapping ?? false,
  };
}

const asBytes = (bytes: Uint8Array | null | undefined): Buffer => (bytes ?? emptyBytes) as Buffer;
