/**
 * The checker for leaderless reads. A read must show exactly what follows from the dots that the queried replicas had
 * seen: no value that one of those writes replaced, and every other value. Its causal context must cover what it shows.
 */
import { type Entry, EntryKind } from '../../src/node/leaderless/crdt/entry.js';
import type { MergeKind } from '../../src/protocol/wire/index.js';
import type { Deed } from './leaderless-ledger.js';

/** The result of a read, by field: texts, or a counter's number. A key without fields has the single field ''. */
export type View = ReadonlyMap<string, readonly string[] | number>;

export type Sight = {
  readonly deeds: readonly Deed[];
  readonly isSeen: (deed: Deed) => boolean;
  /** Whether the response's context covers the write, so that a later write with that context replaces it. */
  readonly isTold: (deed: Deed) => boolean;
  /** Whether every replica has received every write. */
  readonly isSettled: boolean;
  /** The latest time on any node's clock. A value that expires before it may be gone. */
  readonly latestMs: number;
  /** A time that every node's clock has passed. A value that expires before it must be gone. */
  readonly earliestMs: number;
};

/** Fields that the workload writes in maps, each always as the same kind. */
export const fieldKinds: Readonly<Record<string, EntryKind>> = {
  name: EntryKind.Register,
  visits: EntryKind.Count,
  tags: EntryKind.Member,
  open: EntryKind.On,
};

const kindOf: Readonly<Record<Exclude<MergeKind, 'map'>, EntryKind>> = {
  siblings: EntryKind.Value,
  newest: EntryKind.Register,
  counter: EntryKind.Count,
  set: EntryKind.Member,
  flag: EntryKind.On,
};

const fieldsOf = (merge: MergeKind): readonly (readonly [string, EntryKind])[] =>
  merge === 'map' ? Object.entries(fieldKinds) : [['', kindOf[merge]]];

const isNewer = (one: Entry, other: Entry): boolean =>
  one.timeUs - other.timeUs > 0 ||
  (one.timeUs === other.timeUs &&
    (one.actor > other.actor || (one.actor === other.actor && one.number > other.number)));

function textOf({ kind, member, value }: Entry): string {
  if (kind === EntryKind.Member) return member;
  return kind === EntryKind.On ? 'true' : value.toString('latin1');
}

/** Describes what is wrong with a read, or returns undefined. */
export function faultIn(merge: MergeKind, view: View, sight: Sight): string | undefined {
  for (const [field, kind] of fieldsOf(merge)) {
    const fault = kind === EntryKind.Count ? faultInCount(field, view, sight) : faultInTexts(field, kind, view, sight);
    if (fault !== undefined) return `${field === '' ? '' : `field ${field}: `}${fault}`;
  }
  return undefined;
}

type Left = { readonly deed: Deed; readonly entry: Entry; readonly isCertain: boolean };

const entriesSeen = (field: string, kind: EntryKind, { deeds, isSeen }: Sight): readonly Omit<Left, 'isCertain'>[] =>
  deeds.flatMap((deed) => {
    const { entry } = deed;
    return entry?.kind === kind && entry.field === field && isSeen(deed) ? [{ deed, entry }] : [];
  });

/**
 * The written values that no seen write has replaced. A value is uncertain if the replicas may know its replacement
 * only from a context, or if one of them may have forgotten the replacement.
 */
const notReplaced = (seen: readonly Omit<Left, 'isCertain'>[], { isSeen, isSettled }: Sight): readonly Left[] =>
  seen.flatMap(({ deed, entry }) => {
    const by = deed.replacedBy.filter(isSeen);
    const mayBeLeft = by.every(({ isForetold }) => isForetold && !isSettled);
    const mayBeGone = by.length > 0 || deed.replacedBy.some(({ forgottenBy }) => forgottenBy.size > 0);
    return mayBeLeft ? [{ deed, entry, isCertain: !mayBeGone }] : [];
  });

/**
 * Whether the field's tombstone was evicted. If so, a write concurrent with the deletion may or may not have lost to
 * it.
 */
const wasEvicted = (field: string, { deeds }: Sight): boolean => deeds.some(({ evicted }) => evicted.includes(field));

function faultInCount(field: string, view: View, sight: Sight): string | undefined {
  const left = notReplaced(entriesSeen(field, EntryKind.Count, sight), sight);
  const all = sight.deeds.flatMap(({ entry }) =>
    entry?.kind === EntryKind.Count && entry.field === field ? [entry] : [],
  );
  const isOverBy = (wallMs: number) => (entry: Entry) => entry.expiresAtMs > 0 && entry.expiresAtMs <= wallMs;
  const counts = all.filter(({ isDeleted }) => !isDeleted);
  if (view.has(field) && counts.every(isOverBy(sight.earliestMs))) return 'a counter is shown that has expired';
  if (counts.some(isOverBy(sight.latestMs)) || wasEvicted(field, sight)) return undefined;
  if (left.some(({ isCertain }) => !isCertain)) return undefined;
  const total = left.reduce((sum, { deed }) => sum + Number(deed.change.value), 0);
  const shown = view.get(field) ?? 0;
  return shown === total ? undefined : `${shown} is shown, and the increments make ${total}`;
}

function faultInTexts(field: string, kind: EntryKind, view: View, sight: Sight): string | undefined {
  const { latestMs, earliestMs, isTold } = sight;
  const seen = entriesSeen(field, kind, sight);
  const shown = (view.get(field) ?? []) as readonly string[];
  // Only the newest register counts: deleting it does not bring older ones back.
  const newest =
    kind === EntryKind.Register ? seen.filter((one) => seen.every((other) => !isNewer(other.entry, one.entry))) : seen;
  const there = notReplaced(newest, sight).filter(({ entry }) => !entry.isDeleted);
  for (const { deed, entry, isCertain } of there) {
    const mayBeOver = entry.expiresAtMs > 0 && entry.expiresAtMs <= latestMs;
    if (mayBeOver || !isCertain) continue;
    if (!shown.includes(textOf(entry))) return `${textOf(entry)} is missing among ${show(shown)}`;
    if (!isTold(deed)) return `${textOf(entry)} is not in the context`;
  }
  const allowed = wasEvicted(field, sight) ? notReplaced(seen, sight).filter(({ entry }) => !entry.isDeleted) : there;
  for (const text of shown) {
    const isThere = ({ expiresAtMs }: Entry): boolean => expiresAtMs === 0 || expiresAtMs > earliestMs;
    if (!allowed.some(({ entry }) => textOf(entry) === text && isThere(entry)))
      return `${text} was replaced, or is over`;
  }
  return undefined;
}

const show = (texts: readonly string[]): string => `[${texts.join(', ')}]`;
