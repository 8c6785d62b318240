/**
 * Eviction of tombstones from maps. Tombstones are normally collected once every node has confirmed them
 * (`../anti-entropy/tombstone-collector.ts`). While a node is unreachable they pile up, so a write that needs their
 * space evicts the oldest. The deleted values stay deleted, since the causal context covers them. The only effect is
 * that a concurrent older write no longer loses to the deletion.
 */

import { leaderlessEntryBytes } from '../../../protocol/wire/index.js';
import { countOf, isCountTombstone, ownerOf } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind } from './entry.js';
import { withDot } from './version-vector.js';

export function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { kind, value, member, field, expiresAtMs } of entries) {
    bytes += leaderlessEntryBytes(
      value.length + member.length + field.length,
      kind === EntryKind.Member,
      expiresAtMs > 0,
    );
  }
  return bytes;
}

/**
 * Evicts the oldest tombstones of an object that exceeds `maxBytes`. Those that remain take at most half of the space
 * that the other entries leave, so that few writes have to evict.
 */
export function withTombstonesEvicted(object: CrdtObject, maxBytes: number): CrdtObject {
  const { entries } = object;
  const allBytes = bytesOf(entries);
  if (allBytes <= maxBytes) return object;
  // A count's tombstone is not evicted while the count exists, because it is part of the counter's value.
  const tombstones = entries.filter(
    (entry) => entry.isDeleted && !(isCountTombstone(entry) && countOf(entry, entries)),
  );
  let leftBytes = bytesOf(tombstones);
  const allowedBytes = (maxBytes - (allBytes - leftBytes)) / 2;
  const evicted = new Set<Entry>();
  let { context } = object;
  for (const tombstone of tombstones.sort((one, other) => one.timeUs - other.timeUs)) {
    if (leftBytes <= allowedBytes) break;
    leftBytes -= bytesOf([tombstone]);
    evicted.add(tombstone);
    context = withDot(context, tombstone.actor, tombstone.number);
  }
  return { entries: entries.filter((entry) => !evicted.has(entry)), context };
}

/** The entry's slot, which it shares with the entries that succeed it. */
const placeOf = (entry: Entry): string =>
  `${entry.kind} ${entry.kind === EntryKind.Count && !entry.isDeleted ? ownerOf(entry) : entry.member} ${entry.field}`;

/** Whether an entry that `isMeant` selects is missing from the merged object, with no successor in its slot. */
export function hasVanished(from: CrdtObject, merged: CrdtObject, isMeant: (entry: Entry) => boolean): boolean {
  if (from.entries === merged.entries || !from.entries.some(isMeant)) return false;
  const kept = new Set(merged.entries);
  const missing = from.entries.filter((entry) => isMeant(entry) && !kept.has(entry));
  if (missing.length === 0) return false;
  const places = new Set(merged.entries.map(placeOf));
  return missing.some((entry) => !places.has(placeOf(entry)));
}

/** Whether the entry can have superseded a concurrent write to its field. */
export const mayOverrule = ({ field, kind, isDeleted }: Entry): boolean =>
  field !== '' && (isDeleted || kind === EntryKind.Register);
