/**
 * The counter CRDT. Each actor keeps one count, the sum of its own increments. Deleting a counter leaves a tombstone
 * for each count that records the deleted amount. Concurrent increments thus survive, and the deleted amount does not
 * come back with them.
 *
 * With a TTL, each increment gives all counts of the counter the same new expiry, so that they expire together.
 * `timeUs` orders these renewals.
 */
import { type CrdtEntry, EntryKind, startOfField } from './entry.js';

/** The count's actor, in the form that a tombstone stores in `member`. */
export const actorNameOf = ({ actor }: CrdtEntry): string => actor.toString(36);

export const isCountTombstone = ({ kind, isDeleted }: CrdtEntry): boolean => kind === EntryKind.Count && isDeleted;

/**
 * Whether the entry is a count whose expiry an increment has set. Replicas may hold different expiries for the same
 * dot.
 */
export const isCountWithTtl = ({ kind, isDeleted, timeUs }: CrdtEntry): boolean =>
  kind === EntryKind.Count && !isDeleted && timeUs > 0;

/** The first live count of the field that `matches` selects. `entries` must be sorted. */
export function findCount(
  entries: readonly CrdtEntry[],
  field: string,
  matches: (count: CrdtEntry) => boolean,
): CrdtEntry | undefined {
  for (let index = startOfField(entries, field); index < entries.length; index++) {
    const entry = entries[index] as CrdtEntry;
    if (entry.field !== field || entry.kind > EntryKind.Count) break;
    if (entry.kind === EntryKind.Count && !entry.isDeleted && matches(entry)) return entry;
  }
  return undefined;
}

/** The count that the tombstone `tombstone` applies to, if it exists. `entries` must be sorted. */
export const countForTombstone = (tombstone: CrdtEntry, entries: readonly CrdtEntry[]): CrdtEntry | undefined =>
  findCount(entries, tombstone.field, (count) => actorNameOf(count) === tombstone.member);

/**
 * Returns whichever is obsolete, if any: the tombstone if it belongs to an earlier count, or the count if it was
 * deleted entirely.
 */
export function obsoleteEntryOf(tombstone: CrdtEntry, count: CrdtEntry | undefined): CrdtEntry | undefined {
  if (count === undefined) return undefined;
  if (count.edge > tombstone.edge) return tombstone;
  return count.number <= tombstone.edge ? count : undefined;
}

/** The value of a counter. `entries` are those of one field, tombstones included. */
export function counterValueOf(entries: readonly CrdtEntry[]): number {
  let total = 0;
  let owners: ReadonlySet<string> | undefined;
  for (const entry of entries) {
    if (entry.kind !== EntryKind.Count) continue;
    if (!entry.isDeleted) total += entry.count;
    else {
      owners ??= new Set(
        entries.filter(({ kind, isDeleted }) => kind === EntryKind.Count && !isDeleted).map(actorNameOf),
      );
      if (owners.has(entry.member)) total -= entry.count;
    }
  }
  return total;
}
