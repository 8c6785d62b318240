/**
 * Writes from JetStream clients, which publish to the subject of a key. Their headers become conditions and options.
 */

import { afterEffect, emptyBytes, messageTtlOf } from '../../base/index.js';
import { type WriteOptions, writeOperation } from '../../client/core/index.js';
import { orderedCallsOf, orderedWriteOperation, type Submit, stampedCallsOf } from '../../client/routing/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  filterOfAll,
  hasWildcards,
  type MapBucket,
  Mark,
  type Operation,
  OperationKind,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import { isOrdered } from '../watch/index.js';
import { badRequest, otherStream, type Refusal } from './errors.js';
import { fenceOperation } from './ordering/fences.js';
import type { WritePlan } from './ordering/write-chain.js';
import type { WriteOrder } from './ordering/write-order.js';
import { dropMessages, dropMessagesWith } from './purges.js';
import type { Arrival } from './receiver/tenure.js';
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

type WriteRequest = {
  readonly key: string;
  /** The value, or the marker of a removal. */
  readonly what: Buffer | Mark;
  readonly options: WriteOptions;
  readonly isPurge: boolean;
};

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
 * write. Writes with an `arrival` take effect in the order of the calls.
 */
export async function write(
  parts: StreamParts & { readonly domain: string | undefined; readonly order: WriteOrder },
  target: string,
  { payload, headers = {}, hasBadHeaders, arrival }: BusMessage & { readonly arrival?: Arrival | undefined },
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
  const request = {
    key,
    options,
    what: isDeletion ? markOf(operation, headers) : payload,
    isPurge: operation === 'PURGE',
  };
  const seq = await (arrival === undefined
    ? onBucket(
        parts.client,
        name,
        async (bucket) => refusalIn(bucket, request) ?? writeUnstamped(parts, bucket, request),
      )
    : parts.order.write(name, key, arrival, (bucket) => refusalIn(bucket, request) ?? planOf(parts, bucket, request)));
  return typeof seq === 'number' ? { stream, seq, domain: parts.domain } : seq;
}

/** A marker has no TTL of its own. One that asks for a TTL stays for the bucket's `markerTtlMs`. */
function markOf(operation: string, headers: BusHeaders): Mark {
  if (operation === 'DEL') return Mark.Plain;
  return headers[headerNames.ttl] === undefined ? Mark.Purge : Mark.Transient;
}

/** In JetStream, a purge of a key with wildcards also removes the keys that match. */
const purgesMatches = ({ key, isPurge }: WriteRequest): boolean => isPurge && hasWildcards(key);

function refusalIn(bucket: MapBucket, request: WriteRequest): Refusal | undefined {
  if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.', bucket);
  if (!isOrdered(bucket) || !purgesMatches(request)) return undefined;
  // NATS lets a user with a permission for one token (`*`) publish to `>`.
  return request.key.split('.').includes('>') || request.options.ifRevision !== undefined
    ? badRequest('a purge of several keys has no > and no expected sequence: purge the stream with a filter')
    : undefined;
}

/** `purged` is the number of messages that were removed before the marker is written. */
const afterPurge = <T>(purged: number, marking: Promise<T>): Promise<T> =>
  purged === 0
    ? marking
    : marking.catch((error) => Promise.reject(afterEffect(error, 'the matching keys were purged')));

/** While every node receives, the writes that reach one node keep their order unless one must wait or be retried. */
async function writeUnstamped(parts: StreamParts, bucket: MapBucket, request: WriteRequest): Promise<number> {
  const { client } = parts;
  const { key, what, options, isPurge } = request;
  if (isOrdered(bucket)) {
    const purged = purgesMatches(request) ? await dropMessages(parts, bucket, filterOfAll([key]), (all) => all) : 0;
    return afterPurge(purged, orderedCallsOf(client).write(bucket, key, what, options));
  }
  const { revision } =
    typeof what === 'number'
      ? await client.delete(bucket.name, key, isPurge ? { ...options, purge: true } : options)
      : await client.put(bucket.name, key, what, options);
  return revision;
}

function planOf(parts: StreamParts, bucket: MapBucket, request: WriteRequest): WritePlan {
  const { key, what, options, isPurge } = request;
  if (!isOrdered(bucket)) {
    const removal = isPurge ? OperationKind.Purge : OperationKind.Delete;
    return typeof what === 'number'
      ? { operation: writeOperation(removal, bucket.id, key, emptyBytes, options) }
      : { operation: writeOperation(OperationKind.Put, bucket.id, key, what, options) };
  }
  const operation = orderedWriteOperation(bucket, key, what, options);
  if (!purgesMatches(request)) return { operation };
  const steps = async (submit: Submit) => {
    const send = (step: Operation) => submit(step, stampedCallsOf(parts.client).timeoutMs);
    // Without this fence, an earlier write that has timed out could take effect after the keys are listed.
    await send(fenceOperation(operation.key));
    return afterPurge(await dropMessagesWith(parts, bucket, filterOfAll([key]), send), send(operation));
  };
  return { operation, steps };
}
