/**
 * Salvages the leaderless replicas of a damaged engine. Those that are left out are restored from the other nodes.
 *
 * The replicas are copied in the layout that is stored with them. The node may have stopped before it made a split of
 * its map, and the upper half then has objects but no records of its own.
 */
import { type ClusterMap, leaderlessShards } from '../../../protocol/wire/index.js';
import {
  copyReadableShards,
  ReplicaRecords,
  type SalvageDeps,
  savedLayoutIn,
} from '../../../storage/state-machine/index.js';
import { decodeChildShards, LayoutArcs } from './shard-layout.js';

/** The engines and the damaged ranges are those of the leaderless key space. `map` is the node's saved map. */
export async function salvageReplicas(deps: Omit<SalvageDeps, 'shards'>, map: ClusterMap): Promise<void> {
  const layout = await savedLayoutIn(deps.sourceEngine, deps.damagedRanges);
  const mapShards = leaderlessShards(map);
  const storedShards = layout === undefined ? mapShards : new LayoutArcs(map, decodeChildShards(layout)).map.shards;
  const shards = storedShards.map(({ id, arcStart, arcEnd }) => ({
    shardId: id,
    arc: { start: arcStart, end: arcEnd },
  }));
  await copyReadableShards({ ...deps, shards });
  // A store without these records takes the layout of the map when it is opened.
  if (storedShards.length !== mapShards.length)
    await new ReplicaRecords(deps.targetEngine).saveFirstEpoch(map.epoch, layout);
}
