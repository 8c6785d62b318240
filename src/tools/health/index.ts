export { type BucketQuotaUsage, bucketUsageOf } from './bucket-usage.js';
export {
  checkExcludedReplicas,
  checkManagedCluster,
  checkManagerView,
  checkPlacement,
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
export { checkCredentialExpiry } from './credentials.js';
export { checkDiskSpeed, checkFreeSpace } from './disks.js';
export type {
  BackupFinding,
  ClusterFinding,
  CredentialFinding,
  LastContact,
  NodeFinding,
  RecoveryFinding,
  ReplicaMember,
  Severity,
  ShardFinding,
  StrayFinding,
} from './finding.js';
export { type IndexProgress, indexProgress } from './indexes.js';
export { checkBackupAge, lastBackupOf } from './last-backup.js';
export { checkLeaderlessReplicas, type ReplicaBacklog, replicaBacklogOf } from './leaderless-replicas.js';
export { mapWithLeaders } from './leaders.js';
export { checkLeafPorts } from './leaf-ports.js';
export { lastContactsOf } from './links.js';
export { checkClock, checkDiskRollback, checkNodeHealth } from './nodes.js';
export { type ReceiversView, receiversOf } from './receivers.js';
export { checkLostMajorities, checkPostRecoveryState } from './recovery.js';
export { replaceabilityOf } from './replacement.js';
export {
  areLeadersBalanced,
  type NotRejoinedReason,
  notRejoinedReason,
} from './restart.js';
export { checkShardHealth, replicaMemberOf, type ShardReplicaReport } from './shard.js';
export { copiedFractionOf, type MoveSnapshotProgress, minCopiedFraction, snapshotProgressOf } from './snapshots.js';
export { checkStrays, straysOf } from './strays.js';
export {
  fetchConfirmedHealth,
  fetchHealth,
  leaderAmong,
  type NodeState,
  replicaOf,
  type SurveyedNode,
  surveyNodes,
} from './survey.js';
export { type ClusterVerdict, headlineOf, verdictOf } from './verdict.js';
