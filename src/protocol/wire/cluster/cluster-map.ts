/**
 * The cluster map as it is sent to nodes and clients. It is JSON, because it is sent rarely and operators read it. The
 * system shard stores it, and every node and client has a copy. Of two copies from the same history, the one with the
 * higher epoch is authoritative.
 */
import { firstFeatureLevel, type IdRange, type NodeId, type ReplicaId, type ShardId } from '../../../base/index.js';
import type { MapBucket } from '../buckets/buckets.js';
import type { MapLineage } from './lineage.js';

/**
 * `up`: the node receives replicas. `draining`: its replicas are being moved away. `drained`: it holds none and
 * receives none. `down`: it was unreachable for `downAfterMs`, and other nodes take over its replicas; it becomes `up`
 * when it returns.
 */
export type NodeCondition = 'up' | 'draining' | 'drained' | 'down';

/** Whether the node was told to give up its replicas. It stays so until it is recommissioned or removed. */
export const isDrainingOrDrained = (condition: NodeCondition | undefined): condition is 'draining' | 'drained' =>
  condition === 'draining' || condition === 'drained';

export type MapNode = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  readonly condition: NodeCondition;
  /** The machine that the node shares with other nodes; absent: it has its own machine. */
  readonly host?: string;
  /** @internal The manager has derived `host` from the machines that the nodes report, and keeps it current. */
  readonly isHostDetected?: true;
  /**
   * The data centre of the node's zone; absent: the cluster has only one. Regions take effect once every node names
   * one.
   */
  readonly region?: string;
};
export type MapReplica = { readonly nodeId: NodeId };
export type MapShard = {
  readonly id: ShardId;
  /** The first position of the shard's arc on the ring [0, 2^32). */
  readonly arcStart: number;
  /** The exclusive end of the arc; 2^32 for the last arc. */
  readonly arcEnd: number;
  /** The desired placement of the replicas. The first is the preferred leader. */
  readonly replicas: readonly MapReplica[];
  /** Nodes that may still hold a replica until all of `replicas` are in place. Almost always empty. */
  readonly leaving: readonly NodeId[];
  /**
   * The number of replicas that are being added without replacing another, because `replication` was raised. Absent:
   * none.
   * @internal
   */
  readonly adding?: number;
  /**
   * The replicas from before a move, until they have handed off the shard's leaderless data. Leaderless quorums must
   * hold among them too.
   * @internal
   */
  readonly formerReplicas?: readonly NodeId[];
  /** @internal The epoch of the map in which the nodes of the shard's leaderless quorums last changed. */
  readonly movedEpoch?: number;
  /**
   * If the preferred leader was chosen by load, the node that would lead if leaders were balanced by count only.
   * @internal
   */
  readonly evenLeader?: NodeId;
  /** The epoch of the map in which this entry last changed. A change of `leadership` does not count. */
  readonly epoch: number;
  /**
   * The shard was split off as the upper half of shard `from`, in the map of `epoch`. Absent: it has existed since
   * bootstrap.
   * @internal
   */
  readonly split?: { readonly from: ShardId; readonly epoch: number };
  /** @internal The new shard has had no leader yet, so the log of the lower half may not contain the split. */
  readonly isSplitting?: true;
  /** @internal A forced recovery continued with only this replica. */
  readonly forced?: ForcedReplica;
  /** A forced recovery found no replica of the shard. Its keys are unavailable, and it is neither moved nor split. */
  readonly isLost?: true;
};

/** The number of the shard's replicas that are being added, moved or dropped. */
export const pendingMoveCount = ({ leaving, adding = 0 }: MapShard): number => leaving.length + adding;

/** Whether the shard's leader has yet to report its replicas in place. */
export const isMoving = (shard: MapShard): boolean => pendingMoveCount(shard) > 0;

export const leadersSettings = ['auto', 'packed', 'spread'] as const;
export type LeadersSetting = (typeof leadersSettings)[number];
export const receiversSettings = ['auto', 'all'] as const;

/** Where the manager has decided that the data shards are led. */
export type Leadership =
  | { readonly mode: 'packed'; readonly node: NodeId; readonly successor?: NodeId }
  /**
   * `setting`: `leaders` is `spread`. `replicas`: no healthy node has a replica of every shard. `zones`: no such node
   * is where `leaderZones` and `leaderRegions` want leaders.
   */
  | { readonly mode: 'spread'; readonly reason: 'setting' | 'replicas' | 'zones' }
  /** The leading node was saturated when the cluster served `operationsPerSecond`. */
  | { readonly mode: 'spread'; readonly reason: 'load'; readonly operationsPerSecond: number };

/** The settings that can change while the cluster runs. */
export type ClusterSettings = {
  /** A node that is unreachable for this long is replaced. */
  readonly downAfterMs: number;
  /** The maximum number of concurrent replica moves. */
  readonly maxMoves: number;
  /** The rate limit for the snapshots that one node sends. */
  readonly snapshotBytesPerSecond: number;
  /** The preferred zones for leaders, best first; empty: no preference. */
  readonly leaderZones: readonly string[];
  /** The preferred regions for leaders, which take precedence over zones. Absent: no preference. */
  readonly leaderRegions?: readonly string[];
  /** If false, replicas are still moved off departing nodes, but not to improve balance. */
  readonly rebalance: boolean;
  /**
   * The replication factor that was last requested; the map's `replication` follows it. Absent: unchanged since
   * bootstrap.
   */
  readonly replication?: number;
  /** If false, leaders are balanced by count only, not by load. Absent: true. */
  readonly leadersByLoad?: boolean;
  /** Pins the feature level, even if all nodes support a higher one. 0 or absent: the level rises automatically. */
  readonly level?: number;
  /** The widest shard is split repeatedly until the cluster has this many shards. */
  readonly minShards?: number;
  /** Whether shards that stay hot or large are split automatically. Absent: false. */
  readonly autoSplit?: boolean;
  /** Whether one node leads every data shard. `auto`: while it can carry the load. Absent: `spread`. */
  readonly leaders?: LeadersSetting;
  /** `all`: every node receives requests, even where one receiver is possible. Absent: `auto`. */
  readonly receivers?: (typeof receiversSettings)[number];
};

/**
 * Timings that must be equal on all nodes. Otherwise a leader lease could outlast the followers' promise not to vote.
 */
export type RaftTimings = {
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly voteHoldMs: number;
  readonly leaseMs: number;
};

/**
 * The maps from this epoch up to the next branch were made by the manager that chose this random mark
 * (`map-branches.ts`).
 */
export type MapBranch = readonly [firstEpoch: number, mark: number];

export type ClusterMap = {
  readonly cluster: string;
  /** 0: the map that the bootstrap nodes derive from their configuration, before the system shard stores it. */
  readonly epoch: number;
  /** The replication factor. */
  readonly replication: number;
  /** The active feature level, which is also the map's format. It never decreases. Absent in format 1. */
  readonly level?: number;
  readonly raft: RaftTimings;
  /** The shard that stores this map. It owns no part of the ring. */
  readonly system: MapShard;
  readonly nodes: readonly MapNode[];
  /** Sorted by arc. */
  readonly shards: readonly MapShard[];
  /** Sorted by id. In format 2 and lower it includes removed buckets, marked `isRemoved`. */
  readonly buckets: readonly MapBucket[];
  /** @internal The ids of removed buckets; absent: none. */
  readonly removedBuckets?: readonly IdRange[];
  /** @internal The identities of the cluster and its buckets. Absent in format 14 and lower, like `branches`. */
  readonly lineage?: MapLineage;
  /** @internal The cluster id, if the founding nodes agreed on it before the bootstrap. It becomes `lineage.cluster`. */
  readonly foundingId?: string;
  /** @internal When a cluster with a `foundingId` was bootstrapped, on its first manager's wall clock. */
  readonly foundedAtMs?: number;
  /** @internal The most recent branches of the map's history, oldest first. */
  readonly branches?: readonly MapBranch[];
  /**
   * The epoch from which leaderless buckets follow the splits that were made in maps of format 14 and lower. Absent: there were
   * none.
   * @internal
   */
  readonly lateSplitEpoch?: number;
  /** @internal Absent: the cluster was never recovered by force. */
  readonly recovery?: MapRecovery;
  /**
   * Only in a node's saved copy of the map: the generation of the forced recovery that excluded this node. The node
   * never starts with this data again.
   * @internal
   */
  readonly supersededBy?: number;
  /** @internal Absent: leaders have always been spread. */
  readonly leadership?: Leadership;
  readonly settings: ClusterSettings;
};

/** Every shard, the system shard first. */
export const allShards = (map: ClusterMap): readonly MapShard[] => [map.system, ...map.shards];

/** The active feature level. */
export const featureLevelOf = ({ level = firstFeatureLevel }: Pick<ClusterMap, 'level'>): number => level;

/** The latest forced recovery of a cluster. */
export type MapRecovery = {
  /** How many recoveries the cluster has had. */
  readonly generation: number;
  readonly atMs: number;
  /** The epoch of the map that the recovery started from. */
  readonly fromEpoch: number;
  /** The nodes that may rejoin the recovered cluster with their data. */
  readonly survivors: readonly NodeId[];
  /** The nodes that any recovery has removed. */
  readonly lost: readonly NodeId[];
  /** Force-recovered shards assign revisions above this one. */
  readonly revision: number;
  /**
   * The number of shards in the map that the recovery made. Splits into higher shard ids were lost with the old map.
   */
  readonly shardCount: number;
  /** No lock is granted before this wall-clock time. 0: the operator has lifted that restriction. */
  readonly locksHeldUntilMs: number;
};

/** The replica that a recovery made the sole voter of its shard. Every other replica with a lower term is discarded. */
export type ForcedReplica = {
  readonly nodeId: NodeId;
  readonly replicaId: ReplicaId;
  readonly term: number;
  /** The node is to create the replica, without data. Removed once the shard has had a leader. */
  readonly isEmpty?: true;
  /** The node is to create the replica from the remaining state of a replica that it had discarded. */
  readonly isFromState?: true;
};

/** A node that a forced recovery has frozen restarts this long after its last request. */
export const maxFrozenMs = 15_000;

export const generationOf = ({ recovery }: Pick<ClusterMap, 'recovery'>): number => recovery?.generation ?? 0;

export const areLocksSuspended = ({ recovery }: Pick<ClusterMap, 'recovery'>, wallMs: number): boolean =>
  recovery !== undefined && wallMs < recovery.locksHeldUntilMs;

export const locksSuspendedMessage =
  'no lock is granted or renewed after a forced recovery, for 24 hours or until `kvctl cluster recover --release-locks`';

/**
 * The sort key of recoveries. Two can have the same generation: if the only node that received the first one is lost
 * too, the other nodes start from the same map again. The second recovery has then removed more nodes.
 */
export type RecoveryRank = readonly [generation: number, lostNodes: number, atMs: number];

export const recoveryRankOf = ({ recovery }: Pick<ClusterMap, 'recovery'>): RecoveryRank =>
  recovery === undefined ? [0, 0, 0] : [recovery.generation, recovery.lost.length, recovery.atMs];

export const isLowerRecoveryRank = (rank: RecoveryRank, otherRank: RecoveryRank): boolean =>
  (rank[0] - otherRank[0] || rank[1] - otherRank[1] || rank[2] - otherRank[2]) < 0;

/** A map with the current leaders as the responding node knows them: `leaders[i]` leads `shards[i]`; null: unknown. */
export type ClusterMapAnswer = {
  readonly map: ClusterMap;
  readonly leaders: readonly (NodeId | null)[];
  /** @internal Nodes of another cluster with the same name answer clients too. */
  readonly hasStrays?: true;
};

/** Why the map changed. */
export type ChangeKind =
  | 'founded'
  | 'recovered'
  | 'nodeJoined'
  | 'nodeChanged'
  | 'nodeRemoved'
  | 'moveBegan'
  | 'moveDone'
  | 'moveCancelled'
  | 'splitBegan'
  | 'splitDone'
  | 'leadersSpread'
  | 'leadersPacked'
  | 'settingsChanged'
  | 'levelRaised'
  | 'bucketCreated'
  | 'bucketChanged'
  | 'bucketRemoved';

/**
 * The delta from one map to the next. Deltas are stored as the cluster's history and sent to every node. A change of
 * kind `founded` (bootstrap) starts from an empty map.
 */
export type MapChange = {
  /** The epoch of the resulting map. The previous map had `epoch - 1`. */
  readonly epoch: number;
  /** The time on the manager's wall clock. */
  readonly atMs: number;
  readonly kind: ChangeKind;
  /** A human-readable description. */
  readonly summary: string;
  readonly nodes?: readonly MapNode[];
  readonly removedNodes?: readonly NodeId[];
  /** The changed shards. The system shard has id 0. */
  readonly shards?: readonly MapShard[];
  readonly settings?: ClusterSettings;
  readonly leadership?: Leadership;
  readonly level?: number;
  readonly buckets?: readonly MapBucket[];
  /** The identities of the cluster and of the buckets that had none. */
  readonly identities?: Omit<MapLineage, 'removed'>;
  /**
   * The change begins a new branch of the map's history, with this random mark (`map-branches.ts`).
   */
  readonly branchMark?: number;
  readonly recovery?: MapRecovery;
  /** The idempotency key of the admin command that made the change. */
  readonly orderId?: string;
};
