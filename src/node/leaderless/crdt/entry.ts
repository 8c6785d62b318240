/**
 * An entry is what one event wrote to one place of a key: a value, a member, a count, that a flag is on, or that something was deleted.
 * Of rivals one is enough: which one is the same on every side.
 */
import { emptyBytes } from '../../../base/index.js';

export const EntryKind = {
  /** A value that others may stand beside. */
  Value: 1,
  /** A value of which the newest stays. */
  Register: 2,
  /** What one actor has counted, all together. Deleted: so much of it does not count. */
  Count: 3,
  /** `member` is in a set. */
  Member: 4,
  /** A flag is on. */
  On: 5,
} as const;
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind];

export type Entry = {
  readonly actor: number;
  readonly number: number;
  readonly kind: EntryKind;
  /** Of a map, one character a byte; empty: of the key itself. */
  readonly field: string;
  /** Of a set, one character a byte. Of a deleted count: whose it was. */
  readonly member: string;
  /** Of registers, of counts with a TTL, and of all that is deleted: microseconds since 1970, by a clock that never falls behind what it has seen. */
  readonly timeUs: number;
  /** Milliseconds since 1970; 0: never. */
  readonly expiresAtMs: number;
  /** A mark: what came before must not come back. */
  readonly isDeleted: boolean;
  readonly value: Buffer;
  readonly count: number;
  /** Of a count: its actor's first event that is in it. Of a deleted one: the last. */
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

/** Whether one of the two is enough. They are neighbours in the order of entries. */
export function areRivals(one: Entry, other: Entry): boolean {
  if (one.kind !== other.kind || one.field !== other.field) return false;
  if (one.kind === EntryKind.Register) return true;
  // An actor's newer count has all that its older one had; so has what was deleted of it later.
  if (one.kind !== EntryKind.Count || one.member !== other.member) return false;
  return one.isDeleted || one.actor === other.actor;
}

/** Of two rivals. */
export function isNewer(one: Entry, other: Entry): boolean {
  if (one.kind === EntryKind.Register && one.timeUs !== other.timeUs) return one.timeUs > other.timeUs;
  if (one.kind === EntryKind.Count && one.isDeleted && one.edge !== other.edge) return one.edge > other.edge;
  return one.actor > other.actor || (one.actor === other.actor && one.number > other.number);
}

/** The position of the first entry that `isBefore` does not select. */
function boundary(entries: readonly Entry[], isBefore: (entry: Entry) => boolean): number {
  let [low, high] = [0, entries.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(entries[middle] as Entry)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The position of the first entry of the field, or of the first one after it. `entries` are in order. */
export const startOfField = (entries: readonly Entry[], field: string): number =>
  boundary(entries, (entry) => entry.field < field);

/** The entry that the same event wrote to the same place. `entries` are in order. */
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
