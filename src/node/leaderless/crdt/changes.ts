/**
 * Applies a write to a CRDT object, on the coordinator. A write gets one dot. It replaces the entries that the client
 * had seen: those in its causal context or, without one, all that this node has.
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type MergeKind,
  maxPayloadForLeaderlessKey,
  maxSiblings,
  needsPayloadMessage,
  OperationKind,
} from '../../../protocol/wire/index.js';
import type { CausalContext } from './causal-context.js';
import { actorNameOf, counterValueOf, findCount } from './counts.js';
import { type CrdtObject, withoutSuperseded } from './crdt-object.js';
import type { FieldEdit } from './edits.js';
import { type CrdtEntry, compareEntries, EntryKind, entriesByField, startOfField } from './entry.js';
import { isVisible, lastExpiryMs } from './expiry.js';
import { type CrdtRefusal, unsupportedWriteRefusal, validateFieldType, validateOperation } from './operation-rules.js';
import { bytesOf, withTombstonesEvicted } from './tombstones.js';
import { covers, type VersionVector, withDot } from './version-vector.js';

export type CrdtObjectChange = {
  readonly kind: OperationKind;
  /** The field of a map; empty for the key itself. */
  readonly field: string;
  readonly value: Buffer;
  /** For `Edit`: the change to each field. */
  readonly edits?: readonly FieldEdit[] | undefined;
  /** For `Edit`: the time from which the TTLs of its parts count. */
  readonly ttlStartMs?: number;
  readonly expiresAtMs: number;
  /** The write names no TTL, so `expiresAtMs` is the bucket's. */
  readonly isDefaultTtl?: boolean;
  /** For a put: it is a read-modify-write. */
  readonly keepsLifetime?: boolean;
  /** What the client had seen; undefined means all local entries. */
  readonly context: CausalContext | undefined;
  /**
   * The approximate size limit of the resulting object. Versions from several sides of a partition must still fit into
   * one message once merged.
   */
  readonly maxBytes: number;
};

export type CrdtChangeResult = {
  /** The resulting object. It is the input object itself if the write changed nothing. */
  readonly object: CrdtObject;
  /** Whether the write found a live entry to act on. */
  readonly existed: boolean;
  /** For an increment: the counter's new value. */
  readonly total: number;
};

export type WriteDot = { readonly actor: number; readonly counter: number; readonly timeUs: number };

/**
 * A context whose timestamp is further ahead than this is refused as forged, because it could exhaust the range of
 * timestamps. It is accepted if a stored entry is that new: otherwise a client that read a value stamped by a wrong
 * clock could never overwrite it.
 */
const maxContextAheadUs = 366 * 86_400e6;

const { Value, Register, Count, Member, On } = EntryKind;

/**
 * Only these operations are checked against the size limits. A merge after a partition can exceed the limits, and
 * writes that shrink the key must still succeed.
 */
const growingKinds: ReadonlySet<OperationKind> = new Set([
  OperationKind.Put,
  OperationKind.Increment,
  OperationKind.Add,
  OperationKind.Enable,
]);

type CrdtWriteInputs = {
  readonly localObject: CrdtObject;
  /** The base of the node clock. An object's context need not repeat these dots. */
  readonly clockBase: VersionVector;
  readonly change: CrdtObjectChange;
  readonly dot: WriteDot;
  readonly mergeKind: MergeKind;
  readonly nowMs: number;
};

type EntryMatcher = (entry: CrdtEntry, change: CrdtObjectChange) => boolean;

/** Hot path: a single object literal gives all entries the same V8 shape. */
const newEntry = ({ change, dot }: CrdtWriteInputs, kind: EntryKind, overrides: Partial<CrdtEntry>): CrdtEntry => ({
  actor: dot.actor,
  number: dot.counter,
  kind,
  field: overrides.field ?? change.field,
  member: overrides.member ?? '',
  timeUs: overrides.timeUs ?? 0,
  expiresAtMs: overrides.expiresAtMs ?? 0,
  isDeleted: overrides.isDeleted ?? false,
  value: overrides.value ?? emptyBytes,
  count: overrides.count ?? 0,
  edge: overrides.edge ?? 0,
});

/**
 * Returns the object after the change, or a refusal. The arguments are not modified. `clockBase` is the base of the node
 * clock.
 */
export function applyChangeTo(
  localObject: CrdtObject,
  clockBase: VersionVector,
  mergeKind: MergeKind,
  change: CrdtObjectChange,
  dot: WriteDot,
  nowMs: number,
): CrdtChangeResult | CrdtRefusal {
  const { edits } = change;
  const write = { localObject, clockBase, change, dot, mergeKind, nowMs };
  const problem =
    (edits === undefined ? validateChange(write) : undefined) ?? validateTimestamp(localObject, change, dot);
  if (problem !== undefined) return problem;
  const result = edits === undefined ? applyOperation(write) : applyEdits(write, edits);
  if ('code' in result) return result;
  const isGrowing = edits === undefined ? growingKinds.has(change.kind) : hasGrown(localObject, result.object, edits);
  if (!isGrowing) return result;
  const object = mergeKind === 'map' ? withTombstonesEvicted(result.object, change.maxBytes) : result.object;
  return (
    validateLimits(object, mergeKind, change.maxBytes, nowMs) ??
    (object === result.object ? result : { ...result, object })
  );
}

const hasGrown = (before: CrdtObject, after: CrdtObject, edits: readonly FieldEdit[]): boolean =>
  edits.some(({ kind }) => growingKinds.has(kind)) && bytesOf(after.entries) > bytesOf(before.entries);

const validateChange = ({
  localObject,
  mergeKind,
  change: { kind, field },
  nowMs,
}: CrdtWriteInputs): CrdtRefusal | undefined =>
  validateOperation(mergeKind, kind, field) ??
  (mergeKind === 'map' ? validateFieldType(localObject.entries, kind, field, nowMs) : undefined);

/**
 * Applies an edit field by field, so the cost is the size of the object plus that of the edit. All new entries share
 * one dot.
 */
function applyEdits(write: CrdtWriteInputs, edits: readonly FieldEdit[]): CrdtChangeResult | CrdtRefusal {
  const { localObject, change } = write;
  const clientContext = change.context;
  const clientCountsByField = entriesByField(clientContext?.counts ?? []);
  const fields = entriesByField(localObject.entries);
  let { context } = localObject;
  let [isChanged, existed] = [false, false];
  for (const edit of edits) {
    const { kind, field, value } = edit;
    const expiryOf = (member: string): number => {
      const ttlMs = edit.ttlsMs?.get(member);
      return ttlMs === undefined ? change.expiresAtMs : (change.ttlStartMs ?? write.nowMs) + ttlMs;
    };
    const isDefaultTtl = change.isDefaultTtl === true && edit.ttlsMs?.get('') === undefined;
    const fieldContext = clientContext && { ...clientContext, counts: clientCountsByField.get(field) ?? [] };
    const fieldWrite: CrdtWriteInputs = {
      ...write,
      localObject: { entries: fields.get(field) ?? [], context },
      change: { ...change, kind, field, value, expiresAtMs: expiryOf(''), isDefaultTtl, context: fieldContext },
    };
    const result =
      validateChange(fieldWrite) ??
      (edit.members === undefined
        ? applyOperation(fieldWrite)
        : applyMemberChanges(fieldWrite, edit.members, expiryOf));
    if ('code' in result) return result;
    isChanged ||= result.object !== fieldWrite.localObject;
    existed ||= result.existed;
    fields.set(field, result.object.entries as CrdtEntry[]);
    context = result.object.context;
  }
  if (!isChanged) return { object: localObject, existed, total: 0 };
  const entries = [...fields.keys()].sort().flatMap((field) => fields.get(field) ?? []);
  return { object: { entries, context }, existed, total: 0 };
}

/** `members` maps each member to true to add it, or false to remove it. */
function applyMemberChanges(
  write: CrdtWriteInputs,
  members: ReadonlyMap<string, boolean>,
  expiryOf: (member: string) => number,
): CrdtChangeResult {
  const { field } = write.change;
  const addedEntries: CrdtEntry[] = [];
  for (const [member, isAdded] of members)
    if (isAdded) addedEntries.push(newEntry(write, Member, { member, expiresAtMs: expiryOf(member) }));
  return replaceEntries(
    write,
    (entry) => entry.kind === Member && entry.field === field && members.has(entry.member),
    addedEntries,
  );
}

function applyOperation(write: CrdtWriteInputs): CrdtChangeResult | CrdtRefusal {
  const { change, mergeKind } = write;
  const { value, expiresAtMs } = change;
  switch (change.kind) {
    case OperationKind.Put:
      return put(write);
    case OperationKind.Delete:
      return remove(write);
    case OperationKind.Increment:
      return increment(write);
    case OperationKind.Touch:
      return touch(write);
    case OperationKind.Add:
    case OperationKind.Remove:
      return applyMemberChanges(
        write,
        new Map([[value.toString('latin1'), change.kind === OperationKind.Add]]),
        () => expiresAtMs,
      );
    case OperationKind.Enable:
      return replaceEntries(write, isEnabledFlagOfField, [newEntry(write, On, { expiresAtMs })]);
    case OperationKind.Disable:
      return replaceEntries(write, isEnabledFlagOfField, []);
    default:
      return unsupportedWriteRefusal(mergeKind);
  }
}

const isLive: EntryMatcher = ({ isDeleted }) => !isDeleted;
const isLiveInField: EntryMatcher = ({ isDeleted, field }, change) => !isDeleted && field === change.field;
const isEnabledFlagOfField: EntryMatcher = ({ kind, field }, change) => kind === On && field === change.field;

/** Removes the entries that `matches` selects and the client had seen, and inserts `addedEntries`. */
function replaceEntries(
  write: CrdtWriteInputs,
  matches: EntryMatcher,
  addedEntries: readonly CrdtEntry[],
): CrdtChangeResult {
  const { localObject, clockBase, change, nowMs } = write;
  const { context } = change;
  // Fast path: there is nothing to replace.
  if (localObject.entries.length === 0 && context === undefined && addedEntries.length === 1) {
    return { object: { entries: addedEntries, context: localObject.context }, existed: false, total: 0 };
  }
  let seenDots = extendedContext(localObject, clockBase, write.mergeKind, context);
  let existed = false;
  const entries: CrdtEntry[] = [];
  for (const entry of localObject.entries) {
    const { actor, number: counter } = entry;
    if (
      !matches(entry, change) ||
      (context !== undefined && (entry.kind === Count || !context.dots.has(actor, counter)))
    ) {
      entries.push(entry);
      continue;
    }
    if (!covers(clockBase, actor, counter)) seenDots = withDot(seenDots, actor, counter);
    existed ||= isVisible(entry, nowMs);
    if (entry.kind === Count) entries.push(newCountTombstone(write, entry));
  }
  for (const count of context?.counts ?? []) {
    if (!matches(count, change) || !mayCountRemain(write, count)) continue;
    existed = true;
    entries.push(newCountTombstone(write, count));
  }
  if (!existed && addedEntries.length === 0 && seenDots === localObject.context)
    return { object: localObject, existed, total: 0 };
  for (const entry of addedEntries) entries.push(entry);
  if (entries.length > 1) entries.sort(compareEntries);
  return { object: withoutSuperseded({ entries, context: seenDots }), existed, total: 0 };
}

/**
 * The tombstone of a count. It records how much of the count was deleted, because the count's actor may keep
 * incrementing it.
 */
const newCountTombstone = (write: CrdtWriteInputs, entry: CrdtEntry): CrdtEntry =>
  newEntry(write, Count, {
    field: entry.field,
    member: actorNameOf(entry),
    timeUs: write.dot.timeUs,
    isDeleted: true,
    count: entry.count,
    edge: entry.number,
  });

/**
 * Whether part of a count that the client saw may still exist: locally, or in a write that this node has not received.
 */
function mayCountRemain(
  { localObject, clockBase }: CrdtWriteInputs,
  { actor, number: counter, field }: CrdtEntry,
): boolean {
  const isSeen = covers(clockBase, actor, counter) || covers(localObject.context, actor, counter);
  return (
    !isSeen ||
    findCount(localObject.entries, field, (count) => count.actor === actor && count.edge <= counter) !== undefined
  );
}

/** The merge kinds in which every write applies to the whole key. */
const wholeKeyKinds: ReadonlySet<MergeKind> = new Set(['siblings', 'newest', 'flag']);

/**
 * The object's context, extended by the dots that the client had seen and this node has not. Those entries may still
 * arrive, and must then count as replaced. Kinds whose writes apply to part of a key are not extended, because the
 * client's context may name other parts.
 */
export function extendedContext(
  localObject: CrdtObject,
  clockBase: VersionVector,
  mergeKind: MergeKind,
  clientContext: CausalContext | undefined,
): VersionVector {
  let seenDots = localObject.context;
  if (clientContext === undefined || !wholeKeyKinds.has(mergeKind)) return seenDots;
  for (const [actor, first, last] of clientContext.dots.ranges()) {
    const coveredUpTo = Math.max(clockBase.get(actor) ?? 0, seenDots.get(actor) ?? 0);
    // A range after a gap is skipped, because a version vector would also cover the gap, which the client has not seen.
    if (first <= coveredUpTo + 1 && last > coveredUpTo) seenDots = withDot(seenDots, actor, last);
  }
  return seenDots;
}

/**
 * Creates a last-write-wins register. Its timestamp is later than those of the registers that it replaces or that the
 * client had seen, whatever this node's clock says.
 */
function newRegisterEntry(write: CrdtWriteInputs, field: string, overrides: Partial<CrdtEntry>): CrdtEntry {
  const { localObject, change, dot } = write;
  let timeUs = Math.max(dot.timeUs, (change.context?.newestUs ?? 0) + 1);
  for (let index = startOfField(localObject.entries, field); index < localObject.entries.length; index++) {
    const entry = localObject.entries[index] as CrdtEntry;
    if (entry.field !== field || entry.kind > Register) break;
    if (entry.kind === Register && entry.timeUs >= timeUs) timeUs = entry.timeUs + 1;
  }
  return newEntry(write, Register, { field, timeUs, ...overrides });
}

function validateTimestamp(
  { entries }: CrdtObject,
  { context }: CrdtObjectChange,
  { timeUs }: WriteDot,
): CrdtRefusal | undefined {
  if (context === undefined || context.newestUs <= timeUs + maxContextAheadUs) return undefined;
  if (entries.some((entry) => entry.timeUs >= context.newestUs)) return undefined;
  const seconds = Math.round((context.newestUs - timeUs) / 1e6);
  return {
    code: 'BAD_REQUEST',
    message: `the causal context has a timestamp ${seconds} s in the future; read the key again, and check the clocks of the nodes`,
  };
}

function remove(write: CrdtWriteInputs): CrdtChangeResult {
  const { mergeKind, change, localObject } = write;
  if (mergeKind === 'newest') return replaceEntries(write, isLive, [newRegisterEntry(write, '', { isDeleted: true })]);
  if (mergeKind !== 'map') return replaceEntries(write, isLive, []);
  const matches = change.field === '' ? isLive : isLiveInField;
  // A register is deleted by a newer tombstone, so that an older write that arrives later cannot bring it back.
  const fields = new Set<string>();
  for (const entry of localObject.entries)
    if (entry.kind === Register && matches(entry, change)) fields.add(entry.field);
  return replaceEntries(
    write,
    matches,
    [...fields].map((field) => newRegisterEntry(write, field, { isDeleted: true })),
  );
}

/**
 * The expiry time after a read-modify-write of these visible entries. An entry does not record whether its TTL is its
 * own or the bucket's, so the later expiry counts.
 */
function expiryAfterModifying(entries: readonly CrdtEntry[], { expiresAtMs, isDefaultTtl }: CrdtObjectChange): number {
  if (entries.length === 0 || (expiresAtMs > 0 && isDefaultTtl !== true)) return expiresAtMs;
  const currentMs = lastExpiryMs(entries);
  return currentMs === 0 ? 0 : Math.max(currentMs, expiresAtMs);
}

function put(write: CrdtWriteInputs): CrdtChangeResult | CrdtRefusal {
  const { localObject, change, mergeKind, nowMs } = write;
  const { value, field, context } = change;
  let { expiresAtMs } = change;
  if (change.keepsLifetime === true) {
    const visibleEntries = localObject.entries.filter((entry) => isValue(entry, change) && isVisible(entry, nowMs));
    // The TTL has gone with the value that the client read, so the new one might never expire.
    if (visibleEntries.length === 0 && context !== undefined) {
      const message = `there is no value whose lifetime could be kept; nothing was written. Read the key again, and if it is missing, put it without keepLifetime`;
      return { code: 'CONFLICT', message };
    }
    expiresAtMs = expiryAfterModifying(visibleEntries, change);
  }
  return mergeKind === 'siblings'
    ? replaceEntries(write, isLive, [newEntry(write, Value, { value, expiresAtMs })])
    : replaceEntries(write, isLiveInField, [newRegisterEntry(write, field, { value, expiresAtMs })]);
}

/** An increment adds to the current value and ignores the client's context. */
function increment(write: CrdtWriteInputs): CrdtChangeResult | CrdtRefusal {
  const { localObject, change, dot, mergeKind, nowMs } = write;
  const isOfCounter = ({ kind, field }: CrdtEntry): boolean => kind === Count && field === change.field;
  const counts = localObject.entries.filter(
    (entry) => isOfCounter(entry) && (entry.isDeleted || isVisible(entry, nowMs)),
  );
  const ownCount = counts.find(({ actor, isDeleted }) => actor === dot.actor && !isDeleted);
  const delta = Number(change.value.toString('latin1'));
  const count = (ownCount?.count ?? 0) + delta;
  const total = counterValueOf(counts) + delta;
  if (!Number.isSafeInteger(count) || !Number.isSafeInteger(total)) {
    return {
      code: 'BAD_REQUEST',
      message: `the increment would take the ${mergeKind === 'map' ? 'field' : 'counter'} outside the range from -2^53 to 2^53`,
    };
  }
  // Counts may disagree until their replicas have merged, and a count without a TTL then takes that of the others.
  const liveCounts = counts.filter(({ isDeleted }) => !isDeleted);
  const expiringCounts = liveCounts.filter((count) => count.expiresAtMs > 0);
  const expiresAtMs = expiryAfterModifying(expiringCounts.length > 0 ? expiringCounts : liveCounts, change);
  const timeUs = expiresAtMs > 0 ? dot.timeUs : 0;
  const entry = newEntry(write, Count, { count, edge: ownCount?.edge ?? dot.counter, expiresAtMs, timeUs });
  const withRenewedExpiry = (existingEntry: CrdtEntry): CrdtEntry =>
    existingEntry.expiresAtMs !== expiresAtMs && isOfCounter(existingEntry) && isVisible(existingEntry, nowMs)
      ? { ...existingEntry, expiresAtMs, timeUs: Math.max(dot.timeUs, existingEntry.timeUs + 1) }
      : existingEntry;
  const entries = localObject.entries
    .filter((existingEntry) => existingEntry !== ownCount)
    .map(withRenewedExpiry)
    .concat(entry);
  if (entries.length > 1) entries.sort(compareEntries);
  const existed = liveCounts.length > 0;
  return { object: withoutSuperseded({ entries, context: localObject.context }), existed, total };
}

/** Writes the current value again, with a new expiry. */
function touch(write: CrdtWriteInputs): CrdtChangeResult | CrdtRefusal {
  const { localObject, mergeKind, change, nowMs } = write;
  const { field, expiresAtMs } = change;
  const visibleEntries = localObject.entries.filter((entry) => isValue(entry, change) && isVisible(entry, nowMs));
  const [firstEntry] = visibleEntries;
  if (firstEntry === undefined) return { object: localObject, existed: false, total: 0 };
  const { value } = firstEntry;
  if (!visibleEntries.every((entry) => entry.value.equals(value))) {
    const message = `cannot change the TTL of a key with ${visibleEntries.length} siblings; put the value to keep, with the TTL`;
    return { code: 'CONFLICT', message };
  }
  const overrides = { value, expiresAtMs };
  return replaceEntries(write, isValue, [
    mergeKind === 'siblings' ? newEntry(write, Value, overrides) : newRegisterEntry(write, field, overrides),
  ]);
}

const isValue: EntryMatcher = (entry, change) =>
  isLiveInField(entry, change) && (entry.kind === Value || entry.kind === Register);

/**
 * Refuses an object that exceeds the size or sibling limit. Expired values that await removal may take it to twice the
 * size limit.
 */
function validateLimits(
  object: CrdtObject,
  mergeKind: MergeKind,
  maxBytes: number,
  nowMs: number,
): CrdtRefusal | undefined {
  const totalBytes = bytesOf(object.entries);
  if (totalBytes <= maxBytes && (mergeKind !== 'siblings' || object.entries.length <= maxSiblings)) return undefined;
  const entries = object.entries.filter((entry) => entry.isDeleted || isVisible(entry, nowMs));
  if (mergeKind === 'siblings' && entries.length > maxSiblings) {
    return {
      code: 'CONFLICT',
      message: `the key has reached the limit of ${maxSiblings} siblings; ${resolveSiblingsAdvice}`,
    };
  }
  if (bytesOf(entries) <= maxBytes && totalBytes <= 2 * maxBytes) return undefined;
  if (mergeKind !== 'siblings' || entries.length === 1) {
    const neededBytes = Math.max(bytesOf(entries), Math.ceil(totalBytes / 2));
    return {
      code: 'TOO_LARGE',
      message: `the values of this leaderless key would exceed ${maxBytes} bytes in total: that ${needsPayloadMessage(maxPayloadForLeaderlessKey(neededBytes))}`,
    };
  }
  return {
    code: 'CONFLICT',
    message: `the siblings of the key would exceed ${maxBytes} bytes; ${resolveSiblingsAdvice}`,
  };
}

const resolveSiblingsAdvice = 'read the key, and write one value with the context of that response';
