/**
 * What one node has of a shard's leaderless data, and the rules by which it changes. No I/O: objects are found and kept through a port, so
 * that the random model of the tests runs these very rules.
 *
 * The clock says which events this copy has, objects what came of them. So a key that is absent while its event is in the clock was
 * deleted, whoever brings it back: no marks of deleted keys stay behind.
 *
 * Invariants:
 * 1. An event is in the clock only once all that it did is in the objects: its entry, and what it replaced.
 * 2. What a context says and the clock's base says as well is not kept: `seenOf` puts it back. Nothing else may be left out of it, since it
 *    says to other copies what the events of the clock replaced.
 * 3. An actor numbers its events without gaps, and its objects contain all it wrote before. Where they may not (a start after a crash,
 *    objects that were lost or let go) another actor begins.
 */
import { assert } from '../../../base/index.js';
import { type MergeKind, OperationKind } from '../../../protocol/wire/index.js';
import type { CausalContext } from '../crdt/causal-context.js';
import { type Change, type Changed, changed, seenWith } from '../crdt/changes.js';
import { countOf, isCountMark, isRenewable } from '../crdt/counts.js';
import { type CrdtObject, encodeObject, hasSameEntries, merged, noObject } from '../crdt/crdt-object.js';
import type { Entry } from '../crdt/entry.js';
import { withoutExpired } from '../crdt/expiry.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { Refusal } from '../crdt/operation-rules.js';
import { hasVanished, mayOverrule } from '../crdt/tombstones.js';
import { beyond, covers, joined, noContext, type VersionVector, withEvent } from '../crdt/version-vector.js';
import { DotReferences } from './dot-references.js';
import type { ObjectKey } from './object-key.js';
import { havingSeen, type SharedBuckets, type Sharing } from './shared.js';
import type { UpdateBatch, UpdateBatchItem } from './update-batch.js';

/** What was looked up before: both are immediate. */
export type Objects = {
  find(key: ObjectKey): CrdtObject;
  /** An object without entries and context is none. Gives it, encoded perhaps. */
  keep(key: ObjectKey, object: CrdtObject): CrdtObject;
  /** Of now. */
  readonly shared: SharedBuckets;
};

export type EventFollower = {
  /** Told of every event that is new here, with the key it was about. */
  note(actor: number, number: number, key: ObjectKey): void;
  /** What was noted is not certain to be in the objects any more. */
  clear(): void;
};

/**
 * While a copy is filled from another one: what that had seen, when it began, of the keys that are done. It is forgotten with the fill, whole
 * or not: nothing that is kept relies on it.
 */
export type Floor = { readonly seen: VersionVector; isDone(key: ObjectKey): boolean };

export type Written = Changed & {
  /** Actor and number; empty: there was nothing to be done. */
  readonly events: readonly number[];
};

export const isRefusal = (written: Written | Refusal): written is Refusal => 'code' in written;

const noEvents: readonly number[] = [];
const noKeys: readonly ObjectKey[] = [];

export class ReplicaState {
  clock = new NodeClock();
  mentions = new DotReferences();
  /** Of the actor that writes here. */
  given = 0;
  private fillFloor: Floor | undefined;
  /** What the other copy had seen when it gave the stretches. */
  private filledSeen = noContext;

  constructor(
    protected readonly objects: Objects,
    protected readonly events: EventFollower,
    /** Drawn for this copy, in this life. */
    public actor: number,
  ) {}

  get floor(): Floor | undefined {
    return this.fillFloor;
  }

  /** Set when a fill begins; undefined: it is over. */
  set floor(floor: Floor | undefined) {
    this.fillFloor = floor;
    this.filledSeen = noContext;
    if (floor !== undefined) this.mentions.beginPass();
  }

  /** What this copy has seen of a key, beside the context of its object. */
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

  /** Whether all that an answer told is here. Where it is not, a write with that context may miss what it is to replace. */
  knows(key: ObjectKey, told: CausalContext): boolean {
    return this.hasAll(this.objects.find(key).context, told);
  }

  /** Whether a removal or a touch acts on all that its context names, also on what has yet to arrive here. */
  reaches(key: ObjectKey, merge: MergeKind, kind: OperationKind, told: CausalContext): boolean {
    if (kind === OperationKind.Touch) return this.knows(key, told);
    // These deletions leave a tombstone that is made of the context alone.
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
   * Whether the events of all entries are in the clock: then whoever gets the object, with what was seen, has them too. Else only an entry may
   * be here, and not what its event replaced. Of a shared bucket the object says that.
   */
  hasEventsOf(key: ObjectKey, { entries }: CrdtObject): boolean {
    return this.sharingOf(key) !== undefined || entries.every(({ actor, number }) => this.clock.has(actor, number));
  }

  /** Gives it as it is kept. `encoded`: of these entries without a context. */
  protected keep(key: ObjectKey, { entries, context }: CrdtObject, encoded?: Buffer): CrdtObject {
    const isShared = this.sharingOf(key) !== undefined;
    const left = isShared ? context : this.stripped(context);
    const object = { entries, context: left, encoded: left.size === 0 ? encoded : undefined };
    // What a shared bucket holds is always looked at.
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

  private nextEvent(key: ObjectKey): readonly number[] {
    this.given++;
    assert(!this.clock.has(this.actor, this.given), 'an event is given out once');
    const events = [this.actor, this.given];
    this.count(key, events);
    return events;
  }

  /** A write that is taken here. `timeUs`: later than all that this node has seen. Values that expired after `upToMs` are only hidden. */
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
    if (done.object === own) return { object: own, wasThere, total, events: noEvents };
    const events = this.nextEvent(key);
    const object = sharing === undefined ? done.object : this.explained(done.object, own, events);
    return { object: this.keep(key, object), wasThere, total, events };
  }

  private explained({ entries, context }: CrdtObject, own: CrdtObject, events: readonly number[]): CrdtObject {
    const [actor, number] = events as [number, number];
    return { entries, context: withEvent(havingSeen(context, own.entries), actor, number) };
  }

  /**
   * What another site has of a key of a shared bucket. Where something of it is new here, that is an event of this copy, by which the others
   * here get it: clocks of a site know no events of another one. Done twice it changes nothing.
   */
  takeOver(key: ObjectKey, sent: CrdtObject, nowMs: number): Written {
    const own = this.current(this.objects.find(key), nowMs);
    const theirs = this.current(sent, nowMs);
    const both = this.merged(own, this.seenNow(key), theirs, noContext);
    // What the clock knows to be deleted is said, too: else the other site would keep it.
    const context = havingSeen(both.context, own.entries, theirs.entries);
    const isKnown = hasSameEntries(own, both) && beyond(context, own.context).size === 0;
    const nothing = { wasThere: true, total: 0 };
    if (isKnown) return { ...nothing, object: own, events: noEvents };
    const events = this.nextEvent(key);
    return { ...nothing, object: this.keep(key, { entries: both.entries, context }), events };
  }

  /** Whether the write comes to the same, whatever the key holds: it need not be looked up. */
  private isAllReplaced(merge: MergeKind, { kind, context }: Change, timeUs: number): boolean {
    if (kind !== OperationKind.Put || context !== undefined) return false;
    if (merge !== 'siblings' && !(merge === 'newest' && this.mentions.areOlderThan(timeUs))) return false;
    return this.isPlain;
  }

  /** All that objects say is in the base of the clock as well. */
  protected get isPlain(): boolean {
    return this.fillFloor === undefined && this.mentions.areCoveredBy(this.clock.baseNow);
  }

  protected current(object: CrdtObject, nowMs: number): CrdtObject {
    return withoutExpired(object, nowMs);
  }

  /** What came from another copy. A key is among the items with an object once at most. Gives the keys to `announce`. */
  receive({ seen, items }: Pick<UpdateBatch, 'seen' | 'items'>): readonly ObjectKey[] {
    // Whoever sent it has seen all that there is here: what is new replaces what its key held.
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
    // Not before: what the clock has, and no object shows, was replaced.
    for (const { key, events } of items) this.count(key, events);
    // Who sent it knew the events that replaced what is missing in it; here they may be yet to come.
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
   * Whether copies with the same events may hold something else than this merge gave. A tombstone that the sender evicted may have overruled a
   * write here that the sender has not seen, or has kept. A count may have expired on one copy while another one renewed it.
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

  /** What another copy's clock says of a key. */
  private wordOf(key: ObjectKey, seen: VersionVector): VersionVector {
    return this.sharingOf(key) === 'always' ? noContext : seen;
  }

  protected merged(own: CrdtObject, ownSeen: VersionVector, object: CrdtObject, seen: VersionVector): CrdtObject {
    return merged(own, ownSeen, object, seen);
  }

  /**
   * A stretch of another copy's keys, and all that lies between them here. `seen`: what that copy had seen when the stretch was begun. `own`:
   * keys of the stretch that are here and not among the items. Gives those that others may not come to have by themselves: see `announce`.
   */
  receiveStretch(
    seen: VersionVector,
    items: readonly UpdateBatchItem[],
    own: readonly ObjectKey[],
  ): readonly ObjectKey[] {
    this.filledSeen = joined(this.filledSeen, seen);
    const differing: ObjectKey[] = [];
    // Its event may have been lost with a disk: others would never ask for it.
    const isLoose = ({ actor, number }: Entry): boolean =>
      !covers(seen, actor, number) && !this.clock.has(actor, number);
    const fill = (key: ObjectKey, theirs: CrdtObject): void => {
      const before = this.objects.find(key);
      const isShared = this.sharingOf(key) !== undefined;
      // All that they had seen is for `floor` to say: for each key it would be the same. Of one event theirs counts: this copy may be damaged.
      const both = this.merged(theirs, this.wordOf(key, seen), before, this.seenNow(key));
      const isAsBefore = both === theirs && before.encoded?.equals(encodeObject(theirs)) === true;
      if (isAsBefore && !isShared) this.mentions.note(before, this.clock.baseNow);
      const object = isAsBefore ? before : this.keep(key, both);
      // No clock here has the events of another site.
      if (!hasSameEntries(object, theirs) || (!isShared && object.entries.some(isLoose))) differing.push(key);
    };
    for (const { key, object = noObject } of items) fill(key, object);
    for (const key of own) fill(key, noObject);
    return differing;
  }

  /**
   * Gives keys a new event each, which changes nothing, so that others get what they hold. Where a copy differs from another one it may have the
   * only word of why: the events that did it may be gone with a damaged disk.
   */
  announce(keys: readonly ObjectKey[]): readonly UpdateBatchItem[] {
    return keys.map((key) => ({ key, object: this.objects.find(key), events: this.nextEvent(key) }));
  }

  /**
   * Takes over the clock that another copy had when the first stretch was begun: all of that is here. Not as long as something is missing that
   * it had when it gave the last one (false): its objects no longer say that this was replaced.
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

  /** Some objects were lost, or the clock: it begins anew. The copy has to be filled, so that what only it has gets to others. */
  doubt(actor: number): void {
    this.clock = new NodeClock();
    this.mentions.forget();
    this.beginActor(actor);
    this.floor = undefined;
    this.events.clear();
  }

  /**
   * Of a shared bucket: lets go of what is said of events that are gone. Every node of both sites has had that, and none of them can come any
   * more. Gives whether anything changed.
   */
  forget(key: ObjectKey): boolean {
    const own = this.objects.find(key);
    const entries = own.entries.filter(
      (entry) => !entry.isDeleted || (isCountMark(entry) && countOf(entry, own.entries) !== undefined),
    );
    if (entries.length === own.entries.length && own.context.size === 0) return false;
    this.objects.keep(key, { entries, context: noContext });
    return true;
  }

  /** Takes out what is over, and what need not be kept any more. Gives whether anything changed. */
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
      (isCountMark(entry) && countOf(entry, left.entries) !== undefined) ||
      !covers(base, entry.actor, entry.number) ||
      !isForgettable(entry);
    const entries = left.entries.every(isKept) ? left.entries : left.entries.filter(isKept);
    const context = this.stripped(left.context);
    if (entries === own.entries && context === own.context) return false;
    this.objects.keep(key, { entries, context: context.size === 0 ? noContext : context });
    return true;
  }
}
