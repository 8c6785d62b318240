/**
 * The table of all NATS API endpoints: the single-key operations that src/protocol/operations describes, and the
 * multi-key ones.
 */

import type { BusMessage } from '../../protocol/transport/index.js';
import { keepsOrderHeader, orderedHeader, streamedHeader } from '../../protocol/wire/index.js';
import { prepareBatch } from './batch.js';
import { applyOrder } from './batch-items.js';
import type { Endpoint, Serving, Work } from './endpoint.js';
import type { Fields } from './fields.js';
import { prepareFind } from './find.js';
import { markingIn, runMarked } from './marked-keys.js';
import { type KeyOperation, keyOperations } from './operations.js';
import { type Answer, type Form, keyAnswer } from './response.js';
import { maxEscapedBytes, surroundingBytes, tellingWithin } from './response-budget.js';
import { prepareCount, prepareScan } from './scan.js';
import { prepareStreamedBatch } from './streamed-batch.js';
import { prepareTransaction } from './transaction.js';
import { fittingVersions } from './versions.js';
import { prepareWatch } from './watch.js';

function keyEndpoint([name, operation]: readonly [string, KeyOperation]): Endpoint {
  return {
    name,
    isRead: operation.isRead,
    raw: { subject: 'key', body: operation.body },
    message: 'KvRequest',
    mayBeEmpty: false,
    prepare: (fields, bucket, form, _prefix, headers) => prepareOne(operation, fields, bucket, form, headers),
  };
}

function prepareOne(
  operation: KeyOperation,
  fields: Fields,
  bucket: string,
  form: Form,
  headers: BusMessage['headers'],
): Work {
  const asked = operation.parse(fields);
  fields.finish();
  applyOrder([{ operation, asked }], headers);
  const { name } = operation;
  const { options = {} } = asked;
  const run = async ({ client, clock, maxPayloadBytes, keepsCallOrder }: Serving): Promise<Answer> => {
    const key = asked.key as Buffer;
    const freeBytes = maxPayloadBytes - surroundingBytes - maxEscapedBytes * key.length;
    const result = await client.run(bucket, operation.tellsOldValue ? tellingWithin(freeBytes, form, asked) : asked);
    const shown = fittingVersions(operation.show(result, clock.wallMs()), form, freeBytes);
    const answer = keyAnswer(form, { key, ...shown }, operation.answerBody);
    if (name !== 'exists' || form !== 'raw') return answer;
    const { ordered, merging } = await client.bucketNamed(bucket);
    const keepsOrder = merging === undefined && keepsCallOrder();
    const traits = { ...(ordered && { [orderedHeader]: 'true' }), ...(keepsOrder && { [keepsOrderHeader]: 'true' }) };
    return { ...answer, headers: { ...answer.headers, ...traits } };
  };
  const marking = markingIn(headers, name, options, fields, form);
  if (marking === undefined) return { weight: 1, run };
  const value = asked.op === 'put' ? (asked.value as Buffer) : undefined;
  const request = { name, key: asked.key as Buffer, value, options, ...marking };
  return { weight: 1, run: (serving) => runMarked(serving, bucket, request, () => run(serving)) };
}

const ranges = {
  isRead: true,
  raw: { subject: 'prefix', body: undefined },
  message: 'KvScanRequest',
  mayBeEmpty: true,
} as const;

const watches = { ...ranges, message: 'KvWatchRequest', waits: true, prepare: prepareWatch } as const;

export const endpoints: readonly Endpoint[] = [
  ...[...keyOperations].map(keyEndpoint),
  {
    name: 'batch',
    isRead: false,
    raw: undefined,
    message: 'KvBatchRequest',
    mayBeEmpty: false,
    prepare: (fields, bucket, form, _prefix, headers) => {
      if (headers?.[streamedHeader] === undefined) return prepareBatch(fields, bucket, form, headers);
      return prepareStreamedBatch(fields, bucket, form, headers);
    },
  },
  {
    name: 'txn',
    isRead: false,
    raw: undefined,
    message: 'KvTransactionRequest',
    refusesRepeatedFields: true,
    limitsKeys: true,
    mayBeEmpty: false,
    prepare: prepareTransaction,
  },
  { name: 'scan', ...ranges, readsRange: true, prepare: prepareScan },
  { name: 'count', ...ranges, readsRange: true, prepare: prepareCount },
  {
    name: 'find',
    isRead: true,
    readsRange: true,
    raw: { subject: 'prefix', body: 'where' },
    message: 'KvFindRequest',
    mayBeEmpty: false,
    prepare: prepareFind,
  },
  { name: 'watch', ...watches },
  { name: 'watch-at', ...watches, isForOne: true },
];
