/** What every client shares: types, methods, option checks, queues, the retry policy and results. */
export { maxEditItems } from '../../protocol/wire/index.js';
export { addAbortListener, removeAbortListener } from './abort-listeners.js';
export {
  checkedPair,
  checkedTimeoutMs,
  checkList,
  connectKinds,
  findOptions,
  noOptions,
  optionRefusedIn,
  replicaScanOptions,
  scanOptions,
  transactionOptions,
  wrongConnectOption,
} from './accepted-options.js';
export { batchResult, valueIn } from './batch.js';
export { BulkOutcomes } from './bulk-outcomes.js';
export { CallDeadline, checkTimeout } from './call-deadline.js';
export { abortedError } from './calls/aborts.js';
export { Call, type Cancellable, type KeyAccess, type Turn } from './calls/call.js';
export { Fifo } from './calls/fifo.js';
export { LinkEstimate, minWindowBytes } from './calls/link-estimate.js';
export type { CurrentGet, Overlap } from './calls/overlapping-gets.js';
export { CallScheduler } from './calls/scheduler.js';
export { type Capture, captureBytes, copyIfBytes } from './capture.js';
export type { KeyClient, RingraftClient } from './client-interface.js';
export { ClosableClock } from './closable-clock.js';
export {
  type Abortable,
  abortSignal,
  type CallOrder,
  type CallSink,
  CoreClient,
  callOrder,
  immediateCalls,
  orderedCalls,
} from './core-client.js';
export { KeyCall, unordered } from './key-call.js';
export { Lifetime } from './lifetime.js';
export { type Listed, LiveList } from './live-list.js';
export { LiveRequests } from './live-requests.js';
export { type ManyKeys, ManyMethods } from './many-methods.js';
export { mergingOperation, notOrdered, onlyLeaderless } from './merging.js';
export { type Method, methods } from './methods.js';
export { NumberedTable } from './numbered-table.js';
export { onBucket } from './on-bucket.js';
export {
  checkedRevision,
  checkReadNumbers,
  checkSize,
  identityOf,
  keyBytes,
  placedIn,
  readOperation,
  restoreOperation,
  takeOverOperation,
  toBytes,
  writeOperation,
} from './operation-builder.js';
export { batchOverheadBytes, fitsMessage, operationBytes } from './operation-size.js';
export { filtering } from './option-descriptions.js';
export { addExpiries } from './page-expiries.js';
export { abortedWith, captureRange, eagerly, signalIn, untilAborted } from './range-arguments.js';
export { asMerged, factsOf, isGone, levelOf, toPutResult, toScanItem } from './results.js';
export {
  attemptTimeout,
  attemptTimeoutAt,
  contentionBackoff,
  defaultTimeoutMs,
  downMs,
  maxHops,
  maxResendSpanMs,
  nodesPerBackoffStep,
  probeAfterMs,
  provenMs,
  refusalBackoff,
  sweepIntervalMs,
  waitingSweepIntervalMs,
} from './retry-policy.js';
export {
  boundsAfter,
  boundsIn,
  oneOfSamePlace,
  resumedAfter,
  type ScanBounds,
  scanBounds,
  scanFilter,
  scanLimit,
} from './scan-bounds.js';
export {
  inBulk,
  inSnapshot,
  onPassed,
  outOfTime,
  type ScanHooks,
  timeLeft,
  withLifetimes,
  withSizes,
} from './scan-hooks.js';
export { Slots } from './slots.js';
export { checkSnapshotLevel, ignoreFailure, noticeTimeoutMs, OpenSnapshots } from './snapshot-reading.js';
export { nameTrace, type TraceSource } from './trace-source.js';
export * from './transactions/fields.js';
export {
  type BucketOf,
  conditionsOf,
  type KnownTransaction,
  keepsTtl,
  knownTransaction,
  namedKeys,
  receiptPlace,
  receiptProbe,
  ttlMsIn,
  type WriteCondition,
} from './transactions/request.js';
export { digestsOf, errorOfOutcome, outcomeOf, transactionResultOf } from './transactions/results.js';
export { forwarded, maxPipelinedTransactions, TransactionCall } from './transactions/transaction-call.js';
export * from './transactions/types.js';
export { dispatchTo, type Transport } from './transport.js';
export * from './types.js';
