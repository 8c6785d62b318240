/** Gives a simulated cluster the disks of one whose feature level is below any served level. */
import { foundingRecords } from '../../../../src/node/cluster/map/map-records.js';
import { encodeSavedMap } from '../../../../src/node/cluster/map/map-subscriber.js';
import { type ClusterMap, clusterIdOf, type MapChange } from '../../../../src/protocol/wire/index.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import type { SimNode } from '../../world/sim-node.js';
import type { ClusterScenario } from '../cluster-scenario.js';

/** The stored formats of the map that start differently. */
export const oldFormats = { 'without an id': 14, 'without scoped subjects': 15, 'with scoped subjects': 17 } as const;
export type OldFormat = (typeof oldFormats)[keyof typeof oldFormats];

/** Lower formats cannot describe packed leaders, and a node that waits must not be replaced meanwhile. */
export const oldDataManagement = { level: 18, leaders: 'spread', downAfterMs: 600_000 } as const;

/** The map without the fields that the format lacks. No setting holds its level. */
function inFormat(map: ClusterMap, format: OldFormat): ClusterMap {
  const { foundingId, foundedAtMs, lineage, branches, settings, shards, ...fields } = map;
  const { level: _level, ...otherSettings } = settings;
  return {
    ...fields,
    ...(format >= 15 && lineage && branches && { lineage, branches }),
    ...(format >= 16 && foundingId && foundedAtMs && { foundingId, foundedAtMs }),
    shards: shards.map(({ formerReplicas: _formerReplicas, movedEpoch: _movedEpoch, ...shard }) => shard),
    settings: otherSettings,
    level: format,
  };
}

export type OldDataOptions = {
  readonly cluster?: SimCluster;
  /** The nodes whose saved map is an earlier one, by id. */
  readonly staleMaps?: Readonly<Record<string, ClusterMap>>;
};

/**
 * Rewrites the map in the system shard, and the saved map and the marks of each running node. Then kills all nodes, so
 * the followers do not know yet that the last entry of the system shard is committed.
 */
export async function stopWithOldData(
  s: ClusterScenario,
  format: OldFormat,
  { cluster = s.cluster, staleMaps = {} }: OldDataOptions = {},
): Promise<void> {
  const map = inFormat(cluster.map, format);
  const inProcess = (node: SimNode, work: () => Promise<unknown> | undefined) =>
    s.wait(new Promise((resolve) => node.process?.run(() => resolve(work()))));
  const runningNodes = cluster.nodes.filter(({ isServing }) => isServing);
  for (const node of runningNodes) {
    const savedMap = inFormat(staleMaps[node.id] ?? cluster.map, format);
    await inProcess(node, () => node.cluster?.['deps'].nodeMetadata.saveMap(encodeSavedMap(savedMap)));
  }
  const { manager, clusterChecks } = cluster;
  const records = foundingRecords(map, clusterChecks.changes.at(-1) as MapChange, 256).flat();
  clusterChecks.pendingRewrite = (knownMap) => inFormat(knownMap, format);
  await inProcess(manager, () => manager.host?.systemShard.write(records, manager.host.systemShard.leaderTerm));
  for (const node of runningNodes) {
    node.crash(false);
    node.machine.setMarks(format, clusterIdOf(map));
  }
}
