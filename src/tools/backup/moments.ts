/** Finds what was taken last before a time, by names: places like S3 are slow to ask for many files. */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import { type Chain, openChain, openPoint } from './chain.js';
import { findBackup, idsIn, isId, type Manifest, readManifest } from './manifest.js';
import { pointsIn } from './points.js';

const secondMs = 999;

/** When it was taken, to the second; as late as can be where the name does not say it. */
export function timeOfId(id: string): number {
  const [, day, hour, minute, second] = /^(\d{4}-\d\d-\d\dT)(\d\d)-(\d\d)-(\d\dZ)/.exec(id) ?? [];
  return day === undefined ? Number.POSITIVE_INFINITY : Date.parse(`${day}${hour}:${minute}:${second}`);
}

export type FoundChain = Chain & {
  /** Newer backups without a manifest, the newest first. The caller has to name them. */
  readonly passedOver: readonly string[];
};

/** Another program's directory may have a `manifest.json` too. */
const manifestUnlessForeign = (store: Storage, id: string): Promise<Manifest | undefined> =>
  readManifest(store, id).catch((error: unknown) => {
    if (isId(id) || !isRingraftError(error, 'CORRUPT')) throw error;
    return undefined;
  });

/**
 * The newest backup or point in time that was taken by then. Throws NOT_FOUND. Where that one is damaged or has another key, it throws too,
 * and takes no older one.
 */
export async function findMoment(store: Storage, atMs = Number.POSITIVE_INFINITY): Promise<FoundChain> {
  const names = await store.list('');
  const points = pointsIn(names);
  const found = [
    ...idsIn(names).map((id) => ({ id, point: undefined, atMs: timeOfId(id) })),
    ...points.map((point) => ({ id: point.backup, point, atMs: point.takenAtMs })),
  ].filter((one) => one.atMs <= atMs || one.atMs === Number.POSITIVE_INFINITY);
  // Of two in the same second the later one has the greater name, and comes first: so `reverse`.
  // The first point says when its backup was taken. Others count as the last of their second, and say themselves when it was.
  const exact = new Map([...points].reverse().map(({ backup, afterMs }) => [backup, afterMs]));
  const timeOf = ({ id, atMs: time, point }: (typeof found)[number]): number =>
    point === undefined ? (exact.get(id) ?? time + secondMs) : time;
  const passedOver = new Set<string>();
  for (const { id, point } of found.reverse().sort((one, other) => timeOf(other) - timeOf(one))) {
    const manifest = passedOver.has(id) ? undefined : await manifestUnlessForeign(store, id);
    if (manifest === undefined && isId(id)) passedOver.add(id);
    if (manifest === undefined || (point === undefined && manifest.takenAtMs > atMs)) continue;
    const on = points.filter(({ backup }) => backup === id);
    const chain = await (point === undefined ? openChain(store, manifest) : openPoint(store, point, on));
    if (chain !== undefined) return { ...chain, passedOver: [...passedOver] };
    passedOver.add(id);
  }
  const when = atMs < Number.POSITIVE_INFINITY ? ' of then, or before' : '';
  const unfinished = passedOver.size === 0 ? '' : `; not finished: ${[...passedOver].join(', ')}`;
  throw new RingraftError('NOT_FOUND', `there is no backup${when}${unfinished}`);
}

/** The backup of this name, or what was taken last by a time. */
export async function findChain(store: Storage, id: string | undefined, atMs?: number): Promise<FoundChain> {
  if (id === undefined) return findMoment(store, atMs);
  return { ...(await openChain(store, await findBackup(store, id))), passedOver: [] };
}
