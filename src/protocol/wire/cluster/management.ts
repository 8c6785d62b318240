/**
 * The allocation manager's JSON responses on `managerSubject`, to which only the leader of the system shard subscribes.
 * manager-requests.ts has the requests.
 */
import type { NodeId, ShardId } from '../../../base/index.js';
import type { ErrorBody } from '../admin.js';
import type { MapBucket } from '../buckets/buckets.js';
import type { UniqueCheckState } from '../buckets/unique.js';
import type { ClusterMap, ClusterSettings, MapChange, NodeCondition } from './cluster-map.js';
import type { LoadView } from './loads.js';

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
  /** Absent if there is enough free space. */
  readonly diskRoom?: 'nearlyFull' | 'full';
  /** The free space above the node's reserve. Absent if it is unknown. */
  readonly diskSpareBytes?: number;
  /** The number of shards for which the node has leaderless data; absent: none. */
  readonly leaderlessCopies?: number;
  /** The number of shards that the node leads whose replicas have diverged; absent: none is known. */
  readonly differingShards?: number;
  /** Equal for the nodes that now run on one machine. From feature level 19. */
  readonly machineId?: string;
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
   * Set while the node is away: its entry of `ClusterView.problems`, and whether its replicas will be moved.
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
  /** The replication factor. */
  readonly replication: number;
  readonly level: LevelView;
  readonly load: LoadView;
  readonly placement: PlacementView;
};

export type ManagerAnswer =
  | { readonly view: ClusterView }
  | { readonly map: ClusterMap }
  | { readonly changes: readonly MapChange[] }
  | { readonly uniqueCheck: UniqueCheckState }
  /** `epoch` is that of the map in which the command has taken effect. */
  | { readonly done: true; readonly epoch: number; readonly warning?: string }
  /** The response to a bucket command has the bucket as it is now, or as it was before its removal. */
  | { readonly done: true; readonly epoch: number; readonly bucket: MapBucket }
  | { readonly error: ErrorBody };
