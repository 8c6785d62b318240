/**
 * Decides whose backups a restore uses, in a storage that may hold those of several clusters.
 *
 * Invariant: unless the operator selects a cluster, the result is the cluster with the newest backup, or a doubt. An
 * older cluster is never chosen silently.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { Storage } from '../../backup-targets/index.js';
import { pointsIn } from '../archive/restore-points.js';
import { Catalog } from '../catalog.js';
import { type BackupCluster, clustersIn, hasBackup, selectCluster } from '../clusters.js';
import { isBackupId, type Manifest, manifestPathOf } from '../manifest.js';
import { type ChainSummary, summarizeChain } from './chain-summary.js';
import { findChainAt, timeOfId } from './find-chain.js';
import { revisionSafetyMargin } from './key-restorer.js';
import { isUserBucket } from './restore.js';

export type ClusterQuery = {
  /** The name of the cluster that is restored into. */
  readonly targetCluster?: string | undefined;
  /** The operator's choice, as `selectCluster` takes it. */
  readonly selector?: string | undefined;
  readonly backupId?: string | undefined;
  readonly bucket?: string | undefined;
  readonly atMs?: number;
};

/** A cluster's newest backup or restore point up to the requested time. */
export type ClusterCandidate = {
  readonly cluster: BackupCluster;
  readonly takenAtMs: number;
  /** Undefined if the chain is damaged. */
  readonly summary: ChainSummary | undefined;
};

export type RestoreClusterChoice = {
  /** The ids of the backups of the clusters that were not chosen. */
  readonly excludedIds: ReadonlySet<string>;
  /** The clusters that were compared, oldest first. Empty if there was nothing to compare. */
  readonly candidates: readonly ClusterCandidate[];
  /** The ids of the backups whose cluster is unknown, because their manifests are damaged or have another key. */
  readonly unreadable: readonly string[];
  readonly isAmbiguous: boolean;
};

async function candidateOf(
  store: Storage,
  catalog: Catalog,
  cluster: BackupCluster,
  atMs: number,
): Promise<ClusterCandidate> {
  const clusterBackupIds = new Set(cluster.backups.map(({ id }) => id));
  const recoveryPoints = [
    ...cluster.backups,
    ...pointsIn(catalog.fileNames).filter(({ backup }) => clusterBackupIds.has(backup)),
  ];
  const takenAtMs = recoveryPoints.reduce(
    (latestMs, recoveryPoint) =>
      recoveryPoint.takenAtMs > atMs ? latestMs : Math.max(latestMs, recoveryPoint.takenAtMs),
    0,
  );
  try {
    const chain = await findChainAt(store, atMs, new Set(catalog.backupIds.filter((id) => !clusterBackupIds.has(id))));
    return { cluster, takenAtMs, summary: await summarizeChain(chain) };
  } catch (error) {
    if (!isRingraftError(error, 'CORRUPT')) throw error;
    return { cluster, takenAtMs, summary: undefined };
  }
}

/**
 * Whether the newer cluster was restored from the older one and has taken its place. A restore makes the revisions
 * jump. So do a forced recovery and the restore of one bucket, which is why the data is compared too.
 */
function isSuccessor(
  { cluster, summary: newer }: ClusterCandidate,
  { takenAtMs, summary: older }: ClusterCandidate,
): boolean {
  if (newer === undefined || older === undefined) return false;
  return (
    (cluster.backups[0] as Manifest).takenAtMs > takenAtMs &&
    newer.manifest.revision >= older.manifest.revision + revisionSafetyMargin &&
    (newer.isKeyCountExact ? newer.keys : newer.fullBackupKeys) >= older.keys &&
    older.bucketsInUse.filter(isUserBucket).every((name) => newer.bucketsInUse.includes(name))
  );
}

/** Whether the operator may mean `older` instead of `newest`. */
function isPlausibleAlternative(
  older: ClusterCandidate,
  newest: ClusterCandidate,
  { targetCluster, bucket }: ClusterQuery,
): boolean {
  if (newest.cluster.name === targetCluster && older.cluster.name !== targetCluster && newest.summary?.keys !== 0)
    return false;
  const { summary } = older;
  if (summary === undefined) return true;
  const hasData = bucket === undefined ? summary.bucketsInUse.length > 0 : summary.bucketsInUse.includes(bucket);
  return hasData && !(newest.cluster.name === older.cluster.name && isSuccessor(newest, older));
}

export async function chooseCluster(store: Storage, query: ClusterQuery): Promise<RestoreClusterChoice> {
  const { selector, backupId, atMs = Number.POSITIVE_INFINITY } = query;
  const catalog = await Catalog.open(store);
  const clusters = await clustersIn(store, catalog);
  const backupsOutside = (chosenCluster: BackupCluster | undefined): ReadonlySet<string> =>
    new Set(clusters.flatMap((cluster) => (cluster === chosenCluster ? [] : cluster.backups.map(({ id }) => id))));
  const unambiguousChoice = { excludedIds: new Set<string>(), candidates: [], unreadable: [], isAmbiguous: false };
  if (selector !== undefined) {
    const excludedIds = backupsOutside(selectCluster(clusters, selector));
    if (backupId === undefined || !excludedIds.has(backupId)) return { ...unambiguousChoice, excludedIds };
    throw new RingraftError('BAD_REQUEST', `backup ${backupId} does not belong to cluster ${selector}. Use --id alone`);
  }
  if (backupId !== undefined) {
    return {
      ...unambiguousChoice,
      excludedIds: backupsOutside(clusters.find((cluster) => hasBackup(cluster, backupId))),
    };
  }
  const readableIds = backupsOutside(undefined);
  const unreadable = catalog.backupIds.filter(
    (id) => isBackupId(id) && timeOfId(id) <= atMs && !readableIds.has(id) && catalog.sizes.has(manifestPathOf(id)),
  );
  const eligibleClusters = clusters.filter(({ backups }) => backups.some(({ takenAtMs }) => takenAtMs <= atMs));
  if (eligibleClusters.length === 0 || (eligibleClusters.length === 1 && unreadable.length === 0))
    return unambiguousChoice;
  const candidates: ClusterCandidate[] = [];
  for (const cluster of eligibleClusters) candidates.push(await candidateOf(store, catalog, cluster, atMs));
  candidates.sort((a, b) => a.takenAtMs - b.takenAtMs);
  const newest = candidates.at(-1) as ClusterCandidate;
  const firstId = (newest.cluster.backups[0] as Manifest).id;
  const isAmbiguous =
    (newest.summary?.keys === 0 && unreadable.some((id) => id < firstId)) ||
    candidates.some((older) => older !== newest && isPlausibleAlternative(older, newest, query));
  return { excludedIds: backupsOutside(newest.cluster), candidates, unreadable, isAmbiguous };
}
