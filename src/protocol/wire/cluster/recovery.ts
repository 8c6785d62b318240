/**
 * The responses to the admin operation `recovery`, which forces a recovery after the loss of a majority
 * (docs/internals/recovery.md, "Forced recovery").
 */
import type { BucketId, IdRange, ReplicaId, ShardId } from '../../../base/index.js';
import type { Configuration } from '../../../raft/index.js';
import type { ClusterMap } from './cluster-map.js';

/** A key that a cross-shard transaction has locked. */
export type PreparedKey = {
  /** The attempt id in hexadecimal. */
  readonly attempt: string;
  readonly bucketId: BucketId;
  /** The key in base64. */
  readonly key: string;
};

export type SurveyedReplica = {
  readonly shardId: ShardId;
  /**
   * `noReplica`: the node has discarded the replica and has only its state. That state can seed the shard, but does not
   * count as a vote.
   */
  readonly replicaId: ReplicaId;
  readonly term: number;
  /** The index of the last durable entry; 0: the replica is empty. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The timestamp of the replica's last write; 0: it has none. */
  readonly lastWriteMs: number;
  readonly revision: number;
  /** Greater than the end of the shard's arc in the map if the replica has not applied a split. */
  readonly arcEnd: number;
  readonly configuration: Configuration;
  readonly isDamaged: boolean;
  /** The highest shard id that a split in the replica's unapplied entries names; 0: none. */
  readonly splitsInto: number;
  /** The highest id of a bucket that the node has keys of, or that the replica's unapplied entries write to. */
  readonly lastBucketId: number;
  readonly droppedBuckets: readonly IdRange[];
  /** The first few locked keys; `preparedCount` is their total number. */
  readonly prepared: readonly PreparedKey[];
  readonly preparedCount: number;
};

export type RecoveryAnswer =
  /** The newest map that the node has, in its own copy or in its replica of the system shard. */
  | { readonly newestMap: ClusterMap; readonly incarnation: number }
  | { readonly replicas: readonly SurveyedReplica[]; readonly more: boolean; readonly incarnation: number }
  | { readonly done: true };
