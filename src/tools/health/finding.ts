/** The results of health checks, as data: type, location and severity. The CLI and the console turn them into text. */

import type { NodeId, ReplicaId, ShardId } from '../../base/index.js';
import type { ReplicaReason } from '../../protocol/health/index.js';
import type {
  BrokenRoute,
  BrokenServer,
  ComparedDiskSpeed,
  Expiry,
  LastBackup,
  Liveness,
  NodeCondition,
  ReplicaDifference,
  StrayNode,
  SubjectConflict,
  UnreadableCredential,
} from '../../protocol/wire/index.js';

/**
 * The severity of a finding:
 * - `problem`: something is unavailable, or would be after one more failure.
 * - `warning`: it may become a problem.
 * - `notice`: it is temporary and resolves by itself, or is informational.
 */
export type Severity = 'problem' | 'warning' | 'notice';

type FindingOf<Type extends string, Level extends Severity, Details extends object = object> = {
  readonly type: Type;
  readonly severity: Level;
} & Readonly<Details>;

type NodeField = { node: NodeId };

/** When the node `by` last heard from a given peer. */
export type LastContact = { readonly by: NodeId; readonly heardAgoMs: number | null; readonly isSilent: boolean };

export type DiskFinding =
  /** The node refuses writes. `freeBytes` is null if it is unknown. */
  | FindingOf<'diskFull', 'problem', NodeField & { freeBytes: number | null }>
  | FindingOf<'diskNearlyFull', 'warning', NodeField & { freeBytes: number | null }>
  | FindingOf<'logFull', 'problem', NodeField>
  | FindingOf<'diskStalled', 'problem', NodeField & { speed: ComparedDiskSpeed }>
  | FindingOf<'diskSlow', 'warning', NodeField & { speed: ComparedDiskSpeed }>;

export type LinkFinding =
  /** A partial partition: some peers hear from the node, while those in `deaf` last heard from it clearly earlier. */
  | FindingOf<'heardBySome', 'warning', NodeField & { hearing: readonly NodeId[]; deaf: readonly LastContact[] }>
  /** The node responds to this client, but no peer hears from it. */
  | FindingOf<'heardByNobody', 'warning', NodeField>;

/** The nodes that report a fault. Undefined if all do. */
type ReportersField = { onlySeenBy: readonly NodeId[] | undefined };

export type NatsFinding =
  | FindingOf<'natsServerBroken', 'warning', ReportersField & BrokenServer>
  | FindingOf<'natsRouteBroken', 'warning', ReportersField & BrokenRoute & { isOneWay: boolean }>
  /** The route's other end is the server of `peers`, which have not reported its name. */
  | FindingOf<'natsRouteToNodesBroken', 'warning', ReportersField & { from: string; peers: readonly NodeId[] }>;

/** The node does not respond to this client, but its peers hear from it. */
type OutOfReachFinding = FindingOf<'nodeOutOfReach', 'warning', NodeField>;

export type LeaderlessFinding =
  /** The node found that the leaderless replicas of `shards` shards differ. */
  | FindingOf<'copiesDiffer', 'problem', NodeField & { shards: number }>
  /** Leaderless replicas are being filled, and none has finished for `forMs`. */
  | FindingOf<'copiesIncomplete', 'warning', NodeField & { copies: number; forMs: number }>
  /** Hinted handoff is stalled: none of the node's fallback replicas has been handed off for `forMs`. */
  | FindingOf<'guestsWaiting', 'warning', NodeField & { copies: number; forMs: number }>;

/** The nodes and programs that depend on a certificate or login. */
type UsersField = { users: readonly string[] };

export type CredentialFinding =
  | FindingOf<'credentialExpires', 'warning', UsersField & Expiry>
  | FindingOf<'credentialUnreadable', 'warning', UsersField & UnreadableCredential>;

/** The last backup; a warning if it is old. `backup` is null if none is recorded. */
export type BackupFinding = FindingOf<'lastBackup', 'warning' | 'notice', { backup: LastBackup | null }>;

/** Nodes of another cluster with the same name are running. `majority`: that cluster has one. */
export type StrayFinding = FindingOf<
  'strays',
  'problem' | 'warning',
  { cluster: string; clusterId: string; state: StrayNode['state'] | 'majority'; strays: readonly StrayNode[] }
>;

export type NodeFinding =
  | StrayFinding
  | FindingOf<'subjectConflict', 'problem' | 'warning', SubjectConflict>
  | CredentialFinding
  | LeaderlessFinding
  | DiskFinding
  | LinkFinding
  | NatsFinding
  | OutOfReachFinding
  /** A leafnode port admits connections without a login to the account of the nodes. */
  | FindingOf<'leafPortOpen', 'warning', UsersField & { url: string }>
  /** The leaf connection of these nodes does not work, so they serve no JetStream consumers. */
  | FindingOf<'leafUnusable', 'problem', UsersField & { problem: string }>
  /** These nodes do not serve something that their configuration promises. See `UnservedApi.text`. */
  | FindingOf<'apiUnserved', 'problem', UsersField & { text: string }>
  /** The node is at its memory limit, and refuses writes. */
  | FindingOf<'memoryFull', 'warning', NodeField>
  /** The node has rebuilt damaged data. With `areFilesKept`, its old state is in `state.damaged`. */
  | FindingOf<'damageRepaired', 'warning', NodeField & { areFilesKept: boolean }>
  /** The node responds only through another nats-server than this client's. */
  | FindingOf<'seenElsewhere', 'warning', NodeField & { server: string }>
  /** The node's wall clock is `errorMs` ahead of the cluster's time, or behind if that is negative. */
  | FindingOf<'clockWrong', 'warning', NodeField & { errorMs: number }>
  /** Requests arrive faster than the node completes them. */
  | FindingOf<'overloaded', 'warning', NodeField>
  /** The node started from an older copy of its disk. `rebuilding` counts its replicas that do not vote again yet. */
  | FindingOf<'olderDisk', 'warning', NodeField & { rebuilding: number }>
  | FindingOf<'replicasDamaged', 'warning', NodeField & { shards: readonly ShardId[]; damage: string | null }>
  | FindingOf<'mirrorFailing', 'problem' | 'warning', { bucket: string; problem: string }>
  /** The manager and this client disagree on whether the node is alive. */
  | FindingOf<'aliveButSilent', 'warning', NodeField>
  | FindingOf<'deadButAnswering', 'warning', NodeField>;

export type RecoveryFinding =
  /**
   * At least half of the replicas of these shards are on the `needed` nodes. A forced recovery must name all `silent`
   * ones, which do not respond or have no usable replica.
   */
  | FindingOf<
      'majorityLost',
      'problem',
      { shards: readonly ShardId[]; silent: readonly NodeId[]; needed: readonly NodeId[] }
    >
  /** A forced recovery found no replica of these shards. */
  | FindingOf<'rangesLost', 'problem', { shards: readonly ShardId[] }>
  /** Shards that a forced recovery restarted get no further replicas until there are `replication` nodes. */
  | FindingOf<'tooFewNodes', 'problem', { nodes: number; replication: number }>
  | FindingOf<'locksHeld', 'warning', { untilMs: number }>;

export type ClusterFinding =
  | RecoveryFinding
  | DiskFinding
  /** The node is unhealthy according to its condition in the cluster map, or to the manager's failure detector. */
  | FindingOf<
      'nodeUnwell',
      'problem',
      NodeField & {
        condition: NodeCondition;
        liveness: Liveness;
        lastHeardAgoMs: number | null;
        isBeingReplaced?: true;
      }
    >
  | FindingOf<'noLeader', 'problem', { shards: readonly ShardId[] }>
  /** The node responds, but `count` of its replicas do not count towards a majority. `reason` is that of the first. */
  | FindingOf<'replicasExcluded', 'problem', NodeField & { count: number; reason: ReplicaReason }>
  /** The node leads `count` shards whose replicas differ. */
  | FindingOf<'shardsDiffer', 'problem', NodeField & { count: number }>
  /** One such shard, as its leader reports it. */
  | FindingOf<
      'shardDiverged',
      'problem',
      NodeField & { shardId: ShardId; difference: Pick<ReplicaDifference, 'sides' | 'isDecided'> }
    >
  /** The loss of one host or region would cost more than it should. */
  | FindingOf<'failureDomain', 'warning', { text: string }>
  /** The manager keeps replicas away from a node. */
  | FindingOf<'shareWithheld', 'warning', { text: string }>
  /** A problem that the manager reported as text. */
  | FindingOf<'reported', 'problem', { text: string }>;

export type HealthFinding = BackupFinding | ClusterFinding | NodeFinding;

/** A replica and its node, which is undefined if it was not reported. */
export type ReplicaMember = { readonly replicaId: ReplicaId; readonly node: NodeId | undefined };

type Leader = { readonly node: NodeId; readonly term: number };

/** A finding about one shard. `entries` is a replica's lag, or 0 if the lag is normal. */
export type ShardFinding =
  | FindingOf<'noLeader', 'problem'>
  /** This violates Raft's election safety and must never happen. */
  | FindingOf<'leadersOfOneTerm', 'problem', { leaders: readonly Leader[] }>
  /** Only the leader of the highest term can commit; the others have not yet learned of that term. */
  | FindingOf<'olderLeaders', 'warning', { leaders: readonly Leader[] }>
  | FindingOf<'noMajority', 'problem', { present: number; voters: number }>
  /** The replicas hold different data, although none is damaged. */
  | FindingOf<'replicasDiffer', 'problem', Pick<ReplicaDifference, 'sides' | 'isDecided'>>
  | FindingOf<'joint', 'notice', { coming: readonly ReplicaMember[]; going: readonly ReplicaMember[] }>
  | FindingOf<'learner', 'notice', { member: ReplicaMember }>
  | FindingOf<'handOver', 'notice', { to: ReplicaMember }>
  | OutOfReachFinding
  /** No responding replica leads, but one that is out of reach may. */
  | FindingOf<'noLeaderInReach', 'problem'>
  | FindingOf<'nodeDown', 'warning', NodeField>
  | FindingOf<'nodeSilent', 'warning', NodeField>
  | FindingOf<'noReplica', 'warning', NodeField>
  | FindingOf<'replicaDamaged', 'warning', NodeField & { damage: string | null }>
  /** The replica's state is damaged, but it leads anyway because no other replica can. */
  | FindingOf<'stateDamaged', 'problem', NodeField & { damage: string }>
  | FindingOf<'applyingLate', 'warning', NodeField & { entries: number }>
  | FindingOf<'election', 'notice', NodeField & { term: number; leaderTerm: number }>
  | FindingOf<'leaderUnknown', 'warning', NodeField>
  | FindingOf<'sentSnapshot', 'notice', { member: ReplicaMember }>
  | FindingOf<'followerDeaf', 'warning', { member: ReplicaMember; entries: number }>
  | FindingOf<'followerBehind', 'warning', { member: ReplicaMember; entries: number }>;
