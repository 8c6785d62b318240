/** Applies changes to the cluster map and checks its invariants. Pure. */
import { assert, systemShardId } from '../../base/index.js';
import {
  allShards,
  type ClusterMap,
  type MapBucket,
  type MapChange,
  type MapShard,
  removedBucketsOf,
  splitsLeaderless,
  withBranch,
  withoutMarks,
} from '../../protocol/wire/index.js';
import { lineageAfter } from './identities.js';

const byId = (a: { readonly id: string }, b: { readonly id: string }): number => (a.id < b.id ? -1 : 1);

/** Returns the map after the change, whose epoch must be the next one. */
export function applyChange(map: ClusterMap, change: MapChange): ClusterMap {
  assert(change.epoch === map.epoch + 1, () => `change ${change.epoch} does not follow map ${map.epoch}`);
  const changed = new Map((change.shards ?? []).map((shard) => [shard.id, shard]));
  const shardAfter = (shard: MapShard): MapShard => changed.get(shard.id) ?? shard;
  const gone = new Set([...(change.removedNodes ?? []), ...(change.nodes ?? []).map(({ id }) => id)]);
  const kept = map.nodes.filter(({ id }) => !gone.has(id));
  const added = change.nodes ?? [];
  const lineage = lineageAfter(map.lineage, change);
  const splitsLate = splitsLeaderless(change) && !splitsLeaderless(map) && map.shards.some(({ split }) => split);
  const next: ClusterMap = withoutMarks({
    ...map,
    ...(change.level === undefined ? {} : { level: change.level }),
    ...(splitsLate ? { lateSplitEpoch: change.epoch } : {}),
    ...(lineage === undefined ? {} : { lineage }),
    ...(change.leadership === undefined ? {} : { leadership: change.leadership }),
    ...(change.recovery === undefined ? {} : { recovery: change.recovery }),
    ...(change.branchMark === undefined
      ? {}
      : { branches: withBranch(map.branches, [change.epoch, change.branchMark]) }),
    epoch: change.epoch,
    replication: change.settings?.replication ?? map.replication,
    nodes: added.length === 0 ? kept : [...kept, ...added].sort(byId),
    system: changed.get(systemShardId) ?? map.system,
    shards: changed.size === 0 ? map.shards : withHalves(map.shards.map(shardAfter), change.shards ?? []),
    settings: change.settings ?? map.settings,
    buckets: bucketsAfter(map.buckets, change.buckets ?? []),
  });
  checkMap(next);
  return next;
}

/** Adds the new shards that splits created, keeping the list in ring order. */
function withHalves(shards: readonly MapShard[], changed: readonly MapShard[]): readonly MapShard[] {
  const known = new Set(shards.map(({ id }) => id));
  const halves = changed.filter(({ id, split }) => split !== undefined && !known.has(id));
  return halves.length === 0 ? shards : [...shards, ...halves].sort((a, b) => a.arcStart - b.arcStart);
}

function bucketsAfter(buckets: readonly MapBucket[], changed: readonly MapBucket[]): readonly MapBucket[] {
  if (changed.length === 0) return buckets;
  const ids = new Set(changed.map(({ id }) => id));
  return [...buckets.filter(({ id }) => !ids.has(id)), ...changed].sort((a, b) => a.id - b.id);
}

/** Asserts the invariants of a cluster map. */
export function checkMap(map: ClusterMap): void {
  const nodes = new Set(map.nodes.map(({ id }) => id));
  assert(nodes.size === map.nodes.length, 'a node is in the map twice');
  checkBuckets(map);
  checkHalves(map);
  for (const { id, replicas, leaving } of allShards(map)) {
    const homes = replicas.map(({ nodeId }) => nodeId);
    assert(homes.length > 0, () => `shard ${id} has no replica`);
    assert(
      new Set([...homes, ...leaving]).size === homes.length + leaving.length,
      () => `shard ${id} has two replicas on one node`,
    );
    for (const home of [...homes, ...leaving])
      assert(nodes.has(home), () => `shard ${id} is on ${home}, which is not in the map`);
  }
}

function checkHalves({ shards }: ClusterMap): void {
  for (const [at, { id, split, arcStart, arcEnd }] of shards.entries()) {
    if (split === undefined) continue;
    assert(id <= shards.length && split.from < id, () => `shard ${id} has an invalid id for a child of a split`);
    assert(
      arcStart < arcEnd && shards[at - 1]?.arcEnd === arcStart,
      () => `shard ${id} does not begin where another one ends`,
    );
  }
}

function checkBuckets(map: ClusterMap): void {
  const { buckets } = map;
  const removed = removedBucketsOf(map);
  const live = buckets.filter(({ isRemoved }) => !isRemoved);
  assert(new Set(buckets.map(({ id }) => id)).size === buckets.length, 'a bucket id is in the map twice');
  assert(new Set(live.map(({ name }) => name)).size === live.length, 'two buckets have one name');
  for (const { name, mode, merging } of buckets) {
    assert(
      (mode === 'leaderless') === (merging !== undefined),
      () => `bucket ${name} has a mode that contradicts its merge settings`,
    );
  }
  for (const { id } of live) assert(!removed.has(id), () => `bucket ${id} is both removed and live`);
}
