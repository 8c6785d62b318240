/** An object as its readers see it. */
import { emptyBytes, shownBytes } from '../../../base/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import { totalOf } from './counts.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind, entriesByField } from './entry.js';
import { isShown, lastExpiryMs } from './expiry.js';
import { kindOfField } from './operation-rules.js';

export type ReadView = {
  /** Whether the key, or the field, is there. */
  readonly found: boolean;
  /** Whether a get has something to answer with: a flag that is off is `false`, and leaves nothing behind. */
  readonly hasValue: boolean;
  readonly value: Buffer;
  /** Several that stand side by side, or the members of a set. */
  readonly values: readonly Buffer[];
  /** When the last value is over; 0: never. */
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

/** `entries`: those of one field and kind that are there, in order; of a counter also what was deleted of it. */
function ofKind(kind: EntryKind, entries: readonly Entry[]): ReadView {
  const [first] = entries;
  if (first === undefined) return nothing;
  switch (kind) {
    case EntryKind.Value: {
      // The same bytes written twice are one value: a write may have been sent again elsewhere.
      // The key is there as long as one of its values.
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

/** Several nodes may have added the same one. */
const membersOf = (entries: readonly Entry[]): readonly Buffer[] =>
  [...new Set(entries.map(({ member }) => member))].map(bytesOf);

const topKinds = {
  siblings: EntryKind.Value,
  newest: EntryKind.Register,
  counter: EntryKind.Count,
  set: EntryKind.Member,
  flag: EntryKind.On,
} as const;

/** Of one kind in one field. What was deleted of a counter matters to it as long as something is left. */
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

/** What a read of the key, or of a field of it, finds. `isValueUnused`: a set or map is not rendered, and its value is empty. */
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
