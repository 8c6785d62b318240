/**
 * Reconciles leaders that were chosen by load with the even spreading of leaders by count. Pure.
 *
 * If a shard's leader was chosen by load, `evenLeader` names the node that would lead it otherwise, and the even
 * spreading counts the shard there. Otherwise the spreading would move the leadership back, or give the relieved node
 * another shard in its place.
 */
import type { NodeId } from '../../../base/index.js';
import type { ClusterMap, MapShard } from '../../../protocol/wire/index.js';
import { replicaNodesOf, shardsWithNewLeaders, upNodesOf } from '../placement/planning.js';

export const leaderOf = (shard: MapShard): NodeId => replicaNodesOf(shard)[0] as NodeId;

export const balancesByLoad = (map: ClusterMap): boolean =>
  map.settings.leadersByLoad !== false && map.leadership?.mode !== 'packed';

export function withLeader({ evenLeader: _, ...shard }: MapShard, leader: NodeId, evenLeader = leader): MapShard {
  const replicas = [{ nodeId: leader }, ...shard.replicas.filter(({ nodeId }) => nodeId !== leader)];
  return { ...shard, replicas, ...(evenLeader === leader ? {} : { evenLeader }) };
}

/** Falls back to the current leader, since the replica named in `evenLeader` may have moved away. */
const evenLeaderOf = (shard: MapShard): NodeId =>
  replicaNodesOf(shard).find((node) => node === shard.evenLeader) ?? leaderOf(shard);

export const withLoadChosenLeader = (shard: MapShard, leader: NodeId): MapShard =>
  withLeader(shard, leader, evenLeaderOf(shard));

/**
 * The replicas that the settings allow to lead: those that `shardsWithNewLeaders` would keep as leader if this were the only
 * shard.
 */
export function possibleLeaders(map: ClusterMap, shard: MapShard): readonly NodeId[] {
  const replicaNodes = replicaNodesOf(shard);
  const nodes = upNodesOf(map).filter(({ id }) => replicaNodes.includes(id));
  return nodes
    .map(({ id }) => id)
    .filter((id) => shardsWithNewLeaders({ ...map, nodes, shards: [withLeader(shard, id)] }).length === 0);
}

/** Like `shardsWithNewLeaders`, but leaders that were chosen by load stay as long as the settings allow them. */
export function spreadLeadersKeepingLoadChoices(map: ClusterMap): readonly MapShard[] {
  const evenShards = map.shards.map((shard) => withLeader(shard, evenLeaderOf(shard)));
  const spreadLeaders = new Map(
    shardsWithNewLeaders({ ...map, shards: evenShards }).map((shard) => [shard.id, leaderOf(shard)]),
  );
  return map.shards.flatMap((shard) => {
    const leader = leaderOf(shard);
    const evenLeader = spreadLeaders.get(shard.id) ?? evenLeaderOf(shard);
    const keepsLeader =
      evenLeaderOf(shard) !== leader && balancesByLoad(map) && possibleLeaders(map, shard).includes(leader);
    const desiredShard = withLeader(shard, keepsLeader ? leader : evenLeader, evenLeader);
    return leaderOf(desiredShard) === leader && desiredShard.evenLeader === shard.evenLeader ? [] : [desiredShard];
  });
}
