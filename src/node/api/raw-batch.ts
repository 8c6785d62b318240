/**
 * A batch of puts and deletes of the key in the subject, each in the raw form. They take effect in order, and each has its
 * own result.
 *
 * Invariant: the subject permits every write. It is that of the write's operation, or that of a transaction.
 */
import { isRingraftError, type RingraftError } from '../../base/index.js';
import { callOrder, onBucket, type PutResult, type RingraftClient } from '../../client/core/index.js';
import { inOrder } from '../../client/routing/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  contentTypeHeader,
  decodeRawBatch,
  isWithinTransactionRights,
  type MapBucket,
  orderHeader,
  parseOrder,
  type RawWrite,
  type RawWriteResult,
  rawBatchHeader,
} from '../../protocol/wire/index.js';
import { operationsPerRequest } from './batch.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { markingIn, writeMarked } from './marked-keys.js';
import { type KeyOperation, keyOperations } from './operations.js';
import { afterWaiting } from './queue-time.js';
import { RawRequest } from './raw-request.js';
import { type Answer, errorFields } from './response.js';

/** Submits the write before it returns. */
type Start = (client: RingraftClient, bucket: MapBucket) => Promise<RawWriteResult>;

/** Throws BAD_REQUEST. */
function prepareWrite(endpoint: string, { op, headers, payload }: RawWrite, fields: Fields): Start {
  const parsed = (keyOperations.get(op) as KeyOperation).parse(fields);
  fields.finish();
  const { options: given = {} } = parsed;
  const marking = markingIn(headers, op, given, fields, 'raw');
  const isPermitted = endpoint === 'txn' ? isWithinTransactionRights(op, given) : endpoint === op;
  if (!isPermitted || marking?.dropBelow !== undefined)
    throw badRequest(`a batch sent to a ${endpoint} subject cannot contain this ${op}; send it separately`);
  const options = { ...given, [callOrder]: parseOrder(headers[orderHeader] ?? '', 1)[0] };
  return async (client, bucket) => {
    if (marking === undefined || bucket.ordered !== true)
      return { revision: ((await client.run(bucket.name, { ...parsed, options })).result as PutResult).revision };
    const value = op === 'put' ? payload : undefined;
    return writeMarked(client, bucket, { ...marking, name: op, key: parsed.key as Buffer, value, options });
  };
}

function operatingError(error: unknown): RingraftError {
  if (isRingraftError(error)) return error;
  throw error;
}

async function run({ client, onLostWrite }: Serving, name: string, starts: readonly Start[]): Promise<Answer> {
  const outcomes = await onBucket(client, name, async (bucket) => {
    if (bucket.merging !== undefined)
      throw badRequest(`bucket ${name} is leaderless and does not support header ${rawBatchHeader}`);
    const all = await Promise.all(
      inOrder(client, () => starts.map((start) => start(client, bucket).catch(operatingError))),
    );
    // The bucket was removed, and another may have its name.
    if (all.every((outcome) => isRingraftError(outcome, 'NOT_FOUND') && outcome.happened === 'no')) throw all[0];
    return all;
  });
  const results = outcomes.map((outcome): RawWriteResult => {
    if (!isRingraftError(outcome)) return outcome as RawWriteResult;
    onLostWrite?.(outcome);
    return { error: errorFields(outcome) };
  });
  return { payload: Buffer.from(JSON.stringify(results)), headers: { [contentTypeHeader]: 'application/json' } };
}

/** `waitedMs` is the time in the node's queue. Throws BAD_REQUEST unless the fault is that of a single write. */
export function prepareRawBatch(
  endpoint: string,
  bucket: string,
  key: string | undefined,
  message: BusMessage,
  waitedMs: number,
): Work {
  const { headers = {} } = message;
  if (headers[rawBatchHeader] !== 'true' || key === undefined || !['put', 'del', 'txn'].includes(endpoint))
    throw badRequest(`header ${rawBatchHeader} must be true, and requires put, del or txn with the key in the subject`);
  const other = Object.keys(headers).find((name) => name !== rawBatchHeader && /^(kv|ringraft)-/i.test(name));
  if (other !== undefined)
    throw badRequest(
      `header ${quoted(other)} cannot be combined with ${rawBatchHeader}; set it on each write of the batch`,
    );
  const starts = decodeRawBatch(message.payload).map((write): Start => {
    const shape = { subject: 'key', body: write.op === 'put' ? 'value' : undefined } as const;
    const fields = new RawRequest(shape, key, { ...message, headers: write.headers, payload: write.payload });
    try {
      return prepareWrite(endpoint, write, afterWaiting(fields, waitedMs));
    } catch (error) {
      return () => Promise.reject(error);
    }
  });
  return { weight: Math.ceil(starts.length / operationsPerRequest), run: (serving) => run(serving, bucket, starts) };
}
