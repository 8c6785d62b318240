/**
 * The checker for leaderless reads. A read must show exactly what follows from the dots that the queried replicas had
 * seen: no value that one of those writes replaced, and every other value. Its causal context must cover what it shows.
 */
import { type CrdtEntry, EntryKind } from '../../../src/node/leaderless/crdt/entry.js';
import type { MergeKind } from '../../../src/protocol/wire/index.js';
import type { RecordedWrite } from './leaderless-ledger.js';

/** The result of a read, by field: texts, or a counter's number. A key without fields has the single field ''. */
export type LeaderlessReadView = ReadonlyMap<string, readonly string[] | number>;

export type ReadObservation = {
  readonly writes: readonly RecordedWrite[];
  readonly isSeen: (write: RecordedWrite) => boolean;
  /** Whether the response's context covers the write, so that a later write with that context replaces it. */
  readonly isInContext: (write: RecordedWrite) => boolean;
  /** Whether every replica has received every write. */
  readonly isSettled: boolean;
  /** The latest time on any node's clock. A value that expires before it may be gone. */
  readonly latestMs: number;
  /** A time that every node's clock has passed. A value that expires before it must be gone. */
  readonly earliestMs: number;
};

/** Fields that the workload writes in maps, each always as the same kind. */
const fieldKinds: Readonly<Record<string, EntryKind>> = {
  name: EntryKind.Register,
  visits: EntryKind.Count,
  tags: EntryKind.Member,
  open: EntryKind.On,
};

const entryKindByMerge: Readonly<Record<Exclude<MergeKind, 'map'>, EntryKind>> = {
  siblings: EntryKind.Value,
  newest: EntryKind.Register,
  counter: EntryKind.Count,
  set: EntryKind.Member,
  flag: EntryKind.On,
};

const fieldsOf = (merge: MergeKind): readonly (readonly [string, EntryKind])[] =>
  merge === 'map' ? Object.entries(fieldKinds) : [['', entryKindByMerge[merge]]];

const isNewer = (entry: CrdtEntry, other: CrdtEntry): boolean =>
  entry.timeUs - other.timeUs > 0 ||
  (entry.timeUs === other.timeUs &&
    (entry.actor > other.actor || (entry.actor === other.actor && entry.number > other.number)));

function textOf({ kind, member, value }: CrdtEntry): string {
  if (kind === EntryKind.Member) return member;
  return kind === EntryKind.On ? 'true' : value.toString('latin1');
}

/** Describes what is wrong with a read, or returns undefined. */
export function validateRead(
  merge: MergeKind,
  view: LeaderlessReadView,
  observation: ReadObservation,
): string | undefined {
  for (const [field, kind] of fieldsOf(merge)) {
    const problem =
      kind === EntryKind.Count
        ? validateCounter(field, view, observation)
        : validateTexts(field, kind, view, observation);
    if (problem !== undefined) return `${field === '' ? '' : `field ${field}: `}${problem}`;
  }
  return undefined;
}

type SurvivingWrite = { readonly write: RecordedWrite; readonly entry: CrdtEntry; readonly isCertain: boolean };

const entriesSeen = (
  field: string,
  kind: EntryKind,
  { writes, isSeen }: ReadObservation,
): readonly Omit<SurvivingWrite, 'isCertain'>[] =>
  writes.flatMap((write) => {
    const { entry } = write;
    return entry?.kind === kind && entry.field === field && isSeen(write) ? [{ write, entry }] : [];
  });

/**
 * The written values that no seen write has replaced. A value is uncertain if the replicas may know its replacement
 * only from a context, or if one of them may have forgotten the replacement.
 */
const notReplaced = (
  seenWrites: readonly Omit<SurvivingWrite, 'isCertain'>[],
  { isSeen, isSettled }: ReadObservation,
): readonly SurvivingWrite[] =>
  seenWrites.flatMap(({ write, entry }) => {
    const seenReplacements = write.replacedBy.filter(isSeen);
    const maySurvive = seenReplacements.every(({ wasSeenBeforeArrival }) => wasSeenBeforeArrival && !isSettled);
    const mayBeGone = seenReplacements.length > 0 || write.replacedBy.some(({ forgottenBy }) => forgottenBy.size > 0);
    return maySurvive ? [{ write, entry, isCertain: !mayBeGone }] : [];
  });

/**
 * Whether the field's tombstone was evicted. If so, a write concurrent with the deletion may or may not have lost to
 * it.
 */
const wasEvicted = (field: string, { writes }: ReadObservation): boolean =>
  writes.some(({ evictedFields }) => evictedFields.includes(field));

function validateCounter(field: string, view: LeaderlessReadView, observation: ReadObservation): string | undefined {
  const survivors = notReplaced(entriesSeen(field, EntryKind.Count, observation), observation);
  const allCounts = observation.writes.flatMap(({ entry }) =>
    entry?.kind === EntryKind.Count && entry.field === field ? [entry] : [],
  );
  const isExpiredBy = (wallMs: number) => (entry: CrdtEntry) => entry.expiresAtMs > 0 && entry.expiresAtMs <= wallMs;
  const counts = allCounts.filter(({ isDeleted }) => !isDeleted);
  if (view.has(field) && counts.every(isExpiredBy(observation.earliestMs)))
    return 'a counter is shown that has expired';
  if (counts.some(isExpiredBy(observation.latestMs)) || wasEvicted(field, observation)) return undefined;
  if (survivors.some(({ isCertain }) => !isCertain)) return undefined;
  const total = survivors.reduce((sum, { write }) => sum + Number(write.change.value), 0);
  const actual = view.get(field) ?? 0;
  return actual === total ? undefined : `${actual} is shown, and the increments make ${total}`;
}

function validateTexts(
  field: string,
  kind: EntryKind,
  view: LeaderlessReadView,
  observation: ReadObservation,
): string | undefined {
  const { latestMs, earliestMs, isInContext } = observation;
  const seenWrites = entriesSeen(field, kind, observation);
  const actual = (view.get(field) ?? []) as readonly string[];
  // Only the newest register counts: deleting it does not bring older ones back.
  const newestWrites =
    kind === EntryKind.Register
      ? seenWrites.filter((candidate) => seenWrites.every((other) => !isNewer(other.entry, candidate.entry)))
      : seenWrites;
  const survivors = notReplaced(newestWrites, observation).filter(({ entry }) => !entry.isDeleted);
  for (const { write, entry, isCertain } of survivors) {
    const mayBeExpired = entry.expiresAtMs > 0 && entry.expiresAtMs <= latestMs;
    if (mayBeExpired || !isCertain) continue;
    if (!actual.includes(textOf(entry))) return `${textOf(entry)} is missing among ${formatTexts(actual)}`;
    if (!isInContext(write)) return `${textOf(entry)} is not in the context`;
  }
  const allowedWrites = wasEvicted(field, observation)
    ? notReplaced(seenWrites, observation).filter(({ entry }) => !entry.isDeleted)
    : survivors;
  for (const text of actual) {
    const isLive = ({ expiresAtMs }: CrdtEntry): boolean => expiresAtMs === 0 || expiresAtMs > earliestMs;
    if (!allowedWrites.some(({ entry }) => textOf(entry) === text && isLive(entry)))
      return `${text} was replaced, or is over`;
  }
  return undefined;
}

const formatTexts = (texts: readonly string[]): string => `[${texts.join(', ')}]`;
