/** Which backups stay, and which go. */
import type { Clock } from '../base/index.js';
import type { Storage } from '../storage/index.js';
import { type KnownBackup, listBackups, type Manifest } from './manifest.js';
import { pointsIn } from './points.js';
import { isUnderWay, removeBackup } from './unfinished.js';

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

/** `whole`: the backups of one cluster, the newest first. */
function keptOf(whole: readonly Manifest[], keeping: Keeping): ReadonlySet<string> {
  const kept = new Set(whole.slice(0, keeping.newest).map(({ id }) => id));
  for (const [name, periodOf] of Object.entries(periods)) {
    const newest = new Map<number | string, string>();
    for (const { id, takenAtMs } of whole) {
      const period = periodOf(takenAtMs);
      if (!newest.has(period)) newest.set(period, id);
    }
    for (const id of [...newest.values()].slice(0, keeping[name as keyof typeof periods])) kept.add(id);
  }
  return kept;
}

/** Of each cluster by itself. `needed`: ids of others that stay. By UTC. What another one builds on stays with that. One that is not finished goes, unless it is the last of all: it may be under way. */
export function chooseOld(
  known: readonly KnownBackup[],
  keeping: Keeping,
  needed: ReadonlySet<string> = new Set(),
): { readonly chosen: ReadonlySet<string>; readonly old: readonly string[] } {
  const whole = known.flatMap(({ manifest }) => manifest ?? []).reverse();
  const clusters = [...new Set(whole.map(({ cluster }) => cluster))];
  const kept = new Set(
    clusters.flatMap((name) => [
      ...keptOf(
        whole.filter(({ cluster, consistency }) => cluster === name && consistency === undefined),
        keeping,
      ),
    ]),
  );
  for (const id of needed) kept.add(id);
  // A backup at level one replaces no other, and may be the last copy of its keys.
  for (const { id, consistency } of whole) if (consistency === 'one') kept.add(id);
  const chosen = new Set(kept);
  const last = known.at(-1);
  for (const { id, bases = [] } of whole) if (kept.has(id)) for (const base of bases) kept.add(base);
  for (const one of known) {
    if (one === last || needed.has(one.id)) for (const base of one.bases ?? []) kept.add(base);
  }
  const old = known.filter((one) => !kept.has(one.id) && (one.manifest !== undefined || one !== last));
  return { chosen, old: old.map(({ id }) => id) };
}

export type Pruned = {
  /** Ids of backups. */
  readonly backups: readonly string[];
  /** How many points in time, beside those that stood on these. */
  readonly points: number;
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

export async function pruneBackups(
  store: Storage,
  keeping: Keeping,
  { isReal, clock, pointsMs }: PruneOptions,
): Promise<Pruned> {
  const names = await store.list('');
  const known = await listBackups(store, names);
  const points = pointsIn(names);
  const sinceMs = clock.wallMs() - Math.max(underWayMs, pointsMs ?? 0);
  const needed = new Set(points.filter(({ takenAtMs }) => takenAtMs >= sinceMs).map(({ backup }) => backup));
  for (const { id, manifest } of known) {
    if (manifest === undefined && (await isUnderWay(store, id, clock))) needed.add(id);
  }
  const { chosen, old } = chooseOld(known, keeping, needed);
  const gone = new Set(old);
  // A point needs those before it on the same backup: they stay, or go, together.
  const keptOn = pointsMs === undefined ? chosen : needed;
  const oldPoints = points.filter(({ backup }) => !gone.has(backup) && !keptOn.has(backup));
  if (isReal) {
    // The newest first: what is left can be restored, wherever this is broken off.
    for (const { name } of oldPoints.reverse()) await store.delete(name);
    for (const id of old.toReversed()) await removeBackup(store, id);
  }
  return { backups: old, points: oldPoints.length };
}
