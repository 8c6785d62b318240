/** Renders a CRDT object as the value that a read returns. */
import { emptyBytes, shownBytes } from '../../../base/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import { totalOf } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind, entriesByField } from './entry.js';
import { isShown, lastExpiryMs } from './expiry.js';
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

const nothing: ReadView = { found: false, hasValue: false, value: emptyBytes, values: [], expiresAtMs: 0 };
const off: ReadView = { ...nothing, hasValue: true, value: Buffer.from('false') };

const found = (value: Buffer, expiresAtMs = 0, values: readonly Buffer[] = []): ReadView => ({
  found: true,
  hasValue: true,
  value,
  values,
  expiresAtMs,
});

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

/** `entries` are the visible ones of one field and kind, sorted. For a counter they include its tombstones. */
function ofKind(kind: EntryKind, entries: readonly Entry[]): ReadView {
  const [first] = entries;
  if (first === undefined) return nothing;
  switch (kind) {
    case EntryKind.Value: {
      // Siblings with equal bytes are one value, because a client may have retried a write on another node. The key
      // exists until its last sibling expires.
      const values = entries.length === 1 ? [] : distinct(entries.map(({ value }) => value));
      return found(first.value, lastExpiryMs(entries), values.length > 1 ? values : []);
    }
    case EntryKind.Register:
      return found(first.value, first.expiresAtMs);
    case EntryKind.Count:
      return found(Buffer.from(String(totalOf(entries))), lastExpiryMs(entries.filter(({ isDeleted }) => !isDeleted)));
    case EntryKind.Member: {
      const members = membersOf(entries);
      return found(json(members.map(shownBytes)), 0, members);
    }
    case EntryKind.On:
      return found(Buffer.from('true'), lastExpiryMs(entries));
  }
}

const distinct = (values: readonly Buffer[]): readonly Buffer[] =>
  [...new Set(values.map((value) => value.toString('latin1')))].map(bytesOf);

/** Removes duplicates, because several nodes may have added the same member. */
const membersOf = (entries: readonly Entry[]): readonly Buffer[] =>
  [...new Set(entries.map(({ member }) => member))].map(bytesOf);

const topKinds = {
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
function entriesOf(entries: readonly Entry[], kind: EntryKind, field: string, nowMs: number): readonly Entry[] {
  const all = entries.filter((entry) => entry.kind === kind && entry.field === field);
  const there = all.filter((entry) => isShown(entry, nowMs));
  return kind === EntryKind.Count && there.length > 0 ? [...there, ...all.filter(({ isDeleted }) => isDeleted)] : there;
}

const inJson = (kind: EntryKind, entries: readonly Entry[]): unknown => {
  switch (kind) {
    case EntryKind.Count:
      return totalOf(entries);
    case EntryKind.Member:
      return membersOf(entries).map(shownBytes);
    case EntryKind.On:
      return true;
    default:
      return shownBytes((entries[0] as Entry).value);
  }
};

function mapOf(entries: readonly Entry[], nowMs: number): ReadView {
  const shownFields = [...entriesByField(entries)].flatMap(([field, all]) => {
    const kind = kindOfField(all, field, nowMs);
    return kind === undefined ? [] : [[bytesOf(field).toString(), inJson(kind, entriesOf(all, kind, field, nowMs))]];
  });
  return shownFields.length === 0 ? nothing : found(json(Object.fromEntries(shownFields)));
}

/**
 * The result of reading the key or one of its fields. With `isValueUnused`, a set or map is not rendered and its value
 * is empty.
 */
export function shown(
  { entries }: CrdtObject,
  merge: MergeKind,
  field: string,
  nowMs: number,
  isValueUnused = false,
): ReadView {
  if (isValueUnused && field === '' && (merge === 'map' || merge === 'set')) {
    return entries.some((entry) => isShown(entry, nowMs)) ? found(emptyBytes) : nothing;
  }
  if (merge === 'map' && field === '') return mapOf(entries, nowMs);
  const kind = merge === 'map' ? kindOfField(entries, field, nowMs) : topKinds[merge];
  const view = kind === undefined ? nothing : ofKind(kind, entriesOf(entries, kind, field, nowMs));
  return merge === 'flag' && !view.found ? off : view;
}

/** Whether a set has a member. */
export function contains({ entries }: CrdtObject, field: string, bytes: Buffer, nowMs: number): boolean {
  const member = bytes.toString('latin1');
  return entries.some(
    (entry) =>
      entry.kind === EntryKind.Member && entry.field === field && entry.member === member && isShown(entry, nowMs),
  );
}
