/** Writes from JetStream clients, which publish to the subject of a key. */

import { emptyBytes, RingraftError, withUnknownOutcome } from '../../base/index.js';
import { isOrdered } from '../../node/watch/index.js';
import { writeOperation } from '../../protocol/calls/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import {
  combineFilters,
  hasWildcards,
  type MapBucket,
  type Operation,
  OperationKind,
  validateSubjectSuffix,
} from '../../protocol/wire/index.js';
import { orderedWriteOperation, type SubmitOperation } from '../../router/index.js';
import { undeliverableReason } from './consumers/entries.js';
import { badRequest, batchPublishDisabled, type JetStreamRefusal, rollupFailed } from './errors.js';
import { fenceOperation } from './ordering/fences.js';
import type { WritePlan } from './ordering/write-chain.js';
import type { WriteSequencer } from './ordering/write-sequencer.js';
import { dropMessages, dropMessagesVia } from './purges.js';
import type { Arrival } from './receiver/tenure.js';
import { firstToken, type JetStreamWriteDeps, leaderlessRefusal, streamNameOf, withBucket } from './streams.js';
import { parseWriteRequest, type WriteRequest, writeOptionsFor } from './write-headers.js';

type PublishAck = { readonly stream: string; readonly seq: number; readonly domain: string | undefined };

export type WriteDeps = JetStreamWriteDeps & {
  /** Undefined for a request on the default subjects. */
  readonly domain: string | undefined;
  readonly writeSequencer: WriteSequencer;
  /** The servers through which consumers deliver. Undefined without a leaf link, because all consumers are refused then. */
  readonly deliveryServers?: Pick<Bus, 'cutsSubjectsAtSign'> | undefined;
};

/** The reply subject is all that marks a message of a fast batch. */
const fastBatchSuffix = '.$FI';

/** The acknowledgement of a write to `bucketAndKey` that has failed. */
export const refusedAck = (
  bucketAndKey: string,
  { error }: JetStreamRefusal,
): JetStreamRefusal & Omit<PublishAck, 'domain'> => ({
  error,
  stream: streamNameOf(firstToken(bucketAndKey)),
  seq: 0,
});

/**
 * `bucketAndKey` is the subject after `$KV.`: a bucket and a key. Rejects with a RingraftError if the store refuses the
 * write. Writes with an `arrival` take effect in the order of the calls.
 */
export async function handleWrite(
  deps: WriteDeps,
  bucketAndKey: string,
  message: BusMessage & { readonly arrival?: Arrival | undefined },
): Promise<PublishAck | JetStreamRefusal> {
  const name = firstToken(bucketAndKey);
  const request = parsePublish(name, bucketAndKey.slice(name.length + 1), message);
  if ('error' in request) return refusedAck(bucketAndKey, request);
  const { arrival } = message;
  let writtenBucket: MapBucket | undefined;
  const refusalFor = (bucket: MapBucket): JetStreamRefusal | undefined => {
    writtenBucket = bucket;
    return validateWrite(bucket, request);
  };
  const seq = await (arrival === undefined
    ? withBucket(deps.router, name, async (bucket) => refusalFor(bucket) ?? writeUnstamped(deps, bucket, request))
    : deps.writeSequencer.write(name, request.key, arrival, (bucket) => {
        const plan = refusalFor(bucket) ?? planOf(deps, bucket, request);
        const check = existenceCheckOf(deps, bucket, request);
        return check === undefined || 'error' in plan ? plan : { ...plan, check };
      }));
  if (typeof seq !== 'number') return refusedAck(bucketAndKey, seq);
  if (request.isRollup) await trimOlderVersions(deps, writtenBucket as MapBucket, request.key, seq);
  return { stream: streamNameOf(name), seq, domain: deps.domain };
}

function parsePublish(bucket: string, key: string, message: BusMessage): WriteRequest | JetStreamRefusal {
  if (message.hasBadHeaders === true) return badRequest('the headers are malformed, or too long');
  const keyProblem = key === '' ? 'an empty token' : validateSubjectSuffix(key);
  if (keyProblem !== undefined) return badRequest(`a key with ${keyProblem} cannot be part of a subject`);
  if (message.replyTo?.endsWith(fastBatchSuffix)) return batchPublishDisabled;
  return parseWriteRequest(bucket, key, message.payload, message.headers ?? {});
}

/** A put may not create a key that no consumer could deliver, but may update one. Undefined for any other write. */
function existenceCheckOf(
  { router, deliveryServers }: WriteDeps,
  bucket: MapBucket,
  { key, valueOrMark }: WriteRequest,
): WritePlan['check'] {
  if (deliveryServers === undefined || typeof valueOrMark === 'number') return undefined;
  const reason = undeliverableReason(key, deliveryServers);
  if (reason === undefined) return undefined;
  return async () => {
    if (await router.exists(bucket.name, key, { consistency: 'linearizable' })) return undefined;
    throw new RingraftError(
      'BAD_REQUEST',
      `keys and watch could not deliver a key with ${reason}: choose another key, or create it through the NATS API`,
    );
  };
}

/** Removes the key's versions before the one that was just written. Later writes are not affected, so it needs no stamp. */
async function trimOlderVersions(
  { router }: JetStreamWriteDeps,
  bucket: MapBucket,
  key: string,
  below: number,
): Promise<void> {
  if (!isOrdered(bucket) || (bucket.history ?? 1) === 1) return;
  for (const outcome of await router.ordered.trim(bucket, [{ key: Buffer.from(key), below }]))
    if (!outcome.ok) throw withUnknownOutcome(outcome.error, 'the message was stored');
}

/** In JetStream, a purge of a key with wildcards also removes the keys that match. */
const isWildcardPurge = ({ key, isPurge }: WriteRequest): boolean => isPurge && hasWildcards(key);

function validateWrite(bucket: MapBucket, request: WriteRequest): JetStreamRefusal | undefined {
  if (bucket.merging !== undefined) return leaderlessRefusal('STREAM.', bucket);
  if (request.isRollup && !isOrdered(bucket) && (bucket.history ?? 1) > 1)
    return rollupFailed('rollup not permitted: in a bucket that is not ordered, only a purge removes older versions');
  if (!isOrdered(bucket) || !isWildcardPurge(request)) return undefined;
  // NATS lets a user with a permission for one token (`*`) publish to `>`.
  return request.key.split('.').includes('>') || request.conditions.ifRevision !== undefined
    ? badRequest(
        'a purge of several keys cannot use ">" or an expected sequence; use *, or purge the stream with a filter',
      )
    : undefined;
}

/** `purgedCount` is the number of messages that were removed before the marker is written. */
const withPurgeAwareError = <T>(purgedCount: number, markerWrite: Promise<T>): Promise<T> =>
  purgedCount === 0
    ? markerWrite
    : markerWrite.catch((error) => Promise.reject(withUnknownOutcome(error, 'the matching keys were purged')));

/** While every node receives, the writes that reach one node keep their order unless one must wait or be retried. */
async function writeUnstamped(deps: WriteDeps, bucket: MapBucket, request: WriteRequest): Promise<number> {
  const check = existenceCheckOf(deps, bucket, request);
  if (check !== undefined) await check();
  const { router } = deps;
  const { key, valueOrMark, isPurge } = request;
  const options = writeOptionsFor(bucket, request);
  if (isOrdered(bucket)) {
    const purgedCount = isWildcardPurge(request)
      ? await dropMessages(deps, bucket, combineFilters([key]), (revisions) => revisions)
      : 0;
    return withPurgeAwareError(purgedCount, router.ordered.write(bucket, key, valueOrMark, options));
  }
  const { revision } =
    typeof valueOrMark === 'number'
      ? await router.delete(bucket.name, key, isPurge ? { ...options, purge: true } : options)
      : await router.put(bucket.name, key, valueOrMark, options);
  return revision;
}

function planOf(deps: JetStreamWriteDeps, bucket: MapBucket, request: WriteRequest): WritePlan {
  const { key, valueOrMark, isPurge } = request;
  const options = writeOptionsFor(bucket, request);
  if (!isOrdered(bucket)) {
    const removalKind = isPurge ? OperationKind.Purge : OperationKind.Delete;
    return typeof valueOrMark === 'number'
      ? { operation: writeOperation(removalKind, bucket.id, key, emptyBytes, options) }
      : { operation: writeOperation(OperationKind.Put, bucket.id, key, valueOrMark, options) };
  }
  const operation = orderedWriteOperation(bucket, key, valueOrMark, options);
  if (!isWildcardPurge(request)) return { operation };
  const runSteps = async (submit: SubmitOperation) => {
    const send = (step: Operation) => submit(step, deps.router.stamped.timeoutMs);
    // Without this fence, an earlier write that has timed out could take effect after the keys are listed.
    await send(fenceOperation(operation.key));
    return withPurgeAwareError(await dropMessagesVia(deps, bucket, combineFilters([key]), send), send(operation));
  };
  return { operation, runSteps };
}
