/** What both ends of the public API have to agree on (docs/api.md): names of headers, and what fits into a subject or a header. */

export const contentTypeHeader = 'Content-Type';

/** Fields that have a header where the key stands in the subject. Bytes may also come in base64, under the same name with `-B64`. */
export const requestHeaders = {
  expectedRevision: 'Kv-Expected-Revision',
  ttlMs: 'Kv-Ttl',
  requestId: 'Kv-Request-Id',
  by: 'Kv-By',
  consistency: 'Kv-Consistency',
  readQuorum: 'Kv-Read-Quorum',
  maxStalenessMs: 'Kv-Max-Staleness',
  available: 'Kv-Available',
  limit: 'Kv-Limit',
  after: 'Kv-After',
  gte: 'Kv-Gte',
  lt: 'Kv-Lt',
  reverse: 'Kv-Reverse',
  keysOnly: 'Kv-Keys-Only',
  timeoutMs: 'Kv-Timeout',
  field: 'Kv-Field',
  context: 'Kv-Context',
  writeQuorum: 'Kv-Write-Quorum',
  strict: 'Kv-Strict',
  since: 'Kv-Since',
  exact: 'Kv-Exact',
  fresh: 'Kv-Fresh',
  beat: 'Kv-Beat',
  atRevision: 'Kv-At-Revision',
  purge: 'Kv-Purge',
  lease: 'Kv-Lease',
  leaseRevision: 'Kv-Lease-Revision',
  count: 'Kv-Count',
  rank: 'Kv-Rank',
} as const;

/** Which node is to answer, where all of them hear the request. In each form. */
export const nodeHeader = 'Kv-Node';

export const answerHeaders = {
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

/** Beside those, of a leaderless bucket. */
export const mergedHeaders = {
  context: 'Kv-Context',
  copies: 'Kv-Copies',
  quorum: 'Kv-Quorum',
  overlap: 'Kv-Overlap',
  /** How many values stand side by side, where there are several. */
  siblings: 'Kv-Siblings',
} as const;

export const errorHeaders = { error: 'Nats-Service-Error', errorCode: 'Nats-Service-Error-Code' } as const;

/** With NOT_FOUND: the bucket is there, the key is not. Clients tell the two apart by it. */
export const missingKeyMessage = 'no such key';
/** The same of a lease. */
export const missingLeaseMessage = 'no such lease';
/** With NOT_FOUND, at the beginning of the sentence: so is the key, perhaps, and that version of its value is not. */
export const missingVersionMessage = 'no value of revision';

/** Operations of one batch. */
export const maxPublicBatch = 1000;

/** What a byte that is no UTF-8 becomes on its way: several keys would become one. */
const lostBytes = '\ufffd';
const unfit = /[\t\n\r \ufffd]|(?:^|\.)(?:\.|$)/;

/** Why a key or a prefix cannot be the last part of a subject: NATS drops blanks and takes an empty token for a mistake. */
export function unfitForSubject(text: string): string | undefined {
  if (!unfit.test(text)) return undefined;
  if (text.includes(lostBytes)) return 'bytes that are not UTF-8';
  return /\s/.test(text) ? 'blanks' : 'an empty token';
}

/** Whether a text comes back unchanged when a client puts it into a header: many drop blanks at its ends, of whatever kind. */
export const fitsHeader = (text: string): boolean => text === text.trim() && !/[\p{Cc}\ufffd]/u.test(text);
