/** Forced recovery after the loss of a majority (docs/architecture.md, "Forced recovery"): what the map records of it, and what nodes are asked. */
import type { BucketId, IdRange, NodeId, ReplicaId, ShardId } from '../base/index.js';
import type { Configuration } from '../raft/index.js';
import type { ClusterMap } from './cluster-map.js';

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
};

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

/** A key that a transaction over several shards has locked. */
export type PreparedKey = {
  /** Hexadecimal. */
  readonly attempt: string;
  readonly bucketId: BucketId;
  /** Base64. */
  readonly key: string;
};

export type SurveyedReplica = {
  readonly shardId: ShardId;
  readonly replicaId: ReplicaId;
  readonly term: number;
  /** Of the last durable entry; 0: the replica is empty. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The time stamp of its last write; 0: it has none. */
  readonly lastWriteMs: number;
  readonly revision: number;
  /** Beyond the end of the shard's arc in the map where the replica has not applied a split. */
  readonly arcEnd: number;
  readonly configuration: Configuration;
  readonly isDamaged: boolean;
  /** The greatest shard id that a split in its unapplied entries names; 0: none. */
  readonly splitsInto: number;
  /** The greatest id of a bucket that its node has keys of, or that its unapplied entries write to. */
  readonly lastBucketId: number;
  readonly droppedBuckets: readonly IdRange[];
  /** The first ones; `preparedCount` has the number of all. */
  readonly prepared: readonly PreparedKey[];
  readonly preparedCount: number;
};

export type RecoveryRequest = { readonly op: 'recovery' } & (
  | { readonly step: 'map' }
  /** The replicas from this shard id on, as many as fit a message. With `attempt`, the node must be frozen for it. */
  | { readonly step: 'replicas'; readonly from: number; readonly attempt?: string }
  /** Stops all replicas of the node until it restarts, which it does by itself unless `commit` follows in time. */
  | { readonly step: 'freeze'; readonly attempt: string; readonly generation: number }
  /** The node saves the map and restarts with it. */
  | { readonly step: 'commit'; readonly attempt: string; readonly incarnation: number; readonly map: ClusterMap }
);

export type RecoveryAnswer =
  /** The newest map that the node has, in its own copy or in its replica of the system shard. */
  | { readonly newestMap: ClusterMap; readonly incarnation: number }
  | { readonly replicas: readonly SurveyedReplica[]; readonly more: boolean; readonly incarnation: number }
  | { readonly done: true };
