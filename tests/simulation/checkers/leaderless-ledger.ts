/**
 * The oracle for leaderless buckets. It records each write as its coordinator executed it: a dot, and the dots that it
 * had seen. From that follows what a key holds for any set of seen dots. The checker compares responses with it.
 */

import { LargeObjectAdmission } from '../../../src/node/leaderless/coordinator/large-objects.js';
import { ReadCoordinator } from '../../../src/node/leaderless/coordinator/reads.js';
import type { CausalContext } from '../../../src/node/leaderless/crdt/causal-context.js';
import { applyChangeTo, type CrdtObjectChange } from '../../../src/node/leaderless/crdt/changes.js';
import { countForTombstone, isCountTombstone } from '../../../src/node/leaderless/crdt/counts.js';
import type { CrdtObject } from '../../../src/node/leaderless/crdt/crdt-object.js';
import { type CrdtEntry, EntryKind } from '../../../src/node/leaderless/crdt/entry.js';
import type { NodeClock } from '../../../src/node/leaderless/crdt/node-clock.js';
import { bytesOf } from '../../../src/node/leaderless/crdt/tombstones.js';
import {
  covers,
  emptyVector,
  joinVectors,
  type VersionVector,
  withDot,
} from '../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf, type ObjectKey } from '../../../src/node/leaderless/replicas/object-key.js';
import { isRefusal, ReplicaState } from '../../../src/node/leaderless/replicas/replica-state.js';
import { type MergeKind, OperationKind } from '../../../src/protocol/wire/index.js';
import { Violation } from './raft-checks.js';

/** One write, or one change of an edit. The changes of an edit share their dot. */
export type RecordedWrite = {
  readonly node: string;
  readonly name: string;
  readonly merge: MergeKind;
  readonly change: CrdtObjectChange;
  readonly actor: number;
  readonly counter: number;
  /** The written entry, or undefined if the write only removed something. */
  readonly entry: CrdtEntry | undefined;
  /** The time by which its node hid expired values. */
  readonly wallMs: number;
  /** Fields whose tombstones it evicted. */
  readonly evictedFields: readonly string[];
  /** Writes that had seen this one, and replaced what it wrote. */
  readonly replacedBy: RecordedWrite[];
  /**
   * Some node saw this dot in a context before it had the write. That replica counts the write as seen, without knowing
   * what it replaced.
   */
  wasSeenBeforeArrival: boolean;
  /**
   * Nodes whose replica had this write and has since distrusted its node clock. What the write replaced there stays
   * gone, although the replica no longer counts it as seen.
   */
  readonly forgottenBy: Set<string>;
};

type ExecutedWrite = {
  readonly node: string;
  readonly key: ObjectKey;
  readonly merge: MergeKind;
  readonly change: CrdtObjectChange;
  readonly wallMs: number;
  readonly before: CrdtObject;
  readonly after: CrdtObject;
  /** The entries before the eviction of tombstones. An edit may evict those that it has just written. */
  readonly entriesBeforeEviction: readonly CrdtEntry[];
  readonly clock: NodeClock;
  /** The other dots that the node had seen of the key. */
  readonly seen: VersionVector;
  readonly actor: number;
  readonly counter: number;
};

/** The hook of the current run in this process. */
let onWrite: ((replica: ReplicaState, written: Omit<ExecutedWrite, 'node'>) => void) | undefined;

/** So small that the tombstones of a few fields reach it. */
const maxMapBytes = 200;
/** An upper bound for the size of a map entry that clients write, except for long values. */
const maxEntryBytes = 45;

/** Expands an edit into single writes. */
function singleChanges(change: CrdtObjectChange): readonly CrdtObjectChange[] {
  const { Add, Remove } = OperationKind;
  const changes = change.edits?.flatMap(({ kind, field, value, members }) => {
    if (members === undefined) return [{ ...change, kind, field, value }];
    return [...members].map(([member, isAdded]) => ({
      ...change,
      kind: isAdded ? Add : Remove,
      field,
      value: Buffer.from(member, 'latin1'),
    }));
  });
  return changes ?? [change];
}

/** Checks that only a map's live content can make it too large. */
function checkSizeRefusal({ entries }: CrdtObject, change: CrdtObjectChange): void {
  const liveEntries = entries.filter(
    (candidate) =>
      !candidate.isDeleted || (isCountTombstone(candidate) && countForTombstone(candidate, entries) !== undefined),
  );
  const addedBytes = singleChanges(change).reduce((sum, { value }) => sum + maxEntryBytes + value.length, 0);
  if (bytesOf(liveEntries) + addedBytes > maxMapBytes) return;
  throw new Violation(
    'size',
    `a map of ${bytesOf(liveEntries)} bytes, beside its tombstones, is too large for a write`,
  );
}

/** The write that the ledger observes. A mutant replaces it here, so that the ledger sees the mutant's results. */
export const observed = { write: ReplicaState.prototype.write };
ReplicaState.prototype.write = function (this: ReplicaState, key, merge, request, nowMs, timeUs, upToMs) {
  if (onWrite === undefined) return observed.write.call(this, key, merge, request, nowMs, timeUs, upToMs);
  const change = merge === 'map' ? { ...request, maxBytes: maxMapBytes } : request;
  const before = this['objects'].find(key);
  const written = observed.write.call(this, key, merge, change, nowMs, timeUs, upToMs);
  if (isRefusal(written) && written.code === 'TOO_LARGE') checkSizeRefusal(before, change);
  if (isRefusal(written) || written.dots.length === 0) return written;
  const [actor, counter] = written.dots as [number, number];
  let entriesBeforeEviction = written.object.entries;
  if (merge === 'map' && change.edits !== undefined) {
    const localObject = this['withoutExpiredEntries'](before, upToMs ?? nowMs);
    const unlimitedChange = { ...change, maxBytes: Infinity };
    const changeResult = applyChangeTo(
      localObject,
      this.clock.liveBase,
      merge,
      unlimitedChange,
      { actor, counter, timeUs },
      nowMs,
    );
    if ('object' in changeResult) entriesBeforeEviction = changeResult.object.entries;
  }
  onWrite(this, {
    key,
    merge,
    change,
    wallMs: nowMs,
    before,
    after: written.object,
    entriesBeforeEviction,
    clock: this.clock,
    seen: this.seenDotsOf(key),
    actor,
    counter,
  });
  return written;
};

/** Called with the expiry time of each value that a replica removes as expired. */
let onExpiry: ((expiresAtMs: number) => void) | undefined;

const { compact } = ReplicaState.prototype;
ReplicaState.prototype.compact = function (this: ReplicaState, key, upToMs, ...otherArgs) {
  for (const { expiresAtMs, isDeleted } of onExpiry === undefined ? [] : this['objects'].find(key).entries)
    if (!isDeleted && expiresAtMs > 0 && expiresAtMs <= upToMs) onExpiry?.(expiresAtMs);
  return compact.call(this, key, upToMs, ...otherArgs);
};

/** In a run, the long values and the fuller sets and maps count as large, so that their requests take turns. */
const isLarge = LargeObjectAdmission.prototype['isLarge'];
LargeObjectAdmission.prototype['isLarge'] = function (bytes, entries) {
  return onWrite === undefined ? isLarge.call(this, bytes, entries) : bytes > 1000 || entries > 2;
};

/**
 * Called when a replica lost some objects and resets its node clock. Its other objects still reflect all earlier
 * writes.
 */
let onClockReset: ((clock: NodeClock) => void) | undefined;

const { markDamaged } = ReplicaState.prototype;
ReplicaState.prototype.markDamaged = function (this: ReplicaState, actor) {
  onClockReset?.(this.clock);
  markDamaged.call(this, actor);
};

/** Reports, for each read request, the dots that the queried replicas had seen of its key. */
let onRead: ((requestId: number, seen: VersionVector) => void) | undefined;

const buildResult = ReadCoordinator.prototype['buildResult'];
ReadCoordinator.prototype['buildResult'] = function (request, reading) {
  let seen = emptyVector;
  for (const candidate of reading.views)
    seen = joinVectors(joinVectors(seen, candidate.seenDots), candidate.object.context);
  for (const { object } of reading.views) {
    for (const { actor, number: counter } of object.entries) seen = withDot(seen, actor, counter);
  }
  onRead?.(request.operation.requestId, seen);
  return buildResult.call(this, request, reading);
};

const dotKey = (actor: number, counter: number): string => `${actor}:${counter}`;
/** A readable dot. The first digits of the actor are enough. */
const formatDot = (actor: number, counter: number): string => `${actor.toString(36).slice(0, 4)}:${counter}`;

/** Whether the change targets this entry. */
function targetsEntry({ kind, field, value }: CrdtObjectChange, entry: CrdtEntry): boolean {
  const isSameField = entry.field === field;
  switch (kind) {
    case OperationKind.Delete:
      return field === '' || isSameField;
    case OperationKind.Add:
    case OperationKind.Remove:
      return isSameField && entry.kind === EntryKind.Member && entry.member === value.toString('latin1');
    case OperationKind.Enable:
    case OperationKind.Disable:
      return isSameField && entry.kind === EntryKind.On;
    case OperationKind.Increment:
      return false;
    default:
      return isSameField && (entry.kind === EntryKind.Value || entry.kind === EntryKind.Register);
  }
}

export class LeaderlessLedger {
  private readonly byDot = new Map<string, RecordedWrite>();
  private readonly byKey = new Map<string, RecordedWrite[]>();

  private readonly seenByRequest = new Map<number, VersionVector>();

  /** `currentNode` returns the node whose code is running. */
  constructor(
    private readonly currentNode: () => string,
    private readonly trace: (node: string, event: string) => void,
    private readonly onRecorded: (recorded: RecordedWrite) => void = () => {},
    private readonly onExpired: (expiresAtMs: number) => void = () => {},
  ) {}

  /** Records every write in this process until `close`. */
  open(): void {
    onWrite = (_, written) => this.recordWrite({ ...written, node: this.currentNode() });
    onExpiry = this.onExpired;
    onClockReset = (clock) => this.recordForgotten(clock);
    onRead = (requestId, seen) => void this.seenByRequest.set(requestId, seen);
  }

  close(): void {
    onWrite = undefined;
    onExpiry = undefined;
    onClockReset = undefined;
    onRead = undefined;
  }

  /** The dots that this read's replicas had seen. That is more than its response shows. */
  seenByRead(requestId: number): VersionVector {
    const seen = this.seenByRequest.get(requestId) ?? emptyVector;
    this.seenByRequest.delete(requestId);
    return seen;
  }

  get size(): number {
    return this.byDot.size;
  }

  writesOf(name: string): readonly RecordedWrite[] {
    return this.byKey.get(name) ?? [];
  }

  get keyNames(): Iterable<string> {
    return this.byKey.keys();
  }

  find(actor: number, counter: number): RecordedWrite | undefined {
    return this.byDot.get(dotKey(actor, counter));
  }

  private recordForgotten(clock: NodeClock): void {
    for (const recorded of [...this.byKey.values()].flat())
      if (clock.has(recorded.actor, recorded.counter)) recorded.forgottenBy.add(this.currentNode());
  }

  private recordWrite(written: ExecutedWrite): void {
    const dot = dotKey(written.actor, written.counter);
    const duplicate = this.byDot.get(dot);
    if (duplicate !== undefined)
      throw new Violation('events', `${written.node} gave out event ${dot}, as ${duplicate.node} had`);
    for (const change of singleChanges(written.change)) this.recordChange({ ...written, change });
  }

  private recordChange(written: ExecutedWrite): void {
    const { node, key, merge, change, wallMs, before, after, entriesBeforeEviction, actor, counter } = written;
    const isOfChange = ({ field, kind, member }: CrdtEntry): boolean =>
      change.edits === undefined ||
      (field === change.field && (kind !== EntryKind.Member || member === change.value.toString('latin1')));
    const entry = entriesBeforeEviction.find(
      (candidate) => candidate.actor === actor && candidate.number === counter && isOfChange(candidate),
    );
    const tombstones = [...before.entries, ...entriesBeforeEviction].filter(({ isDeleted }) => isDeleted);
    const recorded: RecordedWrite = {
      node,
      name: keyNameOf(key),
      merge,
      change,
      actor,
      counter,
      entry,
      wallMs,
      evictedFields: tombstones.filter((candidate) => !hasSuccessor(candidate, after)).map(({ field }) => field),
      replacedBy: [],
      wasSeenBeforeArrival: false,
      forgottenBy: new Set(),
    };
    const earlierWrites = this.byKey.get(recorded.name) ?? [];
    for (const earlierWrite of earlierWrites) {
      if (isReplacedBy(written, earlierWrite)) earlierWrite.replacedBy.push(recorded);
      const isInContext = change.context?.dots.has(earlierWrite.actor, earlierWrite.counter) === true;
      if (isInContext && !written.clock.has(earlierWrite.actor, earlierWrite.counter))
        earlierWrite.wasSeenBeforeArrival = true;
    }
    this.byDot.set(dotKey(actor, counter), recorded);
    this.byKey.set(recorded.name, earlierWrites);
    earlierWrites.push(recorded);
    this.trace(node, describeWrite(recorded));
    this.onRecorded(recorded);
  }
}

const hasSuccessor = ({ kind, field, member }: CrdtEntry, { entries }: CrdtObject): boolean =>
  entries.some((candidate) => candidate.kind === kind && candidate.field === field && candidate.member === member);

export function describeWrite({ node, change, actor, counter, name }: RecordedWrite): string {
  const kind = Object.entries(OperationKind).find(([, kindCode]) => kindCode === change.kind)?.[0];
  const { context } = change;
  const seen = context === undefined ? '' : ` having seen ${formatContext(context)}`;
  const description = `${kind} ${change.field}=${change.value.toString().slice(0, 20)}`;
  return `${description} of ${name.charCodeAt(0)}/${name.slice(1)} by ${node} as ${formatDot(actor, counter)}${seen}`;
}

export const formatContext = ({ dots }: CausalContext): string =>
  `{${[...dots.ranges()].map(([actor, , counter]) => formatDot(actor, counter)).join(' ')}}`;

/** Whether a write replaces an earlier one: it targets that entry, and its writer had seen it. */
function isReplacedBy(
  { change, before, after, seen }: ExecutedWrite,
  { actor, counter, entry }: RecordedWrite,
): boolean {
  // A tombstone is never replaced.
  if (entry === undefined || entry.isDeleted || !targetsEntry(change, entry)) return false;
  if (entry.kind === EntryKind.Count && change.context !== undefined) {
    const { counts } = change.context;
    return counts.some(
      (candidate) => candidate.actor === actor && candidate.field === entry.field && candidate.number >= counter,
    );
  }
  const hadSeen = (counter: number): boolean => change.context?.dots.has(actor, counter) ?? true;
  const isStoredLocally = before.entries.some((candidate) => {
    if (candidate.actor !== actor || candidate.isDeleted !== entry.isDeleted || !hadSeen(candidate.number))
      return false;
    if (candidate.field !== entry.field || candidate.member !== entry.member) return false;
    // A count includes all earlier counts of its actor.
    return candidate.number === counter || (candidate.kind === EntryKind.Count && candidate.number > counter);
  });
  if (isStoredLocally || change.context === undefined) return isStoredLocally;
  // The entry may still arrive, but the node knows that it was replaced.
  return hadSeen(counter) && (covers(after.context, actor, counter) || covers(seen, actor, counter));
}

/** Whether a causal context covers a write. */
export const seenBy =
  ({ dots }: CausalContext) =>
  ({ actor, counter }: RecordedWrite): boolean =>
    dots.has(actor, counter);
