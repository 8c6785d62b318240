/**
 * A key's batch: operations on one key that take effect in order, sent to a subject that the key has anyway, because a
 * login that is limited to keys may not send `batch`.
 *
 * Invariants:
 * 1. It does nothing that separate requests to its subject could not do.
 * 2. It executes only as many operations as are likely to fit into the response. A read cannot be repeated once a later
 *    write has been applied.
 * 3. It stops after an operation that has expired in the queue. Another node may have a copy of that one, which the client
 *    must fence first.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { ReadOptions, WriteOptions } from '../../client/core/index.js';
import type { OperationName } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { isWithinTransactionRights, keyBatchHeader } from '../../protocol/wire/index.js';
import { BatchRun, batchWeight, shortFormBytes } from './batch.js';
import { type Item, type Items, isItem, optionsOf, parseItems } from './batch-items.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest } from './fields.js';
import { keyOperations } from './operations.js';
import { ProtobufBody } from './protobuf-body.js';
import { afterWaiting } from './queue-time.js';
import type { Answer } from './response.js';
import { surroundingBytes } from './response-budget.js';
import { keyInSubject } from './subject-key.js';

/** This many reads after the last write run whatever the size of the value. */
const maxUnmeasuredReads = 16;
const measureTimeoutMs = 1000;
const memberOverheadBytes = 4;

/** `verb` is the subject's operation. Throws BAD_REQUEST or DENIED. */
export function prepareKeyBatch(
  verb: string,
  target: { readonly bucket: string; readonly key: string | undefined },
  { subject, payload, headers }: BusMessage,
  waitedMs: number,
): Work {
  if (headers?.[keyBatchHeader] !== 'true') throw badRequest(`header ${keyBatchHeader} must be true, or absent`);
  const hasKey = target.key !== undefined;
  if (!keyOperations.has(verb as OperationName) && verb !== (hasKey ? 'txn' : 'batch')) {
    throw badRequest(
      `header ${keyBatchHeader} is only valid for a single-key operation, a batch, or a txn with a key in the subject`,
    );
  }
  const other = Object.keys(headers).find(
    (name) => name !== keyBatchHeader && /^kv-|^Ringraft-(Mark|Drop)/i.test(name),
  );
  if (other !== undefined) throw badRequest(`header ${keyBatchHeader} cannot be combined with header ${other}`);
  const items = parseItems(afterWaiting(ProtobufBody.parse('KvKeyBatchRequest', payload), waitedMs), headers);
  const valid = items.filter(isItem);
  const key = target.key === undefined ? (valid[0]?.asked.key as Buffer) : keyInSubject(target.key, subject);
  for (const item of valid) {
    if (!key.equals(item.asked.key as Buffer)) {
      throw new RingraftError(
        hasKey ? 'DENIED' : 'BAD_REQUEST',
        `all operations of a batch with header ${keyBatchHeader} must have the same key`,
      );
    }
    if (!permits(verb, hasKey, item)) {
      throw new RingraftError(
        'DENIED',
        `a batch sent to a ${verb} subject cannot contain this ${item.operation.name}; send it separately`,
      );
    }
  }
  return { weight: batchWeight(items.length), run: (serving) => run(serving, verb, target.bucket, items) };
}

function permits(verb: string, hasKey: boolean, { operation: { name }, asked }: Item): boolean {
  const options = asked.options as ReadOptions & WriteOptions;
  if (verb === 'txn') return isWithinTransactionRights(name, options);
  // No header carries an expected value, which would reveal the value to a login that may only write.
  return verb === 'batch' || (name === verb && !(hasKey && options.ifValue !== undefined));
}

async function run(serving: Serving, verb: string, bucket: string, items: Items): Promise<Answer> {
  const { client, clock, maxPayloadBytes } = serving;
  const beganMs = clock.nowMs();
  const isLeaderless = (await client.bucketNamed(bucket)).merging !== undefined;
  if (isLeaderless && verb === 'txn')
    throw badRequest(`bucket ${bucket} is leaderless and does not support transactions`);
  const valid = items.filter(isItem);
  const readers = valid.filter(returnsValue);
  const afterWrites = valid.findLastIndex(({ operation }) => !operation.isRead) + 1;
  const isSafe = readers.length <= maxUnmeasuredReads && !valid.slice(0, afterWrites).some(returnsValue);
  const valueBytes = isSafe
    ? 0
    : await measure(serving, bucket, (readers[0] as Item).asked.key as Buffer, isLeaderless);
  const spentMs = Math.floor(clock.nowMs() - beganMs);
  for (const options of valid.map(optionsOf)) options.timeoutMs &&= Math.max(1, options.timeoutMs - spentMs);
  const fitting = items.slice(0, countFitting(items, valueBytes, maxPayloadBytes - surroundingBytes));
  return new BatchRun(serving, bucket, 'protobuf', fitting).runOnKey((at, error) => {
    const item = items[at] as Items[number];
    const name = isItem(item) ? item.operation.name : undefined;
    // The request itself counts as one operation of its endpoint.
    if (at > 0 || name !== verb) serving.count(name, clock.nowMs() - beganMs, error);
  });
}

const returnsValue = ({ operation: { answerBody } }: Item): boolean =>
  answerBody === 'value' || answerBody === 'members' || answerBody === 'versions' || answerBody === 'keys';

/** The size of the key's value, by the cheapest read that is current. Infinity if that fails. */
async function measure({ client }: Serving, bucket: string, key: Buffer, isLeaderless: boolean): Promise<number> {
  try {
    const found = await client.get(bucket, key, {
      consistency: isLeaderless ? 'one' : 'lease',
      timeoutMs: measureTimeoutMs,
    });
    return (found?.siblings ?? []).reduce((sum, { length }) => sum + length, found?.value.length ?? 0);
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return Number.POSITIVE_INFINITY;
  }
}

/** Values get half of the space, because other clients may enlarge them meanwhile. The first operation always fits. */
function countFitting(items: Items, valueBytes: number, capacityBytes: number): number {
  let largestBytes = valueBytes;
  let values = 0;
  const end = items.findIndex((item, at) => {
    if (!isItem(item)) return false;
    if (isRingraftError(items[at - 1], 'TIMEOUT')) return true;
    const { asked } = item;
    const isOfPast = asked.op === 'history' || (asked.options as ReadOptions).revision !== undefined;
    if (isOfPast || asked.op === 'lease') largestBytes = Number.POSITIVE_INFINITY;
    else if (asked.op === 'put') largestBytes = Math.max(largestBytes, asked.value.length);
    else if (asked.op === 'append') largestBytes += asked.value.length;
    else if (asked.op === 'add') largestBytes += asked.member.length + memberOverheadBytes;
    if (returnsValue(item)) values++;
    return (at + 1) * shortFormBytes + (values === 0 ? 0 : 2 * values * largestBytes) > capacityBytes;
  });
  return end < 0 ? items.length : Math.max(1, end);
}
