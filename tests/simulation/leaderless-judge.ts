/**
 * What a read of a leaderless key must show: exactly what follows from the events that the copies had seen which it asked. Nothing that was
 * replaced by one of them, and everything else; and its context has what it shows.
 */
import { type Entry, EntryKind } from '../../src/node/leaderless/crdt/entry.js';
import type { MergeKind } from '../../src/protocol/wire/index.js';
import type { Deed } from './leaderless-ledger.js';

/** What a read found, by field: texts, or of a counter its number. Without fields there is one, called ''. */
export type View = ReadonlyMap<string, readonly string[] | number>;

export type Sight = {
  readonly deeds: readonly Deed[];
  readonly isSeen: (deed: Deed) => boolean;
  /** Whether the context that goes with the answer has it: a write that is given that replaces it. */
  readonly isTold: (deed: Deed) => boolean;
  /** Every copy has had everything. */
  readonly isSettled: boolean;
  /** Some node's clock has been there: what ends before it may be over. */
  readonly latestMs: number;
  /** All nodes' clocks have been there: what ends before it is over. */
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

/** What is wrong with what a read showed; undefined: nothing. */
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
 * What was written, and by nobody replaced. Not certain: by somebody of whom the copies may know no more than that, or whom one of them may have
 * forgotten.
 */
const notReplaced = (seen: readonly Omit<Left, 'isCertain'>[], { isSeen, isSettled }: Sight): readonly Left[] =>
  seen.flatMap(({ deed, entry }) => {
    const by = deed.replacedBy.filter(isSeen);
    const mayBeLeft = by.every(({ isForetold }) => isForetold && !isSettled);
    const mayBeGone = by.length > 0 || deed.replacedBy.some(({ forgottenBy }) => forgottenBy.size > 0);
    return mayBeLeft ? [{ deed, entry, isCertain: !mayBeGone }] : [];
  });

/** Then a write that its deletion had not seen may have lost to it, or not. */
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
  // Of registers the newest counts alone: what is older is not back when that one is deleted.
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
