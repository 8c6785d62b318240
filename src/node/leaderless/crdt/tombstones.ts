/**
 * Eviction of tombstones from maps. Tombstones are normally collected once every node has confirmed them
 * (`../anti-entropy/tombstone-collector.ts`). While a node is unreachable they pile up, so a write that needs their
 * space evicts the oldest. The deleted values stay deleted, since the causal context covers them. The only effect is
 * that a concurrent older write no longer loses to the deletion.
 */

import { leaderlessEntryBytes } from '../../../protocol/wire/index.js';
import { actorNameOf, countForTombstone, isCountTombstone } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type CrdtEntry, EntryKind } from './entry.js';
import { withDot } from './version-vector.js';

export function bytesOf(entries: readonly CrdtEntry[]): number {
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
  const totalBytes = bytesOf(entries);
  if (totalBytes <= maxBytes) return object;
  // A count's tombstone is not evicted while the count exists, because it is part of the counter's value.
  const tombstones = entries.filter(
    (entry) => entry.isDeleted && !(isCountTombstone(entry) && countForTombstone(entry, entries)),
  );
  let tombstoneBytes = bytesOf(tombstones);
  const allowedBytes = (maxBytes - (totalBytes - tombstoneBytes)) / 2;
  const evicted = new Set<CrdtEntry>();
  let { context } = object;
  for (const tombstone of tombstones.sort((a, b) => a.timeUs - b.timeUs)) {
    if (tombstoneBytes <= allowedBytes) break;
    tombstoneBytes -= bytesOf([tombstone]);
    evicted.add(tombstone);
    context = withDot(context, tombstone.actor, tombstone.number);
  }
  return { entries: entries.filter((entry) => !evicted.has(entry)), context };
}

/** The entry's slot, which it shares with the entries that succeed it. */
const slotOf = (entry: CrdtEntry): string =>
  `${entry.kind} ${entry.kind === EntryKind.Count && !entry.isDeleted ? actorNameOf(entry) : entry.member} ${entry.field}`;

/** Whether an entry that `matches` selects is missing from the merged object, with no successor in its slot. */
export function hasEntryVanished(
  source: CrdtObject,
  mergedObject: CrdtObject,
  matches: (entry: CrdtEntry) => boolean,
): boolean {
  if (source.entries === mergedObject.entries || !source.entries.some(matches)) return false;
  const survivors = new Set(mergedObject.entries);
  const missingEntries = source.entries.filter((entry) => matches(entry) && !survivors.has(entry));
  if (missingEntries.length === 0) return false;
  const slots = new Set(mergedObject.entries.map(slotOf));
  return missingEntries.some((entry) => !slots.has(slotOf(entry)));
}

/** Whether the entry can have superseded a concurrent write to its field. */
export const maySupersede = ({ field, kind, isDeleted }: CrdtEntry): boolean =>
  field !== '' && (isDeleted || kind === EntryKind.Register);
