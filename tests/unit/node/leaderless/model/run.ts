/**
 * A random run of one shard with three replicas and some fallback replicas. Update batches are delayed, duplicated and
 * lost. Machines lose power and their unsynced data, disks lose objects, replicas are replaced, and nodes are
 * partitioned and return. Clients write with contexts that they read elsewhere. At the end the replicas exchange
 * everything, and the result is judged.
 */
import { randomBetween } from '../../../../../src/base/index.js';
import { counterValueOf } from '../../../../../src/node/leaderless/crdt/counts.js';
import { encodeObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { emptyVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { mergeKinds } from '../../../../../src/protocol/wire/index.js';
import { Chances } from './chances.js';
import { Clients } from './clients.js';
import { Fill } from './fill.js';
import { Ledger } from './ledger.js';
import { ModelNode, patienceUs, type Sent, type World } from './node.js';
import type { Rules } from './rules.js';
import { type ModelKey, modelKey } from './writes.js';

const nodeCount = 6;
const maxKeys = 3;
const maxRounds = 12;
/** Clocks are so coarse that writes on two nodes sometimes have the same timestamp. */
const tickUs = 1_000_000;

/** The relative frequency of each event. */
const defaultWeights = {
  write: 440,
  read: 60,
  late: 100,
  repair: 150,
  fill: 50,
  crash: 30,
  damage: 15,
  replace: 20,
  cut: 30,
  letGo: 60,
  tidy: 40,
  tell: 30,
  remove: 10,
};
export type Happening = keyof typeof defaultWeights;
/** Multipliers for the usual frequencies. */
export type Focus = Readonly<Partial<Record<Happening, number>>>;

type Late = { readonly to: ModelNode; readonly sent: Sent };

export class Run {
  private readonly chances: Chances;
  private readonly world: World;
  private readonly nodes: readonly ModelNode[];
  private readonly keys: readonly ModelKey[];
  private replicas: ModelNode[];
  private readonly late: Late[] = [];
  private readonly clients: Clients;
  private fills: Fill[] = [];
  private isBucketRemoved = false;
  private wasDamaged = false;

  private readonly happenings: Readonly<Record<Happening, () => unknown>> = {
    write: () => this.write(),
    read: () => this.read(),
    late: () => this.deliverLate(),
    repair: () => this.repairSome(),
    fill: () => this.fillSome(),
    crash: () => this.crash(this.chances.pick(this.nodes)),
    damage: () => this.damage(this.chances.pick(this.nodes)),
    replace: () => this.replace(),
    cut: () => this.cutOff(this.chances.pick(this.nodes)),
    letGo: () => this.letGoOfSome(),
    tidy: () => this.tidy(this.chances.pick(this.nodes), this.chances.pick(this.keys)),
    tell: () => this.tellAll(),
    remove: () => this.removeBucket(this.chances.pick(this.nodes)),
  };
  private readonly weights: readonly (readonly [Happening, number])[];

  constructor(
    seed: number,
    private readonly rules: Rules,
    focus: Focus = {},
    private readonly trace: (line: () => string) => void = () => {},
  ) {
    this.chances = new Chances(seed);
    this.world = { nowUs: 1_000_000_000, lastActor: 100, ledger: new Ledger(), rules, trace };
    this.nodes = Array.from(
      { length: nodeCount },
      (_, id) => new ModelNode(id, this.world, tickUs * randomBetween(this.chances.random, 0, 2)),
    );
    this.replicas = this.nodes.slice(0, 3);
    const some = [this.chances.pick(mergeKinds), this.chances.pick(mergeKinds)];
    this.keys = Array.from({ length: randomBetween(this.chances.random, 1, maxKeys) }, (_, at) =>
      modelKey(at, this.chances.pick(some)),
    );
    this.clients = new Clients(this.world, this.chances.random);
    // Some events are frequent in one run, and absent in another.
    this.weights = Object.entries(defaultWeights).map(([name, weight]) => {
      const happening = name as Happening;
      const factor = happening === 'write' ? 1 : this.chances.pick([0, 1, 1, 1, 5]);
      return [happening, weight * (focus[happening] ?? factor)];
    });
  }

  /** Runs the model. Returns a description of a violation, or undefined. */
  play(steps = 60): string | undefined {
    for (let step = 0; step < steps; step++) {
      this.world.nowUs += tickUs * randomBetween(this.chances.random, 0, 4);
      const wrong = this.step();
      if (wrong !== undefined) return wrong;
    }
    return this.settle() ?? this.judge();
  }

  private step(): string | undefined {
    const happening = this.chances.draw(this.weights);
    const wrong = happening === undefined ? undefined : this.happenings[happening]();
    return typeof wrong === 'string' ? wrong : undefined;
  }

  private areCut(one: ModelNode, other: ModelNode): boolean {
    return one !== other && (one.isAway || other.isAway);
  }

  private isRemoved(key: ModelKey): boolean {
    return this.isBucketRemoved && key.merge === (this.keys[0] as ModelKey).merge;
  }

  private repairSome(): void {
    this.repair(this.chances.pick(this.nodes), this.chances.pick(this.nodes), false);
  }

  private fillSome(): void {
    const into = this.chances.pick(this.replicas);
    const from = this.chances.pick(this.nodes);
    if (this.chances.of(40) && from !== into) this.fill(into, from);
    for (const fill of this.fills) this.fillOn(fill);
  }

  private cutOff(node: ModelNode): void {
    node.isAway = this.chances.of(50);
  }

  private letGoOfSome(): void {
    this.letGo(this.chances.pick(this.nodes));
  }

  private tellAll(): void {
    for (const node of this.nodes) this.tell(node);
  }

  private removeBucket(node: ModelNode): void {
    this.isBucketRemoved = true;
    for (const { key } of this.keys.filter((each) => this.isRemoved(each))) {
      node.removedBuckets.add(key.bucketId);
      node.objects.delete(keyNameOf(key));
    }
  }

  private read(): void {
    const first = this.chances.pick(this.nodes);
    const second = this.chances.pick(this.nodes);
    this.clients.read(
      this.chances.pick(this.keys),
      this.areCut(first, second) || first === second ? [first] : [first, second],
    );
  }

  private write(): string | undefined {
    const node = this.chances.pick(this.nodes);
    const wrong = this.clients.write(node, this.chances.pick(this.keys), (key) => this.isRemoved(key));
    if (this.chances.of(75)) this.send(node);
    if (this.chances.of(60)) node.sync();
    return wrong;
  }

  /** Sends the node's changes to the other replicas, and possibly to a fallback replica if one does not get them. */
  private send(node: ModelNode): void {
    if (node.leaving.size === 0) return;
    const sent = node.takeLeaving();
    let isMissed = false;
    for (const to of this.replicas) if (to !== node) isMissed = !this.post(node, to, sent) || isMissed;
    const guest = this.chances.pick(this.nodes);
    if (isMissed && guest !== node && this.chances.of(40)) this.post(node, guest, sent);
  }

  /** Returns whether the batch arrived at once. */
  private post(from: ModelNode, to: ModelNode, sent: Sent): boolean {
    const isCut = this.areCut(from, to);
    if (!isCut && this.chances.of(55)) {
      to.receive(sent);
      if (this.chances.of(50)) to.sync();
      if (this.chances.of(5)) this.late.push({ to, sent });
      return true;
    }
    if (this.chances.of(60)) this.late.push({ to, sent });
    return false;
  }

  private deliverLate(): void {
    if (this.late.length === 0) return;
    const { to, sent } = this.chances.pick(this.late);
    if (!to.isAway) to.receive(sent);
  }

  /** Anti-entropy: gives one replica what it lacks of another. Returns whether it lacked anything. */
  private repair(into: ModelNode, from: ModelNode, isCertain: boolean): boolean {
    if (into === from || from.copy === undefined || this.areCut(into, from)) return false;
    if (into.copy === undefined && !this.replicas.includes(into)) return false;
    from.sync();
    const theirs = from.copy.clock;
    const own = into.open().clock;
    if (own.includes(theirs)) return false;
    const [first, second] = from.missing(own, this.chances.of(30));
    if (isCertain || this.chances.of(80)) {
      into.receive(first);
      if (isCertain || this.chances.of(80)) into.receive(second);
    } else if (this.chances.of(50)) this.late.push({ to: into, sent: first });
    // The keys of the remaining dots are forgotten, so only a fill can supply them.
    if (!into.open().clock.includes(theirs) && (isCertain || this.chances.of(60))) this.fill(into, from);
    return true;
  }

  private fill(into: ModelNode, from: ModelNode): void {
    if (from.copy === undefined || this.areCut(into, from) || this.fills.some((fill) => fill.into === into)) return;
    this.fills.push(new Fill(into, from, this.keys, this.world.ledger, this.rules.keepsFloor));
  }

  private fillOn(fill: Fill): void {
    if (this.areCut(fill.into, fill.from)) {
      this.breakOff(fill.into);
      return;
    }
    const another = this.chances.pick(this.replicas).copy?.clock;
    const adopted = this.rules.adoptsAnotherClock ? another : undefined;
    if (fill.goOn(randomBetween(this.chances.random, 1, 2), adopted))
      this.fills = this.fills.filter((each) => each !== fill);
    this.send(fill.into);
  }

  /** Aborts the fills of a node that is gone or has restarted. */
  private breakOff(node: ModelNode): void {
    for (const fill of this.fills) if (fill.into === node || fill.from === node) fill.breakOff(this.rules.keepsFloor);
    this.fills = this.fills.filter((fill) => fill.into !== node && fill.from !== node);
  }

  private crash(node: ModelNode): void {
    this.trace(() => `n${node.id} crashes`);
    this.breakOff(node);
    node.crash();
  }

  private damage(node: ModelNode): void {
    this.trace(() => `n${node.id} is damaged`);
    this.breakOff(node);
    node.damage(() => this.chances.of(40));
    this.wasDamaged = true;
  }

  private replace(): void {
    const out = this.chances.pick(this.replicas);
    const others = this.nodes.filter((node) => !this.replicas.includes(node));
    const next = this.chances.pick(others);
    this.trace(() => `n${next.id} takes the place of n${out.id}`);
    this.replicas = this.replicas.map((node) => (node === out ? next : node));
    next.open();
    if (this.chances.of(70)) this.fill(next, this.chances.pick(this.replicas.filter((node) => node !== next)));
  }

  /** Hinted handoff: a fallback replica is dropped once every replica has all its dots on disk. */
  private letGo(node: ModelNode): boolean {
    const { copy } = node;
    if (copy === undefined || this.replicas.includes(node)) return true;
    if (node.needsFill || node.leaving.size > 0 || node.isAway) return false;
    const hasAll = this.replicas.every(
      (each) => !each.isAway && each.copy !== undefined && each.savedClock.includes(copy.clock),
    );
    if (!hasAll && !this.rules.letsGoFirst) return false;
    this.trace(() => `n${node.id} lets go`);
    this.breakOff(node);
    node.letGo();
    return true;
  }

  private tell(node: ModelNode): void {
    const told = node.tell();
    for (const other of this.nodes) if (!this.areCut(node, other)) other.told.set(node.id, told);
  }

  private tidy(node: ModelNode, { key }: ModelKey): void {
    const { copy } = node;
    if (copy === undefined) return;
    this.trace(() => `n${node.id} tidies ${key.key}`);
    const isWhole = node.told.size === this.nodes.length;
    copy.compact(key, node.wallMs, isWhole ? this.rules.forgettable(copy.clock, [...node.told.values()]) : undefined);
  }

  /** Brings all nodes back and exchanges everything. */
  private settle(): string | undefined {
    for (const node of this.nodes) node.isAway = false;
    for (const node of this.replicas) node.open();
    if (this.isBucketRemoved) for (const node of this.nodes) this.removeBucket(node);
    for (const { to, sent } of this.late) to.receive(sent);
    const wrong = this.exchangeAll();
    if (wrong !== undefined) return wrong;
    if (this.wasDamaged) {
      // A damaged disk may have had the only record of why other replicas differ. Their Merkle trees reveal the
      // difference, and they are compared.
      for (const node of this.replicas) node.needsFill = true;
      this.exchangeAll();
    }
    for (const node of this.nodes) if (!this.letGo(node)) return `n${node.id} may not let go`;
    this.world.nowUs += patienceUs + 60_000_000;
    this.tellAll();
    for (const node of this.nodes) for (const key of this.keys) this.tidy(node, key);
    return undefined;
  }

  private exchangeAll(): string | undefined {
    for (let round = 0; round < maxRounds; round++) if (!this.exchange()) return undefined;
    return 'copies do not come to have the same events';
  }

  private exchange(): boolean {
    let isNew = false;
    for (const node of this.nodes) this.send(node);
    for (const node of this.nodes) {
      const source =
        this.replicas.find((each) => each !== node && !each.needsFill) ?? this.replicas.find((each) => each !== node);
      if (node.copy !== undefined && node.needsFill) this.fill(node, source as ModelNode);
    }
    if (this.fills.length > 0) isNew = true;
    for (const fill of this.fills) {
      for (let times = 0; times < 2 * maxKeys + 2; times++) if (fill.goOn(2)) break;
      if (fill.into.open().fullSync !== undefined) fill.breakOff(this.rules.keepsFloor);
    }
    this.fills = [];
    for (const into of this.replicas) for (const from of this.nodes) isNew = this.repair(into, from, true) || isNew;
    for (const node of this.nodes) node.sync();
    return isNew;
  }

  private judge(): string | undefined {
    const [first, ...others] = this.replicas as [ModelNode, ModelNode, ModelNode];
    for (const key of this.keys) {
      const object = first.objectOf(key.key);
      const bytes = encodeObject({ entries: object.entries, context: emptyVector });
      for (const other of others) {
        const theirs = encodeObject({ entries: other.objectOf(key.key).entries, context: emptyVector });
        if (!theirs.equals(bytes)) return `${key.name} differs on n${first.id} and n${other.id}`;
      }
      if (this.isRemoved(key)) {
        if (first.objects.has(keyNameOf(key.key))) return `${key.name} is there, and its bucket was removed`;
        continue;
      }
      const total = (field: string): number => counterValueOf(object.entries.filter((entry) => entry.field === field));
      const wrong = this.world.ledger.judge(key, object, total) ?? this.leftOf(key);
      if (wrong !== undefined) return wrong;
    }
    return undefined;
  }

  /**
   * A deleted key may leave only records of dots that were lost with a disk: no replica has those dots, or can be sure
   * that none has.
   */
  private leftOf({ key, name }: ModelKey): string | undefined {
    for (const node of this.replicas) {
      const { entries, context } = node.objectOf(key);
      if (entries.some(({ isDeleted }) => !isDeleted)) continue;
      const isKnown = (actor: number, number: number): boolean => node.open().clock.hasAll(actor, 1, number);
      if (entries.some(({ actor, number }) => isKnown(actor, number))) return `${name} left a mark on n${node.id}`;
      if ([...context].some((pair) => isKnown(...pair))) return `${name} left a context on n${node.id}`;
      if (entries.length + context.size === 0 && node.objects.has(keyNameOf(key)))
        return `${name} left an object on n${node.id}`;
    }
    return undefined;
  }
}
