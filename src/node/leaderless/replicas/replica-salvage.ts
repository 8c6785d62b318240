/**
 * Salvages the leaderless replicas of a damaged engine. Those that are left out are restored from the other nodes.
 *
 * The replicas are copied in the layout that is stored with them. The node may have stopped before it made a split of
 * its map, and the upper half then has objects but no records of its own.
 */
import { type ClusterMap, leaderlessShards } from '../../../protocol/wire/index.js';
import {
  copyReadable,
  ReplicaRecords,
  type SalvageParts,
  savedLayoutIn,
} from '../../../storage/state-machine/index.js';
import { Arcs, decodeHalves } from './shard-layout.js';

/** The engines and the damaged ranges are those of the leaderless key space. `map` is the node's saved map. */
export async function salvageReplicas(parts: Omit<SalvageParts, 'shards'>, map: ClusterMap): Promise<void> {
  const layout = await savedLayoutIn(parts.from, parts.damaged);
  const ofMap = leaderlessShards(map);
  const stored = layout === undefined ? ofMap : new Arcs(map, decodeHalves(layout)).map.shards;
  const shards = stored.map(({ id, arcStart, arcEnd }) => ({ shardId: id, arc: { start: arcStart, end: arcEnd } }));
  await copyReadable({ ...parts, shards });
  // A store without these records takes the layout of the map when it is opened.
  if (stored.length !== ofMap.length) await new ReplicaRecords(parts.to).noteFirstEpoch(map.epoch, layout);
}
