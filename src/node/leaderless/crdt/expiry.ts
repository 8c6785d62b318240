/**
 * What a majority of the replicas finds expired is taken out by every node by itself, and needs no event: its event is in the clock, so that an entry which is not there
 * counts as replaced. A register leaves a mark, as one that was deleted does.
 */
import { emptyBytes } from '../../../base/index.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind } from './entry.js';
import { withEvent } from './version-vector.js';

/** A time at which nothing has expired. */
export const beforeAnyExpiryMs = 0;

/** Whether readers see it. */
export const isShown = ({ expiresAtMs, isDeleted }: Entry, nowMs: number): boolean =>
  !isDeleted && (expiresAtMs === 0 || expiresAtMs > nowMs);

const isOver = (entry: Entry, nowMs: number): boolean => !entry.isDeleted && !isShown(entry, nowMs);

/** The same object where nothing is over. */
export function withoutExpired(object: CrdtObject, nowMs: number): CrdtObject {
  if (!object.entries.some((entry) => isOver(entry, nowMs))) return object;
  let { context } = object;
  const entries: Entry[] = [];
  for (const entry of object.entries) {
    if (!isOver(entry, nowMs)) entries.push(entry);
    else if (entry.kind === EntryKind.Register) {
      entries.push({ ...entry, isDeleted: true, value: emptyBytes, expiresAtMs: 0 });
    } else context = withEvent(context, entry.actor, entry.number);
  }
  return { entries, context };
}

/** When the next entry is over; 0: never. */
export function nextExpiryMs({ entries }: CrdtObject): number {
  let next = 0;
  for (const { expiresAtMs, isDeleted } of entries) {
    if (expiresAtMs > 0 && !isDeleted && (next === 0 || expiresAtMs < next)) next = expiresAtMs;
  }
  return next;
}

/** When the last of some that show the same is over; 0: never. */
export function lastExpiryMs(entries: readonly Entry[]): number {
  let last = 0;
  for (const { expiresAtMs } of entries) {
    if (expiresAtMs === 0) return 0;
    last = Math.max(last, expiresAtMs);
  }
  return last;
}
