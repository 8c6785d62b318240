/** Saves the cluster settings in a backup, and restores them. */

import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ClusterSettings } from '../../protocol/wire/index.js';
import { fetchMap, runAdminCommand } from '../../router/admin-tasks/index.js';

const managerTimeoutMs = 10_000;

/**
 * The settings that a backup keeps. It omits the pinned feature level, which depends on the running software and not on
 * the data, and the replication factor and shard count, which depend on the cluster's nodes.
 */
export type BackupSettings = Omit<ClusterSettings, 'level' | 'replication' | 'minShards'>;

export function settingsForBackup(settings: ClusterSettings): BackupSettings {
  const { level: _level, replication: _replication, minShards: _minShards, ...savedSettings } = settings;
  return savedSettings;
}

/**
 * Applies the settings, and returns those that changed. Skips zones and regions in which this cluster has no node.
 */
export async function restoreSettings(
  client: ClusterClient,
  savedSettings: BackupSettings,
): Promise<Partial<BackupSettings>> {
  const { nodes, settings } = await fetchMap(client, managerTimeoutMs);
  const leaderZones = savedSettings.leaderZones.filter((zone) => nodes.some((node) => node.zone === zone));
  const leaderRegions = savedSettings.leaderRegions?.filter((region) => nodes.some((node) => node.region === region));
  const desiredSettings: Readonly<Record<string, unknown>> = {
    ...savedSettings,
    leaderZones,
    ...(leaderRegions && { leaderRegions }),
  };
  const changedSettings = Object.entries({
    leaderRegions: [],
    leadersByLoad: true,
    autoSplit: false,
    leaders: 'spread',
    receivers: 'auto',
    ...settingsForBackup(settings),
  }).filter(
    ([name, value]) => name in desiredSettings && JSON.stringify(desiredSettings[name]) !== JSON.stringify(value),
  );
  const set: Partial<BackupSettings> = Object.fromEntries(
    changedSettings.map(([name]) => [name, desiredSettings[name]]),
  );
  if (changedSettings.length > 0) await runAdminCommand(client, { op: 'settings', set }, managerTimeoutMs);
  return set;
}
