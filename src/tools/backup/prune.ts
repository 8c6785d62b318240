/**
 * The retention policy: decides which backups `prune` keeps and which it removes.
 *
 * Invariants:
 * 1. For each cluster, the newest backup that passes a full verification is kept, as is every later one. If no backup
 *    passes, all are kept.
 * 2. A backup is kept while it is a base of one that is kept or being written.
 * 3. A damaged backup does not displace an intact one.
 * 4. Backups with another encryption key are neither counted nor removed.
 * 5. If there are several clusters, each keeps its latest restore points, however old: it may be a lost cluster.
 */
import { append, type Clock, RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { pointsIn, type RestorePoint } from './archive/restore-points.js';
import { withIdentifiedPart } from './backups-without-id.js';
import { Catalog, type CatalogEntry, hasEncryptionMismatch } from './catalog.js';
import { type BackupCluster, clustersIn, groupByCluster, selectCluster } from './clusters.js';
import { isBeingWritten } from './create/progress-file.js';
import { isBackupId, keyCountOf, readManifest } from './manifest.js';
import { type RemovalResult, removeExpired } from './removal.js';
import { timeOfId } from './restore/find-chain.js';

/**
 * How many backups to keep: the newest ones, and the newest one in each of the last days, weeks and months that have a
 * backup.
 */
export type RetentionPolicy = {
  readonly newest: number;
  readonly daily: number;
  readonly weekly: number;
  readonly monthly: number;
};

const dayMs = 86_400_000;
/** 1 January 1970 was a Thursday, and weeks begin on Monday. */
const weekOf = (takenAtMs: number): number => Math.floor((takenAtMs / dayMs + 3) / 7);

const periodKeyFunctions: Readonly<
  Record<Exclude<keyof RetentionPolicy, 'newest'>, (takenAtMs: number) => number | string>
> = {
  daily: (takenAtMs) => Math.floor(takenAtMs / dayMs),
  weekly: weekOf,
  monthly: (takenAtMs) => new Date(takenAtMs).toISOString().slice(0, 7),
};

/** `backups` are those of one cluster, oldest first. */
function idsKeptByPolicy(backups: readonly CatalogEntry[], policy: RetentionPolicy): readonly string[] {
  const newestFirst = backups.toReversed();
  const keptIds = newestFirst.slice(0, policy.newest).map(({ id }) => id);
  for (const [name, periodOf] of Object.entries(periodKeyFunctions)) {
    const newestByPeriod = new Map<number | string, string>();
    for (const { id, manifest } of newestFirst) {
      const period = periodOf(manifest?.takenAtMs ?? timeOfId(id));
      if (!newestByPeriod.has(period)) newestByPeriod.set(period, id);
    }
    append(keptIds, [...newestByPeriod.values()].slice(0, policy[name as keyof typeof periodKeyFunctions]));
  }
  return keptIds;
}

/**
 * Whether `prune` must ignore a backup. A level-one backup replaces no other, and may be the last copy of its keys. A
 * directory that is not named like a backup may not be one.
 */
const isExemptFromPruning = (backup: CatalogEntry): boolean =>
  hasEncryptionMismatch(backup) ||
  (backup.manifest === undefined ? !isBackupId(backup.id) : backup.manifest.consistency === 'one');

const idsOf = ({ backups }: BackupCluster): ReadonlySet<string> => new Set(backups.map(({ id }) => id));

function prunableBackupsOf(cluster: BackupCluster, entries: readonly CatalogEntry[]): readonly CatalogEntry[] {
  const ids = idsOf(cluster);
  return entries.filter((backup) => ids.has(backup.id) && !isExemptFromPruning(backup));
}

/**
 * Returns the first backup of each cluster that only its low revision tells apart from the cluster before it. Without
 * that backup the two could later pass for one.
 */
const clusterBoundaryIds = (clusters: readonly BackupCluster[]): readonly string[] =>
  clusters.flatMap(({ name, id, backups }, index) => {
    const previous = clusters.slice(0, index).findLast((other) => other.name === name);
    const [firstBackup] = backups;
    return previous === undefined || (previous.id && id) || firstBackup?.foundedAtMs ? [] : (firstBackup?.id ?? []);
  });

/** Returns the backups that have points later than the cluster's newest intact backup. */
function idsWithLatestPoints(backups: readonly CatalogEntry[], points: readonly RestorePoint[]): readonly string[] {
  const sinceMs = backups.findLast(({ problem }) => problem === undefined)?.manifest?.takenAtMs ?? 0;
  const idsWithLaterPoints = new Set(points.filter(({ takenAtMs }) => takenAtMs > sinceMs).map(({ backup }) => backup));
  return backups.map(({ id }) => id).filter((id) => idsWithLaterPoints.has(id));
}

/** A backup that has lost its manifest may belong to any cluster. */
const hasLostManifest = ({ manifest, problem }: CatalogEntry): boolean =>
  manifest === undefined && (problem?.kind === 'damaged' || problem?.kind === 'no-manifest');

function idsKeptInCluster(backups: readonly CatalogEntry[], policy: RetentionPolicy): readonly string[] {
  const lastIntactIndex = backups.findLastIndex(({ problem }) => problem === undefined);
  const intactBackups = backups.filter(({ problem }) => problem === undefined);
  // A damaged backup is kept as long as an intact one would be: some of its buckets may still be restorable.
  const finishedBackups = backups.filter(({ problem }) => problem?.kind !== 'no-manifest');
  const latestIds = backups.slice(Math.max(0, lastIntactIndex)).map(({ id }) => id);
  return [...idsKeptByPolicy(intactBackups, policy), ...idsKeptByPolicy(finishedBackups, policy), ...latestIds];
}

/**
 * Applies the policy to `entries`, oldest first, with periods in UTC. The ids in `requiredIds` are always kept. Returns
 * `chosen`, the backups kept in their own right and not only as a base, and `old`, those to remove. An unfinished
 * backup is removed unless it is the newest of all, which the next `create` may resume.
 */
export function chooseExpired(
  entries: readonly CatalogEntry[],
  policy: RetentionPolicy,
  requiredIds: ReadonlySet<string> = new Set(),
  clusters = groupByCluster(entries),
): { readonly chosen: ReadonlySet<string>; readonly old: readonly string[] } {
  const managedEntries = entries.filter((backup) => !isExemptFromPruning(backup));
  const chosen = new Set([
    ...requiredIds,
    ...clusterBoundaryIds(clusters),
    ...entries.filter(isExemptFromPruning).map(({ id }) => id),
  ]);
  const prunable = clusters
    .map((cluster) => new Set(prunableBackupsOf(cluster, entries)))
    .filter(({ size }) => size > 0);
  for (const clusterEntries of prunable) {
    const backups = managedEntries.filter((backup) => hasLostManifest(backup) || clusterEntries.has(backup));
    for (const id of idsKeptInCluster(backups, policy)) chosen.add(id);
  }
  if (prunable.length === 0) for (const { id } of managedEntries.filter(hasLostManifest)) chosen.add(id);
  const newestEntry = entries.at(-1);
  if (newestEntry?.problem?.kind === 'unfinished') chosen.add(newestEntry.id);
  const keptIds = new Set(chosen);
  for (const { id, manifest, bases = manifest?.bases ?? [] } of entries) {
    if (chosen.has(id)) for (const base of bases) keptIds.add(base);
  }
  return { chosen, old: entries.map(({ id }) => id).filter((id) => !keptIds.has(id)) };
}

/** In a dry run, `backups` and `points` describe what would be removed. */
export type PruneResult = RemovalResult & {
  /** The ids of the backups chosen for removal, including those that the storage refused to delete. */
  readonly old: readonly string[];
  /** The backups that are kept, but that this command could not restore. */
  readonly unrestorable: readonly CatalogEntry[];
  /** The clusters with the backups that they keep. */
  readonly clusters: readonly BackupCluster[];
};

/** The minimum retention of restore points, because a running `backup archive` needs its recent points. */
const minPointRetentionMs = 3_600_000;

export type PruneOptions = {
  /** False for a dry run. */
  readonly shouldDelete: boolean;
  readonly clock: Clock;
  /**
   * The retention period of points, including everything that they build on. If absent, points are kept with the
   * backups that the policy chooses, but not with those kept only as a base.
   */
  readonly pointRetentionMs?: number | undefined;
};

/**
 * Throws, so that nothing is removed, if a backup's bases cannot be determined or if the encryption key opens no backup
 * at all.
 */
function refuseUnreadable(entries: readonly CatalogEntry[]): void {
  for (const { problem } of entries) if (problem?.kind === 'unreadable') throw problem.error;
  const encryptionProblem = entries.findLast(hasEncryptionMismatch)?.problem;
  if (encryptionProblem === undefined || entries.some(({ manifest }) => manifest !== undefined)) return;
  if (encryptionProblem.kind === 'encrypted')
    throw new RingraftError('CONFIG', `${encryptionProblem.reason}. Nothing was deleted`);
  const advice = encryptionProblem.kind === 'plaintext' ? 'Leave out --key-file' : 'Give its key with --key-file';
  throw new RingraftError('CORRUPT', `${encryptionProblem.reason}. Nothing was deleted. ${advice}`);
}

/**
 * Verifies the checksums of each cluster's backups, from the newest back to the first intact one. Sizes alone do not
 * reveal a changed byte.
 */
async function verifyNewest(
  catalog: Catalog,
  listedEntries: readonly CatalogEntry[],
  clusters: readonly BackupCluster[],
): Promise<readonly CatalogEntry[]> {
  const verifiedById = new Map<string, CatalogEntry>();
  for (const cluster of clusters) {
    for (const { id } of prunableBackupsOf(cluster, listedEntries).toReversed()) {
      const checkedEntry = await catalog.checkedEntry(id, 'contents');
      verifiedById.set(id, checkedEntry);
      if (checkedEntry.problem === undefined) break;
    }
  }
  const entries = listedEntries.map((backup) => verifiedById.get(backup.id) ?? backup);
  refuseUnreadable(entries);
  return entries;
}

/**
 * Returns the backups that are being written or were finished after the listing, and the bases of the finished ones.
 */
async function activeBackupIds(
  store: Storage,
  entries: readonly CatalogEntry[],
  clock: Clock,
): Promise<readonly string[]> {
  const ids: string[] = [];
  for (const { id, problem } of entries) {
    if (problem?.kind !== 'unfinished' && problem?.kind !== 'no-manifest') continue;
    const isInProgress = await isBeingWritten(store, id, clock);
    const manifest = await readManifest(store, id);
    if (isInProgress || manifest !== undefined) append(ids, [id, ...(manifest?.bases ?? [])]);
  }
  return ids;
}

export async function pruneBackups(
  store: Storage,
  policy: RetentionPolicy,
  { shouldDelete, clock, pointRetentionMs }: PruneOptions,
): Promise<PruneResult> {
  const catalog = await Catalog.open(store);
  const listedEntries = await catalog.allEntries();
  refuseUnreadable(listedEntries);
  const foundClusters = await clustersIn(store, catalog);
  const clusters = foundClusters.flatMap(withIdentifiedPart);
  const points = pointsIn(catalog.fileNames);
  const sinceMs = clock.wallMs() - Math.max(minPointRetentionMs, pointRetentionMs ?? 0);
  const requiredIds = new Set(points.filter(({ takenAtMs }) => takenAtMs >= sinceMs).map(({ backup }) => backup));
  const exemptIds = new Set(listedEntries.filter(isExemptFromPruning).map(({ id }) => id));
  const planFor = (entries: readonly CatalogEntry[]) => {
    const latestIds =
      clusters.length > 1
        ? clusters.flatMap((backupCluster) => idsWithLatestPoints(prunableBackupsOf(backupCluster, entries), points))
        : [];
    const sparedIds = new Set([...requiredIds, ...latestIds]);
    const { chosen, old } = chooseExpired(entries, policy, sparedIds, clusters);
    // A point needs the earlier points on the same backup, so they are kept or removed together.
    const backupsKeepingPoints = new Set([
      ...old,
      ...exemptIds,
      ...(pointRetentionMs === undefined ? chosen : sparedIds),
    ]);
    return { old, oldPoints: points.filter(({ backup }) => !backupsKeepingPoints.has(backup)) };
  };
  const firstPlan = planFor(listedEntries);
  const entries =
    firstPlan.old.length + firstPlan.oldPoints.length === 0
      ? listedEntries
      : await verifyNewest(catalog, listedEntries, clusters);
  for (const id of await activeBackupIds(store, entries, clock)) requiredIds.add(id);
  const { old, oldPoints } = planFor(entries);
  const chosen = entries.filter(({ id }) => old.includes(id));
  const removed = shouldDelete
    ? await removeExpired(store, chosen, oldPoints)
    : { backups: old, points: oldPoints.length, refusals: [] };
  const unrestorable = entries.filter(
    ({ id, problem }) => problem !== undefined && problem.kind !== 'unfinished' && !old.includes(id),
  );
  const remainingClusters = foundClusters.map((backupCluster) => ({
    ...backupCluster,
    backups: backupCluster.backups.filter(({ id }) => !old.includes(id)),
  }));
  return { ...removed, old, unrestorable, clusters: remainingClusters };
}

/** Removes all backups of one cluster. Throws CONFLICT unless another cluster has an intact one with keys. */
export async function removeCluster(store: Storage, selector: string, shouldDelete: boolean): Promise<PruneResult> {
  const catalog = await Catalog.open(store);
  const entries = await catalog.allEntries();
  refuseUnreadable(entries);
  const clusters = await clustersIn(store, catalog);
  const selectedCluster = selectCluster(clusters, selector);
  const ids = idsOf(selectedCluster);
  if (
    !entries.some(
      ({ id, manifest, problem }) => problem === undefined && !ids.has(id) && manifest && keyCountOf(manifest) > 0,
    )
  ) {
    const message = `cannot remove cluster ${selector}: no intact backup with keys would be left. Back up the current cluster first`;
    throw new RingraftError('CONFLICT', message);
  }
  const old = [...ids];
  const entriesToRemove = entries.filter(({ id }) => ids.has(id));
  const removed = shouldDelete
    ? await removeExpired(store, entriesToRemove, [])
    : { backups: old, points: 0, refusals: [] };
  return {
    ...removed,
    old,
    unrestorable: [],
    clusters: clusters.filter((backupCluster) => backupCluster !== selectedCluster),
  };
}
