/** Forced recovery after the loss of a majority (docs/architecture.md, "Forced recovery"): what nodes are asked, and what they answer. */
import type { BucketId, IdRange, ReplicaId, ShardId } from '../../base/index.js';
import type { Configuration } from '../../raft/index.js';
import type { ClusterMap } from './cluster-map.js';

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
  /** `noReplica`: the node has given the replica up, and has only its state. That can be the source of a shard, and is no vote. */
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
