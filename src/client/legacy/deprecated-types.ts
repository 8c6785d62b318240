/**
 * Internal types that release 0.3 exported from `ringraft`, and that programs may therefore import. The build adds every
 * export of this file to the package as a type, with the tag `@deprecated` (scripts/build/declarations.mjs).
 *
 * No name may leave this list, and a new type never joins it. After renaming a type, write `NewName as ReleasedName`.
 * After removing one, declare its released form here. The imports pass by the modules' index files, so that those need
 * not export these types.
 */
export type { Clock, Timer } from '../../base/clock.js';
export type { KnownFields } from '../../base/errors.js';
export type { Feature } from '../../base/feature-level.js';
export type { IdRange } from '../../base/id-ranges.js';
export type { Brand, BucketId, NodeId, ReplicaId, ShardId } from '../../base/ids.js';
export type { MemberExpiries, SetExpiries } from '../../base/json-bytes.js';
export type { LatencySnapshot } from '../../base/latency-histogram.js';
export type {
  BucketKey,
  BucketValue,
  ExactOptionsOf,
  KnownOptions,
  OptionKind,
  OptionsOf,
  TypeOfKind,
} from '../../base/options.js';
export type { Random } from '../../base/random.js';
export type { OperationName, ResultKind } from '../../protocol/operations/catalogue.js';
export type { Inbox } from '../../protocol/transport/inbox.js';
export type { LocalChannel, ResultListener } from '../../protocol/transport/local-channel.js';
export type {
  ErrorBody,
  FollowerStatus,
  FreeSpaceState,
  LastBackup,
  LeasePosition,
  ListedLease,
  ListedLeases,
  NodeLatencies,
  OperationLatencies,
  PeerStatus,
  SentSnapshot,
  ShardDetail,
} from '../../protocol/wire/admin.js';
export type {
  BackupRequest,
  RecoveryRequest,
  ScanSnapshotNotice,
  ScanSnapshotRequest,
  ScanSnapshotStep,
} from '../../protocol/wire/admin-requests.js';
export type {
  BackupAnswer,
  CheckpointFacts,
  CheckpointPieceHead,
  CutShard,
  DecidedAttempt,
  HeldShard,
  RestoredKey,
} from '../../protocol/wire/backups.js';
export type {
  BucketLevel,
  BucketMode,
  MapBucketSettings,
  MergeKind,
  Merging,
  RequestedBucketSettings,
} from '../../protocol/wire/buckets/bucket-settings.js';
export type { BucketIndex } from '../../protocol/wire/buckets/buckets.js';
export type { BucketUse, EvictionPolicy, PolicyName } from '../../protocol/wire/buckets/quotas.js';
export type { Mark, StoredVersion } from '../../protocol/wire/buckets/versions.js';
export type {
  ChangeKind,
  ClusterSettings,
  ForcedReplica,
  MapBranch,
  MapChange,
  MapRecovery,
  NodeCondition,
  RaftTimings,
} from '../../protocol/wire/cluster/cluster-map.js';
export type { MapLineage } from '../../protocol/wire/cluster/lineage.js';
export type { LoadView, NodeLoad, ShardLoad } from '../../protocol/wire/cluster/loads.js';
export type {
  ClusterView,
  LevelView,
  Liveness,
  MovePhase,
  MoveView,
  NodeFacts,
  NodeView,
} from '../../protocol/wire/cluster/management.js';
export type {
  FinishedBackup,
  LoadReport,
  ShardReport,
  ShardSize,
  ShardWork,
} from '../../protocol/wire/cluster/manager-requests.js';
export type {
  PreparedKey,
  RecoveryAnswer,
  SurveyedReplica,
} from '../../protocol/wire/cluster/recovery.js';
export type { KeyChange } from '../../protocol/wire/key-change.js';
export type {
  BucketAddress,
  BucketRules,
  FollowedMirror,
  IndexRule,
  InspectedSource,
  RuleName,
  SourceDescription,
  SourceLink,
} from '../../protocol/wire/mirrors/mirror-sources.js';
export type { Mirroring, TakenKey } from '../../protocol/wire/mirrors/mirrors.js';
export type { ScopePart, TransactionScope } from '../../protocol/wire/nats-api/transaction-scope.js';
export type {
  ConditionKind,
  ConsistencyLevel,
  Operation,
  OperationBatch,
  OperationKind,
  OperationResult,
  ReplicaFacts,
  ResultBatch,
} from '../../protocol/wire/operations.js';
export type {
  CapturedShards,
  LedShard,
  ScanSnapshotAnswer,
} from '../../protocol/wire/scan-snapshots.js';
export type {
  NodeComparisons,
  ReplicaDifference,
  ShardComparison,
  ShardComparisons,
} from '../../protocol/wire/status/comparisons.js';
export type { ComparedDiskSpeed, DiskSpeed } from '../../protocol/wire/status/disk-speed.js';
export type { CredentialKind, Credentials, Expiry, UnreadableCredential } from '../../protocol/wire/status/expiries.js';
export type { MemoryParts } from '../../protocol/wire/status/memory-parts.js';
export type {
  KeyTraffic,
  NodeTraffic,
  OperationStep,
  ShardTraffic,
  SlowOperation,
} from '../../protocol/wire/status/traffic.js';
export type { Branch, Decision, KeyLock, KeyName, KeyPlan } from '../../protocol/wire/transactions.js';
export type { Configuration } from '../../raft/types.js';
export type { KeyMethods } from '../core/key-methods.js';
export type { ManyKeys, ManyMethods } from '../core/many-methods.js';
export type { Method } from '../core/methods.js';
export type { TakenOptions } from '../core/options/accepted-options.js';
export type { ScanLevel } from '../core/options/option-descriptions.js';
export type { OpenSnapshots, Tell } from '../core/scans/open-snapshots.js';
export type { ScanHooks } from '../core/scans/scan-hooks.js';
export type { FieldsOfPart } from '../core/transactions/fields.js';
export type { Operations, Unconditional } from '../core/transactions/types.js';
export type {
  OperationOptions,
  RingRange,
  ServedOf,
  WithoutRevision,
} from '../core/types.js';
export type { RequiredKey } from '../locks/kept-lease.js';
export type { AdministeredClient, Administration } from '../routing/administration/administration.js';
export type { BucketNames, BucketNamesParts } from '../routing/cluster-map/bucket-names.js';
export type { GivenOptions, LevelParts, LevelWait } from '../routing/cluster-map/feature-gates.js';
export type { MapSource } from '../routing/cluster-map/map-source.js';
export type { NodeShards, RoutingTable, ShardRoute } from '../routing/cluster-map/routing-table.js';
export type { LatencyEstimate } from '../routing/links/latency-estimate.js';
export type { NodeLink } from '../routing/links/node-link.js';
export type {
  LostAttempt,
  OperationState,
  OutcomeSink,
  PendingOperation,
  Refusal,
} from '../routing/pipeline/pending-operation.js';
export type { AskNode } from '../routing/scans/snapshot-attempt.js';
export type { Snapshot, Snapshots, SnapshotsParts, SnapshotTimes } from '../routing/scans/snapshots.js';
export type { PrimaryClient } from '../routing/transactions/primary-client.js';
export type { Labels, OfCaches, OfLeaderless, OfOrdered, Passed } from '../sdk/administration.js';
export type { ReplicatingOptions } from '../sdk/options.js';
export type {
  AnswerBody,
  Described,
  DescriptionOf,
  OperationDescription,
  Taken,
} from './core/released-types.js';
