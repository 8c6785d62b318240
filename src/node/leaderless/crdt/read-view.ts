/** Renders a CRDT object as the value that a read returns. */
import { emptyBytes, toJsonBytes } from '../../../base/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import { counterValueOf } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type CrdtEntry, EntryKind, entriesByField } from './entry.js';
import { isVisible, lastExpiryMs } from './expiry.js';
import { kindOfField } from './operation-rules.js';

export type ReadView = {
  /** Whether the key or field exists. */
  readonly found: boolean;
  /** Whether a get returns a value. A flag that is off does not exist, but reads as `false`. */
  readonly hasValue: boolean;
  readonly value: Buffer;
  /** The siblings if there are several, or the members of a set. */
  readonly values: readonly Buffer[];
  /** When the last value expires; 0 means never. */
  readonly expiresAtMs: number;
};

const absentView: ReadView = { found: false, hasValue: false, value: emptyBytes, values: [], expiresAtMs: 0 };
const flagOffView: ReadView = { ...absentView, hasValue: true, value: Buffer.from('false') };

const presentView = (value: Buffer, expiresAtMs = 0, values: readonly Buffer[] = []): ReadView => ({
  found: true,
  hasValue: true,
  value,
  values,
  expiresAtMs,
});

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** `entries` are the visible ones of one field and kind, sorted. For a counter they include its tombstones. */
function viewOfKind(kind: EntryKind, entries: readonly CrdtEntry[]): ReadView {
  const [firstEntry] = entries;
  if (firstEntry === undefined) return absentView;
  switch (kind) {
    case EntryKind.Value: {
      // Siblings with equal bytes are one value, because a client may have retried a write on another node. The key
      // exists until its last sibling expires.
      const values = entries.length === 1 ? [] : distinct(entries.map(({ value }) => value));
      return presentView(firstEntry.value, lastExpiryMs(entries), values.length > 1 ? values : []);
    }
    case EntryKind.Register:
      return presentView(firstEntry.value, firstEntry.expiresAtMs);
    case EntryKind.Count:
      return presentView(
        Buffer.from(String(counterValueOf(entries))),
        lastExpiryMs(entries.filter(({ isDeleted }) => !isDeleted)),
      );
    case EntryKind.Member: {
      const members = membersOf(entries);
      return presentView(json(members.map(toJsonBytes)), 0, members);
    }
    case EntryKind.On:
      return presentView(Buffer.from('true'), lastExpiryMs(entries));
  }
}

const distinct = (values: readonly Buffer[]): readonly Buffer[] =>
  [...new Set(values.map((value) => value.toString('latin1')))].map(bytesOf);

/** Removes duplicates, because several nodes may have added the same member. */
const membersOf = (entries: readonly CrdtEntry[]): readonly Buffer[] =>
  [...new Set(entries.map(({ member }) => member))].map(bytesOf);

const entryKindByMergeKind = {
  siblings: EntryKind.Value,
  newest: EntryKind.Register,
  counter: EntryKind.Count,
  set: EntryKind.Member,
  flag: EntryKind.On,
} as const;

/**
 * The visible entries of one kind in one field. A counter that still has a count also needs its tombstones, for the
 * total.
 */
function entriesOf(entries: readonly CrdtEntry[], kind: EntryKind, field: string, nowMs: number): readonly CrdtEntry[] {
  const matchingEntries = entries.filter((entry) => entry.kind === kind && entry.field === field);
  const visibleEntries = matchingEntries.filter((entry) => isVisible(entry, nowMs));
  return kind === EntryKind.Count && visibleEntries.length > 0
    ? [...visibleEntries, ...matchingEntries.filter(({ isDeleted }) => isDeleted)]
    : visibleEntries;
}

const toJsonValue = (kind: EntryKind, entries: readonly CrdtEntry[]): unknown => {
  switch (kind) {
    case EntryKind.Count:
      return counterValueOf(entries);
    case EntryKind.Member:
      return membersOf(entries).map(toJsonBytes);
    case EntryKind.On:
      return true;
    default:
      return toJsonBytes((entries[0] as CrdtEntry).value);
  }
};

function viewOfMap(entries: readonly CrdtEntry[], nowMs: number): ReadView {
  const visibleFields = [...entriesByField(entries)].flatMap(([field, fieldEntries]) => {
    const kind = kindOfField(fieldEntries, field, nowMs);
    return kind === undefined
      ? []
      : [[bytesOf(field).toString(), toJsonValue(kind, entriesOf(fieldEntries, kind, field, nowMs))]];
  });
  return visibleFields.length === 0 ? absentView : presentView(json(Object.fromEntries(visibleFields)));
}

/**
 * The result of reading the key or one of its fields. With `isValueUnused`, a set or map is not rendered and its value
 * is empty.
 */
export function readViewOf(
  { entries }: CrdtObject,
  mergeKind: MergeKind,
  field: string,
  nowMs: number,
  isValueUnused = false,
): ReadView {
  if (isValueUnused && field === '' && (mergeKind === 'map' || mergeKind === 'set')) {
    return entries.some((entry) => isVisible(entry, nowMs)) ? presentView(emptyBytes) : absentView;
  }
  if (mergeKind === 'map' && field === '') return viewOfMap(entries, nowMs);
  const kind = mergeKind === 'map' ? kindOfField(entries, field, nowMs) : entryKindByMergeKind[mergeKind];
  const view = kind === undefined ? absentView : viewOfKind(kind, entriesOf(entries, kind, field, nowMs));
  return mergeKind === 'flag' && !view.found ? flagOffView : view;
}

/** Whether a set has a member. */
export function contains({ entries }: CrdtObject, field: string, bytes: Buffer, nowMs: number): boolean {
  const member = bytes.toString('latin1');
  return entries.some(
    (entry) =>
      entry.kind === EntryKind.Member && entry.field === field && entry.member === member && isVisible(entry, nowMs),
  );
}
