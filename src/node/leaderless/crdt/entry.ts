/**
 * The entries of a CRDT object. An entry is what one write put into one slot of a key: a value, a set member, a count,
 * an enabled flag, or a tombstone. Of two competing entries (`areRivals`) only one is kept, the same one on every
 * replica.
 */
import { emptyBytes } from '../../../base/index.js';

export const EntryKind = {
  /** A value that may have siblings (a multi-value register). */
  Value: 1,
  /** A last-write-wins register. */
  Register: 2,
  /** The sum of one actor's increments. As a tombstone: the amount of that sum that was deleted. */
  Count: 3,
  /** A member of an observed-remove set. */
  Member: 4,
  /** An enabled flag. */
  On: 5,
} as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

export type Entry = {
  readonly actor: number;
  readonly number: number;
  readonly kind: EntryKind;
  /** The field of a map as Latin-1, one character per byte; empty for the key itself. */
  readonly field: string;
  /** The member of a set, as Latin-1. In the tombstone of a count: the count's actor. */
  readonly member: string;
  /**
   * The hybrid clock's timestamp, in microseconds since 1970. Only registers, counts with a TTL and tombstones have
   * one.
   */
  readonly timeUs: number;
  /** Milliseconds since 1970; 0 means never. */
  readonly expiresAtMs: number;
  /** True for a tombstone, which keeps older writes from coming back. */
  readonly isDeleted: boolean;
  readonly value: Buffer;
  readonly count: number;
  /**
   * In a count: the number of the first dot that it includes. In a count's tombstone: the number of the last deleted
   * dot.
   */
  readonly edge: number;
};

export const blankEntry: Omit<Entry, 'kind' | 'actor' | 'number'> = {
  field: '',
  member: '',
  timeUs: 0,
  expiresAtMs: 0,
  isDeleted: false,
  value: emptyBytes,
  count: 0,
  edge: 0,
};

const compareText = (one: string, other: string): number => (one < other ? -1 : one > other ? 1 : 0);

export const compareEntries = (one: Entry, other: Entry): number =>
  compareText(one.field, other.field) ||
  one.kind - other.kind ||
  compareText(one.member, other.member) ||
  one.actor - other.actor ||
  one.number - other.number;

/** Whether one of the two entries supersedes the other. Such entries are adjacent in sort order. */
export function areRivals(one: Entry, other: Entry): boolean {
  if (one.kind !== other.kind || one.field !== other.field) return false;
  if (one.kind === EntryKind.Register) return true;
  // An actor's newer count includes its older one, and a later tombstone of a count includes an earlier one.
  if (one.kind !== EntryKind.Count || one.member !== other.member) return false;
  return one.isDeleted || one.actor === other.actor;
}

/** Whether `one` supersedes `other`, given that `areRivals` holds for them. */
export function isNewer(one: Entry, other: Entry): boolean {
  if (one.kind === EntryKind.Register && one.timeUs !== other.timeUs) return one.timeUs > other.timeUs;
  if (one.kind === EntryKind.Count && one.isDeleted && one.edge !== other.edge) return one.edge > other.edge;
  return one.actor > other.actor || (one.actor === other.actor && one.number > other.number);
}

/** Binary search for the first entry for which `isBefore` is false. */
function boundary(entries: readonly Entry[], isBefore: (entry: Entry) => boolean): number {
  let [low, high] = [0, entries.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(entries[middle] as Entry)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The index of the field's first entry, or of the first entry after the field. `entries` must be sorted. */
export const startOfField = (entries: readonly Entry[], field: string): number =>
  boundary(entries, (entry) => entry.field < field);

/** Finds the entry with the same dot and slot. `entries` must be sorted. */
export function findEntry(entries: readonly Entry[], wanted: Entry): Entry | undefined {
  const found = entries[boundary(entries, (entry) => compareEntries(entry, wanted) < 0)];
  return found !== undefined && compareEntries(found, wanted) === 0 ? found : undefined;
}

export function entriesByField(entries: readonly Entry[]): Map<string, Entry[]> {
  const fields = new Map<string, Entry[]>();
  for (const entry of entries) {
    const known = fields.get(entry.field);
    if (known === undefined) fields.set(entry.field, [entry]);
    else known.push(entry);
  }
  return fields;
}
