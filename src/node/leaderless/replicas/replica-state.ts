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
 * 2. A stored context omits what the base of the clock covers; `seenDotsOf` supplies that part. Nothing else may be
 *    omitted, because the context tells other replicas what the clock's dots replaced.
 * 3. An actor numbers its dots without gaps, and its replica reflects all its earlier writes. Whenever that may not
 *    hold (after a crash, or after objects were lost or removed), a new actor starts.
 */
import { assert } from '../../../base/index.js';
import { type MergeKind, OperationKind } from '../../../protocol/wire/index.js';
import type { CausalContext } from '../crdt/causal-context.js';
import { applyChangeTo, type CrdtChangeResult, type CrdtObjectChange, extendedContext } from '../crdt/changes.js';
import { countForTombstone, isCountTombstone, isCountWithTtl } from '../crdt/counts.js';
import { type CrdtObject, emptyObject, encodeObject, hasSameEntries, mergeObjects } from '../crdt/crdt-object.js';
import type { CrdtEntry } from '../crdt/entry.js';
import { withoutExpired } from '../crdt/expiry.js';
import { NodeClock } from '../crdt/node-clock.js';
import type { CrdtRefusal } from '../crdt/operation-rules.js';
import { hasEntryVanished, maySupersede } from '../crdt/tombstones.js';
import { covers, emptyVector, joinVectors, uncoveredBy, type VersionVector, withDot } from '../crdt/version-vector.js';
import { DotReferences } from './dot-references.js';
import type { ObjectKey } from './object-key.js';
import { type SharedBuckets, type Sharing, withDotsOf } from './shared-buckets.js';
import type { UpdateBatch, UpdateBatchItem } from './update-batch.js';

/** The object store. Both methods are synchronous, so the caller loads the keys beforehand. */
export type ObjectStore = {
  find(key: ObjectKey): CrdtObject;
  /**
   * Stores the object, or deletes the key if the object has neither entries nor context. Returns the object, possibly
   * with `encoded` set.
   */
  put(key: ObjectKey, object: CrdtObject): CrdtObject;
  /** The buckets that are currently shared with another site. */
  readonly shared: SharedBuckets;
};

export type DotListener = {
  /** Called for every dot that is new to this replica, with the key that it wrote. */
  record(actor: number, counter: number, key: ObjectKey): void;
  /** Called when the objects may no longer reflect the noted dots. */
  clear(): void;
};

/**
 * The state of a full sync. `seenDots` is the base of the source's clock at the start, and applies to the keys that are
 * already synced. It is discarded when the sync ends, successfully or not, so nothing stored depends on it.
 */
export type FullSyncState = { readonly seenDots: VersionVector; isDone(key: ObjectKey): boolean };

export type LocalWriteResult = CrdtChangeResult & {
  /** The write's dot as actor and number; empty if the write changed nothing. */
  readonly dots: readonly number[];
};

export const isRefusal = (result: LocalWriteResult | CrdtRefusal): result is CrdtRefusal => 'code' in result;

const noDots: readonly number[] = [];
const noKeys: readonly ObjectKey[] = [];

export class ReplicaState {
  clock = new NodeClock();
  dotReferences = new DotReferences();
  /** The last number that the current actor has issued. */
  lastCounter = 0;
  private fullSyncState: FullSyncState | undefined;
  /** The dots that the source of a full sync had seen when it sent the ranges. */
  private fullSyncSeen = emptyVector;

  constructor(
    protected readonly objects: ObjectStore,
    protected readonly dotListener: DotListener,
    /** The replica's current actor id, which is new after every restart. */
    public actor: number,
  ) {}

  get fullSync(): FullSyncState | undefined {
    return this.fullSyncState;
  }

  /** Set at the start of a full sync, and to undefined at its end. */
  set fullSync(fullSync: FullSyncState | undefined) {
    this.fullSyncState = fullSync;
    this.fullSyncSeen = emptyVector;
    if (fullSync !== undefined) this.dotReferences.beginRebuild();
  }

  /** What this replica has seen of a key, in addition to the context of its object. */
  seenDotsOf(key: ObjectKey): VersionVector {
    return this.liveSeenDotsOf(key, this.clock.base);
  }

  protected sharingOf({ bucketId }: ObjectKey): Sharing | undefined {
    const { shared } = this.objects;
    return shared.size === 0 ? undefined : shared.get(bucketId);
  }

  protected liveSeenDotsOf(key: ObjectKey, base = this.clock.liveBase): VersionVector {
    if (this.sharingOf(key) === 'always') return emptyVector;
    const fullSync = this.fullSyncState;
    return fullSync?.isDone(key) === true ? joinVectors(base, fullSync.seenDots) : base;
  }

  /**
   * Whether this replica has every dot of a client's context. If not, a write with that context may miss entries that
   * it should replace.
   */
  hasAllDotsOfContext(key: ObjectKey, clientContext: CausalContext): boolean {
    return this.hasAll(this.objects.find(key).context, clientContext);
  }

  /**
   * Whether a removal or a touch would affect everything that its context names, including entries that have not
   * arrived yet.
   */
  removalCoversContext(
    key: ObjectKey,
    mergeKind: MergeKind,
    kind: OperationKind,
    clientContext: CausalContext,
  ): boolean {
    if (kind === OperationKind.Touch) return this.hasAllDotsOfContext(key, clientContext);
    // In these buckets a deletion leaves a tombstone that is built from the client's context alone.
    if (mergeKind === 'newest' || mergeKind === 'counter') return true;
    const clockBase = this.sharingOf(key) === 'always' ? emptyVector : this.clock.liveBase;
    return this.hasAll(extendedContext(this.objects.find(key), clockBase, mergeKind, clientContext), clientContext);
  }

  private hasAll(context: VersionVector, { dots }: CausalContext): boolean {
    for (const [actor, first, last] of dots.ranges()) {
      if (!covers(context, actor, last) && !this.clock.hasAll(actor, first, last)) return false;
    }
    return true;
  }

  /**
   * Whether the clock has the dots of all entries, so that a receiver of the object and the clock may record them too.
   * Otherwise the replica may have an entry without knowing what that write replaced. In a shared bucket the object
   * itself carries that information.
   */
  hasDotsOf(key: ObjectKey, { entries }: CrdtObject): boolean {
    return (
      this.sharingOf(key) !== undefined || entries.every(({ actor, number: counter }) => this.clock.has(actor, counter))
    );
  }

  /** Stores the object and returns it as stored. `encoded` is the encoding of these entries with an empty context. */
  protected put(key: ObjectKey, { entries, context }: CrdtObject, encoded?: Buffer): CrdtObject {
    const isShared = this.sharingOf(key) !== undefined;
    const strippedContext = isShared ? context : this.stripContext(context);
    const object = { entries, context: strippedContext, encoded: strippedContext.size === 0 ? encoded : undefined };
    // Writes to a shared bucket always read the old object, so its dots need not be noted in `dotReferences`.
    if (!isShared) this.dotReferences.record(object, this.clock.liveBase);
    return this.objects.put(key, object);
  }

  protected stripContext(context: VersionVector): VersionVector {
    return uncoveredBy(context, this.clock.liveBase);
  }

  private recordDots(key: ObjectKey, dots: readonly number[]): void {
    for (let index = 0; index < dots.length; index += 2) {
      const [actor, counter] = [dots[index] as number, dots[index + 1] as number];
      if (this.clock.add(actor, counter)) this.dotListener.record(actor, counter, key);
    }
  }

  private nextDot(key: ObjectKey): readonly number[] {
    this.lastCounter++;
    assert(!this.clock.has(this.actor, this.lastCounter), 'an event number is assigned only once');
    const dots = [this.actor, this.lastCounter];
    this.recordDots(key, dots);
    return dots;
  }

  /**
   * Applies a write that this node coordinates. `timeUs` must be later than every timestamp that this node has seen.
   * Values that expired after `upToMs` are hidden but not removed.
   */
  write(
    key: ObjectKey,
    mergeKind: MergeKind,
    change: CrdtObjectChange,
    nowMs: number,
    timeUs: number,
    upToMs = nowMs,
  ): LocalWriteResult | CrdtRefusal {
    const sharing = this.sharingOf(key);
    const mustRead = sharing !== undefined || !this.isBlindOverwrite(mergeKind, change, timeUs);
    const localObject = mustRead ? this.withoutExpiredEntries(this.objects.find(key), upToMs) : emptyObject;
    const dot = { actor: this.actor, counter: this.lastCounter + 1, timeUs };
    const result = applyChangeTo(
      localObject,
      sharing === 'always' ? emptyVector : this.clock.liveBase,
      mergeKind,
      change,
      dot,
      nowMs,
    );
    if ('code' in result) return result;
    const { existed, total } = result;
    if (result.object === localObject) return { object: localObject, existed, total, dots: noDots };
    const dots = this.nextDot(key);
    const object = sharing === undefined ? result.object : this.withFullContext(result.object, localObject, dots);
    return { object: this.put(key, object), existed, total, dots };
  }

  private withFullContext(
    { entries, context }: CrdtObject,
    localObject: CrdtObject,
    dots: readonly number[],
  ): CrdtObject {
    const [actor, counter] = dots as [number, number];
    return { entries, context: withDot(withDotsOf(context, localObject.entries), actor, counter) };
  }

  /**
   * Merges the other site's object for a key of a shared bucket. If that changes anything, the merge gets a local dot,
   * by which the other replicas of this site receive it: a site's clocks do not track the other site's dots. The merge
   * is idempotent.
   */
  mergeRemote(key: ObjectKey, receivedObject: CrdtObject, nowMs: number): LocalWriteResult {
    const localObject = this.withoutExpiredEntries(this.objects.find(key), nowMs);
    const remoteObject = this.withoutExpiredEntries(receivedObject, nowMs);
    const mergedObject = this.mergeObject(localObject, this.liveSeenDotsOf(key), remoteObject, emptyVector);
    // The context must also cover entries that only the clock shows as deleted, or the other site would keep them.
    const context = withDotsOf(mergedObject.context, localObject.entries, remoteObject.entries);
    const isKnown = hasSameEntries(localObject, mergedObject) && uncoveredBy(context, localObject.context).size === 0;
    const fixedFields = { existed: true, total: 0 };
    if (isKnown) return { ...fixedFields, object: localObject, dots: noDots };
    const dots = this.nextDot(key);
    return { ...fixedFields, object: this.put(key, { entries: mergedObject.entries, context }), dots };
  }

  /** Whether the result of the write is independent of the key's current object, which then need not be read. */
  private isBlindOverwrite(mergeKind: MergeKind, change: CrdtObjectChange, timeUs: number): boolean {
    if (change.kind !== OperationKind.Put || change.context !== undefined || change.keepsLifetime === true)
      return false;
    if (mergeKind !== 'siblings' && !(mergeKind === 'newest' && this.dotReferences.areOlderThan(timeUs))) return false;
    return this.isCoveredByBase;
  }

  /** Whether the base of the clock covers every dot that the objects refer to. */
  protected get isCoveredByBase(): boolean {
    return this.fullSyncState === undefined && this.dotReferences.areCoveredBy(this.clock.liveBase);
  }

  protected withoutExpiredEntries(object: CrdtObject, nowMs: number): CrdtObject {
    return withoutExpired(object, nowMs);
  }

  /**
   * Merges an update batch from another replica. At most one item per key carries an object. Returns the keys to
   * `reissueWithNewDots`.
   */
  mergeUpdateBatch({ seenDots, items }: Pick<UpdateBatch, 'seenDots' | 'items'>): readonly ObjectKey[] {
    // If the sender has seen everything that this replica has, a new object simply replaces the local one.
    const isAhead = this.isCoveredByBase && uncoveredBy(this.clock.liveBase, seenDots).size === 0;
    const isAllNew = ({ key, object }: UpdateBatchItem): boolean =>
      isAhead && this.hasOnlyUnseenDots(object) && this.sharingOf(key) === undefined;
    let differingKeys = noKeys;
    const mergedObjects = items.map((item) => {
      if (isAllNew(item)) return item.object;
      const object = this.mergeItem(item, seenDots);
      if (object !== undefined && this.mayDivergeAfterMerge(item, seenDots, object))
        differingKeys = [...differingKeys, item.key];
      return object;
    });
    // The dots are added only after the merge. Otherwise the merge would treat their entries as already replaced.
    for (const { key, dots } of items) this.recordDots(key, dots);
    // The sender had seen the dots that replaced the entries missing from its objects. This replica may lack those
    // dots, so they are added to the stored objects' contexts.
    const unseenDots = this.stripContext(seenDots);
    for (const [index, object] of mergedObjects.entries()) {
      const { key, object: receivedObject } = items[index] as UpdateBatchItem;
      if (object === undefined || receivedObject === undefined) continue;
      const isAsSent = object.entries === receivedObject.entries && receivedObject.context.size === 0;
      const sharing = this.sharingOf(key);
      const isSelfContained = sharing !== undefined && sharing !== 'lately';
      const context = isSelfContained ? object.context : joinVectors(object.context, unseenDots);
      this.put(key, { entries: object.entries, context }, isAsSent ? receivedObject.encoded : undefined);
    }
    return differingKeys;
  }

  /**
   * Whether replicas with the same dots may hold a different object than this merge produced. The sender may have
   * evicted a tombstone that had superseded a write here, although the sender has not seen that write or still has it.
   * Or a count may have expired on one replica while another renewed it.
   */
  protected mayDivergeAfterMerge(
    { key, object: receivedObject = emptyObject }: UpdateBatchItem,
    seenDots: VersionVector,
    mergedObject: CrdtObject,
  ): boolean {
    const localObject = this.objects.find(key);
    if (
      hasEntryVanished(localObject, mergedObject, isCountWithTtl) ||
      hasEntryVanished(receivedObject, mergedObject, isCountWithTtl)
    )
      return true;
    if (!hasEntryVanished(localObject, mergedObject, maySupersede)) return false;
    const [localSeen, remoteSeen] = [
      joinVectors(this.liveSeenDotsOf(key), localObject.context),
      joinVectors(this.applicableSeenDots(key, seenDots), receivedObject.context),
    ];
    return (
      uncoveredBy(localSeen, remoteSeen).size > 0 ||
      hasEntryVanished(receivedObject, mergedObject, ({ field }) => field !== '')
    );
  }

  private hasOnlyUnseenDots(object: CrdtObject | undefined): boolean {
    const base = this.clock.liveBase;
    return object?.entries.every(({ actor, number: counter }) => !covers(base, actor, counter)) === true;
  }

  protected mergeItem({ key, object }: UpdateBatchItem, seenDots: VersionVector): CrdtObject | undefined {
    if (object === undefined) return undefined;
    return this.mergeObject(
      this.objects.find(key),
      this.liveSeenDotsOf(key),
      object,
      this.applicableSeenDots(key, seenDots),
    );
  }

  /** The part of another replica's clock that applies to the key: nothing if the bucket was always shared. */
  private applicableSeenDots(key: ObjectKey, seenDots: VersionVector): VersionVector {
    return this.sharingOf(key) === 'always' ? emptyVector : seenDots;
  }

  protected mergeObject(
    localObject: CrdtObject,
    ownSeen: VersionVector,
    object: CrdtObject,
    seenDots: VersionVector,
  ): CrdtObject {
    return mergeObjects(localObject, ownSeen, object, seenDots);
  }

  /**
   * Merges one range of a full sync. `seenDots` is what the source had seen when it started to read the range.
   * `localOnlyKeys` lists the local keys in the range that the source did not send. Returns the keys that other
   * replicas might never fetch on their own: see `reissueWithNewDots`.
   */
  mergeSyncRange(
    seenDots: VersionVector,
    items: readonly UpdateBatchItem[],
    localOnlyKeys: readonly ObjectKey[],
  ): readonly ObjectKey[] {
    this.fullSyncSeen = joinVectors(this.fullSyncSeen, seenDots);
    const differingKeys: ObjectKey[] = [];
    // An entry whose dot is in neither replica's clock. The dot may have been lost with a disk, and then no peer would
    // ever request it.
    const isOrphaned = ({ actor, number: counter }: CrdtEntry): boolean =>
      !covers(seenDots, actor, counter) && !this.clock.has(actor, counter);
    const syncKey = (key: ObjectKey, remoteObject: CrdtObject): void => {
      const localObject = this.objects.find(key);
      const isShared = this.sharingOf(key) !== undefined;
      // The source's clock is kept once in `fullSync`, and not in each context. For the same dot the source's entry wins,
      // because this replica may be damaged.
      const mergedObject = this.mergeObject(
        remoteObject,
        this.applicableSeenDots(key, seenDots),
        localObject,
        this.liveSeenDotsOf(key),
      );
      const isUnchanged =
        mergedObject === remoteObject && localObject.encoded?.equals(encodeObject(remoteObject)) === true;
      if (isUnchanged && !isShared) this.dotReferences.record(localObject, this.clock.liveBase);
      const object = isUnchanged ? localObject : this.put(key, mergedObject);
      // Shared buckets skip the check for lost dots, because no clock of this site has the other site's dots.
      if (!hasSameEntries(object, remoteObject) || (!isShared && object.entries.some(isOrphaned)))
        differingKeys.push(key);
    };
    for (const { key, object = emptyObject } of items) syncKey(key, object);
    for (const key of localOnlyKeys) syncKey(key, emptyObject);
    return differingKeys;
  }

  /**
   * Gives each key a new dot that changes nothing, so that anti-entropy spreads its object. This replica may hold the
   * only record of a difference, since the dots that caused it may have been lost with a damaged disk.
   */
  reissueWithNewDots(keys: readonly ObjectKey[]): readonly UpdateBatchItem[] {
    return keys.map((key) => ({ key, object: this.objects.find(key), dots: this.nextDot(key) }));
  }

  /**
   * Ends a full sync by adopting the clock that the source had before the first range. Returns false while dots are
   * missing that the source had when it sent the last range, because the source's objects no longer record what those
   * dots replaced.
   */
  adoptClock(clock: NodeClock): boolean {
    const combinedClock = this.clock.copy();
    combinedClock.addAll(clock);
    if (uncoveredBy(this.fullSyncSeen, combinedClock.base).size > 0) return false;
    this.clock.addAll(clock);
    if (this.fullSyncState !== undefined) this.dotReferences.endRebuild();
    this.fullSync = undefined;
    return true;
  }

  beginActor(actor: number): void {
    this.actor = actor;
    this.lastCounter = 0;
  }

  /**
   * Resets the clock and starts a new actor, after objects or the clock were lost. The replica then needs a full sync,
   * which also spreads the data that only it has.
   */
  markDamaged(actor: number): void {
    this.clock = new NodeClock();
    this.dotReferences.markIncomplete();
    this.beginActor(actor);
    this.fullSync = undefined;
    this.dotListener.clear();
  }

  /**
   * Drops the tombstones and the context of a key in a shared bucket. Requires that every node of both sites has them,
   * and that no replaced write can still arrive. Returns whether anything changed.
   */
  dropTombstones(key: ObjectKey): boolean {
    const localObject = this.objects.find(key);
    const entries = localObject.entries.filter(
      (entry) =>
        !entry.isDeleted || (isCountTombstone(entry) && countForTombstone(entry, localObject.entries) !== undefined),
    );
    if (entries.length === localObject.entries.length && localObject.context.size === 0) return false;
    this.objects.put(key, { entries, context: emptyVector });
    return true;
  }

  /**
   * Removes expired entries, collectable tombstones, and the part of the context that the clock covers. Returns whether
   * anything changed.
   */
  compact(key: ObjectKey, nowMs: number, isCollectable: (entry: CrdtEntry) => boolean = () => false): boolean {
    const localObject = this.objects.find(key);
    const unexpired = this.withoutExpiredEntries(localObject, nowMs);
    if (this.sharingOf(key) !== undefined) {
      if (unexpired !== localObject) this.objects.put(key, unexpired);
      return unexpired !== localObject;
    }
    const base = this.clock.liveBase;
    const isKept = (entry: CrdtEntry): boolean =>
      !entry.isDeleted ||
      (isCountTombstone(entry) && countForTombstone(entry, unexpired.entries) !== undefined) ||
      !covers(base, entry.actor, entry.number) ||
      !isCollectable(entry);
    const entries = unexpired.entries.every(isKept) ? unexpired.entries : unexpired.entries.filter(isKept);
    const context = this.stripContext(unexpired.context);
    if (entries === localObject.entries && context === localObject.context) return false;
    this.objects.put(key, { entries, context: context.size === 0 ? emptyVector : context });
    return true;
  }
}
