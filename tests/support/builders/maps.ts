/** Cluster maps for tests. The defaults describe a small healthy cluster. */
import {
  type BucketId,
  type NodeId,
  newestFeatureLevel,
  seededRandom,
  systemShardId,
} from '../../../src/base/index.js';
import { generateIdentities } from '../../../src/node/cluster/map/identities.js';
import {
  type ClusterMap,
  type ClusterSettings,
  type MapBucket,
  type MapNode,
  type MapShard,
  normalizeBucket,
  type RaftTimings,
} from '../../../src/protocol/wire/index.js';

export const defaultClusterSettings: ClusterSettings = {
  downAfterMs: 60_000,
  maxMoves: 4,
  snapshotBytesPerSecond: 33_554_432,
  leaderZones: [],
  rebalance: true,
};

export const defaultRaftTimings: RaftTimings = {
  electionTimeoutMs: 1000,
  heartbeatIntervalMs: 50,
  voteHoldMs: 150,
  leaseMs: 110,
};

export const aBucket = (fields: Partial<MapBucket> = {}): MapBucket =>
  normalizeBucket({ id: 1 as BucketId, name: 'default', ...fields });

export const aMapNode = (id: NodeId, fields: Partial<MapNode> = {}): MapNode => ({
  id,
  zone: 'z',
  weight: 1,
  condition: 'up',
  ...fields,
});

export const aMapShard = (
  arc: Pick<MapShard, 'id' | 'arcStart' | 'arcEnd'>,
  replicas: readonly NodeId[],
  fields: Partial<MapShard> = {},
): MapShard => ({ ...arc, replicas: replicas.map((nodeId) => ({ nodeId })), leaving: [], epoch: 1, ...fields });

/** The system shard is on the first `replication` nodes. */
export function aClusterMap(
  nodes: readonly NodeId[],
  shards: readonly MapShard[],
  fields: Partial<ClusterMap> = {},
): ClusterMap {
  const replication = fields.replication ?? Math.min(3, nodes.length);
  return {
    cluster: 'test',
    epoch: 1,
    level: newestFeatureLevel,
    replication,
    raft: defaultRaftTimings,
    system: aMapShard({ id: systemShardId, arcStart: 0, arcEnd: 0 }, nodes.slice(0, replication)),
    nodes: nodes.map((id) => aMapNode(id)),
    shards,
    buckets: [aBucket()],
    settings: defaultClusterSettings,
    ...fields,
  };
}

/** The map of an unmanaged cluster: bootstrapped, but without the system shard. */
export const withoutSystem = (map: ClusterMap): ClusterMap => ({
  ...map,
  epoch: 1,
  system: { ...map.system, replicas: [] },
});

/** The map with the identities that a manager would have given it. */
export function withIdentities(map: ClusterMap, seed = 1): ClusterMap {
  const identities = generateIdentities(map, seededRandom(seed));
  return identities === undefined ? map : { ...map, lineage: { ...identities, removed: [] } };
}
