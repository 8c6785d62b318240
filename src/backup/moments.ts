/** Finds what was taken last before a time, by names: places like S3 are slow to ask for many files. */
import { RingraftError } from '../base/index.js';
import type { Storage } from '../storage/index.js';
import { type Chain, openChain, openPoint } from './chain.js';
import { findBackup, idsIn, readManifest } from './manifest.js';
import { pointsIn } from './points.js';

const secondMs = 999;

/** When it was taken, to the second; as late as can be where the name does not say it. */
export function timeOfId(id: string): number {
  const [, day, hour, minute, second] = /^(\d{4}-\d\d-\d\dT)(\d\d)-(\d\d)-(\d\dZ)/.exec(id) ?? [];
  return day === undefined ? Number.POSITIVE_INFINITY : Date.parse(`${day}${hour}:${minute}:${second}`);
}

/** The newest backup or point in time that was taken by then. Throws NOT_FOUND. */
export async function findMoment(store: Storage, atMs = Number.POSITIVE_INFINITY): Promise<Chain> {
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
  for (const { id, point } of found.reverse().sort((one, other) => timeOf(other) - timeOf(one))) {
    if (point !== undefined) {
      const chain = await openPoint(
        store,
        point,
        points.filter(({ backup }) => backup === id),
      );
      if (chain !== undefined) return chain;
      continue;
    }
    const manifest = await readManifest(store, id);
    if (manifest !== undefined && manifest.takenAtMs <= atMs) return openChain(store, manifest);
  }
  throw new RingraftError(
    'NOT_FOUND',
    `there is no backup${atMs < Number.POSITIVE_INFINITY ? ' of then, or before' : ''}`,
  );
}

/** The backup of this name, or what was taken last by a time. */
export const findChain = async (store: Storage, id: string | undefined, atMs?: number): Promise<Chain> =>
  id === undefined ? findMoment(store, atMs) : openChain(store, await findBackup(store, id));
