/**
 * Which backups stay, and which go.
 *
 * Invariants:
 * 1. Of each cluster, the newest backup that was read through without a fault stays, and so does every later one. Where the cluster has
 *    none, all its backups stay.
 * 2. A backup stays while one that stays, or is being written, builds on it.
 * 3. A damaged backup does not take the place of a sound one.
 * 4. Backups under another key are neither counted nor removed.
 */
import { append, type Clock, RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { Catalog, isUnderAnotherKey, type KnownBackup } from './catalog.js';
import { isId, readManifest } from './manifest.js';
import { timeOfId } from './moments.js';
import { pointsIn } from './points.js';
import { type Removed, removeOld } from './removal.js';
import { isUnderWay } from './unfinished.js';

/** The newest ones, and the newest of each of the last days, weeks and months that have any. */
export type Keeping = {
  readonly newest: number;
  readonly daily: number;
  readonly weekly: number;
  readonly monthly: number;
};

const dayMs = 86_400_000;
/** The first of January 1970 was a Thursday, and weeks begin on Mondays. */
const weekOf = (takenAtMs: number): number => Math.floor((takenAtMs / dayMs + 3) / 7);

const periods: Readonly<Record<Exclude<keyof Keeping, 'newest'>, (takenAtMs: number) => number | string>> = {
  daily: (takenAtMs) => Math.floor(takenAtMs / dayMs),
  weekly: weekOf,
  monthly: (takenAtMs) => new Date(takenAtMs).toISOString().slice(0, 7),
};

/** `backups`: those of one cluster, the oldest first. */
function keptOf(backups: readonly KnownBackup[], keeping: Keeping): readonly string[] {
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

/** A backup at level one replaces no other, and may be the last copy of its keys. A directory of another name may not be a backup at all. */
const isUntouchable = (one: KnownBackup): boolean =>
  isUnderAnotherKey(one) || (one.manifest === undefined ? !isId(one.id) : one.manifest.consistency === 'one');

const clustersIn = (known: readonly KnownBackup[]): readonly string[] => [
  ...new Set(known.flatMap((one) => (one.manifest === undefined || isUntouchable(one) ? [] : [one.manifest.cluster]))),
];

/** Such a backup may be of any cluster. */
const hasLostManifest = ({ manifest, fault }: KnownBackup): boolean =>
  manifest === undefined && (fault?.kind === 'damaged' || fault?.kind === 'no-manifest');

function keptOfCluster(backups: readonly KnownBackup[], keeping: Keeping): readonly string[] {
  const lastSound = backups.findLastIndex(({ fault }) => fault === undefined);
  const sound = backups.filter(({ fault }) => fault === undefined);
  // A damaged backup stays as long as it would otherwise: some of its buckets may still be restored.
  const finished = backups.filter(({ fault }) => fault?.kind !== 'no-manifest');
  const latest = backups.slice(Math.max(0, lastSound)).map(({ id }) => id);
  return [...keptOf(sound, keeping), ...keptOf(finished, keeping), ...latest];
}

/**
 * `known`: the oldest first. `needed`: ids of others that stay. Periods are in UTC. `chosen` are those that stay for their own sake. An
 * unfinished backup goes, unless it is the last of all: the next `create` may continue it.
 */
export function chooseOld(
  known: readonly KnownBackup[],
  keeping: Keeping,
  needed: ReadonlySet<string> = new Set(),
): { readonly chosen: ReadonlySet<string>; readonly old: readonly string[] } {
  const ours = known.filter((one) => !isUntouchable(one));
  const clusters = clustersIn(known);
  const chosen = new Set([...needed, ...known.filter(isUntouchable).map(({ id }) => id)]);
  for (const cluster of clusters) {
    const backups = ours.filter(
      (one) => hasLostManifest(one) || (one.manifest !== undefined && one.manifest.cluster === cluster),
    );
    for (const id of keptOfCluster(backups, keeping)) chosen.add(id);
  }
  if (clusters.length === 0) for (const { id } of ours.filter(hasLostManifest)) chosen.add(id);
  const last = known.at(-1);
  if (last?.fault?.kind === 'unfinished') chosen.add(last.id);
  const kept = new Set(chosen);
  for (const { id, manifest, bases = manifest?.bases ?? [] } of known) {
    if (chosen.has(id)) for (const base of bases) kept.add(base);
  }
  return { chosen, old: known.map(({ id }) => id).filter((id) => !kept.has(id)) };
}

/** In a dry run, `backups` and `points` are those that would go. */
export type Pruned = Removed & {
  /** Ids of the backups that were to go, including those that the storage kept. */
  readonly old: readonly string[];
  /** Backups that stay, and that this command could not restore. */
  readonly faulty: readonly KnownBackup[];
};

/** An archive that is being kept needs the points that it stands on. */
const underWayMs = 3_600_000;

export type PruneOptions = {
  /** False: nothing happens. */
  readonly isReal: boolean;
  readonly clock: Clock;
  /**
   * Every point in time stays for so long, with what it needs. Absent: points stay with the backups that are kept, and not with such as stay
   * for the sake of others alone.
   */
  readonly pointsMs?: number | undefined;
};

/** Nothing is removed while it is unknown what a backup builds on, or where the key opens no backup at all. */
function refuseUnknown(known: readonly KnownBackup[]): void {
  for (const { fault } of known) if (fault?.kind === 'unreadable') throw fault.error;
  const foreign = known.findLast(isUnderAnotherKey)?.fault;
  if (foreign === undefined || known.some(({ manifest }) => manifest !== undefined)) return;
  throw new RingraftError(foreign.kind === 'encrypted' ? 'CONFIG' : 'CORRUPT', foreign.reason);
}

/** Reads each cluster's backups through, from the newest back to the first sound one. Sizes do not show a changed byte. */
async function readThrough(catalog: Catalog, listed: readonly KnownBackup[]): Promise<readonly KnownBackup[]> {
  const read = new Map<string, KnownBackup>();
  const open = new Set(clustersIn(listed));
  for (const one of listed.toReversed()) {
    if (one.manifest === undefined || isUntouchable(one) || !open.has(one.manifest.cluster)) continue;
    const checked = await catalog.checked(one.id, 'contents');
    read.set(one.id, checked);
    if (checked.fault === undefined) open.delete(one.manifest.cluster);
  }
  const known = listed.map((one) => read.get(one.id) ?? one);
  refuseUnknown(known);
  return known;
}

/** Backups that are being written, or were finished since they were listed, with what the finished ones build on. */
async function idsInUse(store: Storage, known: readonly KnownBackup[], clock: Clock): Promise<readonly string[]> {
  const ids: string[] = [];
  for (const { id, fault } of known) {
    if (fault?.kind !== 'unfinished' && fault?.kind !== 'no-manifest') continue;
    const isWritten = await isUnderWay(store, id, clock);
    const manifest = await readManifest(store, id);
    if (isWritten || manifest !== undefined) append(ids, [id, ...(manifest?.bases ?? [])]);
  }
  return ids;
}

export async function pruneBackups(
  store: Storage,
  keeping: Keeping,
  { isReal, clock, pointsMs }: PruneOptions,
): Promise<Pruned> {
  const catalog = await Catalog.open(store);
  const listed = await catalog.all();
  refuseUnknown(listed);
  const points = pointsIn(catalog.names);
  const sinceMs = clock.wallMs() - Math.max(underWayMs, pointsMs ?? 0);
  const needed = new Set(points.filter(({ takenAtMs }) => takenAtMs >= sinceMs).map(({ backup }) => backup));
  const untouchable = new Set(listed.filter(isUntouchable).map(({ id }) => id));
  const planFor = (known: readonly KnownBackup[]) => {
    const { chosen, old } = chooseOld(known, keeping, needed);
    // A point needs those before it on the same backup: they stay, or go, together.
    const keptOn = new Set([...old, ...untouchable, ...(pointsMs === undefined ? chosen : needed)]);
    return { old, oldPoints: points.filter(({ backup }) => !keptOn.has(backup)) };
  };
  const first = planFor(listed);
  const known = first.old.length + first.oldPoints.length === 0 ? listed : await readThrough(catalog, listed);
  for (const id of await idsInUse(store, known, clock)) needed.add(id);
  const { old, oldPoints } = planFor(known);
  const chosen = known.filter(({ id }) => old.includes(id));
  const removed = isReal
    ? await removeOld(store, chosen, oldPoints)
    : { backups: old, points: oldPoints.length, refusals: [] };
  const faulty = known.filter(
    ({ id, fault }) => fault !== undefined && fault.kind !== 'unfinished' && !old.includes(id),
  );
  return { ...removed, old, faulty };
}
