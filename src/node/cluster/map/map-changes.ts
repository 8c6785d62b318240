/** Applies changes to the cluster map and checks its invariants. Pure. */
import { assert, systemShardId } from '../../../base/index.js';
import {
  allShards,
  type ClusterMap,
  compactRemovedBuckets,
  type MapBucket,
  type MapChange,
  type MapShard,
  removedBucketsOf,
  supportsLeaderlessSplits,
  withBranch,
} from '../../../protocol/wire/index.js';
import { lineageAfter } from './identities.js';

const byId = (a: { readonly id: string }, b: { readonly id: string }): number => (a.id < b.id ? -1 : 1);

/** Returns the map after the change, whose epoch must be the next one. */
export function applyChange(map: ClusterMap, change: MapChange): ClusterMap {
  assert(change.epoch === map.epoch + 1, () => `change ${change.epoch} does not follow map ${map.epoch}`);
  const changedShards = new Map((change.shards ?? []).map((shard) => [shard.id, shard]));
  const shardAfter = (shard: MapShard): MapShard => changedShards.get(shard.id) ?? shard;
  const replacedNodeIds = new Set([...(change.removedNodes ?? []), ...(change.nodes ?? []).map(({ id }) => id)]);
  const keptNodes = map.nodes.filter(({ id }) => !replacedNodeIds.has(id));
  const addedNodes = change.nodes ?? [];
  const lineage = lineageAfter(map.lineage, change);
  const isLateSplit =
    supportsLeaderlessSplits(change) && !supportsLeaderlessSplits(map) && map.shards.some(({ split }) => split);
  const nextMap: ClusterMap = compactRemovedBuckets({
    ...map,
    ...(change.level === undefined ? {} : { level: change.level }),
    ...(isLateSplit ? { lateSplitEpoch: change.epoch } : {}),
    ...(lineage === undefined ? {} : { lineage }),
    ...(change.leadership === undefined ? {} : { leadership: change.leadership }),
    ...(change.recovery === undefined ? {} : { recovery: change.recovery }),
    ...(change.branchMark === undefined
      ? {}
      : { branches: withBranch(map.branches, [change.epoch, change.branchMark]) }),
    epoch: change.epoch,
    replication: change.settings?.replication ?? map.replication,
    nodes: addedNodes.length === 0 ? keptNodes : [...keptNodes, ...addedNodes].sort(byId),
    system: changedShards.get(systemShardId) ?? map.system,
    shards: changedShards.size === 0 ? map.shards : withChildShards(map.shards.map(shardAfter), change.shards ?? []),
    settings: change.settings ?? map.settings,
    buckets: bucketsAfter(map.buckets, change.buckets ?? []),
  });
  assertMapInvariants(nextMap);
  return nextMap;
}

/** Adds the new shards that splits created, keeping the list in ring order. */
function withChildShards(shards: readonly MapShard[], changedShards: readonly MapShard[]): readonly MapShard[] {
  const existingIds = new Set(shards.map(({ id }) => id));
  const childShards = changedShards.filter(({ id, split }) => split !== undefined && !existingIds.has(id));
  return childShards.length === 0 ? shards : [...shards, ...childShards].sort((a, b) => a.arcStart - b.arcStart);
}

function bucketsAfter(buckets: readonly MapBucket[], changedBuckets: readonly MapBucket[]): readonly MapBucket[] {
  if (changedBuckets.length === 0) return buckets;
  const ids = new Set(changedBuckets.map(({ id }) => id));
  return [...buckets.filter(({ id }) => !ids.has(id)), ...changedBuckets].sort((a, b) => a.id - b.id);
}

/** Asserts the invariants of a cluster map. */
export function assertMapInvariants(map: ClusterMap): void {
  const nodes = new Set(map.nodes.map(({ id }) => id));
  assert(nodes.size === map.nodes.length, 'a node is in the map twice');
  assertBucketInvariants(map);
  assertChildShardInvariants(map);
  for (const { id, replicas, leaving } of allShards(map)) {
    const replicaNodes = replicas.map(({ nodeId }) => nodeId);
    assert(replicaNodes.length > 0, () => `shard ${id} has no replica`);
    assert(
      new Set([...replicaNodes, ...leaving]).size === replicaNodes.length + leaving.length,
      () => `shard ${id} has two replicas on one node`,
    );
    for (const replicaNode of [...replicaNodes, ...leaving])
      assert(nodes.has(replicaNode), () => `shard ${id} is on ${replicaNode}, which is not in the map`);
  }
}

function assertChildShardInvariants({ shards }: ClusterMap): void {
  for (const [index, { id, split, arcStart, arcEnd }] of shards.entries()) {
    if (split === undefined) continue;
    assert(id <= shards.length && split.from < id, () => `shard ${id} has an invalid id for a child of a split`);
    assert(
      arcStart < arcEnd && shards[index - 1]?.arcEnd === arcStart,
      () => `shard ${id} does not begin where another one ends`,
    );
  }
}

function assertBucketInvariants(map: ClusterMap): void {
  const { buckets } = map;
  const removedIds = removedBucketsOf(map);
  const liveBuckets = buckets.filter(({ isRemoved }) => !isRemoved);
  assert(new Set(buckets.map(({ id }) => id)).size === buckets.length, 'a bucket id is in the map twice');
  assert(new Set(liveBuckets.map(({ name }) => name)).size === liveBuckets.length, 'two buckets have one name');
  for (const { name, mode, merging } of buckets) {
    assert(
      (mode === 'leaderless') === (merging !== undefined),
      () => `bucket ${name} has a mode that contradicts its merge settings`,
    );
  }
  for (const { id } of liveBuckets) assert(!removedIds.has(id), () => `bucket ${id} is both removed and live`);
}
