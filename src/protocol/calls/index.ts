/**
 * A call, from its checked options to its result, and the `Transport` that runs it. A program's client, the router and
 * the gateway all build on it.
 */
export { addAbortListener, removeAbortListener } from './abort-listeners.js';
export { type Abortable, abortedError, abortSignal } from './aborts.js';
export { BulkOutcomes } from './bulk-outcomes.js';
export {
  accessesOf,
  type BulkGroup,
  Call,
  type CallOwner,
  CallState,
  type CallTurn,
  type Cancellable,
  isMultiKey,
  isReady,
  type KeyAccess,
  keyIdOfAccess,
  type SessionPlace,
  writesAnyKey,
} from './call.js';
export { CallDeadline, checkTimeout } from './call-deadline.js';
export { Caller, type CallSettings, type CallSink } from './caller.js';
export { ClosableClock } from './closable-clock.js';
export { closeBus } from './close-bus.js';
export { Fifo } from './collections/fifo.js';
export { InFlightList, type InFlightListItem } from './collections/live-list.js';
export { InFlightRequestList } from './collections/live-requests.js';
export { RequestIdTable } from './collections/request-id-table.js';
export { TimedSemaphore } from './collections/timed-semaphore.js';
export { encodeChanges } from './edits.js';
export type { Admin, ClusterClient, ClusterMaps, Keys, Ranges, WithAdmin } from './interfaces.js';
export { KeyCall, unorderedOption } from './key-call.js';
export { leaderlessOperation, requiresLeaderlessError, unsupportedConsistencyError } from './leaderless-operations.js';
export { type Method, methods } from './methods.js';
export {
  applyBucketPrefix,
  checkedRevision,
  checkQuorumAndStaleness,
  checkReadOptions,
  checkSize,
  checkWriteOptions,
  encodeAmount,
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
  checkedBulkOptions,
  checkedPair,
  checkedTimeoutMs,
  checkList,
  connectKinds,
  findOptions,
  getTogetherOptions,
  noOptions,
  replicaScanOptions,
  scanOptions,
  validateBatchFields,
  validateConnectOptions,
} from './options/accepted-options.js';
export { type CaptureMode, captureBytes, copyIfBytes } from './options/capture.js';
export { filterOptionKinds } from './options/option-descriptions.js';
export { type RequestOptionKinds, sdkOptionKinds, sdkWriteFlagKinds } from './options/request-option-kinds.js';
export { type CurrentGet, OverlappingGets } from './overlapping-gets.js';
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
  toLookUpResult,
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
export { missingLeasePrefixOf } from './subject-lease.js';
export { attachTrace, type TraceSource } from './trace-source.js';
export * from './transactions/fields.js';
export { getTogether, type TogetherReader } from './transactions/get-together.js';
export { GetTogetherCall } from './transactions/get-together-call.js';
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
export { findUnfitCalls } from './transactions/stand-ins.js';
export {
  forwardedOption,
  maxPipelinedTransactions,
  probeOption,
  TransactionCall,
  transactionIdempotencyKey,
} from './transactions/transaction-call.js';
export * from './transactions/types.js';
export {
  type ClientTransport,
  dispatchTo,
  type LifetimeFallback,
  type ShardLabeler,
  type SharedByBulk,
  type StepSource,
  type Transport,
} from './transport.js';
export * from './types.js';
export { withBucket } from './with-bucket.js';
