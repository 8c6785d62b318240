/**
 * The table of all NATS API endpoints: the single-key operations that src/protocol/operations describes, and the
 * multi-key ones.
 */

import type { BusMessage } from '../../protocol/transport/index.js';
import { keepsOrderHeader, orderedHeader, sessionsHeader, streamedHeader } from '../../protocol/wire/index.js';
import { prepareBatch } from './batches/batch.js';
import { applyCallOrderHeader, applySession } from './batches/batch-items.js';
import { prepareStreamedBatch } from './batches/streamed-batch.js';
import type { ApiEndpoint, PreparedRequest, RequestContext } from './endpoint.js';
import { parseMarkerOptions, runMarkerAwareRequest } from './marked-keys.js';
import { type KeyOperationHandler, keyOperations } from './operations.js';
import { prepareFind } from './ranges/find.js';
import { prepareCount, prepareScan } from './ranges/scan.js';
import type { RequestFieldReader } from './requests/fields.js';
import { BucketSession } from './requests/session.js';
import {
  type EncodedResponse,
  keyResponse,
  limitOldValue,
  maxJsonBytesPerByte,
  responseOverheadBytes,
  trimVersionsToFit,
  type WireForm,
} from './responses/response.js';
import { prepareTransaction } from './transactions/transaction.js';
import { prepareWatch } from './watch/watch.js';

function keyEndpoint([name, operation]: readonly [string, KeyOperationHandler]): ApiEndpoint {
  return {
    name,
    isRead: operation.isRead,
    raw: { subject: 'key', body: operation.body },
    requestType: 'KvRequest',
    allowsEmptyBody: false,
    prepare: (fields, bucket, form, _prefix, headers) => prepareKeyRequest(operation, fields, bucket, form, headers),
  };
}

function prepareKeyRequest(
  operation: KeyOperationHandler,
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  headers: BusMessage['headers'],
): PreparedRequest {
  const session = BucketSession.read(fields, bucket);
  const parsed = operation.parse(fields);
  fields.finish();
  const item = { operation, request: parsed };
  applyCallOrderHeader([item], headers);
  const hasSession = session !== undefined && !operation.isRead;
  if (hasSession) applySession(item, session);
  const { name } = operation;
  const { options = {} } = parsed;
  const run = async ({
    client,
    clock,
    maxPayloadBytes,
    keepsCallOrder,
    sessionRefusal,
  }: RequestContext): Promise<EncodedResponse> => {
    const key = parsed.key as Buffer;
    const freeBytes = maxPayloadBytes - responseOverheadBytes - maxJsonBytesPerByte * key.length;
    const result = await client.run(
      bucket,
      operation.returnsOldValue ? limitOldValue(freeBytes, form, parsed) : parsed,
    );
    const responseFields = trimVersionsToFit(operation.toResponseFields(result, clock.wallMs()), form, freeBytes);
    const response = keyResponse(form, { key, ...responseFields }, operation.answerBody, maxPayloadBytes);
    if (name !== 'exists' || form !== 'raw') return response;
    const { ordered, merging } = await client.bucketNamed(bucket);
    const keepsOrder = merging === undefined && keepsCallOrder();
    const traitHeaders = {
      ...(ordered && { [orderedHeader]: 'true' }),
      ...(keepsOrder && { [keepsOrderHeader]: 'true' }),
      ...(keepsOrder && !sessionRefusal(bucket) && { [sessionsHeader]: 'true' }),
    };
    return { ...response, headers: { ...response.headers, ...traitHeaders } };
  };
  const marking = parseMarkerOptions(headers, name, options, fields, form);
  if (marking === undefined) return { weight: 1, hasSession, run };
  const value = parsed.op === 'put' ? (parsed.value as Buffer) : undefined;
  const request = { name, key: parsed.key as Buffer, value, options, ...marking };
  return {
    weight: 1,
    hasSession,
    run: (context) => runMarkerAwareRequest(context, bucket, request, () => run(context)),
  };
}

const rangeEndpointDefaults = {
  isRead: true,
  raw: { subject: 'prefix', body: undefined },
  requestType: 'KvScanRequest',
  allowsEmptyBody: true,
} as const;

const watchEndpointDefaults = {
  ...rangeEndpointDefaults,
  requestType: 'KvWatchRequest',
  isLongPoll: true,
  prepare: prepareWatch,
} as const;

export const endpoints: readonly ApiEndpoint[] = [
  ...[...keyOperations].map(keyEndpoint),
  {
    name: 'batch',
    isRead: false,
    raw: undefined,
    requestType: 'KvBatchRequest',
    allowsEmptyBody: false,
    prepare: (fields, bucket, form, _prefix, headers, findBucket) => {
      if (headers?.[streamedHeader] === undefined) return prepareBatch(fields, bucket, form, headers, findBucket);
      return prepareStreamedBatch(fields, bucket, form, headers, findBucket);
    },
  },
  {
    name: 'txn',
    isRead: false,
    raw: undefined,
    requestType: 'KvTransactionRequest',
    refusesRepeatedFields: true,
    subjectLimitsKeys: true,
    allowsEmptyBody: false,
    prepare: prepareTransaction,
  },
  { name: 'scan', ...rangeEndpointDefaults, readsRange: true, prepare: prepareScan },
  { name: 'count', ...rangeEndpointDefaults, readsRange: true, prepare: prepareCount },
  {
    name: 'find',
    isRead: true,
    readsRange: true,
    raw: { subject: 'prefix', body: 'where' },
    requestType: 'KvFindRequest',
    allowsEmptyBody: false,
    prepare: prepareFind,
  },
  { name: 'watch', ...watchEndpointDefaults },
  { name: 'watch-at', ...watchEndpointDefaults, isNodeAddressed: true },
];
