/** The results of health checks, as data: type, location and severity. The CLI and the console turn them into text. */

import type { NodeId, ReplicaId, ShardId } from '../../base/index.js';
import type { ReplicaReason } from '../../protocol/health/index.js';
import type {
  ComparedDiskSpeed,
  Expiry,
  LastBackup,
  Liveness,
  NodeCondition,
  ReplicaDifference,
  StrayNode,
  UnreadableCredential,
} from '../../protocol/wire/index.js';

/**
 * The severity of a finding:
 * - `problem`: something is unavailable, or would be after one more failure.
 * - `warning`: it may become a problem.
 * - `notice`: it is temporary and resolves by itself, or is informational.
 */
export type Severity = 'problem' | 'warning' | 'notice';

type Found<Type extends string, How extends Severity, Facts extends object = object> = {
  readonly type: Type;
  readonly severity: How;
} & Readonly<Facts>;

type OfNode = { node: NodeId };

/** When the node `by` last heard from a given peer. */
export type LastContact = { readonly by: NodeId; readonly heardAgoMs: number | null; readonly isSilent: boolean };

export type DiskFinding =
  /** The node refuses writes. `freeBytes` is null if it is unknown. */
  | Found<'diskFull', 'problem', OfNode & { freeBytes: number | null }>
  | Found<'diskNearlyFull', 'warning', OfNode & { freeBytes: number | null }>
  | Found<'logFull', 'problem', OfNode>
  | Found<'diskSlow', 'warning', OfNode & { speed: ComparedDiskSpeed }>;

export type LinkFinding =
  /** A partial partition: some peers hear from the node, while those in `deaf` last heard from it clearly earlier. */
  | Found<'heardBySome', 'warning', OfNode & { hearing: readonly NodeId[]; deaf: readonly LastContact[] }>
  /** The node responds to this client, but no peer hears from it. */
  | Found<'heardByNobody', 'warning', OfNode>;

export type LeaderlessFinding =
  /** The node found that the leaderless replicas of `shards` shards differ. */
  | Found<'copiesDiffer', 'problem', OfNode & { shards: number }>
  /** Leaderless replicas are being filled, and none has finished for `forMs`. */
  | Found<'copiesIncomplete', 'warning', OfNode & { copies: number; forMs: number }>
  /** Hinted handoff is stalled: none of the node's fallback replicas has been handed off for `forMs`. */
  | Found<'guestsWaiting', 'warning', OfNode & { copies: number; forMs: number }>;

/** The nodes and programs that depend on a certificate or login. */
type OfUsers = { users: readonly string[] };

export type CredentialFinding =
  | Found<'credentialExpires', 'warning', OfUsers & Expiry>
  | Found<'credentialUnreadable', 'warning', OfUsers & UnreadableCredential>;

/** The last backup; a warning if it is old. `backup` is null if none is recorded. */
export type BackupFinding = Found<'lastBackup', 'warning' | 'notice', { backup: LastBackup | null }>;

/** Nodes of another cluster with the same name are running. `majority`: that cluster has one. */
export type StrayFinding = Found<
  'strays',
  'problem' | 'warning',
  { cluster: string; clusterId: string; state: StrayNode['state'] | 'majority'; strays: readonly StrayNode[] }
>;

export type NodeFinding =
  | StrayFinding
  | CredentialFinding
  | LeaderlessFinding
  | DiskFinding
  | LinkFinding
  /** A leafnode port admits connections without a login to the account of the nodes. */
  | Found<'leafPortOpen', 'warning', OfUsers & { url: string }>
  /** The leaf connection of these nodes does not work, so they serve no JetStream consumers. */
  | Found<'leafUnusable', 'problem', OfUsers & { problem: string }>
  /** The node's wall clock is `errorMs` ahead of the cluster's time, or behind if that is negative. */
  | Found<'clockWrong', 'warning', OfNode & { errorMs: number }>
  /** The node started from an older copy of its disk. `rebuilding` counts its replicas that do not vote again yet. */
  | Found<'olderDisk', 'warning', OfNode & { rebuilding: number }>
  /** The manager and this client disagree on whether the node is alive. */
  | Found<'aliveButSilent', 'warning', OfNode>
  | Found<'deadButAnswering', 'warning', OfNode>;

export type RecoveryFinding =
  /** At least half of the replicas of these shards are on nodes that do not respond or have no usable replica. */
  | Found<'majorityLost', 'problem', { shards: readonly ShardId[]; silent: readonly NodeId[] }>
  /** A forced recovery found no replica of these shards. */
  | Found<'rangesLost', 'problem', { shards: readonly ShardId[] }>
  /** Shards that a forced recovery restarted get no further replicas until there are `replication` nodes. */
  | Found<'tooFewNodes', 'problem', { nodes: number; replication: number }>
  | Found<'locksHeld', 'warning', { untilMs: number }>;

export type ClusterFinding =
  | RecoveryFinding
  | DiskFinding
  /** The node is unhealthy according to its condition in the cluster map, or to the manager's failure detector. */
  | Found<
      'nodeUnwell',
      'problem',
      OfNode & { condition: NodeCondition; liveness: Liveness; lastHeardAgoMs: number | null; isBeingReplaced?: true }
    >
  | Found<'noLeader', 'problem', { shards: readonly ShardId[] }>
  /** The node responds, but `count` of its replicas do not count towards a majority. `reason` is that of the first. */
  | Found<'replicasExcluded', 'problem', OfNode & { count: number; reason: ReplicaReason }>
  /** The node leads `count` shards whose replicas differ. */
  | Found<'shardsDiffer', 'problem', OfNode & { count: number }>
  /** The manager keeps replicas away from a node. */
  | Found<'shareWithheld', 'warning', { text: string }>
  /** A problem that the manager reported as text. */
  | Found<'reported', 'problem', { text: string }>;

/** A replica and its node, which is undefined if it was not reported. */
export type Member = { readonly replicaId: ReplicaId; readonly node: NodeId | undefined };

type Leader = { readonly node: NodeId; readonly term: number };

/** A finding about one shard. `entries` is a replica's lag, or 0 if the lag is normal. */
export type ShardFinding =
  | Found<'noLeader', 'problem'>
  /** This violates Raft's election safety and must never happen. */
  | Found<'leadersOfOneTerm', 'problem', { leaders: readonly Leader[] }>
  /** Only the leader of the highest term can commit; the others have not yet learned of that term. */
  | Found<'olderLeaders', 'warning', { leaders: readonly Leader[] }>
  | Found<'noMajority', 'problem', { present: number; voters: number }>
  /** The replicas hold different data, although none is damaged. */
  | Found<'replicasDiffer', 'problem', Pick<ReplicaDifference, 'sides' | 'isDecided'>>
  | Found<'joint', 'notice', { coming: readonly Member[]; going: readonly Member[] }>
  | Found<'learner', 'notice', { member: Member }>
  | Found<'handOver', 'notice', { to: Member }>
  | Found<'nodeDown', 'warning', OfNode>
  | Found<'nodeSilent', 'warning', OfNode>
  | Found<'noReplica', 'warning', OfNode>
  | Found<'replicaDamaged', 'warning', OfNode & { damage: string | null }>
  /** The replica's state is damaged, but it leads anyway because no other replica can. */
  | Found<'stateDamaged', 'problem', OfNode & { damage: string }>
  | Found<'applyingLate', 'warning', OfNode & { entries: number }>
  | Found<'election', 'notice', OfNode & { term: number; leaderTerm: number }>
  | Found<'leaderUnknown', 'warning', OfNode>
  | Found<'sentSnapshot', 'notice', { member: Member }>
  | Found<'followerDeaf', 'warning', { member: Member; entries: number }>
  | Found<'followerBehind', 'warning', { member: Member; entries: number }>;
