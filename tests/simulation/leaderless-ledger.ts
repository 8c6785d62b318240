/**
 * The oracle for leaderless buckets. It records each write as its coordinator executed it: a dot, and the dots that it
 * had seen. From that follows what a key holds for any set of seen dots. The checker compares responses with it.
 */

import type { CoordinatedRequest } from '../../src/node/leaderless/coordinator/coordinated-request.js';
import { LargeObjects } from '../../src/node/leaderless/coordinator/large-objects.js';
import { ReadCoordinator } from '../../src/node/leaderless/coordinator/reads.js';
import type { CausalContext } from '../../src/node/leaderless/crdt/causal-context.js';
import { type Change, changed } from '../../src/node/leaderless/crdt/changes.js';
import { countOf, isCountTombstone } from '../../src/node/leaderless/crdt/counts.js';
import type { CrdtObject } from '../../src/node/leaderless/crdt/crdt-object.js';
import { type Entry, EntryKind } from '../../src/node/leaderless/crdt/entry.js';
import type { NodeClock } from '../../src/node/leaderless/crdt/node-clock.js';
import { bytesOf } from '../../src/node/leaderless/crdt/tombstones.js';
import {
  covers,
  joined,
  noContext,
  type VersionVector,
  withDot,
} from '../../src/node/leaderless/crdt/version-vector.js';
import { nameOf, type ObjectKey } from '../../src/node/leaderless/replicas/object-key.js';
import { isRefusal, ReplicaState } from '../../src/node/leaderless/replicas/replica-state.js';
import { type MergeKind, OperationKind, type OperationResult } from '../../src/protocol/wire/index.js';
import { Violation } from './checks.js';

/** One write, or one change of an edit. The changes of an edit share their dot. */
export type Deed = {
  readonly node: string;
  readonly name: string;
  readonly merge: MergeKind;
  readonly change: Change;
  readonly actor: number;
  readonly number: number;
  /** The written entry, or undefined if the write only removed something. */
  readonly entry: Entry | undefined;
  /** The time by which its node hid expired values. */
  readonly wallMs: number;
  /** Fields whose tombstones it evicted. */
  readonly evicted: readonly string[];
  /** Writes that had seen this one, and replaced what it wrote. */
  readonly replacedBy: Deed[];
  /**
   * Some node saw this dot in a context before it had the write. That replica counts the write as seen, without knowing
   * what it replaced.
   */
  isForetold: boolean;
  /**
   * Nodes whose replica had this write and has since distrusted its node clock. What the write replaced there stays
   * gone, although the replica no longer counts it as seen.
   */
  readonly forgottenBy: Set<string>;
};

type Written = {
  readonly node: string;
  readonly key: ObjectKey;
  readonly merge: MergeKind;
  readonly change: Change;
  readonly wallMs: number;
  readonly before: CrdtObject;
  readonly after: CrdtObject;
  /** The entries before the eviction of tombstones. An edit may evict those that it has just written. */
  readonly unevicted: readonly Entry[];
  readonly clock: NodeClock;
  /** The other dots that the node had seen of the key. */
  readonly seen: VersionVector;
  readonly actor: number;
  readonly number: number;
};

/** The hook of the current run in this process. */
let onWrite: ((copy: ReplicaState, written: Omit<Written, 'node'>) => void) | undefined;

/** So small that the tombstones of a few fields reach it. */
const maxMapBytes = 200;
/** An upper bound for the size of a map entry that clients write, except for long values. */
const maxEntryBytes = 45;

/** Expands an edit into single writes. */
function singleChanges(change: Change): readonly Change[] {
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
function judgeExcess({ entries }: CrdtObject, change: Change): void {
  const held = entries.filter(
    (one) => !one.isDeleted || (isCountTombstone(one) && countOf(one, entries) !== undefined),
  );
  const addedBytes = singleChanges(change).reduce((sum, { value }) => sum + maxEntryBytes + value.length, 0);
  if (bytesOf(held) + addedBytes > maxMapBytes) return;
  throw new Violation('size', `a map of ${bytesOf(held)} bytes, beside its tombstones, is too large for a write`);
}

const { write } = ReplicaState.prototype;
ReplicaState.prototype.write = function (this: ReplicaState, key, merge, asked, nowMs, timeUs, upToMs) {
  if (onWrite === undefined) return write.call(this, key, merge, asked, nowMs, timeUs, upToMs);
  const change = merge === 'map' ? { ...asked, maxBytes: maxMapBytes } : asked;
  const objects = Reflect.get(this, 'objects') as { find(key: ObjectKey): CrdtObject };
  const before = objects.find(key);
  const written = write.call(this, key, merge, change, nowMs, timeUs, upToMs);
  if (isRefusal(written) && written.code === 'TOO_LARGE') judgeExcess(before, change);
  if (isRefusal(written) || written.events.length === 0) return written;
  const [actor, number] = written.events as [number, number];
  let unevicted = written.object.entries;
  if (merge === 'map' && change.edits !== undefined) {
    const own = Reflect.get(this, 'current').call(this, before, upToMs ?? nowMs) as CrdtObject;
    const unlimited = { ...change, maxBytes: Infinity };
    const done = changed(own, this.clock.baseNow, merge, unlimited, { actor, number, timeUs }, nowMs);
    if ('object' in done) unevicted = done.object.entries;
  }
  onWrite(this, {
    key,
    merge,
    change,
    wallMs: nowMs,
    before,
    after: written.object,
    unevicted,
    clock: this.clock,
    seen: this.seenOf(key),
    actor,
    number,
  });
  return written;
};

/** Called with the expiry time of each value that a replica removes as expired. */
let onExpiry: ((expiresAtMs: number) => void) | undefined;

const { tidy } = ReplicaState.prototype;
ReplicaState.prototype.tidy = function (this: ReplicaState, key, upToMs, ...rest) {
  const objects = Reflect.get(this, 'objects') as { find(key: ObjectKey): CrdtObject };
  for (const { expiresAtMs, isDeleted } of onExpiry === undefined ? [] : objects.find(key).entries)
    if (!isDeleted && expiresAtMs > 0 && expiresAtMs <= upToMs) onExpiry?.(expiresAtMs);
  return tidy.call(this, key, upToMs, ...rest);
};

/** In a run, the long values and the fuller sets and maps count as large, so that their requests take turns. */
const isLarge = Reflect.get(LargeObjects.prototype, 'isLarge') as (bytes: number, entries: number) => boolean;
Object.defineProperty(LargeObjects.prototype, 'isLarge', {
  value: (bytes: number, entries: number) =>
    onWrite === undefined ? isLarge(bytes, entries) : bytes > 1000 || entries > 2,
});

/**
 * Called when a replica lost some objects and resets its node clock. Its other objects still reflect all earlier
 * writes.
 */
let onDoubt: ((clock: NodeClock) => void) | undefined;

const { doubt } = ReplicaState.prototype;
ReplicaState.prototype.doubt = function (this: ReplicaState, actor) {
  onDoubt?.(this.clock);
  doubt.call(this, actor);
};

/** Reports, for each read request, the dots that the queried replicas had seen of its key. */
let onRead: ((requestId: number, seen: VersionVector) => void) | undefined;

type Found = { readonly object: CrdtObject; readonly seen: VersionVector };
type Answering = (asked: CoordinatedRequest, reading: { readonly found: readonly Found[] }) => OperationResult;
const answerTo = Reflect.get(ReadCoordinator.prototype, 'answerTo') as Answering;
Object.defineProperty(ReadCoordinator.prototype, 'answerTo', {
  value(this: ReadCoordinator, ...[asked, reading]: Parameters<Answering>) {
    let seen = noContext;
    for (const one of reading.found) seen = joined(joined(seen, one.seen), one.object.context);
    for (const { object } of reading.found) {
      for (const { actor, number } of object.entries) seen = withDot(seen, actor, number);
    }
    onRead?.(asked.operation.requestId, seen);
    return answerTo.call(this, asked, reading);
  },
});

const eventName = (actor: number, number: number): string => `${actor}:${number}`;
/** A readable dot. The first digits of the actor are enough. */
const shortName = (actor: number, number: number): string => `${actor.toString(36).slice(0, 4)}:${number}`;

/** Whether the change targets this entry. */
function isMeant({ kind, field, value }: Change, entry: Entry): boolean {
  const isField = entry.field === field;
  switch (kind) {
    case OperationKind.Delete:
      return field === '' || isField;
    case OperationKind.Add:
    case OperationKind.Remove:
      return isField && entry.kind === EntryKind.Member && entry.member === value.toString('latin1');
    case OperationKind.Enable:
    case OperationKind.Disable:
      return isField && entry.kind === EntryKind.On;
    case OperationKind.Increment:
      return false;
    default:
      return isField && (entry.kind === EntryKind.Value || entry.kind === EntryKind.Register);
  }
}

export class Ledger {
  private readonly byEvent = new Map<string, Deed>();
  private readonly byKey = new Map<string, Deed[]>();

  private readonly readBy = new Map<number, VersionVector>();

  /** `running` returns the node whose code is running. */
  constructor(
    private readonly running: () => string,
    private readonly trace: (node: string, what: string) => void,
    private readonly onDeed: (deed: Deed) => void = () => {},
    private readonly onExpired: (expiresAtMs: number) => void = () => {},
  ) {}

  /** Records every write in this process until `close`. */
  open(): void {
    onWrite = (_, written) => this.note({ ...written, node: this.running() });
    onExpiry = this.onExpired;
    onDoubt = (clock) => this.noteForgotten(clock);
    onRead = (requestId, seen) => void this.readBy.set(requestId, seen);
  }

  close(): void {
    onWrite = undefined;
    onExpiry = undefined;
    onDoubt = undefined;
    onRead = undefined;
  }

  /** The dots that this read's replicas had seen. That is more than its response shows. */
  seenByRead(requestId: number): VersionVector {
    const seen = this.readBy.get(requestId) ?? noContext;
    this.readBy.delete(requestId);
    return seen;
  }

  get size(): number {
    return this.byEvent.size;
  }

  of(name: string): readonly Deed[] {
    return this.byKey.get(name) ?? [];
  }

  get names(): Iterable<string> {
    return this.byKey.keys();
  }

  find(actor: number, number: number): Deed | undefined {
    return this.byEvent.get(eventName(actor, number));
  }

  private noteForgotten(clock: NodeClock): void {
    for (const deed of [...this.byKey.values()].flat())
      if (clock.has(deed.actor, deed.number)) deed.forgottenBy.add(this.running());
  }

  private note(written: Written): void {
    const event = eventName(written.actor, written.number);
    const same = this.byEvent.get(event);
    if (same !== undefined)
      throw new Violation('events', `${written.node} gave out event ${event}, as ${same.node} had`);
    for (const change of singleChanges(written.change)) this.noteDeed({ ...written, change });
  }

  private noteDeed(written: Written): void {
    const { node, key, merge, change, wallMs, before, after, unevicted, actor, number } = written;
    const isOfChange = ({ field, kind, member }: Entry): boolean =>
      change.edits === undefined ||
      (field === change.field && (kind !== EntryKind.Member || member === change.value.toString('latin1')));
    const entry = unevicted.find((one) => one.actor === actor && one.number === number && isOfChange(one));
    const tombstones = [...before.entries, ...unevicted].filter(({ isDeleted }) => isDeleted);
    const deed: Deed = {
      node,
      name: nameOf(key),
      merge,
      change,
      actor,
      number,
      entry,
      wallMs,
      evicted: tombstones.filter((one) => !hasSuccessor(one, after)).map(({ field }) => field),
      replacedBy: [],
      isForetold: false,
      forgottenBy: new Set(),
    };
    const earlier = this.byKey.get(deed.name) ?? [];
    for (const other of earlier) {
      if (isReplacedBy(written, other)) other.replacedBy.push(deed);
      const isTold = change.context?.events.has(other.actor, other.number) === true;
      if (isTold && !written.clock.has(other.actor, other.number)) other.isForetold = true;
    }
    this.byEvent.set(eventName(actor, number), deed);
    this.byKey.set(deed.name, earlier);
    earlier.push(deed);
    this.trace(node, describe(deed));
    this.onDeed(deed);
  }
}

const hasSuccessor = ({ kind, field, member }: Entry, { entries }: CrdtObject): boolean =>
  entries.some((one) => one.kind === kind && one.field === field && one.member === member);

export function describe({ node, change, actor, number, name }: Deed): string {
  const kind = Object.entries(OperationKind).find(([, one]) => one === change.kind)?.[0];
  const { context } = change;
  const seen = context === undefined ? '' : ` having seen ${showContext(context)}`;
  const what = `${kind} ${change.field}=${change.value.toString().slice(0, 20)}`;
  return `${what} of ${name.charCodeAt(0)}/${name.slice(1)} by ${node} as ${shortName(actor, number)}${seen}`;
}

export const showContext = ({ events }: CausalContext): string =>
  `{${[...events.stretches()].map(([actor, , last]) => shortName(actor, last)).join(' ')}}`;

/** Whether a write replaces an earlier one: it targets that entry, and its writer had seen it. */
function isReplacedBy({ change, before, after, seen }: Written, { actor, number, entry }: Deed): boolean {
  // A tombstone is never replaced.
  if (entry === undefined || entry.isDeleted || !isMeant(change, entry)) return false;
  if (entry.kind === EntryKind.Count && change.context !== undefined) {
    const { counts } = change.context;
    return counts.some((one) => one.actor === actor && one.field === entry.field && one.number >= number);
  }
  const hadSeen = (last: number): boolean => change.context?.events.has(actor, last) ?? true;
  const isHere = before.entries.some((one) => {
    if (one.actor !== actor || one.isDeleted !== entry.isDeleted || !hadSeen(one.number)) return false;
    if (one.field !== entry.field || one.member !== entry.member) return false;
    // A count includes all earlier counts of its actor.
    return one.number === number || (one.kind === EntryKind.Count && one.number > number);
  });
  if (isHere || change.context === undefined) return isHere;
  // The entry may still arrive, but the node knows that it was replaced.
  return hadSeen(number) && (covers(after.context, actor, number) || covers(seen, actor, number));
}

/** Whether a causal context covers a write. */
export const seenBy =
  ({ events }: CausalContext) =>
  ({ actor, number }: Deed): boolean =>
    events.has(actor, number);
