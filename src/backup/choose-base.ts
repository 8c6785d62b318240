/** Which backup of a place the next one builds on: the newest of the same cluster, until the chain is long, or as large as its beginning. */
import type { Storage } from '../storage/index.js';
import { bytesIn, idsIn, type Manifest, readManifests } from './manifest.js';
import type { ChosenBase } from './moment.js';

/** Of backups on top of a full one. A restore reads them all. */
export const maxIncrements = 30;
/** While they are less than this together they may be larger than the full one. */
const smallBytes = 64 * 1024 * 1024;
/** Names begin with the time, so these are the newest. */
const lookedAt = 8;

export const noBase: ChosenBase = { base: undefined, over: [], fullBecause: undefined };

export async function chooseBase(store: Storage, cluster: string): Promise<ChosenBase> {
  const ids = idsIn(await store.list('')).slice(-lookedAt);
  const known = (await readManifests(store, ids)).flatMap(({ manifest }) => manifest ?? []);
  const ours = known.filter((manifest) => manifest.cluster === cluster && manifest.cut !== undefined);
  const base = ours.at(-1);
  if (base === undefined) return noBase;
  const over = ours.slice(0, -1).flatMap(({ cut }) => cut ?? []);
  const fullBecause = await whyFull(store, base);
  return { base: fullBecause === undefined ? base : undefined, over, fullBecause };
}

/** undefined: it can stay the base. */
export async function whyFull(store: Storage, base: Manifest): Promise<string | undefined> {
  const { id, bases = [] } = base;
  if (bases.length >= maxIncrements) return `${bases.length} backups stand on the last full one`;
  const older = (await readManifests(store, bases)).map(({ manifest }) => manifest);
  if (older.includes(undefined)) return `${id} builds on a backup that is not there`;
  const sizes = [base, ...older].map((manifest) => (manifest === undefined ? 0 : bytesIn(manifest)));
  const full = sizes.at(-1) ?? 0;
  const increments = sizes.slice(0, -1).reduce((sum, bytes) => sum + bytes, 0);
  return increments > Math.max(full, smallBytes) ? 'what stands on the last full one is larger than that' : undefined;
}
