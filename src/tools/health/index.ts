/** Health checks: the problems of a cluster, with location and severity. */
export { findingsOf, managementProblemsOf } from './all-findings.js';
export { type BucketQuotaUsage, bucketUsageOf } from './bucket-usage.js';
export {
  checkManagerView,
  countClusterProblems,
  isNodeHealthy,
  shardsWithoutLeader,
} from './cluster.js';
export {
  type AllComparisons,
  type BucketReplicas,
  bucketComparisonSummary,
  type ComparisonKind,
  fetchComparisons,
  type ReportedComparisons,
} from './comparisons.js';
export type {
  ClusterFinding,
  CredentialFinding,
  HealthFinding,
  LastContact,
  NatsFinding,
  NodeFinding,
  RecoveryFinding,
  ReplicaMember,
  Severity,
  ShardFinding,
  StrayFinding,
} from './finding.js';
export { type IndexProgress, indexProgress } from './indexes.js';
export { lastBackupOf } from './last-backup.js';
export { type ReplicaBacklog, replicaBacklogOf } from './leaderless-replicas.js';
export { mapWithLeaders } from './leaders.js';
export { lastContactsOf } from './links.js';
export { checkNodeHealth } from './nodes.js';
export { outOfReachPhrases, shardsInUnknownState } from './out-of-reach.js';
export { type ReceiversView, receiversOf } from './receivers.js';
export { checkLostMajorities, checkPostRecoveryState, checkRecovery } from './recovery.js';
export { replaceabilityOf } from './replacement.js';
export { checkDiskRollbacks, countRebuilding, hasLostAllReplicas } from './replicas.js';
export {
  areLeadersBalanced,
  type NotRejoinedReason,
  notRejoinedReason,
} from './restart.js';
export { requireServedLevel } from './served-level.js';
export { checkShardHealth, replicaMemberOf, type ShardReplicaReport } from './shard.js';
export { copiedFractionOf, type MoveSnapshotProgress, minCopiedFraction, snapshotProgressOf } from './snapshots.js';
export { checkStrays, straysOf } from './strays.js';
export {
  confirmAbsences,
  fetchConfirmedHealth,
  fetchHealth,
  leaderAmong,
  type NodeState,
  replicaOf,
  type SurveyedNode,
  surveyNodes,
} from './survey.js';
export { type ClusterVerdict, headlineOf, verdictOf } from './verdict.js';
