/** How a cluster manages itself, in a backup and out of it. */
import { supports } from '../../base/index.js';
import { askMap, order } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import { type ClusterSettings, levelOf } from '../../protocol/wire/index.js';

const managerMs = 10_000;

/** A feature level is held for the sake of the programs that run, not of the data. Replicas and shards go by the nodes that a cluster has. */
export type KeptSettings = Omit<ClusterSettings, 'level' | 'replication' | 'minShards'>;

export function keptSettings(settings: ClusterSettings): KeptSettings {
  const { level: _level, replication: _replication, minShards: _minShards, ...kept } = settings;
  return kept;
}

/** Gives those that were otherwise here. Zones and regions in which this cluster has no node are left out, and so are settings that it does not know. */
export async function restoreSettings(client: RingraftClient, kept: KeptSettings): Promise<Partial<KeptSettings>> {
  const map = await askMap(client, managerMs);
  const { nodes, settings } = map;
  const unsaid = supports(levelOf(map), 'leadersByLoad') ? { leadersByLoad: true, autoSplit: false } : {};
  const leaderZones = kept.leaderZones.filter((zone) => nodes.some((node) => node.zone === zone));
  const leaderRegions = kept.leaderRegions?.filter((region) => nodes.some((node) => node.region === region));
  const wanted: Readonly<Record<string, unknown>> = { ...kept, leaderZones, ...(leaderRegions && { leaderRegions }) };
  const others = Object.entries({ leaderRegions: [], ...unsaid, ...keptSettings(settings) }).filter(
    ([name, value]) => name in wanted && JSON.stringify(wanted[name]) !== JSON.stringify(value),
  );
  const set: Partial<KeptSettings> = Object.fromEntries(others.map(([name]) => [name, wanted[name]]));
  if (others.length > 0) await order(client, { op: 'settings', set }, managerMs);
  return set;
}
