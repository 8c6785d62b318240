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
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { OperationName } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { isAllowedInTransaction, keyBatchHeader } from '../../../protocol/wire/index.js';
import { deductQueueTime } from '../admission/queue-time.js';
import type { FindBucket, PreparedRequest, RequestContext } from '../endpoint.js';
import { keyOperations, type ParsedOperation } from '../operations.js';
import { badRequest } from '../requests/fields.js';
import { ProtobufBody } from '../requests/protobuf-body.js';
import { keyInSubject } from '../requests/subject-key.js';
import { checkLeaseOfSubjectKey } from '../requests/subject-lease.js';
import { type EncodedResponse, responseOverheadBytes } from '../responses/response.js';
import { BatchRun, batchWeight, maxShortOutcomeBytes } from './batch.js';
import { type BatchItems, isValidItem, parseItems } from './batch-items.js';

/** This many reads after the last write run whatever the size of the value. */
const maxUnmeasuredReads = 16;
const measureTimeoutMs = 1000;
const setMemberOverheadBytes = 4;

/** `subjectOperation` is the subject's operation. Throws BAD_REQUEST or DENIED. */
export function prepareKeyBatch(
  subjectOperation: string,
  target: { readonly bucket: string; readonly key: string | undefined },
  { subject, payload, headers }: BusMessage,
  waitedMs: number,
  findBucket: FindBucket,
): PreparedRequest {
  if (headers?.[keyBatchHeader] !== 'true') throw badRequest(`header ${keyBatchHeader} must be true, or absent`);
  const hasKey = target.key !== undefined;
  if (!keyOperations.has(subjectOperation as OperationName) && subjectOperation !== (hasKey ? 'txn' : 'batch')) {
    throw badRequest(
      `header ${keyBatchHeader} is only valid for a single-key operation, a batch, or a txn with a key in the subject`,
    );
  }
  const conflictingHeader = Object.keys(headers).find(
    (name) => name !== keyBatchHeader && /^kv-|^Ringraft-(Mark|Drop)/i.test(name),
  );
  if (conflictingHeader !== undefined)
    throw badRequest(`header ${keyBatchHeader} cannot be combined with header ${conflictingHeader}`);
  const fields = deductQueueTime(ProtobufBody.parse('KvKeyBatchRequest', payload), waitedMs);
  // A remembered read is written to the log, so the right to read must not suffice for one.
  const remembersReads = subjectOperation === 'batch' || subjectOperation === 'txn';
  const { items, hasSession } = parseItems(fields, target.bucket, headers, findBucket, remembersReads);
  const validItems = items.filter(isValidItem);
  const key = target.key === undefined ? (validItems[0]?.key as Buffer) : keyInSubject(target.key, subject);
  for (const item of validItems) {
    if (!key.equals(item.key)) {
      throw new RingraftError(
        hasKey ? 'DENIED' : 'BAD_REQUEST',
        `all operations of a batch with header ${keyBatchHeader} must have the same key`,
      );
    }
    if (hasKey) checkLeaseOfSubjectKey(key, item.options);
    if (!isPermitted(subjectOperation, hasKey, item)) {
      throw new RingraftError(
        'DENIED',
        `a batch sent to a ${subjectOperation} subject cannot contain this ${item.operation.name}; send it separately`,
      );
    }
  }
  return {
    weight: batchWeight(items.length),
    hasSession,
    run: (context) => runKeyBatch(context, subjectOperation, target.bucket, items),
  };
}

function isPermitted(
  subjectOperation: string,
  hasKey: boolean,
  { operation: { name }, options }: ParsedOperation,
): boolean {
  if (subjectOperation === 'txn') return isAllowedInTransaction(name, options);
  // No header carries an expected value, which would reveal the value to a login that may only write.
  return subjectOperation === 'batch' || (name === subjectOperation && !(hasKey && options.ifValue !== undefined));
}

async function runKeyBatch(
  context: RequestContext,
  subjectOperation: string,
  bucket: string,
  items: BatchItems,
): Promise<EncodedResponse> {
  const { router, clock, maxPayloadBytes } = context;
  const startedMs = clock.nowMs();
  const isLeaderless = (await router.bucketNamed(bucket)).merging !== undefined;
  if (isLeaderless && subjectOperation === 'txn')
    throw badRequest(`bucket ${bucket} is leaderless and does not support transactions`);
  const validItems = items.filter(isValidItem);
  const valueReads = validItems.filter(returnsValue);
  const indexAfterWrites = validItems.findLastIndex(({ operation }) => !operation.isRead) + 1;
  const canSkipMeasuring =
    valueReads.length <= maxUnmeasuredReads && !validItems.slice(0, indexAfterWrites).some(returnsValue);
  const valueBytes = canSkipMeasuring
    ? 0
    : await measureValueBytes(context, bucket, (valueReads[0] as ParsedOperation).key, isLeaderless);
  const spentMs = Math.floor(clock.nowMs() - startedMs);
  for (const { options } of validItems) options.timeoutMs &&= Math.max(1, options.timeoutMs - spentMs);
  const fittingItems = items.slice(0, countFittingItems(items, valueBytes, maxPayloadBytes - responseOverheadBytes));
  return new BatchRun(context, bucket, 'protobuf', fittingItems).runOnKey((index, error) => {
    const item = items[index] as BatchItems[number];
    const name = isValidItem(item) ? item.operation.name : undefined;
    // The request itself counts as one operation of its endpoint.
    if (name !== undefined && (index > 0 || name !== subjectOperation))
      context.countOperation(name, clock.nowMs() - startedMs, error);
  });
}

const returnsValue = ({ operation: { answerBody } }: ParsedOperation): boolean =>
  answerBody === 'value' || answerBody === 'members' || answerBody === 'versions' || answerBody === 'keys';

/** The size of the key's value, by the cheapest read that is current. Infinity if that fails. */
async function measureValueBytes(
  { router }: RequestContext,
  bucket: string,
  key: Buffer,
  isLeaderless: boolean,
): Promise<number> {
  try {
    const current = await router.get(bucket, key, {
      consistency: isLeaderless ? 'one' : 'lease',
      timeoutMs: measureTimeoutMs,
    });
    return (current?.siblings ?? []).reduce((sum, { length }) => sum + length, current?.value.length ?? 0);
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return Number.POSITIVE_INFINITY;
  }
}

/** Values get half of the space, because other clients may enlarge them meanwhile. The first operation always fits. */
function countFittingItems(items: BatchItems, valueBytes: number, capacityBytes: number): number {
  let largestBytes = valueBytes;
  let valueCount = 0;
  const firstUnfitIndex = items.findIndex((item, index) => {
    if (!isValidItem(item)) return false;
    if (isRingraftError(items[index - 1], 'TIMEOUT')) return true;
    const { name } = item.method;
    const readsOldVersion = name === 'history' || item.options.revision !== undefined;
    if (readsOldVersion || name === 'lease') largestBytes = Number.POSITIVE_INFINITY;
    else if (name === 'put') largestBytes = Math.max(largestBytes, item.argument.length);
    else if (name === 'append') largestBytes += item.argument.length;
    else if (name === 'add') largestBytes += item.argument.length + setMemberOverheadBytes;
    if (returnsValue(item)) valueCount++;
    return (index + 1) * maxShortOutcomeBytes + (valueCount === 0 ? 0 : 2 * valueCount * largestBytes) > capacityBytes;
  });
  return firstUnfitIndex < 0 ? items.length : Math.max(1, firstUnfitIndex);
}
