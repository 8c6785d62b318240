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
import { Catalog, isUnderAnotherKey, type KnownBackup } from './catalog.js';
import { type BackupCluster, clustersIn, groupByCluster, selectCluster } from './clusters.js';
import { isId, keysIn, readManifest } from './manifest.js';
import { timeOfId } from './moments.js';
import { type Point, pointsIn } from './points.js';
import { type Removed, removeOld } from './removal.js';
import { isBeingWritten } from './unfinished.js';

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

const periods: Readonly<Record<Exclude<keyof RetentionPolicy, 'newest'>, (takenAtMs: number) => number | string>> = {
  daily: (takenAtMs) => Math.floor(takenAtMs / dayMs),
  weekly: weekOf,
  monthly: (takenAtMs) => new Date(takenAtMs).toISOString().slice(0, 7),
};

/** `backups` are those of one cluster, oldest first. */
function keptOf(backups: readonly KnownBackup[], keeping: RetentionPolicy): readonly string[] {
  const newestFirst = backups.toReversed();
  const kept = newestFirst.slice(0, keeping.newest).map(({ id }) => id);
  for (const [name, periodOf] of Object.entries(periods)) {
    const newest = new Map<number | string, string>();
    for (const { id, manifest } of newestFirst) {
      const period = periodOf(manifest?.takenAtMs ?? timeOfId(id));
      if (!newest.has(period)) newest.set(period, id);
    }
    append(kept, [...newest.values()].slice(0, keeping[name as keyof typeof periods]));
  }
  return kept;
}

/**
 * Whether `prune` must ignore a backup. A level-one backup replaces no other, and may be the last copy of its keys. A
 * directory that is not named like a backup may not be one.
 */
const isUntouchable = (one: KnownBackup): boolean =>
  isUnderAnotherKey(one) || (one.manifest === undefined ? !isId(one.id) : one.manifest.consistency === 'one');

const idsOf = ({ backups }: BackupCluster): ReadonlySet<string> => new Set(backups.map(({ id }) => id));

function prunableOf(cluster: BackupCluster, known: readonly KnownBackup[]): readonly KnownBackup[] {
  const ids = idsOf(cluster);
  return known.filter((one) => ids.has(one.id) && !isUntouchable(one));
}

/**
 * Returns the first backup of each cluster that only its low revision tells apart from the cluster before it. Without
 * that backup the two could later pass for one.
 */
const boundariesOf = (clusters: readonly BackupCluster[]): readonly string[] =>
  clusters.flatMap(({ name, id, backups }, at) => {
    const previous = clusters.slice(0, at).findLast((other) => other.name === name);
    const [first] = backups;
    return previous === undefined || (previous.id && id) || first?.foundedAtMs ? [] : (first?.id ?? []);
  });

/**
 * Full backups without an id, which an older kvctl has added to a cluster with one, may belong to another cluster. The
 * backups before them are then also retained as if they were a cluster's last.
 */
function withIdentifiedPart(cluster: BackupCluster): readonly BackupCluster[] {
  const { backups } = cluster;
  const last = backups.findLastIndex(({ clusterId }) => clusterId !== undefined);
  const end = backups.findIndex(({ bases }, at) => at > last && bases === undefined);
  return last < 0 || end < 0 ? [cluster] : [{ ...cluster, backups: backups.slice(0, end) }, cluster];
}

/** Returns the backups that have points later than the cluster's newest intact backup. */
function withLatestPoints(backups: readonly KnownBackup[], points: readonly Point[]): readonly string[] {
  const sinceMs = backups.findLast(({ fault }) => fault === undefined)?.manifest?.takenAtMs ?? 0;
  const later = new Set(points.filter(({ takenAtMs }) => takenAtMs > sinceMs).map(({ backup }) => backup));
  return backups.map(({ id }) => id).filter((id) => later.has(id));
}

/** A backup that has lost its manifest may belong to any cluster. */
const hasLostManifest = ({ manifest, fault }: KnownBackup): boolean =>
  manifest === undefined && (fault?.kind === 'damaged' || fault?.kind === 'no-manifest');

function keptOfCluster(backups: readonly KnownBackup[], keeping: RetentionPolicy): readonly string[] {
  const lastSound = backups.findLastIndex(({ fault }) => fault === undefined);
  const sound = backups.filter(({ fault }) => fault === undefined);
  // A damaged backup is kept as long as an intact one would be: some of its buckets may still be restorable.
  const finished = backups.filter(({ fault }) => fault?.kind !== 'no-manifest');
  const latest = backups.slice(Math.max(0, lastSound)).map(({ id }) => id);
  return [...keptOf(sound, keeping), ...keptOf(finished, keeping), ...latest];
}

/**
 * Applies the policy to `known`, oldest first, with periods in UTC. The ids in `needed` are always kept. Returns
 * `chosen`, the backups kept in their own right and not only as a base, and `old`, those to remove. An unfinished
 * backup is removed unless it is the newest of all, which the next `create` may resume.
 */
export function chooseOld(
  known: readonly KnownBackup[],
  keeping: RetentionPolicy,
  needed: ReadonlySet<string> = new Set(),
  clusters = groupByCluster(known),
): { readonly chosen: ReadonlySet<string>; readonly old: readonly string[] } {
  const ours = known.filter((one) => !isUntouchable(one));
  const chosen = new Set([...needed, ...boundariesOf(clusters), ...known.filter(isUntouchable).map(({ id }) => id)]);
  const prunable = clusters.map((cluster) => new Set(prunableOf(cluster, known))).filter(({ size }) => size > 0);
  for (const own of prunable) {
    const backups = ours.filter((one) => hasLostManifest(one) || own.has(one));
    for (const id of keptOfCluster(backups, keeping)) chosen.add(id);
  }
  if (prunable.length === 0) for (const { id } of ours.filter(hasLostManifest)) chosen.add(id);
  const last = known.at(-1);
  if (last?.fault?.kind === 'unfinished') chosen.add(last.id);
  const kept = new Set(chosen);
  for (const { id, manifest, bases = manifest?.bases ?? [] } of known) {
    if (chosen.has(id)) for (const base of bases) kept.add(base);
  }
  return { chosen, old: known.map(({ id }) => id).filter((id) => !kept.has(id)) };
}

/** In a dry run, `backups` and `points` describe what would be removed. */
export type Pruned = Removed & {
  /** The ids of the backups chosen for removal, including those that the storage refused to delete. */
  readonly old: readonly string[];
  /** The backups that are kept, but that this command could not restore. */
  readonly faulty: readonly KnownBackup[];
  /** The clusters with the backups that they keep. */
  readonly clusters: readonly BackupCluster[];
};

/** The minimum retention of restore points, because a running `backup archive` needs its recent points. */
const minPointRetentionMs = 3_600_000;

export type PruneOptions = {
  /** False for a dry run. */
  readonly isReal: boolean;
  readonly clock: Clock;
  /**
   * The retention period of points, including everything that they build on. If absent, points are kept with the
   * backups that the policy chooses, but not with those kept only as a base.
   */
  readonly pointsMs?: number | undefined;
};

/**
 * Throws, so that nothing is removed, if a backup's bases cannot be determined or if the encryption key opens no backup
 * at all.
 */
function refuseUnknown(known: readonly KnownBackup[]): void {
  for (const { fault } of known) if (fault?.kind === 'unreadable') throw fault.error;
  const foreign = known.findLast(isUnderAnotherKey)?.fault;
  if (foreign === undefined || known.some(({ manifest }) => manifest !== undefined)) return;
  if (foreign.kind === 'encrypted') throw new RingraftError('CONFIG', `${foreign.reason}. Nothing was deleted`);
  const advice = foreign.kind === 'plaintext' ? 'Leave out --key-file' : 'Give its key with --key-file';
  throw new RingraftError('CORRUPT', `${foreign.reason}. Nothing was deleted. ${advice}`);
}

/**
 * Verifies the checksums of each cluster's backups, from the newest back to the first intact one. Sizes alone do not
 * reveal a changed byte.
 */
async function verifyNewest(
  catalog: Catalog,
  listed: readonly KnownBackup[],
  clusters: readonly BackupCluster[],
): Promise<readonly KnownBackup[]> {
  const read = new Map<string, KnownBackup>();
  for (const cluster of clusters) {
    for (const { id } of prunableOf(cluster, listed).toReversed()) {
      const checked = await catalog.checked(id, 'contents');
      read.set(id, checked);
      if (checked.fault === undefined) break;
    }
  }
  const known = listed.map((one) => read.get(one.id) ?? one);
  refuseUnknown(known);
  return known;
}

/**
 * Returns the backups that are being written or were finished after the listing, and the bases of the finished ones.
 */
async function idsInUse(store: Storage, known: readonly KnownBackup[], clock: Clock): Promise<readonly string[]> {
  const ids: string[] = [];
  for (const { id, fault } of known) {
    if (fault?.kind !== 'unfinished' && fault?.kind !== 'no-manifest') continue;
    const isWritten = await isBeingWritten(store, id, clock);
    const manifest = await readManifest(store, id);
    if (isWritten || manifest !== undefined) append(ids, [id, ...(manifest?.bases ?? [])]);
  }
  return ids;
}

export async function pruneBackups(
  store: Storage,
  keeping: RetentionPolicy,
  { isReal, clock, pointsMs }: PruneOptions,
): Promise<Pruned> {
  const catalog = await Catalog.open(store);
  const listed = await catalog.all();
  refuseUnknown(listed);
  const found = await clustersIn(store, catalog);
  const clusters = found.flatMap(withIdentifiedPart);
  const points = pointsIn(catalog.names);
  const sinceMs = clock.wallMs() - Math.max(minPointRetentionMs, pointsMs ?? 0);
  const needed = new Set(points.filter(({ takenAtMs }) => takenAtMs >= sinceMs).map(({ backup }) => backup));
  const untouchable = new Set(listed.filter(isUntouchable).map(({ id }) => id));
  const planFor = (known: readonly KnownBackup[]) => {
    const latest =
      clusters.length > 1 ? clusters.flatMap((one) => withLatestPoints(prunableOf(one, known), points)) : [];
    const spared = new Set([...needed, ...latest]);
    const { chosen, old } = chooseOld(known, keeping, spared, clusters);
    // A point needs the earlier points on the same backup, so they are kept or removed together.
    const keptOn = new Set([...old, ...untouchable, ...(pointsMs === undefined ? chosen : spared)]);
    return { old, oldPoints: points.filter(({ backup }) => !keptOn.has(backup)) };
  };
  const first = planFor(listed);
  const known =
    first.old.length + first.oldPoints.length === 0 ? listed : await verifyNewest(catalog, listed, clusters);
  for (const id of await idsInUse(store, known, clock)) needed.add(id);
  const { old, oldPoints } = planFor(known);
  const chosen = known.filter(({ id }) => old.includes(id));
  const removed = isReal
    ? await removeOld(store, chosen, oldPoints)
    : { backups: old, points: oldPoints.length, refusals: [] };
  const faulty = known.filter(
    ({ id, fault }) => fault !== undefined && fault.kind !== 'unfinished' && !old.includes(id),
  );
  const left = found.map((one) => ({ ...one, backups: one.backups.filter(({ id }) => !old.includes(id)) }));
  return { ...removed, old, faulty, clusters: left };
}

/** Removes all backups of one cluster. Throws CONFLICT unless another cluster has an intact one with keys. */
export async function removeCluster(store: Storage, selector: string, isReal: boolean): Promise<Pruned> {
  const catalog = await Catalog.open(store);
  const known = await catalog.all();
  refuseUnknown(known);
  const clusters = await clustersIn(store, catalog);
  const selected = selectCluster(clusters, selector);
  const ids = idsOf(selected);
  if (
    !known.some(({ id, manifest, fault }) => fault === undefined && !ids.has(id) && manifest && keysIn(manifest) > 0)
  ) {
    const message = `cannot remove cluster ${selector}: no intact backup with keys would be left. Back up the current cluster first`;
    throw new RingraftError('CONFLICT', message);
  }
  const old = [...ids];
  const chosen = known.filter(({ id }) => ids.has(id));
  const removed = isReal ? await removeOld(store, chosen, []) : { backups: old, points: 0, refusals: [] };
  return { ...removed, old, faulty: [], clusters: clusters.filter((one) => one !== selected) };
}
