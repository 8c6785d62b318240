/**
 * Leaders that were chosen by load, beside those that are spread by number. Pure.
 *
 * A shard whose leader was chosen by load names in `evenLeader` the node that would lead it otherwise. The even spreading counts it there.
 * Else it would take the shard back, or give the node that was relieved another one in its place.
 */
import { type NodeId, supports } from '../../base/index.js';
import { type ClusterMap, levelOf, type MapShard } from '../../protocol/wire/index.js';
import { homesOf, leadersToSpread, receivers } from './planning.js';

export const leaderOf = (shard: MapShard): NodeId => homesOf(shard)[0] as NodeId;

export const followsLoad = (map: ClusterMap): boolean =>
  supports(levelOf(map), 'leadersByLoad') && map.settings.leadersByLoad !== false;

function ledBy({ evenLeader: _, ...shard }: MapShard, leader: NodeId, evenLeader = leader): MapShard {
  const replicas = [{ nodeId: leader }, ...shard.replicas.filter(({ nodeId }) => nodeId !== leader)];
  return { ...shard, replicas, ...(evenLeader === leader ? {} : { evenLeader }) };
}

/** The replica that it names may have moved away since. */
const evenLeaderOf = (shard: MapShard): NodeId =>
  homesOf(shard).find((node) => node === shard.evenLeader) ?? leaderOf(shard);

export const ledByLoad = (shard: MapShard, leader: NodeId): MapShard => ledBy(shard, leader, evenLeaderOf(shard));

/** The replicas that the settings let lead: those from which the even spreading would not take the shard, were it the only one. */
export function possibleLeaders(map: ClusterMap, shard: MapShard): readonly NodeId[] {
  const homes = homesOf(shard);
  const nodes = receivers(map).filter(({ id }) => homes.includes(id));
  return nodes
    .map(({ id }) => id)
    .filter((id) => leadersToSpread({ ...map, nodes, shards: [ledBy(shard, id)] }).length === 0);
}

/** As `leadersToSpread`, but leaders that were chosen by load stay, as long as the settings allow them. */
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
