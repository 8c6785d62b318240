/**
 * A batch of puts and deletes of the key in the subject, each in the raw form. They take effect in order, and each has its
 * own result.
 *
 * Invariant: the subject permits every write. It is that of the write's operation, or that of a transaction.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { BulkOutcomes, type Settled, withBucket } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  callOrderHeader,
  contentTypeHeader,
  decodeRawBatch,
  isAllowedInTransaction,
  type MapBucket,
  type OperationResult,
  type OrderedCall,
  parseCallOrder,
  type RawWrite,
  type RawWriteResult,
  rawBatchHeader,
  requestHeaders,
} from '../../../protocol/wire/index.js';
import type { ForwardedOperation } from '../../../router/index.js';
import { deductQueueTime } from '../admission/queue-time.js';
import type { FindBucket, PreparedRequest, RequestContext } from '../endpoint.js';
import { parseMarkerOptions, toVersionWrite } from '../marked-keys.js';
import { type KeyOperationHandler, keyOperations, ringraftErrorOrRethrow } from '../operations.js';
import { badRequest, quoted, type RequestFieldReader } from '../requests/fields.js';
import { isOptionHeader, rawFieldsWithHeaders } from '../requests/header-fields.js';
import { RawRequest } from '../requests/raw-request.js';
import { BucketSession } from '../requests/session.js';
import { checkLeaseOfSubjectKey } from '../requests/subject-lease.js';
import { type EncodedResponse, errorFields } from '../responses/response.js';
import { operationsPerWeightUnit } from './batch.js';

/** The operation depends on whether the bucket is ordered. An invalid write is an error in its position. */
type PreparedWrite = (bucket: MapBucket) => ForwardedOperation | RingraftError;

/** Throws BAD_REQUEST. `followsExpiredWrite`: an earlier write of the batch has timed out in the queue. */
function prepareWrite(
  endpoint: string,
  bucketName: string,
  { op, headers }: RawWrite,
  fields: RequestFieldReader,
  followsExpiredWrite: boolean,
): PreparedWrite {
  const session = BucketSession.read(fields, bucketName)?.placeOf(0);
  const parsed = (keyOperations.get(op) as KeyOperationHandler).parse(fields);
  fields.finish();
  checkLeaseOfSubjectKey(parsed.key, parsed.options);
  const markerOptions = parseMarkerOptions(headers, parsed, fields, 'raw');
  const isPermitted = endpoint === 'txn' ? isAllowedInTransaction(op, parsed.options) : endpoint === op;
  if (!isPermitted || markerOptions?.dropBelow !== undefined)
    throw badRequest(`a batch sent to a ${endpoint} subject cannot contain this ${op}; send it separately`);
  const order = parseCallOrder(headers[callOrderHeader] ?? '', 1)[0] as OrderedCall;
  // A batch with a session is resent, so another node may have a copy of the expired write.
  parsed.order = followsExpiredWrite && session !== undefined ? { ...order, needsFence: true } : order;
  if (parsed.options.requestId === undefined) parsed.session = session;
  return (bucket) =>
    markerOptions !== undefined && bucket.ordered === true ? toVersionWrite(bucket, parsed, markerOptions) : parsed;
}

async function runRawBatch(
  { router, onItemError }: RequestContext,
  bucketName: string,
  preparedWrites: readonly PreparedWrite[],
): Promise<EncodedResponse> {
  const outcomes = await withBucket(router, bucketName, async (bucket) => {
    if (bucket.merging !== undefined)
      throw badRequest(`bucket ${bucketName} is leaderless and does not support header ${rawBatchHeader}`);
    const writes = preparedWrites.map((writeIn) => writeIn(bucket));
    const validWrites = writes.filter((write): write is ForwardedOperation => !isRingraftError(write));
    const sink = new BulkOutcomes<OperationResult>(validWrites.length, () => undefined);
    router.forwarded.executeInOrder(bucketName, validWrites, sink);
    const settledWrites = await sink.promise;
    const writeOutcomes = writes.map((write) => {
      if (write instanceof RingraftError) return write;
      const settled = settledWrites.shift() as Settled<OperationResult>;
      if (!settled.ok) return ringraftErrorOrRethrow(settled.error);
      // The time is 0 for a write with a uniqueness check.
      const { revision, number: writtenAtMs } = settled.result;
      return write.version === undefined ? { revision } : { revision, writtenAtMs };
    });
    // The bucket was removed, and another may have its name.
    if (writeOutcomes.every((outcome) => isRingraftError(outcome, 'NOT_FOUND') && outcome.happened === 'no'))
      throw writeOutcomes[0];
    return writeOutcomes;
  });
  const results = outcomes.map((outcome): RawWriteResult => {
    if (!isRingraftError(outcome)) return outcome as RawWriteResult;
    onItemError(outcome);
    return { error: errorFields(outcome) };
  });
  return { payload: Buffer.from(JSON.stringify(results)), headers: { [contentTypeHeader]: 'application/json' } };
}

/** `waitedMs` is the time in the node's queue. Throws BAD_REQUEST unless only a single write is invalid. */
export function prepareRawBatch(
  endpoint: string,
  bucket: string,
  key: string | undefined,
  message: BusMessage,
  waitedMs: number,
  findBucket: FindBucket,
): PreparedRequest {
  const { headers = {} } = message;
  if (headers[rawBatchHeader] !== 'true' || key === undefined || !['put', 'del', 'txn'].includes(endpoint))
    throw badRequest(`header ${rawBatchHeader} must be true, and requires put, del or txn with the key in the subject`);
  const conflictingHeader = Object.keys(headers).find(
    (name) => name !== rawBatchHeader && (isOptionHeader(headers, name) || /^ringraft-/i.test(name)),
  );
  if (conflictingHeader !== undefined)
    throw badRequest(
      `header ${quoted(conflictingHeader)} cannot be combined with ${rawBatchHeader}; set it on each write of the batch`,
    );
  const writes = decodeRawBatch(message.payload);
  let hasExpiredWrite = false;
  const preparedWrites = writes.map((write): PreparedWrite => {
    const shape = { subject: 'key', body: write.op === 'put' ? 'value' : undefined } as const;
    const body = new RawRequest(shape, key, { ...message, headers: write.headers, payload: write.payload });
    const operation = { name: write.op, isRead: false };
    const fields = rawFieldsWithHeaders({ operation, body, headers: write.headers, findBucket });
    try {
      return prepareWrite(endpoint, bucket, write, deductQueueTime(fields, waitedMs), hasExpiredWrite);
    } catch (error) {
      hasExpiredWrite ||= isRingraftError(error, 'TIMEOUT');
      return () => ringraftErrorOrRethrow(error);
    }
  });
  return {
    weight: Math.ceil(preparedWrites.length / operationsPerWeightUnit),
    hasSession: writes.some((write) => requestHeaders.session in write.headers),
    run: (context) => runRawBatch(context, bucket, preparedWrites),
  };
}
