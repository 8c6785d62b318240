/**
 * What clients and nodes of the NATS API must agree on (docs/api.md): the header names, and which text fits into a
 * subject or a header.
 */

export const contentTypeHeader = 'Content-Type';

/**
 * The header of each field, for requests with the key in the subject. Bytes may also be sent in base64, with `-B64`
 * appended to the name. A header that only single-key operations have, and that `ringraft/kv` does not send, is in its
 * row of src/protocol/operations/request-options.ts instead.
 */
export const requestHeaders = {
  expectedRevision: 'Kv-Expected-Revision',
  ttlMs: 'Kv-Ttl',
  requestId: 'Kv-Request-Id',
  session: 'Kv-Session',
  by: 'Kv-By',
  consistency: 'Kv-Consistency',
  available: 'Kv-Available',
  limit: 'Kv-Limit',
  after: 'Kv-After',
  filter: 'Kv-Filter',
  gte: 'Kv-Gte',
  lt: 'Kv-Lt',
  reverse: 'Kv-Reverse',
  keysOnly: 'Kv-Keys-Only',
  snapshot: 'Kv-Snapshot',
  snapshotId: 'Kv-Snapshot-Id',
  renew: 'Kv-Renew',
  release: 'Kv-Release',
  timeoutMs: 'Kv-Timeout',
  since: 'Kv-Since',
  exact: 'Kv-Exact',
  fresh: 'Kv-Fresh',
  beat: 'Kv-Beat',
  describe: 'Kv-Describe',
  lifetimes: 'Kv-Lifetimes',
  atRevision: 'Kv-At-Revision',
  purge: 'Kv-Purge',
  count: 'Kv-Count',
  rank: 'Kv-Rank',
} as const;

/** Names the node that is to respond to a request that all nodes receive. It works in every request format. */
export const nodeHeader = 'Kv-Node';

export const responseHeaders = {
  revision: 'Kv-Revision',
  consistency: 'Kv-Consistency',
  stale: 'Kv-Stale',
  stalenessMs: 'Kv-Staleness',
  expiresAtMs: 'Kv-Expires-At',
  found: 'Kv-Found',
  bytes: 'Kv-Bytes',
  more: 'Kv-More',
  leftMs: 'Kv-Left',
  grantedMs: 'Kv-Granted',
  keyCount: 'Kv-Key-Count',
} as const;

/** The additional response headers of a leaderless bucket. */
export const leaderlessHeaders = {
  context: 'Kv-Context',
  copies: 'Kv-Copies',
  quorum: 'Kv-Quorum',
  overlap: 'Kv-Overlap',
  /** The number of siblings, if there are several. */
  siblings: 'Kv-Siblings',
} as const;

export const errorHeaders = { error: 'Nats-Service-Error', errorCode: 'Nats-Service-Error-Code' } as const;

/** The NOT_FOUND message for a missing key. */
export const missingKeyMessage = 'no such key';
/** The NOT_FOUND message for a missing lease. */
export const missingLeaseMessage = 'no such lease';
/** The start of the NOT_FOUND message for a missing version. The key itself may exist. */
export const missingVersionMessage = 'no value of revision';

/** The maximum number of operations in one batch. */
export const maxPublicBatchOperations = 1000;

/**
 * Asks for the results of a batch as they become known, in one or more responses.
 */
export const streamedHeader = 'Ringraft-Streamed';

/**
 * On a request other than a raw batch: its client has just refused calls for overload, which the node then reports.
 */
export const overloadedHeader = 'Ringraft-Overloaded';

/** `true` on a count: the response has `bytesHeader`. */
export const sizesHeader = 'Ringraft-Sizes';

/** The bytes of the counted keys and of their retained versions, in one replica and before compression. */
export const bytesHeader = 'Ringraft-Bytes';

/**
 * A client cancels a request with a message on `watch-at`, the one public subject that reaches every node and that
 * every generated login may use. The message has no reply subject. This header
 * gives a request a unique id, by which it can be cancelled.
 */
export const cancelIdHeader = 'Ringraft-Cancel-Id';
/** On a cancellation: the id. The bucket and keys in its subject must be those in the subject of the request. */
export const cancelHeader = 'Ringraft-Cancel';
export const maxCancelIdLength = 64;

/** Invalid UTF-8 is replaced by this character in transit, which would make different keys equal. */
const replacementCharacter = '\ufffd';
const invalidSubjectPattern = /[\t\n\r \ufffd]|(?:^|\.)(?:\.|$)/;

/**
 * Why a key or prefix cannot be the suffix of a subject; undefined if it can. NATS drops whitespace and treats an empty
 * token as an error.
 */
export function validateSubjectSuffix(text: string): string | undefined {
  if (!invalidSubjectPattern.test(text)) return undefined;
  if (text.includes(replacementCharacter)) return 'bytes that are not UTF-8';
  return /\s/.test(text) ? 'whitespace' : 'an empty token';
}

/**
 * Whether the text survives a round trip through a header. Many clients trim every kind of whitespace from its ends.
 */
export const fitsHeader = (text: string): boolean => text === text.trim() && !/[\p{Cc}\ufffd]/u.test(text);
