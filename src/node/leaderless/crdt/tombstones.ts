/**
 * Tombstones in maps. They are normally collected once every node has confirmed them (`copies/forgetting.ts`). While a node is away they pile
 * up, so a write that needs their space evicts the oldest. The deleted values stay deleted, since the causal context covers them. Only a write
 * that the deletion had not seen can then no longer lose to it.
 */

import { countOf, isCountMark, ownerOf } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind } from './entry.js';
import { withEvent } from './version-vector.js';

/** About what an entry takes in its encoded form beside its field, member and value. A member has no time, count or value. */
const entryOverheadBytes = 32;
const memberOverheadBytes = 16;
const expiryBytes = 8;

export function bytesOf(entries: readonly Entry[]): number {
  let bytes = 0;
  for (const { kind, value, member, field, expiresAtMs } of entries) {
    bytes += value.length + member.length + field.length;
    bytes += kind === EntryKind.Member ? memberOverheadBytes + (expiresAtMs > 0 ? expiryBytes : 0) : entryOverheadBytes;
  }
  return bytes;
}

/** Leaves tombstones half of the space that the other entries do not need, so that few writes have to evict. */
export function withTombstonesEvicted(object: CrdtObject, maxBytes: number): CrdtObject {
  const { entries } = object;
  const allBytes = bytesOf(entries);
  if (allBytes <= maxBytes) return object;
  // The tombstone of a count that is still there is part of the counter's value.
  const tombstones = entries.filter((entry) => entry.isDeleted && !(isCountMark(entry) && countOf(entry, entries)));
  let leftBytes = bytesOf(tombstones);
  const allowedBytes = (maxBytes - (allBytes - leftBytes)) / 2;
  const evicted = new Set<Entry>();
  let { context } = object;
  for (const tombstone of tombstones.sort((one, other) => one.timeUs - other.timeUs)) {
    if (leftBytes <= allowedBytes) break;
    leftBytes -= bytesOf([tombstone]);
    evicted.add(tombstone);
    context = withEvent(context, tombstone.actor, tombstone.number);
  }
  return { entries: entries.filter((entry) => !evicted.has(entry)), context };
}

/** An entry and its successors have the same place. */
const placeOf = (entry: Entry): string =>
  `${entry.kind} ${entry.kind === EntryKind.Count && !entry.isDeleted ? ownerOf(entry) : entry.member} ${entry.field}`;

/** Whether one of the entries that `isMeant` selects is gone from the merged object, and nothing took its place. */
export function hasVanished(from: CrdtObject, merged: CrdtObject, isMeant: (entry: Entry) => boolean): boolean {
  if (from.entries === merged.entries || !from.entries.some(isMeant)) return false;
  const kept = new Set(merged.entries);
  const missing = from.entries.filter((entry) => isMeant(entry) && !kept.has(entry));
  if (missing.length === 0) return false;
  const places = new Set(merged.entries.map(placeOf));
  return missing.some((entry) => !places.has(placeOf(entry)));
}

/** Whether the entry can have made a concurrent write to its field needless. */
export const mayOverrule = ({ field, kind, isDeleted }: Entry): boolean =>
  field !== '' && (isDeleted || kind === EntryKind.Register);
