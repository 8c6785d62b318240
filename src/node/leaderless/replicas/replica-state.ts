/**
 * The state of one leaderless replica, and the rules by which it changes. It does no I/O: objects are read and stored
 * through a port, so that the randomized model test runs these same rules.
 *
 * The node clock records which dots the replica has, and the objects hold their effects. An entry that is absent while
 * its dot is in the clock has been deleted, whichever peer sends it again. So a deleted key needs no permanent
 * tombstone.
 *
 * Invariants:
 * 1. A dot enters the clock only once the objects reflect all its effects: its entry, and the entries that it replaced.
 * 2. A stored context omits what the base of the clock covers; `seenOf` supplies that part. Nothing else may be
 *    omitted, because the context tells other replicas what the clock's dots replaced.
 * 3. An actor numbers its dots without gaps, and its replica reflects all its earlier writes. Whenever that may not
 *    hold (after a crash, or after objects were lost or removed), a new actor starts.
 */
import { assert } from '../../../base/index.js';
import { type MergeKind, OperationKind } from '../../../protocol/wire/index.js';
import type { CausalContext } from '../crdt/causal-context.js';
import { type Change, type Changed, changed, seenWith } from '../crdt/changes.js';
import { countOf, isCountTombstone, isRenewable } from '../crdt/counts.js';
import { type CrdtObject, encodeObject, hasSameEntries, merged, noObject } from '../crdt/crdt-object.js';
import type { Entry } from '../crdt/entry.js';
import { withoutExpired } from '../crdt/expiry.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { Refusal } from '../crdt/operation-rules.js';
import { hasVanished, mayOverrule } from '../crdt/tombstones.js';
import { beyond, covers, joined, noContext, type VersionVector, withDot } from '../crdt/version-vector.js';
import { DotReferences } from './dot-references.js';
import type { ObjectKey } from './object-key.js';
import { havingSeen, type SharedBuckets, type Sharing } from './shared.js';
import type { UpdateBatch, UpdateBatchItem } from './update-batch.js';

/** The object store. Both methods are synchronous, so the caller loads the keys beforehand. */
export type Objects = {
  find(key: ObjectKey): CrdtObject;
  /**
   * Stores the object, or deletes the key if the object has neither entries nor context. Returns the object, possibly
   * with `encoded` set.
   */
  keep(key: ObjectKey, object: CrdtObject): CrdtObject;
  /** The buckets that are currently shared with another site. */
  readonly shared: SharedBuckets;
};

export type DotFollower = {
  /** Called for every dot that is new to this replica, with the key that it wrote. */
  note(actor: number, number: number, key: ObjectKey): void;
  /** Called when the objects may no longer reflect the noted dots. */
  clear(): void;
};

/**
 * The state of a full sync. `seen` is the base of the source's clock at the start, and applies to the keys that are
 * already synced. It is discarded when the sync ends, successfully or not, so nothing stored depends on it.
 */
export type Floor = { readonly seen: VersionVector; isDone(key: ObjectKey): boolean };

export type Written = Changed & {
  /** The write's dot as actor and number; empty if the write changed nothing. */
  readonly events: readonly number[];
};

export const isRefusal = (written: Written | Refusal): written is Refusal => 'code' in written;

const noDots: readonly number[] = [];
const noKeys: readonly ObjectKey[] = [];

export class ReplicaState {
  clock = new NodeClock();
  mentions = new DotReferences();
  /** The last number that the current actor has issued. */
  given = 0;
  private fillFloor: Floor | undefined;
  /** The dots that the source of a full sync had seen when it sent the ranges. */
  private filledSeen = noContext;

  constructor(
    protected readonly objects: Objects,
    protected readonly events: DotFollower,
    /** The replica's current actor id, which is new after every restart. */
    public actor: number,
  ) {}

  get floor(): Floor | undefined {
    return this.fillFloor;
  }

  /** Set at the start of a full sync, and to undefined at its end. */
  set floor(floor: Floor | undefined) {
    this.fillFloor = floor;
    this.filledSeen = noContext;
    if (floor !== undefined) this.mentions.beginPass();
  }

  /** What this replica has seen of a key, in addition to the context of its object. */
  seenOf(key: ObjectKey): VersionVector {
    return this.seenNow(key, this.clock.base);
  }

  protected sharingOf({ bucketId }: ObjectKey): Sharing | undefined {
    const { shared } = this.objects;
    return shared.size === 0 ? undefined : shared.get(bucketId);
  }

  protected seenNow(key: ObjectKey, base = this.clock.baseNow): VersionVector {
    if (this.sharingOf(key) === 'always') return noContext;
    const floor = this.fillFloor;
    return floor?.isDone(key) === true ? joined(base, floor.seen) : base;
  }

  /**
   * Whether this replica has every dot of a client's context. If not, a write with that context may miss entries that
   * it should replace.
   */
  knows(key: ObjectKey, told: CausalContext): boolean {
    return this.hasAll(this.objects.find(key).context, told);
  }

  /**
   * Whether a removal or a touch would affect everything that its context names, including entries that have not
   * arrived yet.
   */
  reaches(key: ObjectKey, merge: MergeKind, kind: OperationKind, told: CausalContext): boolean {
    if (kind === OperationKind.Touch) return this.knows(key, told);
    // In these buckets a deletion leaves a tombstone that is built from the client's context alone.
    if (merge === 'newest' || merge === 'counter') return true;
    const known = this.sharingOf(key) === 'always' ? noContext : this.clock.baseNow;
    return this.hasAll(seenWith(this.objects.find(key), known, merge, told), told);
  }

  private hasAll(context: VersionVector, { events }: CausalContext): boolean {
    for (const [actor, first, last] of events.stretches()) {
      if (!covers(context, actor, last) && !this.clock.hasAll(actor, first, last)) return false;
    }
    return true;
  }

  /**
   * Whether the clock has the dots of all entries, so that a receiver of the object and the clock may record them too.
   * Otherwise the replica may have an entry without knowing what that write replaced. In a shared bucket the object
   * itself carries that information.
   */
  hasEventsOf(key: ObjectKey, { entries }: CrdtObject): boolean {
    return this.sharingOf(key) !== undefined || entries.every(({ actor, number }) => this.clock.has(actor, number));
  }

  /** Stores the object and returns it as stored. `encoded` is the encoding of these entries with an empty context. */
  protected keep(key: ObjectKey, { entries, context }: CrdtObject, encoded?: Buffer): CrdtObject {
    const isShared = this.sharingOf(key) !== undefined;
    const left = isShared ? context : this.stripped(context);
    const object = { entries, context: left, encoded: left.size === 0 ? encoded : undefined };
    // Writes to a shared bucket always read the old object, so its dots need not be noted in `mentions`.
    if (!isShared) this.mentions.note(object, this.clock.baseNow);
    return this.objects.keep(key, object);
  }

  protected stripped(context: VersionVector): VersionVector {
    return beyond(context, this.clock.baseNow);
  }

  private count(key: ObjectKey, events: readonly number[]): void {
    for (let at = 0; at < events.length; at += 2) {
      const [actor, number] = [events[at] as number, events[at + 1] as number];
      if (this.clock.add(actor, number)) this.events.note(actor, number, key);
    }
  }

  private nextDot(key: ObjectKey): readonly number[] {
    this.given++;
    assert(!this.clock.has(this.actor, this.given), 'an event number is assigned only once');
    const events = [this.actor, this.given];
    this.count(key, events);
    return events;
  }

  /**
   * Applies a write that this node coordinates. `timeUs` must be later than every timestamp that this node has seen.
   * Values that expired after `upToMs` are hidden but not removed.
   */
  write(
    key: ObjectKey,
    merge: MergeKind,
    change: Change,
    nowMs: number,
    timeUs: number,
    upToMs = nowMs,
  ): Written | Refusal {
    const sharing = this.sharingOf(key);
    const isLooked = sharing !== undefined || !this.isAllReplaced(merge, change, timeUs);
    const own = isLooked ? this.current(this.objects.find(key), upToMs) : noObject;
    const event = { actor: this.actor, number: this.given + 1, timeUs };
    const done = changed(own, sharing === 'always' ? noContext : this.clock.baseNow, merge, change, event, nowMs);
    if ('code' in done) return done;
    const { wasThere, total } = done;
    if (done.object === own) return { object: own, wasThere, total, events: noDots };
    const events = this.nextDot(key);
    const object = sharing === undefined ? done.object : this.explained(done.object, own, events);
    return { object: this.keep(key, object), wasThere, total, events };
  }

  private explained({ entries, context }: CrdtObject, own: CrdtObject, events: readonly number[]): CrdtObject {
    const [actor, number] = events as [number, number];
    return { entries, context: withDot(havingSeen(context, own.entries), actor, number) };
  }

  /**
   * Merges the other site's object for a key of a shared bucket. If that changes anything, the merge gets a local dot,
   * by which the other replicas of this site receive it: a site's clocks do not track the other site's dots. The merge
   * is idempotent.
   */
  takeOver(key: ObjectKey, sent: CrdtObject, nowMs: number): Written {
    const own = this.current(this.objects.find(key), nowMs);
    const theirs = this.current(sent, nowMs);
    const both = this.merged(own, this.seenNow(key), theirs, noContext);
    // The context must also cover entries that only the clock shows as deleted, or the other site would keep them.
    const context = havingSeen(both.context, own.entries, theirs.entries);
    const isKnown = hasSameEntries(own, both) && beyond(context, own.context).size === 0;
    const nothing = { wasThere: true, total: 0 };
    if (isKnown) return { ...nothing, object: own, events: noDots };
    const events = this.nextDot(key);
    return { ...nothing, object: this.keep(key, { entries: both.entries, context }), events };
  }

  /** Whether the result of the write is independent of the key's current object, which then need not be read. */
  private isAllReplaced(merge: MergeKind, { kind, context }: Change, timeUs: number): boolean {
    if (kind !== OperationKind.Put || context !== undefined) return false;
    if (merge !== 'siblings' && !(merge === 'newest' && this.mentions.areOlderThan(timeUs))) return false;
    return this.isPlain;
  }

  /** Whether the base of the clock covers every dot that the objects refer to. */
  protected get isPlain(): boolean {
    return this.fillFloor === undefined && this.mentions.areCoveredBy(this.clock.baseNow);
  }

  protected current(object: CrdtObject, nowMs: number): CrdtObject {
    return withoutExpired(object, nowMs);
  }

  /**
   * Merges an update batch from another replica. At most one item per key carries an object. Returns the keys to
   * `announce`.
   */
  receive({ seen, items }: Pick<UpdateBatch, 'seen' | 'items'>): readonly ObjectKey[] {
    // If the sender has seen everything that this replica has, a new object simply replaces the local one.
    const isAhead = this.isPlain && beyond(this.clock.baseNow, seen).size === 0;
    const isAllNew = ({ key, object }: UpdateBatchItem): boolean =>
      isAhead && this.isNew(object) && this.sharingOf(key) === undefined;
    let differing = noKeys;
    const all = items.map((item) => {
      if (isAllNew(item)) return item.object;
      const object = this.mergedWith(item, seen);
      if (object !== undefined && this.mayDiffer(item, seen, object)) differing = [...differing, item.key];
      return object;
    });
    // The dots are added only after the merge. Otherwise the merge would treat their entries as already replaced.
    for (const { key, events } of items) this.count(key, events);
    // The sender had seen the dots that replaced the entries missing from its objects. This replica may lack those
    // dots, so they are added to the stored objects' contexts.
    const news = this.stripped(seen);
    for (const [at, object] of all.entries()) {
      const { key, object: sent } = items[at] as UpdateBatchItem;
      if (object === undefined || sent === undefined) continue;
      const isAsSent = object.entries === sent.entries && sent.context.size === 0;
      const sharing = this.sharingOf(key);
      const isSaid = sharing !== undefined && sharing !== 'lately';
      const context = isSaid ? object.context : joined(object.context, news);
      this.keep(key, { entries: object.entries, context }, isAsSent ? sent.encoded : undefined);
    }
    return differing;
  }

  /**
   * Whether replicas with the same dots may hold a different object than this merge produced. The sender may have
   * evicted a tombstone that had superseded a write here, although the sender has not seen that write or still has it.
   * Or a count may have expired on one replica while another renewed it.
   */
  protected mayDiffer(
    { key, object: sent = noObject }: UpdateBatchItem,
    seen: VersionVector,
    both: CrdtObject,
  ): boolean {
    const own = this.objects.find(key);
    if (hasVanished(own, both, isRenewable) || hasVanished(sent, both, isRenewable)) return true;
    if (!hasVanished(own, both, mayOverrule)) return false;
    const [ours, theirs] = [joined(this.seenNow(key), own.context), joined(this.wordOf(key, seen), sent.context)];
    return beyond(ours, theirs).size > 0 || hasVanished(sent, both, ({ field }) => field !== '');
  }

  private isNew(object: CrdtObject | undefined): boolean {
    const base = this.clock.baseNow;
    return object?.entries.every(({ actor, number }) => !covers(base, actor, number)) === true;
  }

  protected mergedWith({ key, object }: UpdateBatchItem, seen: VersionVector): CrdtObject | undefined {
    if (object === undefined) return undefined;
    return this.merged(this.objects.find(key), this.seenNow(key), object, this.wordOf(key, seen));
  }

  /** The part of another replica's clock that applies to the key: nothing if the bucket was always shared. */
  private wordOf(key: ObjectKey, seen: VersionVector): VersionVector {
    return this.sharingOf(key) === 'always' ? noContext : seen;
  }

  protected merged(own: CrdtObject, ownSeen: VersionVector, object: CrdtObject, seen: VersionVector): CrdtObject {
    return merged(own, ownSeen, object, seen);
  }

  /**
   * Merges one range of a full sync. `seen` is what the source had seen when it started to read the range. `own` lists
   * the local keys in the range that the source did not send. Returns the keys that other replicas might never fetch on
   * their own: see `announce`.
   */
  receiveStretch(
    seen: VersionVector,
    items: readonly UpdateBatchItem[],
    own: readonly ObjectKey[],
  ): readonly ObjectKey[] {
    this.filledSeen = joined(this.filledSeen, seen);
    const differing: ObjectKey[] = [];
    // An entry whose dot is in neither replica's clock. The dot may have been lost with a disk, and then no peer would
    // ever request it.
    const isLoose = ({ actor, number }: Entry): boolean =>
      !covers(seen, actor, number) && !this.clock.has(actor, number);
    const fill = (key: ObjectKey, theirs: CrdtObject): void => {
      const before = this.objects.find(key);
      const isShared = this.sharingOf(key) !== undefined;
      // The source's clock is kept once in `floor`, and not in each context. For the same dot the source's entry wins,
      // because this replica may be damaged.
      const both = this.merged(theirs, this.wordOf(key, seen), before, this.seenNow(key));
      const isAsBefore = both === theirs && before.encoded?.equals(encodeObject(theirs)) === true;
      if (isAsBefore && !isShared) this.mentions.note(before, this.clock.baseNow);
      const object = isAsBefore ? before : this.keep(key, both);
      // Shared buckets skip the check for lost dots, because no clock of this site has the other site's dots.
      if (!hasSameEntries(object, theirs) || (!isShared && object.entries.some(isLoose))) differing.push(key);
    };
    for (const { key, object = noObject } of items) fill(key, object);
    for (const key of own) fill(key, noObject);
    return differing;
  }

  /**
   * Gives each key a new dot that changes nothing, so that anti-entropy spreads its object. This replica may hold the
   * only record of a difference, since the dots that caused it may have been lost with a damaged disk.
   */
  announce(keys: readonly ObjectKey[]): readonly UpdateBatchItem[] {
    return keys.map((key) => ({ key, object: this.objects.find(key), events: this.nextDot(key) }));
  }

  /**
   * Ends a full sync by adopting the clock that the source had before the first range. Returns false while dots are
   * missing that the source had when it sent the last range, because the source's objects no longer record what those
   * dots replaced.
   */
  adopt(clock: NodeClock): boolean {
    const all = this.clock.copy();
    all.addAll(clock);
    if (beyond(this.filledSeen, all.base).size > 0) return false;
    this.clock.addAll(clock);
    if (this.fillFloor !== undefined) this.mentions.endPass();
    this.floor = undefined;
    return true;
  }

  beginActor(actor: number): void {
    this.actor = actor;
    this.given = 0;
  }

  /**
   * Resets the clock and starts a new actor, after objects or the clock were lost. The replica then needs a full sync,
   * which also spreads the data that only it has.
   */
  doubt(actor: number): void {
    this.clock = new NodeClock();
    this.mentions.forget();
    this.beginActor(actor);
    this.floor = undefined;
    this.events.clear();
  }

  /**
   * Drops the tombstones and the context of a key in a shared bucket. Requires that every node of both sites has them,
   * and that no replaced write can still arrive. Returns whether anything changed.
   */
  forget(key: ObjectKey): boolean {
    const own = this.objects.find(key);
    const entries = own.entries.filter(
      (entry) => !entry.isDeleted || (isCountTombstone(entry) && countOf(entry, own.entries) !== undefined),
    );
    if (entries.length === own.entries.length && own.context.size === 0) return false;
    this.objects.keep(key, { entries, context: noContext });
    return true;
  }

  /**
   * Removes expired entries, collectable tombstones, and the part of the context that the clock covers. Returns whether
   * anything changed.
   */
  tidy(key: ObjectKey, nowMs: number, isForgettable: (entry: Entry) => boolean = () => false): boolean {
    const own = this.objects.find(key);
    const left = this.current(own, nowMs);
    if (this.sharingOf(key) !== undefined) {
      if (left !== own) this.objects.keep(key, left);
      return left !== own;
    }
    const base = this.clock.baseNow;
    const isKept = (entry: Entry): boolean =>
      !entry.isDeleted ||
      (isCountTombstone(entry) && countOf(entry, left.entries) !== undefined) ||
      !covers(base, entry.actor, entry.number) ||
      !isForgettable(entry);
    const entries = left.entries.every(isKept) ? left.entries : left.entries.filter(isKept);
    const context = this.stripped(left.context);
    if (entries === own.entries && context === own.context) return false;
    this.objects.keep(key, { entries, context: context.size === 0 ? noContext : context });
    return true;
  }
}
