/**
 * The table of all NATS API endpoints: the single-key operations that src/protocol/operations describes, and the
 * multi-key ones.
 */

import { streamedHeader } from '../../protocol/wire/index.js';
import { prepareBatch } from './batches/batch.js';
import { prepareStreamedBatch } from './batches/streamed-batch.js';
import type { ApiEndpoint } from './endpoint.js';
import { prepareKeyRequest } from './key-requests.js';
import { type KeyOperationHandler, keyOperations } from './operations.js';
import { prepareFind } from './ranges/find.js';
import { prepareCount, prepareScan } from './ranges/scan.js';
import { prepareTransaction } from './transactions/transaction.js';
import { prepareWatch } from './watch/watch.js';

function keyEndpoint([name, operation]: readonly [string, KeyOperationHandler]): ApiEndpoint {
  return {
    name,
    isRead: operation.isRead,
    raw: { subject: 'key', body: operation.body },
    requestType: 'KvRequest',
    admission: name === 'renew' ? 'renewals' : 'keys',
    allowsEmptyBody: false,
    prepare: (fields, bucket, form, _prefix, headers) => prepareKeyRequest(operation, fields, bucket, form, headers),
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
  admission: 'watches',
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
    admission: 'keys',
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
    admission: 'transactions',
    refusesRepeatedFields: true,
    subjectLimitsKeys: true,
    allowsEmptyBody: false,
    prepare: prepareTransaction,
  },
  { name: 'scan', ...rangeEndpointDefaults, admission: 'scans', readsRange: true, prepare: prepareScan },
  { name: 'count', ...rangeEndpointDefaults, admission: 'counts', readsRange: true, prepare: prepareCount },
  {
    name: 'find',
    isRead: true,
    readsRange: true,
    raw: { subject: 'prefix', body: 'where' },
    requestType: 'KvFindRequest',
    admission: 'finds',
    allowsEmptyBody: false,
    prepare: prepareFind,
  },
  { name: 'watch', ...watchEndpointDefaults },
  { name: 'watch-at', ...watchEndpointDefaults, isNodeAddressed: true },
];
