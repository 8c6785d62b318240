/**
 * The entries of a CRDT object. An entry is what one write put into one slot of a key: a value, a set member, a count,
 * an enabled flag, or a tombstone. Of two competing entries (`areCompeting`) only one is kept, the same one on every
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

export type CrdtEntry = {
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

export const blankEntry: Omit<CrdtEntry, 'kind' | 'actor' | 'number'> = {
  field: '',
  member: '',
  timeUs: 0,
  expiresAtMs: 0,
  isDeleted: false,
  value: emptyBytes,
  count: 0,
  edge: 0,
};

const compareText = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);

export const compareEntries = (a: CrdtEntry, b: CrdtEntry): number =>
  compareText(a.field, b.field) ||
  a.kind - b.kind ||
  compareText(a.member, b.member) ||
  a.actor - b.actor ||
  a.number - b.number;

/** Whether one of the two entries supersedes the other. Such entries are adjacent in sort order. */
export function areCompeting(a: CrdtEntry, b: CrdtEntry): boolean {
  if (a.kind !== b.kind || a.field !== b.field) return false;
  if (a.kind === EntryKind.Register) return true;
  // An actor's newer count includes its older one, and a later tombstone of a count includes an earlier one.
  if (a.kind !== EntryKind.Count || a.member !== b.member) return false;
  return a.isDeleted || a.actor === b.actor;
}

/** Whether `a` supersedes `b`, given that `areCompeting` holds for them. */
export function supersedes(a: CrdtEntry, b: CrdtEntry): boolean {
  if (a.kind === EntryKind.Register && a.timeUs !== b.timeUs) return a.timeUs > b.timeUs;
  if (a.kind === EntryKind.Count && a.isDeleted && a.edge !== b.edge) return a.edge > b.edge;
  return a.actor > b.actor || (a.actor === b.actor && a.number > b.number);
}

/** Binary search for the first entry for which `isBefore` is false. */
function partitionPoint(entries: readonly CrdtEntry[], isBefore: (entry: CrdtEntry) => boolean): number {
  let [low, high] = [0, entries.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(entries[middle] as CrdtEntry)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The index of the field's first entry, or of the first entry after the field. `entries` must be sorted. */
export const startOfField = (entries: readonly CrdtEntry[], field: string): number =>
  partitionPoint(entries, (entry) => entry.field < field);

/** Finds the entry with the same dot and slot. `entries` must be sorted. */
export function findEntry(entries: readonly CrdtEntry[], target: CrdtEntry): CrdtEntry | undefined {
  const candidate = entries[partitionPoint(entries, (entry) => compareEntries(entry, target) < 0)];
  return candidate !== undefined && compareEntries(candidate, target) === 0 ? candidate : undefined;
}

export function entriesByField(entries: readonly CrdtEntry[]): Map<string, CrdtEntry[]> {
  const fields = new Map<string, CrdtEntry[]>();
  for (const entry of entries) {
    const fieldEntries = fields.get(entry.field);
    if (fieldEntries === undefined) fields.set(entry.field, [entry]);
    else fieldEntries.push(entry);
  }
  return fields;
}
