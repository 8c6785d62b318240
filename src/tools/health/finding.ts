/** What is wrong in a cluster, as data: what, where, how bad. The words are made by whoever shows it. */
import type { NodeId, ReplicaId, ShardId } from '../../base/index.js';
import type {
  ComparedDiskSpeed,
  Expiry,
  LastBackup,
  Liveness,
  NodeCondition,
  ReplicaDifference,
  UnreadableCredential,
} from '../../protocol/wire/index.js';

/**
 * `problem`: something is not served, or would not be after one more failure. `warning`: it may become a problem. `notice`: it is under
 * way and ends by itself, or is for information.
 */
export type Severity = 'problem' | 'warning' | 'notice';

type Found<Type extends string, How extends Severity, Facts extends object = object> = {
  readonly type: Type;
  readonly severity: How;
} & Readonly<Facts>;

type OfNode = { node: NodeId };

/** What a node has heard of another one. */
export type Heard = { readonly by: NodeId; readonly heardAgoMs: number | null; readonly isSilent: boolean };

export type DiskFinding =
  /** It takes no writes. `freeBytes` null: not known. */
  | Found<'diskFull', 'problem', OfNode & { freeBytes: number | null }>
  | Found<'diskNearlyFull', 'warning', OfNode & { freeBytes: number | null }>
  | Found<'logFull', 'problem', OfNode>
  | Found<'diskSlow', 'warning', OfNode & { speed: ComparedDiskSpeed }>;

export type LinkFinding =
  /** Some nodes hear it, and others have not for clearly longer. */
  | Found<'heardBySome', 'warning', OfNode & { hearing: readonly NodeId[]; deaf: readonly Heard[] }>
  /** It answers us, and no other node hears it. */
  | Found<'heardByNobody', 'warning', OfNode>;

export type CopiesFinding =
  /** The node found so many shards whose leaderless copies do not hold the same. */
  | Found<'copiesDiffer', 'problem', OfNode & { shards: number }>
  /** None of the copies got done for so long: replicas of leaderless data that are being filled. */
  | Found<'copiesIncomplete', 'warning', OfNode & { copies: number; forMs: number }>
  /** The same: leaderless data that the node keeps for others, and cannot give back. */
  | Found<'guestsWaiting', 'warning', OfNode & { copies: number; forMs: number }>;

/** The nodes and programs that depend on a certificate or login. */
type OfUsers = { users: readonly string[] };

export type CredentialFinding =
  | Found<'credentialExpires', 'warning', OfUsers & Expiry>
  | Found<'credentialUnreadable', 'warning', OfUsers & UnreadableCredential>;

/** A warning if the backup is old. `backup` null: none is recorded. */
export type BackupFinding = Found<'lastBackup', 'warning' | 'notice', { backup: LastBackup | null }>;

export type NodeFinding =
  | CredentialFinding
  | CopiesFinding
  | DiskFinding
  | LinkFinding
  /** Its wall clock is so far ahead of the cluster's time, or behind if negative. */
  | Found<'clockWrong', 'warning', OfNode & { errorMs: number }>
  /** It started from an older copy of its disk. `rebuilding`: its replicas that do not vote again yet. */
  | Found<'olderDisk', 'warning', OfNode & { rebuilding: number }>
  /** The manager and we see it differently. */
  | Found<'aliveButSilent', 'warning', OfNode>
  | Found<'deadButAnswering', 'warning', OfNode>;

export type RecoveryFinding =
  /** At least half of the replicas of these shards are on nodes that do not answer, or have no usable replica. */
  | Found<'majorityLost', 'problem', { shards: readonly ShardId[]; silent: readonly NodeId[] }>
  /** A forced recovery found no replica of these shards. */
  | Found<'rangesLost', 'problem', { shards: readonly ShardId[] }>
  /** Forced shards get no further replicas until there are `replication` nodes. */
  | Found<'tooFewNodes', 'problem', { nodes: number; replication: number }>
  | Found<'locksHeld', 'warning', { untilMs: number }>;

export type ClusterFinding =
  | RecoveryFinding
  | DiskFinding
  /** By its condition in the map and by the manager's failure detector: one of them is not as it should be. */
  | Found<
      'nodeUnwell',
      'problem',
      OfNode & { condition: NodeCondition; liveness: Liveness; lastHeardAgoMs: number | null }
    >
  | Found<'noLeader', 'problem', { shards: readonly ShardId[] }>
  /** It leads so many shards whose replicas do not hold the same. */
  | Found<'shardsDiffer', 'problem', OfNode & { count: number }>
  /** Found by the manager, in its own words. */
  | Found<'reported', 'problem', { text: string }>;

/** Under load followers are some hundred entries behind at any moment. */
export const usualLagEntries = 1000;

/** A replica, and where it lives; undefined: nobody told. */
export type Member = { readonly replicaId: ReplicaId; readonly node: NodeId | undefined };

type Leader = { readonly node: NodeId; readonly term: number };

/** Of one shard. Entries are those that a replica lacks; 0: no more than usual. */
export type ShardFinding =
  | Found<'noLeader', 'problem'>
  /** Must never be. */
  | Found<'leadersOfOneTerm', 'problem', { leaders: readonly Leader[] }>
  /** Only the last can commit; the others have not heard of it. */
  | Found<'olderLeaders', 'warning', { leaders: readonly Leader[] }>
  | Found<'noMajority', 'problem', { present: number; voters: number }>
  /** They do not hold the same, though each reads well. */
  | Found<'replicasDiffer', 'problem', Pick<ReplicaDifference, 'sides' | 'isDecided'>>
  | Found<'joint', 'notice', { coming: readonly Member[]; going: readonly Member[] }>
  | Found<'learner', 'notice', { member: Member }>
  | Found<'handOver', 'notice', { to: Member }>
  | Found<'nodeDown', 'warning', OfNode>
  | Found<'nodeSilent', 'warning', OfNode>
  | Found<'noReplica', 'warning', OfNode>
  | Found<'replicaDamaged', 'warning', OfNode & { damage: string | null }>
  /** Its replica leads all the same, since no other can. */
  | Found<'stateDamaged', 'problem', OfNode & { damage: string }>
  | Found<'applyingLate', 'warning', OfNode & { entries: number }>
  | Found<'election', 'notice', OfNode & { term: number; leaderTerm: number }>
  | Found<'leaderUnknown', 'warning', OfNode>
  | Found<'sentSnapshot', 'notice', { member: Member }>
  | Found<'followerDeaf', 'warning', { member: Member; entries: number }>
  | Found<'followerBehind', 'warning', { member: Member; entries: number }>;
