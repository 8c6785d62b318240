/**
 * Writes from JetStream clients, which publish to the subject of a key. Their headers become conditions and options.
 */

import { afterEffect, messageTtlOf } from '../../base/index.js';
import { orderedCallsOf, type WriteOptions } from '../../client/direct/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import { filterOfAll, hasWildcards, Mark, unfitForSubject } from '../../protocol/wire/index.js';
import { isOrdered, type OrderedBucket } from '../watch/index.js';
import { badRequest, otherStream, type Refusal } from './errors.js';
import { dropMessages } from './purges.js';
import { firstToken, leaderlessRefusal, onBucket, type StreamParts, streamOf } from './streams.js';

const headerNames = {
  operation: 'KV-Operation',
  rollup: 'Nats-Rollup',
  lastSequence: 'Nats-Expected-Last-Subject-Sequence',
  stream: 'Nats-Expected-Stream',
  messageId: 'Nats-Msg-Id',
  ttl: 'Nats-TTL',
  /** nats-server adds this to a request that it imports from another account. It asks for nothing. */
  origin: 'Nats-Request-Info',
} as const;
const known: ReadonlySet<string> = new Set(Object.values(headerNames));

type PublishAck = { readonly stream: string; readonly seq: number; readonly domain: string | undefined };

/** An unknown `Nats-` header is refused. It may be a condition, and ignoring it would make the write unconditional. */
const unknownHeader = (headers: BusHeaders): string | undefined =>
  Object.keys(headers).find((name) => /^nats-(?!trace-)/i.test(name) && !known.has(name));

/** Parses a Go duration or a number of seconds; undefined if the text is invalid or not positive. */
const ttlOf = (text: string): number | undefined => {
  const ms = messageTtlOf(text);
  return ms === undefined || !(ms > 0) ? undefined : Math.ceil(ms);
};

function optionsOf(headers: BusHeaders, isDeletion: boolean): WriteOptions | Refusal {
  const { [headerNames.lastSequence]: last, [headerNames.messageId]: requestId, [headerNames.ttl]: ttl } = headers;
  if (last !== undefined && !/^\d{1,15}$/.test(last)) return badRequest(`${headerNames.lastSequence} is no sequence`);
  const conditions = {
    ...(last === undefined ? {} : { ifRevision: Number(last) }),
    ...(requestId === undefined ? {} : { requestId }),
  };
  // On a deletion the TTL is that of the marker: see `markOf`.
  if (ttl === undefined || isDeletion) return conditions;
  const ttlMs = ttlOf(ttl);
  return ttlMs === undefined
    ? badRequest(`${headerNames.ttl} is no time to live: 90s, 1h30m or seconds`)
    : { ...conditions, ttlMs };
}

/**
 * `target` is the subject after `$KV.`: a bucket and a key. Rejects with a RingraftError if the store refuses the
 * write.
 */
export async function write(
  parts: StreamParts & { readonly domain: string | undefined },
  target: string,
  { payload, headers = {}, hasBadHeaders }: BusMessage,
): Promise<PublishAck | Refusal> {
  if (hasBadHeaders === true) return badRequest('the headers are malformed, or too long');
  const name = firstToken(target);
  const key = target.slice(name.length + 1);
  const unfit = key === '' ? 'an empty token' : unfitForSubject(key);
  if (unfit !== undefined) return badRequest(`a key with ${unfit} does not fit into a subject`);
  const unknown = unknownHeader(headers);
  if (unknown !== undefined)
    return badRequest(`header ${unknown.slice(0, 80)} means nothing to a key-value bucket of Ringraft`);
  const { [headerNames.operation]: operation = 'PUT', [headerNames.stream]: expected } = headers;
  if (!['PUT', 'DEL', 'PURGE'].includes(operation)) return badRequest(`${headerNames.operation} is PUT, DEL or PURGE`);
  const stream = streamOf(name);
  if (expected !== undefined && expected !== stream) return otherStream;
  const isDeletion = operation !== 'PUT';
  const options = optionsOf(headers, isDeletion);
  if ('error' in options) return options;
  const { client, domain } = parts;
  return onBucket(client, name, async (bucket) => {
    if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.', bucket);
    if (isOrdered(bucket)) {
      const what = isDeletion ? markOf(operation, headers) : payload;
      const purged = operation === 'PURGE' && hasWildcards(key) ? await purgeMatching(parts, bucket, key, options) : 0;
      if (typeof purged !== 'number') return purged;
      try {
        return { stream, seq: await orderedCallsOf(client).write(bucket, key, what, options), domain };
      } catch (error) {
        throw purged === 0 ? error : afterEffect(error, 'the matching keys were purged');
      }
    }
    const { revision } = isDeletion
      ? await client.delete(name, key, operation === 'PURGE' ? { ...options, purge: true } : options)
      : await client.put(name, key, payload, options);
    return { stream, seq: revision, domain };
  });
}

/** A marker has no TTL of its own. One that asks for a TTL stays for the bucket's `markerTtlMs`. */
function markOf(operation: string, headers: BusHeaders): Mark {
  if (operation === 'DEL') return Mark.Plain;
  return headers[headerNames.ttl] === undefined ? Mark.Purge : Mark.Transient;
}

/**
 * In JetStream, a purge of a key with wildcards also removes the keys that match. `>` is refused, because NATS lets a user
 * with a permission for one token (`*`) publish to it. Returns the number of removed messages.
 */
async function purgeMatching(
  parts: StreamParts,
  bucket: OrderedBucket,
  key: string,
  { ifRevision }: WriteOptions,
): Promise<Refusal | number> {
  if (key.split('.').includes('>') || ifRevision !== undefined)
    return badRequest('a purge of several keys has no > and no expected sequence: purge the stream with a filter');
  return dropMessages(parts, bucket, filterOfAll([key]), (revisions) => revisions);
}
