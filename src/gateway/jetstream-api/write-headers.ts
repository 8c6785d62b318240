/** Translates the headers of a JetStream publish into a write. As in nats-server, an empty value counts as absent. Pure. */
import { parseMessageTtl } from '../../base/index.js';
import { shortenRequestId, type WriteOptions } from '../../protocol/calls/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import { type MapBucket, Mark, maxTtlMs } from '../../protocol/wire/index.js';
import { requiredLevelHeader } from './api-level.js';
import {
  badRequest,
  invalidTtl,
  type JetStreamRefusal,
  missingSequence,
  rollupFailed,
  streamMismatch,
} from './errors.js';
import { streamNameOf, subjectOf } from './streams.js';

const headerNames = {
  operation: 'KV-Operation',
  rollup: 'Nats-Rollup',
  lastSequence: 'Nats-Expected-Last-Subject-Sequence',
  sequenceSubject: 'Nats-Expected-Last-Subject-Sequence-Subject',
  stream: 'Nats-Expected-Stream',
  messageId: 'Nats-Msg-Id',
  ttl: 'Nats-TTL',
  /** nats-server adds this to a request that it imports from another account. It asks for nothing. */
  origin: 'Nats-Request-Info',
  /** nats-server checks this only in API requests and atomic batches. */
  level: requiredLevelHeader,
} as const;
/** A stream adds these to a message that it republishes. They say where it came from, and ask for nothing. */
const republishHeaders = ['Nats-Stream', 'Nats-Subject', 'Nats-Sequence', 'Nats-Time-Stamp', 'Nats-Last-Sequence'];
const knownHeaders: ReadonlySet<string> = new Set([...Object.values(headerNames), ...republishHeaders]);

/** No key reaches this revision, so a write that expects it fails with the key's real one. */
const impossibleRevision = 2 ** 48 - 1;

export type WriteRequest = {
  readonly key: string;
  /** The value, or the marker of a removal. */
  readonly valueOrMark: Buffer | Mark;
  readonly conditions: WriteOptions;
  /** The TTL of a value or of a purge's marker. Infinity: it is to outlast the bucket's TTL. */
  readonly ttlMs: number | undefined;
  readonly isPurge: boolean;
  /** Whether a put or a delete is to remove the key's older versions. */
  readonly isRollup: boolean;
};

/** Undefined if the header sets no TTL, and NaN if it is invalid. */
function ttlOf(text: string | undefined): number | undefined {
  // nats-server refuses 0 as a duration, but takes more zeros for a number of seconds.
  if (!text || /^00+$/.test(text)) return undefined;
  if (text.toLowerCase() === 'never') return Infinity;
  return Math.ceil(parseMessageTtl(text) || Number.NaN);
}

function conditionsOf({
  [headerNames.lastSequence]: lastSequence,
  [headerNames.messageId]: id,
}: BusHeaders): WriteOptions {
  return {
    // nats-server ignores an empty sequence, and would write without the condition.
    ...(lastSequence !== undefined && {
      ifRevision: /^\d+$/.test(lastSequence) ? Math.min(Number(lastSequence), impossibleRevision) : impossibleRevision,
    }),
    ...(id && { requestId: shortenRequestId(id) }),
  };
}

/** An unknown `Nats-` header is refused. It may be a condition, and ignoring it would make the write unconditional. */
function validateHeaders(bucket: string, key: string, headers: BusHeaders): JetStreamRefusal | undefined {
  const unknownHeader = Object.keys(headers).find(
    (name) => /^nats-(?!trace-)/i.test(name) && !knownHeaders.has(name) && headers[name],
  );
  if (unknownHeader !== undefined)
    return badRequest(`header ${unknownHeader.slice(0, 80)} is not supported by Ringraft`);
  const {
    [headerNames.stream]: stream,
    [headerNames.sequenceSubject]: subject,
    [headerNames.rollup]: rollup,
  } = headers;
  if (stream && stream !== streamNameOf(bucket)) return streamMismatch;
  if (subject && !headers[headerNames.lastSequence]) return missingSequence;
  // NATS checks permissions only for the subject, so a write may not read or remove other keys.
  if (subject && subject !== subjectOf(bucket, key))
    return badRequest(`${headerNames.sequenceSubject} must be the subject of the write`);
  if (!rollup || rollup.toLowerCase() === 'sub') return undefined;
  return rollup.toLowerCase() === 'all'
    ? rollupFailed('rollup not permitted for all keys: purge the stream instead')
    : rollupFailed(`rollup value invalid: ${JSON.stringify(rollup.slice(0, 80).toLowerCase())}`);
}

export function parseWriteRequest(
  bucket: string,
  key: string,
  value: Buffer,
  headers: BusHeaders,
): WriteRequest | JetStreamRefusal {
  const refusal = validateHeaders(bucket, key, headers);
  if (refusal !== undefined) return refusal;
  const operation = headers[headerNames.operation] || 'PUT';
  if (!['PUT', 'DEL', 'PURGE'].includes(operation))
    return badRequest(`${headerNames.operation} must be PUT, DEL or PURGE`);
  const ttlMs = ttlOf(headers[headerNames.ttl]);
  if (Number.isNaN(ttlMs)) return invalidTtl;
  const isPurge = operation === 'PURGE';
  const isRollup = !isPurge && Boolean(headers[headerNames.rollup]);
  const conditions = conditionsOf(headers);
  if (operation === 'PUT') return { key, valueOrMark: value, conditions, ttlMs, isPurge, isRollup };
  if (isPurge && ttlMs !== undefined && ttlMs !== Infinity)
    return { key, valueOrMark: Mark.Transient, conditions, ttlMs, isPurge, isRollup };
  return { key, valueOrMark: isPurge ? Mark.Purge : Mark.Plain, conditions, ttlMs: undefined, isPurge, isRollup };
}

/** A write without a TTL gets its bucket's, so only the longest TTL can stand for "never" there. */
export function writeOptionsFor(bucket: MapBucket, { conditions, ttlMs, isPurge }: WriteRequest): WriteOptions {
  if (isPurge && bucket.ordered !== true) return conditions;
  if (ttlMs === undefined || (ttlMs === Infinity && bucket.ttlMs === 0)) return conditions;
  return { ...conditions, ttlMs: Math.min(ttlMs, maxTtlMs) };
}
