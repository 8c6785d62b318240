/** Which backup of a place the next one builds on: the newest of the same cluster, until the chain is long, or as large as its beginning. */
import { isRingraftError } from '../base/index.js';
import type { Storage } from '../storage/index.js';
import { inOrder } from './in-order.js';
import { bytesIn, fileOf, idsIn, type Manifest, readManifest } from './manifest.js';
import type { ChosenBase } from './moment.js';

/** Of backups on top of a full one. A restore reads them all. */
export const maxIncrements = 30;
/** While they are less than this together they may be larger than the full one. */
const smallBytes = 64 * 1024 * 1024;
/** Names begin with the time, so these are the newest. */
const lookedAt = 8;

export const noBase: ChosenBase = { base: undefined, over: [], fullBecause: undefined };

/** A damaged manifest is a result and not an error here, so that it does not stop the next backup. */
async function readOrDamaged(store: Storage, id: string): Promise<Manifest | 'damaged' | undefined> {
  try {
    return await readManifest(store, id);
  } catch (error) {
    if (isRingraftError(error, 'CORRUPT')) return 'damaged';
    throw error;
  }
}

export async function chooseBase(store: Storage, cluster: string): Promise<ChosenBase> {
  const ids = idsIn(await store.list('')).slice(-lookedAt);
  const read = await inOrder(ids, (id) => readOrDamaged(store, id));
  const known = read.filter((manifest) => typeof manifest === 'object');
  const ours = known.filter((manifest) => manifest.cluster === cluster && manifest.cut !== undefined);
  const base = ours.at(-1);
  if (base === undefined) {
    const damaged = ids[read.lastIndexOf('damaged')];
    return damaged === undefined ? noBase : { ...noBase, fullBecause: `the manifest of ${damaged} cannot be read` };
  }
  const over = ours.slice(0, -1).flatMap(({ cut }) => cut ?? []);
  const fullBecause = await whyFull(store, base);
  return { base: fullBecause === undefined ? base : undefined, over, fullBecause };
}

/** undefined: it can stay the base. */
export async function whyFull(store: Storage, base: Manifest): Promise<string | undefined> {
  const { id, bases = [] } = base;
  if (bases.length >= maxIncrements) return `${bases.length} backups stand on the last full one`;
  const older = await inOrder(bases, (older) => readOrDamaged(store, older));
  if (older.includes(undefined)) return `${id} builds on a backup that is not there`;
  if (older.includes('damaged')) return `the manifest of ${bases[older.indexOf('damaged')]} cannot be read`;
  const chain = [base, ...older.filter((manifest) => typeof manifest === 'object')];
  const stored = new Set(await store.list(''));
  const needed = chain.flatMap((link) => link.files.map(({ name }) => fileOf(link.id, name)));
  const missing = needed.find((name) => !stored.has(name));
  if (missing !== undefined) return `${missing} is missing`;
  const sizes = chain.map(bytesIn);
  const full = sizes.at(-1) ?? 0;
  const increments = sizes.slice(0, -1).reduce((sum, bytes) => sum + bytes, 0);
  return increments > Math.max(full, smallBytes) ? 'what stands on the last full one is larger than that' : undefined;
}
