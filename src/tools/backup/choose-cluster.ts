/**
 * Decides whose backups a restore uses, in a storage that may hold those of several clusters.
 *
 * Invariant: unless the operator selects a cluster, the result is the cluster with the newest backup, or a doubt. An
 * older cluster is never chosen silently.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { Catalog } from './catalog.js';
import { type ChainSummary, summarizeChain } from './chain-summary.js';
import { type BackupCluster, clustersIn, hasBackup, selectCluster } from './clusters.js';
import { isId, type Manifest, manifestOf } from './manifest.js';
import { findMoment, timeOfId } from './moments.js';
import { pointsIn } from './points.js';
import { isOfUsers } from './restore.js';
import { spareRevisions } from './restoring-keys.js';

export type ClusterQuery = {
  /** The name of the cluster that is restored into. */
  readonly target?: string | undefined;
  /** The operator's choice, as `selectCluster` takes it. */
  readonly selector?: string | undefined;
  readonly backupId?: string | undefined;
  readonly bucket?: string | undefined;
  readonly atMs?: number;
};

/** A cluster's newest backup or restore point up to the requested time. */
export type Candidate = {
  readonly cluster: BackupCluster;
  readonly takenAtMs: number;
  /** Undefined if the chain is damaged. */
  readonly summary: ChainSummary | undefined;
};

export type ClusterChoice = {
  /** The ids of the backups of the clusters that were not chosen. */
  readonly excluded: ReadonlySet<string>;
  /** The clusters that were compared, oldest first. Empty if there was nothing to compare. */
  readonly candidates: readonly Candidate[];
  /** The ids of the backups whose cluster is unknown, because their manifests are damaged or have another key. */
  readonly unreadable: readonly string[];
  readonly isInDoubt: boolean;
};

async function candidateOf(store: Storage, catalog: Catalog, cluster: BackupCluster, atMs: number): Promise<Candidate> {
  const own = new Set(cluster.backups.map(({ id }) => id));
  const moments = [...cluster.backups, ...pointsIn(catalog.names).filter(({ backup }) => own.has(backup))];
  const takenAtMs = moments.reduce((last, one) => (one.takenAtMs > atMs ? last : Math.max(last, one.takenAtMs)), 0);
  try {
    const chain = await findMoment(store, atMs, new Set(catalog.ids.filter((id) => !own.has(id))));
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
function isSuccessor({ cluster, summary: newer }: Candidate, { takenAtMs, summary: older }: Candidate): boolean {
  if (newer === undefined || older === undefined) return false;
  return (
    (cluster.backups[0] as Manifest).takenAtMs > takenAtMs &&
    newer.manifest.revision >= older.manifest.revision + spareRevisions &&
    (newer.isExact ? newer.keys : newer.fullBackupKeys) >= older.keys &&
    older.bucketsInUse.filter(isOfUsers).every((name) => newer.bucketsInUse.includes(name))
  );
}

/** Whether the operator may mean `older` instead of `newest`. */
function isAlternative(older: Candidate, newest: Candidate, { target, bucket }: ClusterQuery): boolean {
  if (newest.cluster.name === target && older.cluster.name !== target && newest.summary?.keys !== 0) return false;
  const { summary } = older;
  if (summary === undefined) return true;
  const hasData = bucket === undefined ? summary.bucketsInUse.length > 0 : summary.bucketsInUse.includes(bucket);
  return hasData && !(newest.cluster.name === older.cluster.name && isSuccessor(newest, older));
}

export async function chooseCluster(store: Storage, query: ClusterQuery): Promise<ClusterChoice> {
  const { selector, backupId, atMs = Number.POSITIVE_INFINITY } = query;
  const catalog = await Catalog.open(store);
  const clusters = await clustersIn(store, catalog);
  const backupsOutside = (chosen: BackupCluster | undefined): ReadonlySet<string> =>
    new Set(clusters.flatMap((cluster) => (cluster === chosen ? [] : cluster.backups.map(({ id }) => id))));
  const certain = { excluded: new Set<string>(), candidates: [], unreadable: [], isInDoubt: false };
  if (selector !== undefined) {
    const excluded = backupsOutside(selectCluster(clusters, selector));
    if (backupId === undefined || !excluded.has(backupId)) return { ...certain, excluded };
    throw new RingraftError('BAD_REQUEST', `backup ${backupId} does not belong to cluster ${selector}. Use --id alone`);
  }
  if (backupId !== undefined) {
    return { ...certain, excluded: backupsOutside(clusters.find((cluster) => hasBackup(cluster, backupId))) };
  }
  const readable = backupsOutside(undefined);
  const unreadable = catalog.ids.filter(
    (id) => isId(id) && timeOfId(id) <= atMs && !readable.has(id) && catalog.sizes.has(manifestOf(id)),
  );
  const present = clusters.filter(({ backups }) => backups.some(({ takenAtMs }) => takenAtMs <= atMs));
  if (present.length === 0 || (present.length === 1 && unreadable.length === 0)) return certain;
  const candidates: Candidate[] = [];
  for (const cluster of present) candidates.push(await candidateOf(store, catalog, cluster, atMs));
  candidates.sort((one, other) => one.takenAtMs - other.takenAtMs);
  const newest = candidates.at(-1) as Candidate;
  const firstId = (newest.cluster.backups[0] as Manifest).id;
  const isInDoubt =
    (newest.summary?.keys === 0 && unreadable.some((id) => id < firstId)) ||
    candidates.some((older) => older !== newest && isAlternative(older, newest, query));
  return { excluded: backupsOutside(newest.cluster), candidates, unreadable, isInDoubt };
}
