/** A node of the model: the real rules over a map, and a disk that may lag behind it. */
import type { BucketId } from '../../../../../src/base/index.js';
import { type CrdtObject, emptyObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { DotReferences } from '../../../../../src/node/leaderless/replicas/dot-references.js';
import { keyNameOf, type ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import type { ObjectStore, ReplicaState } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { noSharedBuckets, type SharedBuckets } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import type { StabilityReport } from '../../../../../src/node/leaderless/replicas/tombstone-rule.js';
import type { UpdateBatch, UpdateBatchItem } from '../../../../../src/node/leaderless/replicas/update-batch.js';
import type { Ledger, Write } from './ledger.js';
import type { Rules } from './rules.js';

type Noted = { readonly actor: number; readonly number: number; readonly key: ObjectKey };

type Saved = {
  readonly objects: ReadonlyMap<string, CrdtObject>;
  readonly clock: NodeClock;
  readonly mentions: DotReferences;
  readonly log: readonly Noted[];
  readonly needsFill: boolean;
};

const nothingSaved: Saved = {
  objects: new Map(),
  clock: new NodeClock(),
  mentions: new DotReferences(),
  log: [],
  needsFill: false,
};

/** Nodes refuse an update batch whose writes are older than this. */
export const patienceUs = 10_000_000;
/** The maximum by which node clocks differ, and by which write timestamps run ahead of them. */
export const maxSkewUs = 4_000_000;

export type World = {
  nowUs: number;
  lastActor: number;
  readonly ledger: Ledger;
  readonly rules: Rules;
  readonly trace: (line: () => string) => void;
  readonly shared?: SharedBuckets;
};

export class ModelNode {
  copy: ReplicaState | undefined;
  objects = new Map<string, CrdtObject>();
  log: Noted[] = [];
  /** The keys that were changed here and not sent yet. */
  leaving = new Map<string, { readonly key: ObjectKey; readonly events: number[] }>();
  private oldestLeavingUs = 0;
  /** The writes that are applied here but not on disk yet. */
  private fresh = new Set<Write>();
  private saved = nothingSaved;
  private lastUs = 0;
  private sinceUs = 0;
  /** Whether the replica was damaged: its data are incomplete, and some of them may exist nowhere else. */
  needsFill = false;
  /** The replica state that this node dropped, kept only for an injected mistake. */
  private former: ReplicaState | undefined;
  isAway = false;
  isDurable = true;
  readonly removedBuckets = new Set<BucketId>();
  readonly told = new Map<number, StabilityReport>();

  constructor(
    readonly id: number,
    private readonly world: World,
    private readonly skewUs: number,
  ) {}

  trace(line: () => string): void {
    this.world.trace(line);
  }

  get wallUs(): number {
    return this.world.nowUs + this.skewUs;
  }

  get wallMs(): number {
    return Math.floor(this.wallUs / 1000);
  }

  nextUs(): number {
    this.lastUs = Math.max(this.lastUs + 1, this.wallUs);
    return this.lastUs;
  }

  /** Returns the replica state, and creates an empty one if there is none. */
  open(): ReplicaState {
    if (this.copy !== undefined) return this.copy;
    this.copy = this.begin(this.former?.actor ?? ++this.world.lastActor);
    this.copy.lastCounter = this.former?.lastCounter ?? 0;
    return this.copy;
  }

  private begin(actor: number): ReplicaState {
    this.sinceUs = this.wallUs + maxSkewUs;
    const objects: ObjectStore = {
      find: (key) => this.objects.get(keyNameOf(key)) ?? emptyObject,
      put: (key, object) => {
        this.isDurable = false;
        if (this.removedBuckets.has(key.bucketId)) return emptyObject;
        if (object.entries.length === 0 && object.context.size === 0) this.objects.delete(keyNameOf(key));
        else this.objects.set(keyNameOf(key), object);
        return object;
      },
      shared: this.world.shared ?? noSharedBuckets,
    };
    const events = {
      record: (actor: number, number: number, key: ObjectKey) => {
        this.isDurable = false;
        this.log.push({ actor, number, key });
      },
      clear: () => {
        this.log = [];
      },
    };
    return new this.world.rules.ReplicaState(objects, events, actor);
  }

  /** Whether the node has the write, on disk or not. */
  has(write: Write): boolean {
    return write.holders.has(this.id) || this.fresh.has(write);
  }

  note(write: Write): void {
    if (!write.holders.has(this.id)) this.fresh.add(write);
  }

  /** Makes everything durable. */
  sync(): void {
    const { copy } = this;
    if (copy === undefined) return;
    this.isDurable = true;
    const { objects, log, needsFill } = this;
    const [clock, mentions] = [copy.clock.copy(), copy.dotReferences.copy()];
    this.saved = { objects: new Map(objects), clock, mentions, log: [...log], needsFill };
    for (const write of this.fresh) {
      write.isCertain = true;
      write.holders.add(this.id);
    }
    this.fresh.clear();
  }

  /** The durable clock, which may be reported to other nodes. */
  get savedClock(): NodeClock {
    return this.saved.clock;
  }

  /** Simulates a power failure, which loses what was not on disk. */
  crash(): void {
    const { copy } = this;
    if (copy === undefined) return;
    const { rules } = this.world;
    const clock = rules.savesClockFirst ? copy.clock : this.saved.clock.copy();
    this.objects = new Map(this.saved.objects);
    this.log = [...this.saved.log];
    this.needsFill = this.saved.needsFill;
    this.fresh.clear();
    this.leaving.clear();
    this.isDurable = true;
    this.copy = this.begin(rules.keepsActorOverCrash ? copy.actor : ++this.world.lastActor);
    this.copy.clock = clock;
    this.copy.dotReferences = this.saved.mentions.copy();
    if (rules.keepsActorOverCrash) this.copy.lastCounter = clock.base.get(copy.actor) ?? 0;
  }

  /** Makes some objects unreadable. */
  damage(isLost: (name: string) => boolean): void {
    const former = this.copy;
    this.crash();
    if (this.copy === undefined || former === undefined) return;
    const lost = new Set([...this.objects.keys()].filter(isLost));
    for (const name of lost) this.objects.delete(name);
    const isKept = this.world.rules.keepsActorOfDamaged;
    this.copy.markDamaged(isKept ? former.actor : ++this.world.lastActor);
    if (isKept) this.copy.lastCounter = former.lastCounter;
    this.sinceUs = this.wallUs + maxSkewUs;
    this.needsFill = true;
    for (const write of this.world.ledger.all) {
      write.holders.delete(this.id);
      if (write.holders.size > 0) continue;
      write.isEffective = false;
      if (lost.has(keyNameOf(write.key.key))) write.isCertain = false;
    }
    this.sync();
  }

  /** Drops the replica, once other nodes have all of its data. */
  letGo(): void {
    if (this.world.rules.keepsActorOfGuests) this.former = this.copy;
    this.copy = undefined;
    this.sinceUs = this.wallUs + maxSkewUs;
    this.objects.clear();
    this.log = [];
    this.leaving.clear();
    this.saved = nothingSaved;
    this.fresh.clear();
    for (const write of this.world.ledger.all) write.holders.delete(this.id);
  }

  noteLeaving(key: ObjectKey, events: readonly number[], atUs: number): void {
    const name = keyNameOf(key);
    const known = this.leaving.get(name);
    if (this.leaving.size === 0) this.oldestLeavingUs = atUs;
    if (known === undefined) this.leaving.set(name, { key, events: [...events] });
    else known.events.push(...events);
  }

  /** Takes all unsent changes, with the current state of their objects. */
  takeLeaving(): Sent {
    const items = [...this.leaving.values()].map(({ key, events: dots }) => ({
      key,
      dots,
      object: this.objectOf(key),
    }));
    this.leaving.clear();
    return { oldestUs: this.oldestLeavingUs, parcel: { seenDots: this.open().clock.base, items } };
  }

  objectOf(key: ObjectKey): CrdtObject {
    return this.objects.get(keyNameOf(key)) ?? emptyObject;
  }

  receive({ oldestUs, parcel }: Sent): void {
    const isLate = oldestUs > 0 && oldestUs <= this.wallUs - patienceUs;
    if (isLate) return;
    for (const { object } of parcel.items) {
      for (const { timeUs } of object?.entries ?? []) this.lastUs = Math.max(this.lastUs, timeUs);
    }
    this.open().mergeUpdateBatch(parcel);
    for (const { dots, key, object } of parcel.items) {
      this.noteAll(dots);
      this.trace(
        () =>
          `n${this.id} gets (${dots}) ${key.key}: ${brief(object)} [${[...parcel.seenDots]}] -> ${brief(this.objectOf(key))}`,
      );
    }
  }

  private noteAll(events: readonly number[]): void {
    for (let at = 0; at < events.length; at += 2) {
      for (const write of this.world.ledger.carriedBy(events[at] as number, events[at + 1] as number)) this.note(write);
    }
  }

  /**
   * The current objects for all dots that a peer lacks. With `isSplit` some dots come in a second batch, without their
   * objects, which are in the first.
   */
  missing(theirs: NodeClock, isSplit: boolean): readonly [first: Sent, second: Sent] {
    this.sync();
    const wanted = new Map<string, { readonly key: ObjectKey; readonly events: number[] }>();
    for (const { actor, number, key } of this.log) {
      if (theirs.has(actor, number)) continue;
      const known = wanted.get(keyNameOf(key));
      if (known === undefined) wanted.set(keyNameOf(key), { key, events: [actor, number] });
      else known.events.push(actor, number);
    }
    const seenDots = this.open().clock.base;
    const [first, second]: [UpdateBatchItem[], UpdateBatchItem[]] = [[], []];
    for (const { key, events } of wanted.values()) {
      const max = isSplit ? 2 : events.length;
      first.push({ key, dots: events.slice(0, max), object: this.objectOf(key) });
      if (events.length > max) second.push({ key, dots: events.slice(max), object: undefined });
    }
    return [
      { oldestUs: 0, parcel: { seenDots, items: first } },
      { oldestUs: 0, parcel: { seenDots, items: second } },
    ];
  }

  tell(): StabilityReport {
    this.sync();
    const clock = this.copy?.clock.copy();
    return { untilUs: this.wallUs - patienceUs, sinceUs: this.sinceUs, clock };
  }
}

export const brief = ({ entries, context }: CrdtObject = emptyObject): string =>
  [
    ...entries.map(
      ({ actor, number, field, member, isDeleted, value, count }) =>
        `(${actor}, ${number}${isDeleted ? ', deleted' : ''}) ${field}${member}=${value}${count || ''}`,
    ),
    ...[...context].map((pair) => `seen ${pair}`),
  ].join('; ');

/** `oldestUs` is the time of the oldest write in the batch, or 0 if all are on the sender's disk. */
export type Sent = { readonly oldestUs: number; readonly parcel: Pick<UpdateBatch, 'seenDots' | 'items'> };
