/** Saves the cluster settings in a backup, and restores them. */
import { supports } from '../../base/index.js';
import { fetchMap, order } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { type ClusterSettings, levelOf } from '../../protocol/wire/index.js';

const managerMs = 10_000;

/**
 * The settings that a backup keeps. It omits the pinned feature level, which depends on the running software and not on
 * the data, and the replication factor and shard count, which depend on the cluster's nodes.
 */
export type KeptSettings = Omit<ClusterSettings, 'level' | 'replication' | 'minShards'>;

export function keptSettings(settings: ClusterSettings): KeptSettings {
  const { level: _level, replication: _replication, minShards: _minShards, ...kept } = settings;
  return kept;
}

/**
 * Applies the settings, and returns those that changed. Skips zones and regions in which this cluster has no node, and
 * settings that it does not support.
 */
export async function restoreSettings(client: RingraftClient, kept: KeptSettings): Promise<Partial<KeptSettings>> {
  const map = await fetchMap(client, managerMs);
  const { nodes, settings } = map;
  const unsaid = supports(levelOf(map), 'leadersByLoad') ? { leadersByLoad: true, autoSplit: false } : {};
  const modes = supports(levelOf(map), 'packedLeaders') ? { leaders: 'spread', receivers: 'auto' } : {};
  const leaderZones = kept.leaderZones.filter((zone) => nodes.some((node) => node.zone === zone));
  const leaderRegions = kept.leaderRegions?.filter((region) => nodes.some((node) => node.region === region));
  const wanted: Readonly<Record<string, unknown>> = { ...kept, leaderZones, ...(leaderRegions && { leaderRegions }) };
  const others = Object.entries({ leaderRegions: [], ...unsaid, ...modes, ...keptSettings(settings) }).filter(
    ([name, value]) => name in wanted && JSON.stringify(wanted[name]) !== JSON.stringify(value),
  );
  const set: Partial<KeptSettings> = Object.fromEntries(others.map(([name]) => [name, wanted[name]]));
  if (others.length > 0) await order(client, { op: 'settings', set }, managerMs);
  return set;
}
