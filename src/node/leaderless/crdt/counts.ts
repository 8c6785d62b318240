/**
 * Counters: each actor counts for itself, and a count is all of its increments together. Whoever deletes a counter leaves a mark for each
 * count, which says how much of it was there: what its actor counts on meanwhile stays, and nothing else comes back with it.
 *
 * With a TTL each increment gives all counts of the counter the same new expiry, so that they end together. `timeUs` orders these renewals.
 */
import { type Entry, EntryKind, startOfField } from './entry.js';

/** Whose count it is, as a mark has it for its member. */
export const ownerOf = ({ actor }: Entry): string => actor.toString(36);

export const isCountMark = ({ kind, isDeleted }: Entry): boolean => kind === EntryKind.Count && isDeleted;

/** Whether it is a count whose expiry an increment has set: copies may differ in that for the same event. */
export const isRenewable = ({ kind, isDeleted, timeUs }: Entry): boolean =>
  kind === EntryKind.Count && !isDeleted && timeUs > 0;

/** The first count of the field that `isMeant` selects. `entries` are in order. */
export function findCount(
  entries: readonly Entry[],
  field: string,
  isMeant: (count: Entry) => boolean,
): Entry | undefined {
  for (let at = startOfField(entries, field); at < entries.length; at++) {
    const entry = entries[at] as Entry;
    if (entry.field !== field || entry.kind > EntryKind.Count) break;
    if (entry.kind === EntryKind.Count && !entry.isDeleted && isMeant(entry)) return entry;
  }
  return undefined;
}

/** The count of which the mark says how much was deleted; undefined: it is not there. `entries` are in order. */
export const countOf = (mark: Entry, entries: readonly Entry[]): Entry | undefined =>
  findCount(entries, mark.field, (count) => ownerOf(count) === mark.member);

/** Which of the two is needless: a mark of an earlier count, or a count that was deleted whole; undefined: none. */
export function needlessOf(mark: Entry, count: Entry | undefined): Entry | undefined {
  if (count === undefined) return undefined;
  if (count.edge > mark.edge) return mark;
  return count.number <= mark.edge ? count : undefined;
}

/** `entries`: of one field, with their marks. */
export function totalOf(entries: readonly Entry[]): number {
  let total = 0;
  let owners: ReadonlySet<string> | undefined;
  for (const entry of entries) {
    if (entry.kind !== EntryKind.Count) continue;
    if (!entry.isDeleted) total += entry.count;
    else {
      owners ??= new Set(entries.filter(({ kind, isDeleted }) => kind === EntryKind.Count && !isDeleted).map(ownerOf));
      if (owners.has(entry.member)) total -= entry.count;
    }
  }
  return total;
}
