/**
 * Questions and orders to the allocation manager: JSON request and answer on `managerSubject`, where only the leader of
 * the system shard listens. Every order may be repeated: what is done already is answered as done. Orders about buckets
 * need an `orderId` for that.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ErrorBody } from './admin.js';
import type { BucketWish, MapBucket } from './buckets.js';
import type { ClusterMap, ClusterSettings, MapChange, NodeCondition } from './cluster-map.js';
import type { FinishedBackup } from './last-backup.js';
import type { LoadReport, LoadView } from './loads.js';

/** What the failure detector of the answering node says. `unknown`: never heard of. */
export type Liveness = 'alive' | 'suspect' | 'dead' | 'left' | 'unknown';

/** What a node tells the others about itself. */
export type NodeFacts = {
  readonly version: string;
  readonly zone: string;
  readonly weight: number;
  /** Replicas it holds, the system shard's included. */
  readonly groups: number;
  readonly leaders: number;
  /** null: not known. */
  readonly diskFreeBytes: number | null;
  readonly diskUsedBytes: number | null;
  /** Absent: there is room, or an older node, which does not tell. */
  readonly diskRoom?: 'nearlyFull' | 'full';
  /** Of shards' leaderless data; absent: none. */
  readonly leaderlessCopies?: number;
  /** Shards it leads whose replicas do not hold the same; absent: none is known. */
  readonly differingShards?: number;
  readonly mapEpoch: number;
  readonly startedAtMs: number;
};

export type NodeView = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  readonly condition: NodeCondition;
  readonly liveness: Liveness;
  /** null: never. */
  readonly lastHeardAgoMs: number | null;
  /** Replicas the map places there, the system shard's included. */
  readonly replicas: number;
  /** Replicas it is still to hand over to others. */
  readonly leaving: number;
  /** Shards it should lead. */
  readonly preferredLeaders: number;
  /** undefined: never heard of. */
  readonly facts?: NodeFacts;
};

/**
 * `waiting`: the new node has been asked to begin a replica. `copying`: the replica catches up. `swapping`: the group
 * changes its voters. `cleaning`: done, but for the data on the old node.
 */
export type MovePhase = 'waiting' | 'copying' | 'swapping' | 'cleaning';

export type MoveView = {
  readonly shardId: ShardId;
  /** Empty: a replica more than before. */
  readonly from: readonly NodeId[];
  /** Nodes that have no voting replica yet. */
  readonly to: readonly NodeId[];
  readonly phase: MovePhase;
  /** Since the move began; a new manager counts from its own beginning. */
  readonly ageMs: number;
  /** Log entries the new replica has, and should have; null until the shard's leader has told. */
  readonly progress: { readonly matchIndex: number; readonly lastIndex: number } | null;
};

/** The feature level, and why it is no greater. */
export type LevelView = {
  /** In force. */
  readonly current: number;
  /** The greatest that the manager speaks. */
  readonly highest: number;
  /** It stays at this level by order; null: nothing holds it. */
  readonly heldAt: number | null;
  /** Nodes that do not speak `highest`, with what they speak; null: the node does not answer. */
  readonly behind: readonly { readonly node: NodeId; readonly level: number | null }[];
};

export type ClusterView = {
  readonly epoch: number;
  readonly manager: NodeId;
  readonly nodes: readonly NodeView[];
  /** Under way now. */
  readonly moves: readonly MoveView[];
  /** Replicas that are still to be moved after those. */
  readonly waitingMoves: number;
  /** Shards with a replica on a node that is gone or going, and no move for it possible; why, for people. */
  readonly problems: readonly string[];
  readonly settings: ClusterSettings;
  /** Replicas a shard should have. Absent: the manager is of a version in which that cannot change. */
  readonly replication?: number;
  /** Absent: the manager is of the first release. */
  readonly level?: LevelView;
  /** Absent below feature level 13. */
  readonly load?: LoadView;
};

/** What the leader of a shard tells the manager, every second while the shard is not as the map wants it. */
export type ShardReport = {
  readonly shardId: ShardId;
  /** Of the map's entry of the shard that this is about. */
  readonly epoch: number;
  readonly term: number;
  readonly phase: 'waiting' | 'copying' | 'swapping' | 'settled';
  /** Nodes that should have a voting replica and have none. */
  readonly missing: readonly NodeId[];
  /** Of the new replica; 0 while there is none. */
  readonly matchIndex: number;
  readonly lastIndex: number;
};

export type ManagerRequest =
  /** From nodes only. */
  | { readonly op: 'report'; readonly node: string; readonly shards: readonly ShardReport[] }
  /** From nodes only, from feature level 13 on. */
  | ({ readonly op: 'load'; readonly node: string } & LoadReport)
  /** From feature level 15 on. It does not change the map. */
  | ({ readonly op: 'recordBackup' } & FinishedBackup)
  | { readonly op: 'view' }
  /** Ends the time after a forced recovery in which no lock is granted. */
  | { readonly op: 'releaseLocks' }
  | { readonly op: 'map' }
  /** Newest first; `before`: only changes of lesser epochs. */
  | { readonly op: 'history'; readonly limit: number; readonly before?: number }
  /** A node that is not in the map asks to be taken in; one that is, is answered with the map. */
  | {
      readonly op: 'join';
      readonly node: {
        readonly id: string;
        readonly zone: string;
        readonly weight: number;
        readonly host?: string;
        readonly region?: string;
        /** The greatest feature level that it speaks; absent: the first. */
        readonly level?: number;
      };
    }
  /** BAD_REQUEST when too few nodes would be left for the replicas. */
  | { readonly op: 'drain'; readonly node: string }
  /** A drained or draining node is `up` again. */
  | { readonly op: 'recommission'; readonly node: string }
  /**
   * Takes a node that holds nothing out of the map for good; a node that holds something is drained first, and removed
   * by a later request (BUSY until then). `force`: it will not come back, do not wait for `downAfterMs`.
   */
  | { readonly op: 'decommission'; readonly node: string; readonly force?: boolean }
  /** An empty `host` or `region` takes the node's away. */
  | {
      readonly op: 'setNode';
      readonly node: string;
      readonly zone?: string;
      readonly weight?: number;
      readonly host?: string;
      readonly region?: string;
    }
  | { readonly op: 'move'; readonly shard: number; readonly from: string; readonly to: string }
  | { readonly op: 'cancelMove'; readonly shard: number }
  /** From feature level 13 on. `at`: the first position of the new half; asked again with the same one, it is done once. */
  | { readonly op: 'split'; readonly shard: number; readonly at: number }
  | { readonly op: 'settings'; readonly set: Partial<ClusterSettings> }
  /** CONFLICT when there is one of that name. What is not said is as usual. */
  | ({ readonly op: 'createBucket'; readonly name: string } & BucketWish)
  | ({ readonly op: 'configureBucket'; readonly name: string } & BucketWish)
  /**
   * From feature level 10 on. CONFLICT when there is a bucket of the new name; with `replace` that one goes, with all it holds, in the same
   * moment.
   */
  | { readonly op: 'renameBucket'; readonly name: string; readonly to: string; readonly replace?: boolean }
  /** With all it holds, for good. */
  | { readonly op: 'removeBucket'; readonly name: string }
  /** From feature level 7 on. CONFLICT when the bucket has one of that name over something else. */
  | {
      readonly op: 'createIndex';
      readonly name: string;
      readonly index: string;
      readonly on: string;
      /** A value is to be that of one key: `setUnique` says when. */
      readonly unique?: boolean;
    }
  /** As in `BucketIndex`; `none`: several keys may have a value. */
  | {
      readonly op: 'setUnique';
      readonly name: string;
      readonly index: string;
      readonly unique: 'checking' | 'kept' | 'none';
    }
  | { readonly op: 'dropIndex'; readonly name: string; readonly index: string };

const bucketOrders = [
  'createBucket',
  'configureBucket',
  'renameBucket',
  'removeBucket',
  'createIndex',
  'setUnique',
  'dropIndex',
] as const;

export type BucketOrder = Extract<ManagerRequest, { readonly op: (typeof bucketOrders)[number] }>;

/** Such an order may have an `orderId` beside its fields. If the id is in the history of the map, the order gets its first response. */
export const takesOrderId = (op: string): boolean => bucketOrders.some((order) => order === op);

export type ManagerAnswer =
  | { readonly view: ClusterView }
  | { readonly map: ClusterMap }
  | { readonly changes: readonly MapChange[] }
  /** `epoch` of the map in which the order stands. */
  | { readonly done: true; readonly epoch: number }
  /** Of an order about a bucket: as it is now, or was before it was removed. */
  | { readonly done: true; readonly epoch: number; readonly bucket: MapBucket }
  | { readonly error: ErrorBody };
