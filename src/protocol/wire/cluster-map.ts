/**
 * The cluster map as nodes hand it to each other and to clients (JSON: rare, and people read it). The system shard keeps
 * it; every node and client has a copy, and of two copies of one history the one of the greater epoch is right.
 */
import { firstFeatureLevel, type IdRange, type NodeId, type ReplicaId, type ShardId } from '../../base/index.js';
import type { MapBucket } from './buckets.js';
import type { MapLineage } from './lineage.js';

/**
 * `up`: gets replicas. `draining`: its replicas are being moved away. `drained`: holds none, and gets none. `down`: it
 * was gone for `downAfterMs`, and others take over what it held; `up` again once it is back.
 */
export type NodeCondition = 'up' | 'draining' | 'drained' | 'down';

export type MapNode = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  readonly condition: NodeCondition;
  /** The machine that it shares with other nodes; absent: it has one of its own. */
  readonly host?: string;
  /** The data centre that its zone is in; absent: the cluster has one only. Regions count once every node names one. */
  readonly region?: string;
};
export type MapReplica = { readonly nodeId: NodeId };
export type MapShard = {
  readonly id: ShardId;
  /** First position of its arc of the ring [0, 2^32). */
  readonly arcStart: number;
  /** Past its last position; 2^32 for the last arc. */
  readonly arcEnd: number;
  /** Where its replicas should be; the first one should lead. */
  readonly replicas: readonly MapReplica[];
  /** Nodes that still may hold a replica, until those above are all in place. Nearly always empty. */
  readonly leaving: readonly NodeId[];
  /** So many of its replicas are on their way and take the place of none: `replication` has risen. Absent: none. */
  readonly adding?: number;
  /** The first replica was chosen by load, in place of this one; absent: it was not. From feature level 13 on. */
  readonly evenLeader?: NodeId;
  /** Epoch of the map in which this entry got its present form. */
  readonly epoch: number;
  /** It was the upper half of the shard `from`, up to the map before that of `epoch`. Absent: the cluster was founded with it. */
  readonly split?: { readonly from: ShardId; readonly epoch: number };
  /** It has had no leader yet: the log of the other half may not have the split. */
  readonly isSplitting?: true;
  /** A forced recovery went on with this replica alone. From feature level 15 on. */
  readonly forced?: ForcedReplica;
  /** A forced recovery found no replica of it. Its keys are unavailable, and it is neither moved nor split. */
  readonly isLost?: true;
};

/** Replicas of the shard that are on their way, or are to be dropped. */
export const movesOfShard = ({ leaving, adding = 0 }: MapShard): number => leaving.length + adding;

/** Whether the shard's leader has yet to report its replicas in place. */
export const isMoving = (shard: MapShard): boolean => movesOfShard(shard) > 0;

/** What can be changed while the cluster runs. */
export type ClusterSettings = {
  /** A node that is gone for so long is replaced. */
  readonly downAfterMs: number;
  /** Replicas that are moved at the same time. */
  readonly maxMoves: number;
  /** What one node sends of snapshots, at most. */
  readonly snapshotBytesPerSecond: number;
  /** Zones that leaders should be in, the most wanted first; empty: anywhere. */
  readonly leaderZones: readonly string[];
  /** The same of regions, which go before zones. Absent: anywhere. */
  readonly leaderRegions?: readonly string[];
  /** False: replicas leave nodes that go, but are not moved for the sake of balance. */
  readonly rebalance: boolean;
  /** As it was last ordered; the map's `replication` follows it. Absent: as the cluster was founded. */
  readonly replication?: number;
  /** False: leaders are spread by their number alone. Absent: true. */
  readonly leadersByLoad?: boolean;
  /** The feature level stays at this one, though all nodes speak greater ones. 0 or absent: it rises. */
  readonly level?: number;
  /** The widest shard is split until there are so many. */
  readonly minShards?: number;
  /** Shards that stay hot or large are split. Absent: none is. */
  readonly autoSplit?: boolean;
};

/** What all nodes must agree in, or leases would outlive the promises they rest on. */
export type RaftTimings = {
  readonly electionTimeoutMs: number;
  readonly heartbeatIntervalMs: number;
  readonly voteHoldMs: number;
  readonly leaseMs: number;
};

/** The maps from this epoch on, up to the next branch, were made by the manager that drew the mark (`map-branches.ts`). */
export type MapBranch = readonly [firstEpoch: number, mark: number];

export type ClusterMap = {
  readonly cluster: string;
  /** 0: as the founding nodes have it from their configuration, before the system shard keeps it. */
  readonly epoch: number;
  /** Replicas a shard should have. */
  readonly replication: number;
  /** The feature level in force; absent: the first. It never falls. */
  readonly level?: number;
  readonly raft: RaftTimings;
  /** The shard that keeps this map; it has no part of the ring. */
  readonly system: MapShard;
  readonly nodes: readonly MapNode[];
  /** In order of their arcs. */
  readonly shards: readonly MapShard[];
  /** In order of their ids; up to feature level 2 with the removed ones, which are marked. */
  readonly buckets: readonly MapBucket[];
  /** From feature level 3 on: ids of removed buckets; absent: none. */
  readonly removedBuckets?: readonly IdRange[];
  /** From feature level 15 on. */
  readonly lineage?: MapLineage;
  /** From feature level 15 on: the last ones, oldest first. */
  readonly branches?: readonly MapBranch[];
  /** Absent: the cluster was never recovered by force. */
  readonly recovery?: MapRecovery;
  /** Only in a node's saved copy: a recovery to this generation went on without the node, which never starts with this data again. */
  readonly supersededBy?: number;
  readonly settings: ClusterSettings;
};

/** The feature level in force. */
export const levelOf = ({ level = firstFeatureLevel }: Pick<ClusterMap, 'level'>): number => level;

/** The latest recovery of a cluster. */
export type MapRecovery = {
  /** How many recoveries the cluster has had. */
  readonly generation: number;
  readonly atMs: number;
  /** The epoch of the map that the recovery started from. */
  readonly fromEpoch: number;
  /** The nodes that may enter this generation with their data. */
  readonly survivors: readonly NodeId[];
  /** The nodes that any recovery has removed. */
  readonly lost: readonly NodeId[];
  /** Forced shards give revisions above this one. */
  readonly revision: number;
  /** The number of shards in the map that the recovery made. Splits into greater ids were lost with the old map. */
  readonly shardCount: number;
  /** No lock is granted before this wall time. 0: the operator has released them. */
  readonly locksHeldUntilMs: number;
};

/** The replica that a recovery made the sole voter of its shard. Every other replica with a smaller term is given up. */
export type ForcedReplica = {
  readonly nodeId: NodeId;
  readonly replicaId: ReplicaId;
  readonly term: number;
  /** The node is to create the replica, without data. Removed once the shard has had a leader. */
  readonly isEmpty?: true;
  /** The node is to create the replica from the state of one that it had given up. */
  readonly isFromState?: true;
};

/** A node that a forced recovery has frozen restarts this long after its last request. */
export const maxFrozenMs = 15_000;

export const generationOf = ({ recovery }: Pick<ClusterMap, 'recovery'>): number => recovery?.generation ?? 0;

export const areLocksHeld = ({ recovery }: Pick<ClusterMap, 'recovery'>, wallMs: number): boolean =>
  recovery !== undefined && wallMs < recovery.locksHeldUntilMs;

export const locksHeldWords =
  'no lock is granted or renewed after a forced recovery, for 24 hours or until `kvctl cluster recover --release-locks`';

/**
 * Orders recoveries. Two can have one generation: if the only node that got the first one is lost too, the others start from the same map again.
 * The second one has then removed more nodes.
 */
export type RecoveryRank = readonly [generation: number, lostNodes: number, atMs: number];

export const rankOf = ({ recovery }: Pick<ClusterMap, 'recovery'>): RecoveryRank =>
  recovery === undefined ? [0, 0, 0] : [recovery.generation, recovery.lost.length, recovery.atMs];

export const isLowerRank = (one: RecoveryRank, other: RecoveryRank): boolean =>
  (one[0] - other[0] || one[1] - other[1] || one[2] - other[2]) < 0;

/** Whether a later recovery of the same cluster has ended the history of `map`. */
export const isSuperseded = (map: ClusterMap, by: ClusterMap): boolean =>
  isLowerRank(rankOf(map), rankOf(by)) && (map.lineage === undefined || map.lineage.cluster === by.lineage?.cluster);

/** A map with what the answering node knows of leaders at the moment: `leaders[i]` leads `shards[i]`; null: unknown. */
export type ClusterMapAnswer = { readonly map: ClusterMap; readonly leaders: readonly (NodeId | null)[] };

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
  | 'settingsChanged'
  | 'levelRaised'
  | 'bucketCreated'
  | 'bucketChanged'
  | 'bucketRemoved';

/**
 * One step from a map to the next: what of it is new. Kept as the history of the cluster, and sent to every node. A
 * change of kind `founded` begins from an empty map.
 */
export type MapChange = {
  /** Of the map after it; the map before had `epoch - 1`. */
  readonly epoch: number;
  /** Wall clock of the manager. */
  readonly atMs: number;
  readonly kind: ChangeKind;
  /** For people. */
  readonly summary: string;
  readonly nodes?: readonly MapNode[];
  readonly removedNodes?: readonly NodeId[];
  /** The system shard among them has id 0. */
  readonly shards?: readonly MapShard[];
  readonly settings?: ClusterSettings;
  readonly level?: number;
  readonly buckets?: readonly MapBucket[];
  /** The cluster's identity, and those of the buckets that had none. From feature level 15 on. */
  readonly identities?: Omit<MapLineage, 'removed'>;
  /** The change begins a branch with this mark. From feature level 15 on. */
  readonly branchMark?: number;
  readonly recovery?: MapRecovery;
  /** Of the order that made the change. Stored and announced from feature level 15 on. */
  readonly orderId?: string;
};
