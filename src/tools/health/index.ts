export { bucketUsageOf, type UsedOfBucket } from './bucket-use.js';
export { isNodeHealthy, judgeCluster, judgeManagedCluster, judgeReplicas, shardsWithoutLeader } from './cluster.js';
export {
  type AllComparisons,
  type BucketReplicas,
  type ComparisonKind,
  fetchComparisons,
  type ReportedComparisons,
  replicasOfBucket,
} from './comparisons.js';
export { type CredentialUser, judgeCredentials } from './credentials.js';
export { judgeFreeSpace, judgeSpeed } from './disks.js';
export type {
  BackupFinding,
  ClusterFinding,
  CredentialFinding,
  DiskFinding,
  LastContact,
  LeaderlessFinding,
  LinkFinding,
  Member,
  NodeFinding,
  RecoveryFinding,
  Severity,
  ShardFinding,
  StrayFinding,
} from './finding.js';
export { type IndexProgress, indexProgress } from './indexes.js';
export { judgeBackup, lastBackupOf } from './last-backup.js';
export { judgeCopies, type ReplicaBacklog, waitingCopiesOf } from './leaderless-replicas.js';
export { mapWithLeaders } from './leaders.js';
export { judgeLeafPorts } from './leaf-ports.js';
export { heardOf } from './links.js';
export { judgeClock, judgeNodes, judgeRollback, rebuildingOf } from './nodes.js';
export { judgePlacement } from './placement.js';
export { type ReceiversView, receiversOf } from './receivers.js';
export { judgeMajorities, judgeRecovery } from './recovery.js';
export { replacementOf } from './replacement.js';
export {
  areLeadersBalanced,
  type NotBackReason,
  reasonNotBack,
} from './restart.js';
export { judgeShard, memberOf, type SeenReplica } from './shard.js';
export { copiedPartOf, minCopiedPart, type SnapshotProgress, snapshotProgressOf } from './snapshots.js';
export { judgeStrays, straysOf } from './strays.js';
export {
  fetchConfirmedHealth,
  fetchHealth,
  leaderAmong,
  type NodeState,
  replicaOf,
  type SurveyedNode,
  survey,
} from './survey.js';
export { headlineOf, type Verdict, verdictOf } from './verdict.js';
