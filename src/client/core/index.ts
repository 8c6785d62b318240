/** What every client shares: types, methods, option checks, queues, the retry policy and results. */
export { maxEditItems } from '../../protocol/wire/index.js';
export { addAbortListener, removeAbortListener } from './abort-listeners.js';

export { BulkOutcomes } from './bulk-outcomes.js';
export { CallDeadline, checkTimeout } from './call-deadline.js';
export { abortedError } from './calls/aborts.js';
export { Call, type CallTurn, type Cancellable, type KeyAccess, type SessionPlace } from './calls/call.js';
export { Fifo } from './calls/fifo.js';
export { LinkWindowEstimator, minWindowBytes } from './calls/link-estimate.js';
export { hashTagLabelOf } from './calls/mixed-batches.js';
export type { CurrentGet, GetOverlapState } from './calls/overlapping-gets.js';
export { CallScheduler } from './calls/scheduler.js';
export type { KeyClient, RingraftClient } from './client-interface.js';
export { ClosableClock } from './closable-clock.js';
export { InFlightList, type InFlightListItem } from './collections/live-list.js';
export { InFlightRequestList } from './collections/live-requests.js';
export { RequestIdTable } from './collections/request-id-table.js';
export { TimedSemaphore } from './collections/timed-semaphore.js';
export type { LifetimeFallback, StepSource } from './core-client.js';
export {
  type Abortable,
  abortSignal,
  type CallSink,
  CoreClient,
  createOrderedScheduler,
} from './core-client.js';
export { encodeChanges } from './edits.js';
export {
  addErrorContext,
  type ErrorContext,
  markAnswered,
  reportInBackground,
  withErrorContext,
  withRefusal,
} from './error-context.js';
export { FailFast, startIfConnected } from './fail-fast.js';
export {
  type LifetimeOptions,
  leaseOptionsOf,
  lifetimeOptions,
  lifetimeOptionsInTransaction,
  withKeptLifetime,
  withLifetimeInquiry,
} from './kept-lifetime.js';
export { KeyCall, unorderedOption } from './key-call.js';
export { leaderlessOperation, requiresLeaderlessError, unsupportedConsistencyError } from './leaderless-operations.js';
export type { ManyKeys } from './many-methods.js';
export { type Method, methods } from './methods.js';
export {
  applyBucketPrefix,
  checkedRevision,
  checkQuorumAndStaleness,
  checkReadOptions,
  checkSize,
  checkWriteOptions,
  keyBytes,
  mergeFromSiteOperation,
  readOperation,
  restoreOperation,
  sessionOfRequestId,
  shortenRequestId,
  toBytes,
  writeOperation,
} from './operation-builder.js';
export { batchOverheadBytes, operationBytes } from './operation-size.js';
export {
  checkedPair,
  checkedTimeoutMs,
  checkList,
  connectKinds,
  findOptions,
  noOptions,
  replicaScanOptions,
  scanOptions,
  validateConnectOptions,
} from './options/accepted-options.js';
export { type CaptureMode, captureBytes, copyIfBytes } from './options/capture.js';
export { filterOptionKinds } from './options/option-descriptions.js';
export { type RequestOptionKinds, sdkOptionKinds, sdkWriteFlagKinds } from './options/request-option-kinds.js';
export { type ClusterIdentity, type Origin, originKey, originOf, refuseOtherCluster } from './origin.js';
export { type ClientSession, ClientSessions } from './resending/client-sessions.js';
export { maxSequenceWindowSize, OpenSequences } from './resending/open-sequences.js';
export { OperationState, type Resendable, Resender } from './resending/resender.js';
export { castsDoubt, isUnserved } from './resending/unserved.js';
export {
  conflictError,
  consistencyOf,
  isBucketGone,
  levelOf,
  mergeInfoOf,
  toLeaderlessMetadata,
  toPutResult,
  toReadMetadata,
  toScanItem,
} from './results.js';
export {
  attemptsPerBackoffStep,
  attemptTimeoutBackoff,
  attemptTimeoutMsFor,
  avoidDownNodeMs,
  contentionBackoff,
  defaultTimeoutMs,
  maxImmediateRetries,
  maxResendSpanMs,
  probeAfterSilenceMs,
  reachableForMs,
  refusalBackoff,
  sweepIntervalMs,
  waitingSweepIntervalMs,
} from './retry-policy.js';
export { checkSnapshotLevel, ignoreFailure, OpenSnapshots, renewOrReleaseTimeoutMs } from './scans/open-snapshots.js';
export {
  abortableScanOptions,
  abortSignalOf,
  copyCheckedRangeOptions,
  inheritAbortSignal,
  startEagerly,
} from './scans/range-arguments.js';
export {
  boundsAfter,
  commonRingKey,
  resumedAfter,
  type ScanBounds,
  scanBounds,
  scanFilter,
  scanLimit,
  toStoredBounds,
} from './scans/scan-bounds.js';
export {
  inBulk,
  inSnapshot,
  onPassed,
  type ScanHooks,
  scanTimeoutError,
  timeLeft,
  withSizes,
} from './scans/scan-hooks.js';
export { minInFlightToBatch, SendPacing } from './send-pacing.js';
export type { StoreEventMap, StoreState } from './store-events.js';
export { StoreLifetime } from './store-lifetime.js';
export { missingLeasePrefixOf } from './subject-lease.js';
export { attachTrace, type TraceSource } from './trace-source.js';
export * from './transactions/fields.js';
export {
  type BucketResolver,
  commonPrefixOf,
  conditionsOf,
  firstKeyOf,
  type ResolvedTransaction,
  receiptPosition,
  referencedKeys,
  resolveTransaction,
  ttlMsOf,
  type WriteCondition,
} from './transactions/request.js';
export { generateRequestId, isIdOfCall, receiptProbe, updateReceiptTags } from './transactions/request-ids.js';
export { checkFirstKey, digestsOf, errorOfOutcome, outcomeOf, transactionResultOf } from './transactions/results.js';
export {
  forwardedOption,
  maxPipelinedTransactions,
  probeOption,
  TransactionCall,
} from './transactions/transaction-call.js';
export * from './transactions/types.js';
export { dispatchTo, type Transport } from './transport.js';
export * from './types.js';
export { withBucket } from './with-bucket.js';
