/** Workloads whose histories can be checked, and their checkers. `kvctl check` and the chaos run both use them. */
export { Caller, runTimestampMs } from './caller.js';
export { CompletedMaximum, countBelow, countUpTo, type RankedOperation } from './checkers/completed-maximum.js';
export { checkCounter } from './checkers/counter.js';
export { checkIdempotency } from './checkers/idempotency.js';
export { type Transfer, TransferLedger } from './checkers/ledger.js';
export { checkRegister } from './checkers/register.js';
export { checkResponse, checkSealed } from './checkers/responses.js';
export { checkSet } from './checkers/set.js';
export { type CheckClient, type CheckProgress, type ClusterCheckResult, checkCluster } from './cluster-check.js';
export {
  groupByKey,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isAnswered,
  isLinearizableRead,
  isWrite,
  type LockCall,
  latestEffectMs,
  mergeRetries,
  numberOf,
  type OkOutcome,
  type RecordedOperation,
  type RecordedOutcome,
  type RecordedWatchEvent,
  revisionOf,
  type SingleKeyCall,
  valueReadBy,
  type WorkloadName,
  workloadNames,
} from './operation.js';
export {
  abbreviate,
  describeCall,
  describeOperation,
  describeOutcome,
  formatSeconds,
  keyName,
} from './operation-text.js';
export {
  type KeyCheckResult,
  type KeyGeneration,
  RotatingWorkload,
  type RoundWorker,
  type WorkloadPlan,
} from './rotating-workload.js';
export { ShardKeys } from './shard-keys.js';
export {
  type CheckedWorkload,
  chance,
  pick,
  RoundPacer,
  type WorkloadContext,
  type WorkloadReport,
} from './workload.js';
export { CounterPlan } from './workloads/counters.js';
export { pickStrongLevel, RegisterPlan } from './workloads/registers.js';
export { SetPlan } from './workloads/sets.js';
export { TransferWorkload } from './workloads/transfers.js';
