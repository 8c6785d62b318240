/**
 * Groups the backups in a storage by the cluster that they were taken from.
 *
 * Invariants:
 * 1. Backups with different cluster names or ids are never in one group.
 * 2. A chain is in one group, because only the cluster that took a backup knows its changes since then.
 * 3. Where a manifest has no cluster id, consecutive chains of one name are in one group unless the
 *    cluster was bootstrapped between them. If that time is unknown, a fall of the revision shows it.
 */
import { isRingraftError, mapConcurrent, RingraftError } from '../../base/index.js';
import { maxConcurrentReads, type Storage } from '../backup-targets/index.js';
import { pointsIn, readPoint } from './archive/restore-points.js';
import type { Catalog, CatalogEntry } from './catalog.js';
import type { Manifest } from './manifest.js';

export type BackupCluster = {
  readonly name: string;
  /** Undefined if none of its backups has a cluster id. */
  readonly id: string | undefined;
  /** At least one, oldest first. */
  readonly backups: readonly Manifest[];
};

type BackupGroup = { readonly name: string; id: string | undefined; readonly backups: Manifest[] };

/** The id of the full backup of a chain. */
const fullBackupIdOf = ({ id, bases }: Manifest): string => bases?.at(-1) ?? id;

/** A level-one backup knows only the revisions of the keys that it has read, so its revision may be too low. */
const wasRebootstrapped = (earlier: Manifest, later: Manifest): boolean =>
  (later.foundedAtMs ?? 0) > earlier.takenAtMs || (later.consistency !== 'one' && later.revision < earlier.revision);

/** `backups` is sorted oldest first. `lastPoints` maps a backup's id to the last restore point before the next backup. */
export function groupByCluster(
  backups: readonly CatalogEntry[],
  lastPoints: ReadonlyMap<string, Manifest> = new Map(),
): readonly BackupCluster[] {
  const manifests = backups.flatMap(({ manifest }) => manifest ?? []);
  const clusterIdByChain = new Map<string, string>();
  for (const manifest of manifests) {
    const id = manifest.clusterId ?? lastPoints.get(manifest.id)?.clusterId;
    if (id !== undefined) clusterIdByChain.set(fullBackupIdOf(manifest), id);
  }
  const groups: BackupGroup[] = [];
  const groupOfChain = new Map<string, BackupGroup>();
  const groupFor = (manifest: Manifest, id: string | undefined): BackupGroup | undefined => {
    const sameNameGroups = groups.filter(({ name }) => name === manifest.cluster);
    const sameIdGroup = sameNameGroups.find((group) => id !== undefined && group.id === id);
    const latestGroup = sameNameGroups.at(-1);
    if (sameIdGroup !== undefined || latestGroup === undefined || (id !== undefined && latestGroup.id !== undefined))
      return sameIdGroup;
    const previous = latestGroup.backups.at(-1) as Manifest;
    return wasRebootstrapped(lastPoints.get(previous.id) ?? previous, manifest) ? undefined : latestGroup;
  };
  for (const manifest of manifests) {
    const fullBackupId = fullBackupIdOf(manifest);
    const id = clusterIdByChain.get(fullBackupId);
    const group = groupOfChain.get(fullBackupId) ??
      groupFor(manifest, id) ?? { name: manifest.cluster, id, backups: [] };
    if (group.backups.length === 0) groups.push(group);
    group.id ??= id;
    group.backups.push(manifest);
    groupOfChain.set(fullBackupId, group);
  }
  return groups;
}

/** Returns the clusters in the order of their first backups. Backups without a readable manifest belong to none. */
export async function clustersIn(store: Storage, catalog: Catalog): Promise<readonly BackupCluster[]> {
  const backups = await mapConcurrent(catalog.backupIds, maxConcurrentReads, (id) => catalog.entry(id));
  const manifests = backups.flatMap(({ manifest }) => manifest ?? []);
  const points = pointsIn(catalog.fileNames);
  // If an archive began on an empty cluster, only its restore points show how far the revision has risen.
  const lastPoints = new Map<string, Manifest>();
  await mapConcurrent([...manifests.entries()], maxConcurrentReads, async ([index, manifest]) => {
    const { id, clusterId } = manifest;
    const next = manifests[index + 1];
    if (next === undefined || next.bases !== undefined || (clusterId && next.clusterId)) return;
    const point = points.findLast(({ backup, takenAtMs }) => backup === id && takenAtMs < next.takenAtMs);
    try {
      if (point !== undefined) lastPoints.set(id, (await readPoint(store, point)).manifest);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // A storage error must not make two clusters pass for one.
      if (error.code !== 'CORRUPT') lastPoints.set(id, { ...manifest, revision: Number.POSITIVE_INFINITY });
    }
  });
  return groupByCluster(backups, lastPoints);
}

export const hasBackup = ({ backups }: BackupCluster, id: string): boolean =>
  backups.some((backup) => backup.id === id);

/** The text that selects a cluster on the command line: its id or, without one, the id of its newest backup. */
export const selectorOf = ({ id, backups }: BackupCluster): string => id ?? (backups.at(-1) as Manifest).id;

/** `selector` is the id of a cluster, or of any of its backups. Throws NOT_FOUND. */
export function selectCluster(clusters: readonly BackupCluster[], selector: string): BackupCluster {
  const selectedCluster = clusters.find((cluster) => cluster.id === selector || hasBackup(cluster, selector));
  if (selectedCluster !== undefined) return selectedCluster;
  const advice =
    clusters.length === 0 ? 'Check the directory and --key-file' : `Use one of: ${clusters.map(selectorOf).join(', ')}`;
  throw new RingraftError('NOT_FOUND', `no readable backup has the cluster id ${selector}. ${advice}`);
}
