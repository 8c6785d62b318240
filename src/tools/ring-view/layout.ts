/** Which node holds which range of the ring, in a running cluster or according to a configuration. */
import { highest, type NodeId } from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { equalArcs, type PlacedShard, type PlacementNode, placeShards } from '../../protocol/ring/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';

export type RingLayout = {
  readonly cluster: string;
  readonly source: 'cluster' | 'configuration';
  readonly replication: number;
  readonly nodes: readonly PlacementNode[];
  readonly shards: readonly PlacedShard[];
  /** By shard, the nodes that may still hold a replica that is moving away. Shards without such nodes are omitted. */
  readonly leaving: ReadonlyMap<number, readonly NodeId[]>;
  /** The nodes of the system shard, which stores the cluster map. Undefined if they are not known. */
  readonly system: readonly NodeId[] | undefined;
};

export function layoutOfMap({ cluster, nodes, shards, system }: ClusterMap): RingLayout {
  return {
    leaving: new Map(shards.filter(({ leaving }) => leaving.length > 0).map(({ id, leaving }) => [id, leaving])),
    system: system.replicas.map(({ nodeId }) => nodeId),
    cluster,
    source: 'cluster',
    replication: highest(
      shards.map(({ replicas }) => replicas.length),
      0,
    ),
    nodes,
    shards: shards.map(({ id, arcStart, arcEnd, replicas }) => ({
      shardId: id,
      start: arcStart,
      end: arcEnd,
      replicas: replicas.map(({ nodeId }) => nodeId),
    })),
  };
}

/** The layout that a new cluster starts with. Call `initHash` first. */
export function layoutOfConfig({ cluster, nodes, shards, replication }: ClusterConfig): RingLayout {
  const arcs = equalArcs(shards);
  const { replicas } = placeShards(arcs, nodes, replication);
  return {
    leaving: new Map(),
    system: undefined,
    cluster,
    source: 'configuration',
    replication,
    nodes,
    shards: arcs.map((arc, index) => ({ ...arc, replicas: replicas[index] as readonly NodeId[] })),
  };
}
