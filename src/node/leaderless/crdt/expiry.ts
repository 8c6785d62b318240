/**
 * TTL expiry of CRDT entries. Each node removes an entry on its own once a majority of the replicas considers it
 * expired. The removal needs no dot: the entry's dot is in the clock, so its absence counts as a deletion. An expired
 * register leaves a tombstone, as a deleted one does.
 */
import { emptyBytes } from '../../../base/index.js';
import type { CrdtObject } from './crdt-object.js';
import { type CrdtEntry, EntryKind } from './entry.js';
import { withDot } from './version-vector.js';

/** A time at which nothing has expired. */
export const beforeAnyExpiryMs = 0;

/** Whether the entry is visible to reads: neither a tombstone nor expired. */
export const isVisible = ({ expiresAtMs, isDeleted }: CrdtEntry, nowMs: number): boolean =>
  !isDeleted && (expiresAtMs === 0 || expiresAtMs > nowMs);

const isExpired = (entry: CrdtEntry, nowMs: number): boolean => !entry.isDeleted && !isVisible(entry, nowMs);

/** Returns `object` itself if nothing has expired. */
export function withoutExpired(object: CrdtObject, nowMs: number): CrdtObject {
  if (!object.entries.some((entry) => isExpired(entry, nowMs))) return object;
  let { context } = object;
  const entries: CrdtEntry[] = [];
  for (const entry of object.entries) {
    if (!isExpired(entry, nowMs)) entries.push(entry);
    else if (entry.kind === EntryKind.Register) {
      entries.push({ ...entry, isDeleted: true, value: emptyBytes, expiresAtMs: 0 });
    } else context = withDot(context, entry.actor, entry.number);
  }
  return { entries, context };
}

/** The earliest expiry of the object's entries; 0 means never. */
export function nextExpiryMs({ entries }: CrdtObject): number {
  let earliestMs = 0;
  for (const { expiresAtMs, isDeleted } of entries) {
    if (expiresAtMs > 0 && !isDeleted && (earliestMs === 0 || expiresAtMs < earliestMs)) earliestMs = expiresAtMs;
  }
  return earliestMs;
}

/** The latest expiry of the entries, or 0 if one of them never expires. */
export function lastExpiryMs(entries: readonly CrdtEntry[]): number {
  let latestMs = 0;
  for (const { expiresAtMs } of entries) {
    if (expiresAtMs === 0) return 0;
    latestMs = Math.max(latestMs, expiresAtMs);
  }
  return latestMs;
}
