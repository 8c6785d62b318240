/**
 * Applies a write to a CRDT object, on the coordinator. A write gets one dot. It replaces the entries that the client
 * had seen: those in its causal context or, without one, all that this node has.
 */
import { emptyBytes, highest } from '../../../base/index.js';
import {
  type MergeKind,
  maxSiblings,
  needsPayloadWords,
  OperationKind,
  payloadForLeaderlessKey,
} from '../../../protocol/wire/index.js';
import type { CausalContext } from './causal-context.js';
import { findCount, ownerOf, totalOf } from './counts.js';
import { type CrdtObject, settled } from './crdt-object.js';
import type { FieldEdit } from './edits.js';
import { compareEntries, type Entry, EntryKind, entriesByField, startOfField } from './entry.js';
import { isShown } from './expiry.js';
import { misfit, misfitOfField, type Refusal, unknownOperation } from './operation-rules.js';
import { bytesOf, withTombstonesEvicted } from './tombstones.js';
import { covers, type VersionVector, withDot } from './version-vector.js';

export type Change = {
  readonly kind: OperationKind;
  /** The field of a map; empty for the key itself. */
  readonly field: string;
  readonly value: Buffer;
  /** For `Edit`: the change to each field. */
  readonly edits?: readonly FieldEdit[] | undefined;
  /** For `Edit`: the time from which the TTLs of its parts count. */
  readonly ttlStartMs?: number;
  readonly expiresAtMs: number;
  /** What the client had seen; undefined means all local entries. */
  readonly context: CausalContext | undefined;
  /**
   * The approximate size limit of the resulting object. Versions from several sides of a partition must still fit into
   * one message once merged.
   */
  readonly maxBytes: number;
  /** Whether the tombstones of a map may be evicted to make space for the write. */
  readonly evictsTombstones?: boolean;
};

export type Changed = {
  /** The resulting object. It is the input object itself if the write changed nothing. */
  readonly object: CrdtObject;
  /** Whether the write found a live entry to act on. */
  readonly wasThere: boolean;
  /** For an increment: the counter's new value. */
  readonly total: number;
};

export type WriteDot = { readonly actor: number; readonly number: number; readonly timeUs: number };

/**
 * A context whose timestamp is further ahead than this is refused as forged, because it could exhaust the range of
 * timestamps. It is accepted if a stored entry is that new: otherwise a client that read a value stamped by a wrong
 * clock could never overwrite it.
 */
const maxAheadUs = 366 * 86_400e6;

const { Value, Register, Count, Member, On } = EntryKind;

/**
 * Only these operations are checked against the size limits. A merge after a partition can exceed the limits, and
 * writes that shrink the key must still succeed.
 */
const growing: ReadonlySet<OperationKind> = new Set([
  OperationKind.Put,
  OperationKind.Increment,
  OperationKind.Add,
  OperationKind.Enable,
]);

type Work = {
  readonly own: CrdtObject;
  /** The base of the node clock. An object's context need not repeat these dots. */
  readonly known: VersionVector;
  readonly change: Change;
  readonly event: WriteDot;
  readonly merge: MergeKind;
  readonly nowMs: number;
};

type EntryMatcher = (entry: Entry, change: Change) => boolean;

/** Hot path: a single object literal gives all entries the same V8 shape. */
const entryOf = ({ change, event }: Work, kind: EntryKind, more: Partial<Entry>): Entry => ({
  actor: event.actor,
  number: event.number,
  kind,
  field: more.field ?? change.field,
  member: more.member ?? '',
  timeUs: more.timeUs ?? 0,
  expiresAtMs: more.expiresAtMs ?? 0,
  isDeleted: more.isDeleted ?? false,
  value: more.value ?? emptyBytes,
  count: more.count ?? 0,
  edge: more.edge ?? 0,
});

/**
 * Returns the object after the change, or a refusal. The arguments are not modified. `known` is the base of the node
 * clock.
 */
export function changed(
  own: CrdtObject,
  known: VersionVector,
  merge: MergeKind,
  change: Change,
  event: WriteDot,
  nowMs: number,
): Changed | Refusal {
  const { edits } = change;
  const work = { own, known, change, event, merge, nowMs };
  const wrong = (edits === undefined ? misfitOf(work) : undefined) ?? aheadOf(own, change, event);
  if (wrong !== undefined) return wrong;
  const done = edits === undefined ? outcomeOf(work) : edited(work, edits);
  if ('code' in done) return done;
  const grows = edits === undefined ? growing.has(change.kind) : hasGrown(own, done.object, edits);
  if (!grows) return done;
  const mayEvict = merge === 'map' && change.evictsTombstones === true;
  const object = mayEvict ? withTombstonesEvicted(done.object, change.maxBytes) : done.object;
  return excessOf(object, merge, change.maxBytes, nowMs) ?? (object === done.object ? done : { ...done, object });
}

const hasGrown = (before: CrdtObject, after: CrdtObject, edits: readonly FieldEdit[]): boolean =>
  edits.some(({ kind }) => growing.has(kind)) && bytesOf(after.entries) > bytesOf(before.entries);

const misfitOf = ({ own, merge, change: { kind, field }, nowMs }: Work): Refusal | undefined =>
  misfit(merge, kind, field) ?? (merge === 'map' ? misfitOfField(own.entries, kind, field, nowMs) : undefined);

/**
 * Applies an edit field by field, so the cost is the size of the object plus that of the edit. All new entries share
 * one dot.
 */
function edited(work: Work, edits: readonly FieldEdit[]): Changed | Refusal {
  const { own, change } = work;
  const told = change.context;
  const toldCounts = entriesByField(told?.counts ?? []);
  const fields = entriesByField(own.entries);
  let { context } = own;
  let [isChanged, wasThere] = [false, false];
  for (const edit of edits) {
    const { kind, field, value } = edit;
    const expiryOf = (member: string): number => {
      const ttlMs = edit.ttlsMs?.get(member);
      return ttlMs === undefined ? change.expiresAtMs : (change.ttlStartMs ?? work.nowMs) + ttlMs;
    };
    const toldOfField = told && { ...told, counts: toldCounts.get(field) ?? [] };
    const part: Work = {
      ...work,
      own: { entries: fields.get(field) ?? [], context },
      change: { ...change, kind, field, value, expiresAtMs: expiryOf(''), context: toldOfField },
    };
    const done =
      misfitOf(part) ?? (edit.members === undefined ? outcomeOf(part) : withMembers(part, edit.members, expiryOf));
    if ('code' in done) return done;
    isChanged ||= done.object !== part.own;
    wasThere ||= done.wasThere;
    fields.set(field, done.object.entries as Entry[]);
    context = done.object.context;
  }
  if (!isChanged) return { object: own, wasThere, total: 0 };
  const entries = [...fields.keys()].sort().flatMap((field) => fields.get(field) ?? []);
  return { object: { entries, context }, wasThere, total: 0 };
}

/** `members` maps each member to true to add it, or false to remove it. */
function withMembers(work: Work, members: ReadonlyMap<string, boolean>, expiryOf: (member: string) => number): Changed {
  const { field } = work.change;
  const added: Entry[] = [];
  for (const [member, isAdded] of members)
    if (isAdded) added.push(entryOf(work, Member, { member, expiresAtMs: expiryOf(member) }));
  return replacing(work, (entry) => entry.kind === Member && entry.field === field && members.has(entry.member), added);
}

function outcomeOf(work: Work): Changed | Refusal {
  const { change, merge } = work;
  const { value, expiresAtMs } = change;
  switch (change.kind) {
    case OperationKind.Put:
      if (merge === 'siblings') return replacing(work, isLive, [entryOf(work, Value, { value, expiresAtMs })]);
      return replacing(work, isOfField, [registerOf(work, change.field, { value, expiresAtMs })]);
    case OperationKind.Delete:
      return remove(work);
    case OperationKind.Increment:
      return increment(work);
    case OperationKind.Touch:
      return touch(work);
    case OperationKind.Add:
    case OperationKind.Remove:
      return withMembers(
        work,
        new Map([[value.toString('latin1'), change.kind === OperationKind.Add]]),
        () => expiresAtMs,
      );
    case OperationKind.Enable:
      return replacing(work, isOn, [entryOf(work, On, { expiresAtMs })]);
    case OperationKind.Disable:
      return replacing(work, isOn, []);
    default:
      return unknownOperation(merge);
  }
}

const isLive: EntryMatcher = ({ isDeleted }) => !isDeleted;
const isOfField: EntryMatcher = ({ isDeleted, field }, change) => !isDeleted && field === change.field;
const isOn: EntryMatcher = ({ kind, field }, change) => kind === On && field === change.field;

/** Removes the entries that `isMeant` selects and the client had seen, and inserts `added`. */
function replacing(work: Work, isMeant: EntryMatcher, added: readonly Entry[]): Changed {
  const { own, known, change, nowMs } = work;
  const { context } = change;
  // Fast path: there is nothing to replace.
  if (own.entries.length === 0 && context === undefined && added.length === 1) {
    return { object: { entries: added, context: own.context }, wasThere: false, total: 0 };
  }
  let seen = seenWith(own, known, work.merge, context);
  let wasThere = false;
  const entries: Entry[] = [];
  for (const entry of own.entries) {
    const { actor, number } = entry;
    if (
      !isMeant(entry, change) ||
      (context !== undefined && (entry.kind === Count || !context.events.has(actor, number)))
    ) {
      entries.push(entry);
      continue;
    }
    if (!covers(known, actor, number)) seen = withDot(seen, actor, number);
    wasThere ||= isShown(entry, nowMs);
    if (entry.kind === Count) entries.push(tombstoneOf(work, entry));
  }
  for (const count of context?.counts ?? []) {
    if (!isMeant(count, change) || !isLeft(work, count)) continue;
    wasThere = true;
    entries.push(tombstoneOf(work, count));
  }
  if (!wasThere && added.length === 0 && seen === own.context) return { object: own, wasThere, total: 0 };
  for (const entry of added) entries.push(entry);
  if (entries.length > 1) entries.sort(compareEntries);
  return { object: settled({ entries, context: seen }), wasThere, total: 0 };
}

/**
 * The tombstone of a count. It records how much of the count was deleted, because the count's actor may keep
 * incrementing it.
 */
const tombstoneOf = (work: Work, entry: Entry): Entry =>
  entryOf(work, Count, {
    field: entry.field,
    member: ownerOf(entry),
    timeUs: work.event.timeUs,
    isDeleted: true,
    count: entry.count,
    edge: entry.number,
  });

/**
 * Whether part of a count that the client saw may still exist: locally, or in a write that this node has not received.
 */
function isLeft({ own, known }: Work, { actor, number, field }: Entry): boolean {
  const isSeen = covers(known, actor, number) || covers(own.context, actor, number);
  return (
    !isSeen || findCount(own.entries, field, (count) => count.actor === actor && count.edge <= number) !== undefined
  );
}

/** The merge kinds in which every write applies to the whole key. */
const wholeKinds: ReadonlySet<MergeKind> = new Set(['siblings', 'newest', 'flag']);

/**
 * The object's context, extended by the dots that the client had seen and this node has not. Those entries may still
 * arrive, and must then count as replaced. Kinds whose writes apply to part of a key are not extended, because the
 * client's context may name other parts.
 */
export function seenWith(
  own: CrdtObject,
  known: VersionVector,
  merge: MergeKind,
  told: CausalContext | undefined,
): VersionVector {
  let seen = own.context;
  if (told === undefined || !wholeKinds.has(merge)) return seen;
  for (const [actor, first, last] of told.events.stretches()) {
    const before = Math.max(known.get(actor) ?? 0, seen.get(actor) ?? 0);
    // A range after a gap is skipped, because a version vector would also cover the gap, which the client has not seen.
    if (first <= before + 1 && last > before) seen = withDot(seen, actor, last);
  }
  return seen;
}

/**
 * Creates a last-write-wins register. Its timestamp is later than those of the registers that it replaces or that the
 * client had seen, whatever this node's clock says.
 */
function registerOf(work: Work, field: string, more: Partial<Entry>): Entry {
  const { own, change, event } = work;
  let timeUs = Math.max(event.timeUs, (change.context?.newestUs ?? 0) + 1);
  for (let at = startOfField(own.entries, field); at < own.entries.length; at++) {
    const entry = own.entries[at] as Entry;
    if (entry.field !== field || entry.kind > Register) break;
    if (entry.kind === Register && entry.timeUs >= timeUs) timeUs = entry.timeUs + 1;
  }
  return entryOf(work, Register, { field, timeUs, ...more });
}

function aheadOf({ entries }: CrdtObject, { context }: Change, { timeUs }: WriteDot): Refusal | undefined {
  if (context === undefined || context.newestUs <= timeUs + maxAheadUs) return undefined;
  if (entries.some((entry) => entry.timeUs >= context.newestUs)) return undefined;
  const seconds = Math.round((context.newestUs - timeUs) / 1e6);
  return {
    code: 'BAD_REQUEST',
    message: `the causal context has a timestamp ${seconds} s in the future; read the key again, and check the clocks of the nodes`,
  };
}

function remove(work: Work): Changed {
  const { merge, change, own } = work;
  if (merge === 'newest') return replacing(work, isLive, [registerOf(work, '', { isDeleted: true })]);
  if (merge !== 'map') return replacing(work, isLive, []);
  const isMeant = change.field === '' ? isLive : isOfField;
  // A register is deleted by a newer tombstone, so that an older write that arrives later cannot bring it back.
  const fields = new Set<string>();
  for (const entry of own.entries) if (entry.kind === Register && isMeant(entry, change)) fields.add(entry.field);
  return replacing(
    work,
    isMeant,
    [...fields].map((field) => registerOf(work, field, { isDeleted: true })),
  );
}

/** An increment adds to the current value and ignores the client's context. */
function increment(work: Work): Changed | Refusal {
  const { own, change, event, merge, nowMs } = work;
  const isOfCounter = ({ kind, field }: Entry): boolean => kind === Count && field === change.field;
  const counts = own.entries.filter((entry) => isOfCounter(entry) && (entry.isDeleted || isShown(entry, nowMs)));
  const mine = counts.find(({ actor, isDeleted }) => actor === event.actor && !isDeleted);
  const by = Number(change.value.toString('latin1'));
  const count = (mine?.count ?? 0) + by;
  const total = totalOf(counts) + by;
  if (!Number.isSafeInteger(count) || !Number.isSafeInteger(total)) {
    return {
      code: 'BAD_REQUEST',
      message: `the increment would take the ${merge === 'map' ? 'field' : 'counter'} outside the range from -2^53 to 2^53`,
    };
  }
  // An increment without a TTL keeps the counter's expiry.
  const expiresAtMs = change.expiresAtMs || highest([0, ...counts.map((one) => one.expiresAtMs)]);
  const timeUs = expiresAtMs > 0 ? event.timeUs : 0;
  const entry = entryOf(work, Count, { count, edge: mine?.edge ?? event.number, expiresAtMs, timeUs });
  const renewed = (other: Entry): Entry =>
    other.expiresAtMs !== expiresAtMs && isOfCounter(other) && isShown(other, nowMs)
      ? { ...other, expiresAtMs, timeUs: Math.max(event.timeUs, other.timeUs + 1) }
      : other;
  const entries = own.entries
    .filter((other) => other !== mine)
    .map(renewed)
    .concat(entry);
  if (entries.length > 1) entries.sort(compareEntries);
  const wasThere = counts.some(({ isDeleted }) => !isDeleted);
  return { object: settled({ entries, context: own.context }), wasThere, total };
}

/** Writes the current value again, with a new expiry. */
function touch(work: Work): Changed | Refusal {
  const { own, merge, change, nowMs } = work;
  const { field, expiresAtMs } = change;
  const there = own.entries.filter((entry) => isValue(entry, change) && isShown(entry, nowMs));
  const [first] = there;
  if (first === undefined) return { object: own, wasThere: false, total: 0 };
  const { value } = first;
  if (!there.every((entry) => entry.value.equals(value))) {
    const message = `cannot change the TTL of a key with ${there.length} siblings; put the value to keep, with the TTL`;
    return { code: 'CONFLICT', message };
  }
  const more = { value, expiresAtMs };
  return replacing(work, isValue, [merge === 'siblings' ? entryOf(work, Value, more) : registerOf(work, field, more)]);
}

const isValue: EntryMatcher = (entry, change) =>
  isOfField(entry, change) && (entry.kind === Value || entry.kind === Register);

/**
 * Refuses an object that exceeds the size or sibling limit. Expired values that await removal may take it to twice the
 * size limit.
 */
function excessOf(object: CrdtObject, merge: MergeKind, maxBytes: number, nowMs: number): Refusal | undefined {
  const allBytes = bytesOf(object.entries);
  if (allBytes <= maxBytes && (merge !== 'siblings' || object.entries.length <= maxSiblings)) return undefined;
  const entries = object.entries.filter((entry) => entry.isDeleted || isShown(entry, nowMs));
  if (merge === 'siblings' && entries.length > maxSiblings) {
    return { code: 'CONFLICT', message: `the key has reached the limit of ${maxSiblings} siblings; ${howToSettle}` };
  }
  if (bytesOf(entries) <= maxBytes && allBytes <= 2 * maxBytes) return undefined;
  if (merge !== 'siblings' || entries.length === 1) {
    const neededBytes = Math.max(bytesOf(entries), Math.ceil(allBytes / 2));
    return {
      code: 'TOO_LARGE',
      message: `the values of this leaderless key would exceed ${maxBytes} bytes in total: that ${needsPayloadWords(payloadForLeaderlessKey(neededBytes))}`,
    };
  }
  return { code: 'CONFLICT', message: `the siblings of the key would exceed ${maxBytes} bytes; ${howToSettle}` };
}

const howToSettle = 'read the key, and write one value with the context of that response';
