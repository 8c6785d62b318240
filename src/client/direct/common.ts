/**
 * What the NATS API client (src/client/api) shares with the direct client: methods, validation, results and retry
 * policy.
 */
export { maxEditItems } from '../../protocol/wire/index.js';
export {
  checkedPair,
  checkList,
  connectKinds,
  findOptions,
  noOptions,
  optionRefusedIn,
  scanOptions,
  transactionOptions,
  wrongBatchOperation,
} from './accepted-options.js';
export { batchResult, valueIn } from './batch.js';
export { isGone } from './bucket-names.js';
export { defaultTimeoutMs } from './client.js';
export { streamIn, streamWords } from './inbox.js';
export { type ManyKeys, ManyMethods } from './many-methods.js';
export { type Method, methods } from './methods.js';
export { NumberedTable } from './numbered-table.js';
export { checkSize, readOperation, toBytes, writeOperation } from './operation-builder.js';
export { filtering } from './option-descriptions.js';
export { levelOf } from './outcome.js';
export { addExpiries } from './page-expiries.js';
export { checkReadNumbers } from './reads.js';
export { RequestQueue } from './request-queue.js';
export {
  attemptTimeout,
  contentionBackoff,
  nodesPerBackoffStep,
  provenMs,
  refusalBackoff,
  waitingSweepIntervalMs,
} from './retry-policy.js';
export { toScanItem } from './scan.js';
export {
  boundsAfter,
  oneOfSamePlace,
  resumedAfter,
  type ScanBounds,
  scanBounds,
  scanFilter,
  scanLimit,
} from './scan-bounds.js';
export { inBulk, inSnapshot, onPassed, outOfTime, timeLeft, withLifetimes, withSizes } from './scan-hooks.js';
export { checkSnapshotLevel, ignoreFailure, noticeTimeoutMs, OpenSnapshots } from './snapshot-reading.js';
export type { TraceSource } from './trace-source.js';
