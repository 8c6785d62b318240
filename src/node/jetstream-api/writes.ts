/** Writes from JetStream clients, which publish to the subject of a key. */

import { afterEffect, emptyBytes } from '../../base/index.js';
import { writeOperation } from '../../client/core/index.js';
import { orderedCallsOf, orderedWriteOperation, type Submit, stampedCallsOf } from '../../client/routing/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  filterOfAll,
  hasWildcards,
  type MapBucket,
  type Operation,
  OperationKind,
  unfitForSubject,
} from '../../protocol/wire/index.js';
import { isOrdered } from '../watch/index.js';
import { badRequest, type Refusal, rollupFailed } from './errors.js';
import { fenceOperation } from './ordering/fences.js';
import type { WritePlan } from './ordering/write-chain.js';
import type { WriteOrder } from './ordering/write-order.js';
import { dropMessages, dropMessagesWith } from './purges.js';
import type { Arrival } from './receiver/tenure.js';
import { firstToken, leaderlessRefusal, onBucket, streamOf, type WriteParts } from './streams.js';
import { optionsIn, type WriteRequest, writeRequestOf } from './write-headers.js';

type PublishAck = { readonly stream: string; readonly seq: number; readonly domain: string | undefined };

/** The acknowledgement of a write to `target` that has failed. */
export const refusedAck = (target: string, { error }: Refusal): Refusal & Omit<PublishAck, 'domain'> => ({
  error,
  stream: streamOf(firstToken(target)),
  seq: 0,
});

/**
 * `target` is the subject after `$KV.`: a bucket and a key. Rejects with a RingraftError if the store refuses the
 * write. Writes with an `arrival` take effect in the order of the calls.
 */
export async function write(
  parts: WriteParts & { readonly domain: string | undefined; readonly order: WriteOrder },
  target: string,
  message: BusMessage & { readonly arrival?: Arrival | undefined },
): Promise<PublishAck | Refusal> {
  const name = firstToken(target);
  const request = requestIn(name, target.slice(name.length + 1), message);
  if ('error' in request) return refusedAck(target, request);
  const { arrival } = message;
  let written: MapBucket | undefined;
  const refusalFor = (bucket: MapBucket): Refusal | undefined => {
    written = bucket;
    return refusalIn(bucket, request);
  };
  const seq = await (arrival === undefined
    ? onBucket(parts.client, name, async (bucket) => refusalFor(bucket) ?? writeUnstamped(parts, bucket, request))
    : parts.order.write(name, request.key, arrival, (bucket) => refusalFor(bucket) ?? planOf(parts, bucket, request)));
  if (typeof seq !== 'number') return refusedAck(target, seq);
  if (request.isRollup) await rollUp(parts, written as MapBucket, request.key, seq);
  return { stream: streamOf(name), seq, domain: parts.domain };
}

function requestIn(bucket: string, key: string, message: BusMessage): WriteRequest | Refusal {
  if (message.hasBadHeaders === true) return badRequest('the headers are malformed, or too long');
  const unfit = key === '' ? 'an empty token' : unfitForSubject(key);
  if (unfit !== undefined) return badRequest(`a key with ${unfit} cannot be part of a subject`);
  return writeRequestOf(bucket, key, message.payload, message.headers ?? {});
}

/** Removes the key's versions before the one that was just written. Later writes are not affected, so it needs no stamp. */
async function rollUp({ client }: WriteParts, bucket: MapBucket, key: string, below: number): Promise<void> {
  if (!isOrdered(bucket) || (bucket.history ?? 1) === 1) return;
  for (const outcome of await orderedCallsOf(client).trim(bucket, [{ key: Buffer.from(key), below }]))
    if (!outcome.ok) throw afterEffect(outcome.error, 'the message was stored');
}

/** In JetStream, a purge of a key with wildcards also removes the keys that match. */
const purgesMatches = ({ key, isPurge }: WriteRequest): boolean => isPurge && hasWildcards(key);

function refusalIn(bucket: MapBucket, request: WriteRequest): Refusal | undefined {
  if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.', bucket);
  if (request.isRollup && !isOrdered(bucket) && (bucket.history ?? 1) > 1)
    return rollupFailed('rollup not permitted: in a bucket that is not ordered, only a purge removes older versions');
  if (!isOrdered(bucket) || !purgesMatches(request)) return undefined;
  // NATS lets a user with a permission for one token (`*`) publish to `>`.
  return request.key.split('.').includes('>') || request.conditions.ifRevision !== undefined
    ? badRequest(
        'a purge of several keys cannot use ">" or an expected sequence; use *, or purge the stream with a filter',
      )
    : undefined;
}

/** `purged` is the number of messages that were removed before the marker is written. */
const afterPurge = <T>(purged: number, marking: Promise<T>): Promise<T> =>
  purged === 0
    ? marking
    : marking.catch((error) => Promise.reject(afterEffect(error, 'the matching keys were purged')));

/** While every node receives, the writes that reach one node keep their order unless one must wait or be retried. */
async function writeUnstamped(parts: WriteParts, bucket: MapBucket, request: WriteRequest): Promise<number> {
  const { client } = parts;
  const { key, what, isPurge } = request;
  const options = optionsIn(bucket, request);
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

function planOf(parts: WriteParts, bucket: MapBucket, request: WriteRequest): WritePlan {
  const { key, what, isPurge } = request;
  const options = optionsIn(bucket, request);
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
