/**
 * Reconciles leaders that were chosen by load with the even spreading of leaders by count. Pure.
 *
 * If a shard's leader was chosen by load, `evenLeader` names the node that would lead it otherwise, and the even
 * spreading counts the shard there. Otherwise the spreading would move the leadership back, or give the relieved node
 * another shard in its place.
 */
import { type NodeId, supports } from '../../base/index.js';
import { type ClusterMap, levelOf, type MapShard } from '../../protocol/wire/index.js';
import { leadersToSpread, receivers, replicaNodesOf } from './planning.js';

export const leaderOf = (shard: MapShard): NodeId => replicaNodesOf(shard)[0] as NodeId;

export const followsLoad = (map: ClusterMap): boolean =>
  supports(levelOf(map), 'leadersByLoad') && map.settings.leadersByLoad !== false && map.leadership?.mode !== 'packed';

export function ledBy({ evenLeader: _, ...shard }: MapShard, leader: NodeId, evenLeader = leader): MapShard {
  const replicas = [{ nodeId: leader }, ...shard.replicas.filter(({ nodeId }) => nodeId !== leader)];
  return { ...shard, replicas, ...(evenLeader === leader ? {} : { evenLeader }) };
}

/** Falls back to the current leader, since the replica named in `evenLeader` may have moved away. */
const evenLeaderOf = (shard: MapShard): NodeId =>
  replicaNodesOf(shard).find((node) => node === shard.evenLeader) ?? leaderOf(shard);

export const ledByLoad = (shard: MapShard, leader: NodeId): MapShard => ledBy(shard, leader, evenLeaderOf(shard));

/**
 * The replicas that the settings allow to lead: those that `leadersToSpread` would keep as leader if this were the only
 * shard.
 */
export function possibleLeaders(map: ClusterMap, shard: MapShard): readonly NodeId[] {
  const homes = replicaNodesOf(shard);
  const nodes = receivers(map).filter(({ id }) => homes.includes(id));
  return nodes
    .map(({ id }) => id)
    .filter((id) => leadersToSpread({ ...map, nodes, shards: [ledBy(shard, id)] }).length === 0);
}

/** Like `leadersToSpread`, but leaders that were chosen by load stay as long as the settings allow them. */
export function leadersToSpreadBesideLoad(map: ClusterMap): readonly MapShard[] {
  const even = map.shards.map((shard) => ledBy(shard, evenLeaderOf(shard)));
  const spread = new Map(leadersToSpread({ ...map, shards: even }).map((shard) => [shard.id, leaderOf(shard)]));
  return map.shards.flatMap((shard) => {
    const leader = leaderOf(shard);
    const evenLeader = spread.get(shard.id) ?? evenLeaderOf(shard);
    const stays = evenLeaderOf(shard) !== leader && followsLoad(map) && possibleLeaders(map, shard).includes(leader);
    const wanted = ledBy(shard, stays ? leader : evenLeader, evenLeader);
    return leaderOf(wanted) === leader && wanted.evenLeader === shard.evenLeader ? [] : [wanted];
  });
}
