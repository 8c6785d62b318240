/**
 * Queries and admin commands for the allocation manager: JSON requests and responses on `managerSubject`, to which only
 * the leader of the system shard subscribes. Every command is idempotent: if it was already done, it succeeds again.
 * Bucket commands need an `orderId` for that.
 */
import type { NodeId, ShardId } from '../../../base/index.js';
import type { ErrorBody } from '../admin.js';
import type { RequestedBucketSettings } from '../buckets/bucket-settings.js';
import type { MapBucket } from '../buckets/buckets.js';
import type { FinishedBackup } from '../status/last-backup.js';
import type { ClusterMap, ClusterSettings, MapChange, NodeCondition } from './cluster-map.js';
import type { LoadReport, LoadView } from './loads.js';

/**
 * A node's state according to the responding node's failure detector. `unknown`: nothing was ever received about it.
 */
export type Liveness = 'alive' | 'suspect' | 'dead' | 'left' | 'unknown';

/** What a node gossips about itself. */
export type NodeFacts = {
  readonly version: string;
  readonly zone: string;
  readonly weight: number;
  /** The number of replicas on the node, including the system shard's. */
  readonly groups: number;
  readonly leaders: number;
  /** null: unknown. */
  readonly diskFreeBytes: number | null;
  readonly diskUsedBytes: number | null;
  /** Absent if there is enough free space, and from older nodes. */
  readonly diskRoom?: 'nearlyFull' | 'full';
  /** The free space above the node's reserve. Older nodes neither send nor relay it. */
  readonly diskSpareBytes?: number;
  /** The number of shards for which the node has leaderless data; absent: none. */
  readonly leaderlessCopies?: number;
  /** The number of shards that the node leads whose replicas have diverged; absent: none is known. */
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
  /** null: nothing was ever received from the node. */
  readonly lastHeardAgoMs: number | null;
  /** The number of replicas that the map places on the node, including the system shard's. */
  readonly replicas: number;
  /** The number of replicas that the node has yet to hand over to other nodes. */
  readonly leaving: number;
  /** The number of shards whose preferred leader it is. */
  readonly preferredLeaders: number;
  /**
   * Set while the node is away: its entry of `ClusterView.problems`, and whether its replicas will be moved. Absent up to
   * release 0.3.
   */
  readonly absence?: { readonly problem: string; readonly willMove: boolean };
  /** Absent if nothing was ever received from the node. */
  readonly facts?: NodeFacts;
};

/**
 * The phases of a replica move. `waiting`: the new node was requested to start a replica. `copying`: the replica is
 * catching up. `swapping`: the group is changing its voters. `cleaning`: only the data on the old node remains to be
 * deleted.
 */
export type MovePhase = 'waiting' | 'copying' | 'swapping' | 'cleaning';

export type MoveView = {
  readonly shardId: ShardId;
  /** The nodes that give up their replica. Empty: the move adds a replica. */
  readonly from: readonly NodeId[];
  /** Nodes that have no voting replica yet. */
  readonly to: readonly NodeId[];
  readonly phase: MovePhase;
  /** The time since the move began, or since this manager took over if that is later. */
  readonly ageMs: number;
  /**
   * The last log index that the new replica has, and the one that it must reach; null until the shard's leader has
   * reported.
   */
  readonly progress: { readonly matchIndex: number; readonly lastIndex: number } | null;
  /** Why the move makes no progress. Absent unless it is stuck. */
  readonly stuck?: string;
};

/** What keeps the manager from placing replicas. */
export type PlacementView = {
  /** Stuck moves, and replicas that no node can take. `ClusterView.problems` includes them. */
  readonly problems: readonly string[];
  /** Nodes that do not get their share of replicas. */
  readonly warnings: readonly string[];
  /** The bytes that each node can receive, where known. With 0, it receives no replica. */
  readonly spareBytes: Readonly<Record<string, number>>;
  readonly meanShardBytes: number;
};

/** The progress of a rolling upgrade: the feature level, and what keeps it from rising. */
export type LevelView = {
  /** The active level. */
  readonly current: number;
  /** The highest level that the manager supports. */
  readonly highest: number;
  /** The level at which an operator has pinned the cluster; null: it is not pinned. */
  readonly heldAt: number | null;
  /** The nodes that do not support `highest`, with the level that each supports; null: the node does not respond. */
  readonly behind: readonly { readonly node: NodeId; readonly level: number | null }[];
};

export type ClusterView = {
  readonly epoch: number;
  readonly manager: NodeId;
  readonly nodes: readonly NodeView[];
  /** The moves in progress. */
  readonly moves: readonly MoveView[];
  /** The number of moves that are queued behind those. */
  readonly waitingMoves: number;
  /** Human-readable reasons why replicas on dead or departing nodes cannot be moved. */
  readonly problems: readonly string[];
  readonly settings: ClusterSettings;
  /** The replication factor. Absent if the manager is of a version that cannot change it. */
  readonly replication?: number;
  /** Absent if the manager is of the first release. */
  readonly level?: LevelView;
  /** Absent below feature level 13. */
  readonly load?: LoadView;
  /** Absent if the manager is of release 0.3 or older. */
  readonly placement?: PlacementView;
};

/**
 * The report that a shard's leader sends to the manager every second while the shard's membership differs from the map.
 */
export type ShardReport = {
  readonly shardId: ShardId;
  /** The epoch of the shard's map entry that the report refers to. */
  readonly epoch: number;
  readonly term: number;
  readonly phase: 'waiting' | 'copying' | 'swapping' | 'settled';
  /** Nodes that should have a voting replica and have none. */
  readonly missing: readonly NodeId[];
  /** The match index of the new replica; 0 while there is none. */
  readonly matchIndex: number;
  readonly lastIndex: number;
};

export type ManagerRequest =
  /** Sent only by nodes. */
  | { readonly op: 'report'; readonly node: string; readonly shards: readonly ShardReport[] }
  /** Sent only by nodes, from feature level 13. */
  | ({ readonly op: 'load'; readonly node: string } & LoadReport)
  /** Records a finished backup without changing the map. From feature level 15. */
  | ({ readonly op: 'recordBackup' } & FinishedBackup)
  | { readonly op: 'view' }
  /** Ends the period after a forced recovery in which no lock is granted. */
  | { readonly op: 'releaseLocks' }
  /**
   * Replaces these buckets, in one atomic change, with empty ones that have their names and settings and no indexes. Ids
   * of removed buckets are skipped, so a retry changes nothing. From feature level 15.
   */
  | { readonly op: 'renewBuckets'; readonly ids: readonly number[] }
  | { readonly op: 'map' }
  /** Returns map changes, newest first. With `before`, only those of lower epochs. */
  | { readonly op: 'history'; readonly limit: number; readonly before?: number }
  /** Adds a node to the map. A node that is already in the map gets the map as its response. */
  | {
      readonly op: 'join';
      readonly node: {
        readonly id: string;
        readonly zone: string;
        readonly weight: number;
        readonly host?: string;
        readonly region?: string;
        /** The highest feature level that the node supports; absent: the first level. */
        readonly level?: number;
      };
    }
  /** Fails with BAD_REQUEST if too few nodes would remain for the replicas. */
  | { readonly op: 'drain'; readonly node: string }
  /** Returns a drained or draining node to `up`. */
  | { readonly op: 'recommission'; readonly node: string }
  /**
   * Permanently removes an empty node from the map. A node that holds data is drained first, and a later request
   * removes it (BUSY until then). `force`: the node will not return, so the manager does not wait for `downAfterMs`.
   */
  | { readonly op: 'decommission'; readonly node: string; readonly force?: boolean }
  /** An empty `host` or `region` clears that attribute. */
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
  /**
   * Splits a shard; `at` is the first position of the new half. A repeat with the same `at` splits only once. From
   * feature level 13.
   */
  | { readonly op: 'split'; readonly shard: number; readonly at: number }
  | { readonly op: 'settings'; readonly set: Partial<ClusterSettings> }
  /**
   * Fails with CONFLICT if the name is taken. Omitted settings get their defaults. An ordered bucket that is to replace
   * another gets that one's `ringTag`.
   */
  | ({ readonly op: 'createBucket'; readonly name: string; readonly ringTag?: number } & RequestedBucketSettings)
  | ({ readonly op: 'configureBucket'; readonly name: string } & RequestedBucketSettings)
  /**
   * Fails with CONFLICT if the new name is taken. With `replace`, the bucket of that name and its data are removed in
   * the same atomic change. From feature level 10.
   */
  | { readonly op: 'renameBucket'; readonly name: string; readonly to: string; readonly replace?: boolean }
  /**
   * Replaces an ordered mirror with an empty one that has its settings, without its indexes. Changes nothing unless the
   * bucket of that name has this id and is still a mirror. From feature level 15.
   */
  | { readonly op: 'renewMirror'; readonly name: string; readonly id: number }
  /** Permanently removes the bucket and its data. */
  | { readonly op: 'removeBucket'; readonly name: string }
  /** Fails with CONFLICT if the bucket has an index of that name with another definition. From feature level 7. */
  | {
      readonly op: 'createIndex';
      readonly name: string;
      readonly index: string;
      readonly on: string;
      /** The index is to be unique. `setUnique` starts the enforcement. */
      readonly unique?: boolean;
    }
  /** Sets the state of `BucketIndex.unique`; `none` removes the constraint. */
  | {
      readonly op: 'setUnique';
      readonly name: string;
      readonly index: string;
      readonly unique: 'checking' | 'kept' | 'none';
    }
  | { readonly op: 'dropIndex'; readonly name: string; readonly index: string };

const bucketCommandOps = [
  'createBucket',
  'configureBucket',
  'renameBucket',
  'renewMirror',
  'removeBucket',
  'createIndex',
  'setUnique',
  'dropIndex',
] as const;

export type BucketAdminCommand = Extract<ManagerRequest, { readonly op: (typeof bucketCommandOps)[number] }>;

/**
 * Whether the command accepts an `orderId`, an idempotency key. If the map's history has that id, the manager repeats
 * its first response.
 */
export const acceptsOrderId = (op: string): boolean => bucketCommandOps.some((commandOp) => commandOp === op);

export type ManagerAnswer =
  | { readonly view: ClusterView }
  | { readonly map: ClusterMap }
  | { readonly changes: readonly MapChange[] }
  /** `epoch` is that of the map in which the command has taken effect. */
  | { readonly done: true; readonly epoch: number; readonly warning?: string }
  /** The response to a bucket command has the bucket as it is now, or as it was before its removal. */
  | { readonly done: true; readonly epoch: number; readonly bucket: MapBucket }
  | { readonly error: ErrorBody };
