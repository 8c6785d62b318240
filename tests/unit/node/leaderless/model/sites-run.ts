/**
 * A random run of a bucket that two sites write. Each site has its own replicas and a fallback replica. Update batches
 * are delayed, duplicated and lost, machines lose power, and nodes and the link between the sites are partitioned. Each
 * site reads the other one from any node, a page at a time, and applies the page on any node. At the end everything is
 * exchanged, and both sites are judged.
 */
import { type BucketId, randomBetween } from '../../../../../src/base/index.js';
import { counterValueOf } from '../../../../../src/node/leaderless/crdt/counts.js';
import { type CrdtObject, encodeObject } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { emptyVector } from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf } from '../../../../../src/node/leaderless/replicas/object-key.js';
import type { Sharing } from '../../../../../src/node/leaderless/replicas/shared-buckets.js';
import { mergeKinds } from '../../../../../src/protocol/wire/index.js';
import { Chances } from './chances.js';
import { Clients } from './clients.js';
import { Fill } from './fill.js';
import { Ledger, type Write } from './ledger.js';
import { brief, ModelNode, maxSkewUs, patienceUs, type Sent, type World } from './node.js';
import { rulesWith, type SiteMistake, type SiteRules } from './sites-rules.js';
import { type ModelKey, modelKey } from './writes.js';

const nodesOfSite = 4;
const maxKeys = 3;
const maxRounds = 20;
const tickUs = 1_000_000;

/** A page that was read longer ago than this is not applied. */
const pagePatienceUs = 10_000_000;

/** A page that one site read from the other. */
type Page = {
  readonly atUs: number;
  readonly items: readonly {
    readonly key: ModelKey;
    readonly object: CrdtObject;
    readonly writes: readonly Write[];
  }[];
  readonly seen: NodeClock;
};

/** Tracks whether every node of a site has everything that any of them had at one moment. */
type Settling = {
  readonly atUs: number;
  /** All dots that existed at that moment. */
  readonly events: NodeClock;
  /** The dots of the other site that this site had. */
  readonly known: NodeClock;
  /** The objects that each node held at that moment. */
  readonly held: ReadonlyMap<ModelNode, ReadonlyMap<string, CrdtObject>>;
};

type Site = {
  readonly name: string;
  readonly nodes: readonly ModelNode[];
  /** The other site's clock, up to which its data are here. */
  known: NodeClock;
  settling: Settling | undefined;
  /** The other site's dots that every node here has. */
  acknowledged: NodeClock;
  /** The state that every node here has, and the other site may lack. */
  settled: Settling | undefined;
  /** The time since which the other site has that state too. */
  sinceUs: number;
};

const defaultWeights = {
  write: 440,
  read: 60,
  late: 80,
  repair: 140,
  fill: 20,
  crash: 30,
  cut: 30,
  tidy: 40,
  follow: 160,
  again: 40,
  link: 20,
  join: 40,
  settle: 120,
  forget: 120,
  letGo: 60,
};
export type SiteHappening = keyof typeof defaultWeights;

class SitesRun {
  private readonly chances: Chances;
  private readonly shared = new Map<BucketId, Sharing>();
  private readonly world: World;
  private readonly sites: readonly [Site, Site];
  private readonly keys: readonly ModelKey[];
  private readonly clients: Clients;
  private readonly late: { readonly to: ModelNode; readonly sent: Sent }[] = [];
  /** Pages that were read once, and may be applied a second time. */
  private readonly pages: { readonly into: Site; readonly page: Page }[] = [];
  private isLinkCut = false;
  private joinedUs = Number.POSITIVE_INFINITY;
  private readonly happenings: Readonly<Record<SiteHappening, () => unknown>> = {
    write: () => this.write(),
    read: () => this.read(),
    late: () => this.deliverLate(),
    repair: () => this.inSite((site) => this.repair(this.chances.pick(site.nodes), this.chances.pick(site.nodes))),
    fill: () => this.inSite((site) => this.fill(this.chances.pick(site.nodes), this.chances.pick(site.nodes))),
    crash: () => this.crash(this.chances.pick(this.allNodes)),
    cut: () => this.cutOff(this.chances.pick(this.allNodes)),
    tidy: () => this.tidy(this.chances.pick(this.allNodes), this.chances.pick(this.keys)),
    follow: () => this.inSite((site) => this.follow(site)),
    again: () => this.takeAgain(),
    link: () => this.cutLink(),
    join: () => this.join(),
    settle: () => this.inSite((site) => this.settleSite(site)),
    forget: () => this.inSite((site) => this.forgetIn(site)),
    letGo: () => this.inSite((site) => this.letGo(site)),
  };
  private readonly weights: readonly (readonly [SiteHappening, number])[];

  constructor(
    seed: number,
    private readonly rules: SiteRules,
    private readonly trace: (line: () => string) => void = () => {},
  ) {
    this.chances = new Chances(seed);
    const { shared } = this;
    this.world = { nowUs: 1_000_000_000, lastActor: 100, ledger: new Ledger(), rules, trace, shared };
    const site = (name: string, first: number): Site => ({
      name,
      nodes: Array.from(
        { length: nodesOfSite },
        (_, at) => new ModelNode(first + at, this.world, tickUs * randomBetween(this.chances.random, 0, 2)),
      ),
      known: new NodeClock(),
      settling: undefined,
      acknowledged: new NodeClock(),
      settled: undefined,
      sinceUs: Number.POSITIVE_INFINITY,
    });
    this.sites = [site('paris', 0), site('oslo', nodesOfSite)];
    const some = [this.chances.pick(mergeKinds), this.chances.pick(mergeKinds)];
    this.keys = Array.from({ length: randomBetween(this.chances.random, 1, maxKeys) }, (_, at) =>
      modelKey(at, this.chances.pick(some)),
    );
    this.clients = new Clients(this.world, this.chances.random);
    if (this.chances.of(50)) this.share('always');
    this.weights = Object.entries(defaultWeights).map(([name, weight]) => [
      name as SiteHappening,
      weight * (rules.focus[name as SiteHappening] ?? (name === 'write' ? 1 : this.chances.pick([0, 1, 1, 1, 5]))),
    ]);
  }

  private get allNodes(): readonly ModelNode[] {
    return this.sites.flatMap(({ nodes }) => nodes);
  }

  private replicasOf({ nodes }: Site): readonly ModelNode[] {
    return nodes.slice(0, 3);
  }

  private siteOf(node: ModelNode): Site {
    return this.sites.find(({ nodes }) => nodes.includes(node)) as Site;
  }

  private otherThan(site: Site): Site {
    return this.sites.find((each) => each !== site) as Site;
  }

  private inSite<T>(action: (site: Site) => T): T {
    return action(this.chances.pick(this.sites));
  }

  private share(sharing: Sharing): void {
    for (const { key } of this.keys) this.shared.set(key.bucketId, sharing);
  }

  private get isShared(): boolean {
    return this.shared.size > 0;
  }

  /** Joins the sites, which both have data already. */
  private join(): void {
    if (this.isShared) return;
    this.share('lately');
    this.joinedUs = this.world.nowUs;
  }

  play(steps = this.rules.steps): string | undefined {
    for (let step = 0; step < steps; step++) {
      this.world.nowUs += tickUs * randomBetween(this.chances.random, 0, 4);
      // Batches that were in flight before the join have arrived, or are refused.
      if (this.world.nowUs > this.joinedUs + patienceUs + maxSkewUs) this.share('later');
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

  private crash(node: ModelNode): void {
    this.trace(() => `n${node.id} crashes`);
    node.crash();
  }

  private cutOff(node: ModelNode): void {
    node.isAway = this.chances.of(50);
  }

  private cutLink(): void {
    this.isLinkCut = this.chances.of(60);
  }

  private read(): void {
    const { nodes } = this.chances.pick(this.sites);
    const [first, second] = [this.chances.pick(nodes), this.chances.pick(nodes)];
    this.clients.read(
      this.chances.pick(this.keys),
      this.areCut(first, second) || first === second ? [first] : [first, second],
    );
  }

  private write(): string | undefined {
    const node = this.chances.pick(this.allNodes);
    const wrong = this.clients.write(node, this.chances.pick(this.keys), () => false);
    if (this.chances.of(75)) this.send(node);
    if (this.chances.of(60)) node.sync();
    return wrong;
  }

  private send(node: ModelNode): void {
    if (node.leaving.size === 0) return;
    const sent = node.takeLeaving();
    const site = this.siteOf(node);
    let isMissed = false;
    for (const to of this.replicasOf(site)) if (to !== node) isMissed = !this.post(node, to, sent) || isMissed;
    const guest = site.nodes.at(-1) as ModelNode;
    if (isMissed && guest !== node && this.chances.of(40)) this.post(node, guest, sent);
  }

  private post(from: ModelNode, to: ModelNode, sent: Sent): boolean {
    if (!this.areCut(from, to) && this.chances.of(55)) {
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

  /** Returns whether the replica lacked anything. */
  private repair(into: ModelNode, from: ModelNode): boolean {
    if (into === from || from.copy === undefined || this.areCut(into, from)) return false;
    from.sync();
    const theirs = from.copy.clock;
    if (into.open().clock.includes(theirs)) return false;
    for (const sent of from.missing(into.open().clock, this.chances.of(30))) into.receive(sent);
    if (!into.open().clock.includes(theirs)) this.fill(into, from);
    return true;
  }

  private fill(into: ModelNode, from: ModelNode): void {
    if (into === from || from.copy === undefined || this.areCut(into, from)) return;
    const fill = new Fill(into, from, this.keys, this.world.ledger, false);
    for (let step = 0; step < 4 * maxKeys + 4; step++) if (fill.goOn(2)) return;
    fill.breakOff(false);
  }

  /** Drops a fallback replica once all replicas have its data. */
  private letGo(site: Site): void {
    const guest = site.nodes.at(-1) as ModelNode;
    const { copy } = guest;
    if (copy === undefined || guest.leaving.size > 0 || guest.isAway) return;
    const hasAll = (node: ModelNode): boolean => !node.isAway && node.savedClock.includes(copy.clock);
    if (!this.replicasOf(site).every(hasAll)) return;
    this.trace(() => `n${guest.id} lets go`);
    guest.letGo();
  }

  private tidy(node: ModelNode, { key }: ModelKey): void {
    if (node.copy?.compact(key, node.wallMs))
      this.trace(() => `n${node.id} tidies ${key.key} -> ${brief(node.objectOf(key))}`);
  }

  /** Reads the changes after the `known` clock, or everything if the node no longer knows which keys changed. */
  private readFrom(node: ModelNode, known: NodeClock): Page {
    node.sync();
    const seen = node.open().clock.copy();
    const names = new Set<string>();
    let isForgotten = false;
    for (const [actor, first, last] of seen.ranges()) {
      for (let number = first; number <= last; number++) {
        if (known.has(actor, number)) continue;
        const noted = node.log.find((one) => one.actor === actor && one.number === number);
        if (noted === undefined) isForgotten = true;
        else names.add(keyNameOf(noted.key));
      }
    }
    const told = this.keys.filter(({ key }) =>
      isForgotten ? node.objects.has(keyNameOf(key)) : names.has(keyNameOf(key)),
    );
    const { ledger } = this.world;
    const items = told
      .map((key) => ({
        key,
        object: node.objectOf(key.key),
        writes: ledger.all.filter((write) => write.key === key && node.has(write)),
      }))
      .filter(({ object }) => this.rules.tellsDeletions || object.entries.length > 0);
    return { atUs: this.world.nowUs, items, seen };
  }

  /** Returns whether anything was new. */
  private follow(into: Site): boolean {
    if (!this.isShared || this.isLinkCut) return false;
    const source = this.chances.pick(
      this.otherThan(into).nodes.filter(({ copy, isAway }) => copy !== undefined && !isAway),
    );
    if (source === undefined) return false;
    const page = this.readFrom(source, into.known);
    if (this.chances.of(30)) this.pages.push({ into, page });
    const { isWhole, isNew } = this.takeOver(into, page);
    const isLost = this.chances.of(10);
    if ((isWhole && !isLost) || this.rules.noPlaceAfterData) into.known.addAll(page.seen);
    return isNew;
  }

  private takeAgain(): void {
    if (this.pages.length === 0) return;
    const { into, page } = this.chances.pick(this.pages);
    if (page.atUs + pagePatienceUs > this.world.nowUs || this.rules.takesOldPages) this.takeOver(into, page);
  }

  private takeOver(into: Site, { items }: Page): { readonly isWhole: boolean; readonly isNew: boolean } {
    let [isWhole, isNew] = [true, false];
    for (const { key, object, writes } of items) {
      const some = this.chances.of(90) ? this.replicasOf(into) : into.nodes;
      const node = this.chances.pick(some.filter(({ isAway }) => !isAway));
      if (node === undefined || this.chances.of(5)) {
        isWhole = false;
        continue;
      }
      isNew = this.takeOne(node, { key, object, writes }) || isNew;
      if (this.chances.of(10)) {
        // The node crashes before it responds.
        this.crash(node);
        isWhole = false;
        continue;
      }
      node.sync();
      if (this.chances.of(70)) this.send(node);
    }
    return { isWhole, isNew };
  }

  private settleSite(site: Site): void {
    const { nodes, settling } = site;
    if (!this.isShared || nodes.some(({ isAway }) => isAway)) return;
    const { rules, nowUs } = { ...this.world, rules: this.rules };
    const told = nodes.map((node) => node.tell());
    if (settling === undefined) {
      const events = new NodeClock();
      for (const { clock } of told) if (clock !== undefined) events.addAll(clock);
      const held = new Map(nodes.map((node) => [node, new Map(node.objects)]));
      site.settling = { atUs: nowUs, events, known: site.known.copy(), held };
      return;
    }
    const { atUs, events, known } = settling;
    const isSettled = told.every(
      ({ untilUs, sinceUs, clock }) =>
        untilUs > atUs + maxSkewUs && (clock === undefined ? sinceUs < untilUs : clock.includes(events)),
    );
    if (!isSettled && !rules.waitsForNoNode) return;
    site.settling = undefined;
    site.acknowledged.addAll(known);
    if (site.settled !== undefined) return;
    site.settled = settling;
    site.sinceUs = Number.POSITIVE_INFINITY;
  }

  /** Purges the tombstones that every node of both sites has had for a while. */
  private forgetIn(site: Site, isCertain = false): void {
    const { settled } = site;
    if (settled === undefined) return;
    const { acknowledged } = this.otherThan(site);
    const isPresent = acknowledged.includes(settled.events);
    if (!isPresent && !this.rules.waitsForNoSite) return;
    if (site.sinceUs === Number.POSITIVE_INFINITY) site.sinceUs = this.world.nowUs;
    if (this.world.nowUs < site.sinceUs + pagePatienceUs) return;
    for (const [node, held] of settled.held) {
      if (node.copy === undefined || (!isCertain && this.chances.of(20))) continue;
      for (const { key, name } of this.keys) {
        const isSame = held.get(keyNameOf(key)) === node.objects.get(keyNameOf(key));
        if ((isSame || this.rules.forgetsWhatChanged) && node.copy.dropTombstones(key))
          this.trace(() => `n${node.id} forgets of ${name} -> ${brief(node.objectOf(key))}`);
      }
    }
    site.settled = undefined;
  }

  /** Returns whether anything was new. */
  private takeOne(node: ModelNode, { key: { key, name }, object, writes }: Page['items'][number]): boolean {
    const { dots } = node.open().mergeRemote(key, object, node.wallMs);
    this.trace(() => `n${node.id} takes over ${name} (${dots}): ${brief(object)} -> ${brief(node.objectOf(key))}`);
    for (const write of writes) node.note(write);
    if (dots.length === 0) return false;
    this.world.ledger.noteCarried(dots[0] as number, dots[1] as number, writes);
    node.noteLeaving(key, dots, node.nextUs());
    return true;
  }

  private settle(): string | undefined {
    for (const node of this.allNodes) node.isAway = false;
    for (const site of this.sites) for (const node of this.replicasOf(site)) node.open();
    this.isLinkCut = false;
    this.join();
    for (const { to, sent } of this.late) to.receive(sent);
    for (let round = 0; this.exchange(); round++) {
      if (round === maxRounds) return 'the sites do not come to have the same events';
    }
    // Let every TTL expire.
    this.world.nowUs += patienceUs + 60_000_000;
    for (const node of this.allNodes) for (const key of this.keys) this.tidy(node, key);
    this.share('later');
    for (let round = 0; round < 12; round++) {
      this.exchange();
      for (const site of this.sites) this.letGo(site);
      this.world.nowUs += patienceUs + 60_000_000;
      for (const site of this.sites) this.settleSite(site);
      for (const site of this.sites) this.forgetIn(site, true);
    }
    return undefined;
  }

  private exchange(): boolean {
    let isNew = false;
    for (const site of this.sites) {
      for (const node of site.nodes) this.send(node);
      for (const into of this.replicasOf(site)) for (const from of site.nodes) isNew = this.repair(into, from) || isNew;
      for (const node of site.nodes) node.sync();
    }
    for (const site of this.sites) {
      const source = this.replicasOf(this.otherThan(site))[0] as ModelNode;
      const page = this.readFrom(source, site.known);
      for (const { key, object, writes } of page.items) {
        const node = this.chances.pick(this.replicasOf(site));
        isNew = this.takeOne(node, { key, object, writes }) || isNew;
      }
      site.known.addAll(page.seen);
    }
    return isNew;
  }

  private judge(): string | undefined {
    const [first, ...others] = this.sites.flatMap((site) => this.replicasOf(site)) as [ModelNode, ...ModelNode[]];
    for (const key of this.keys) {
      const object = first.objectOf(key.key);
      const bytes = encodeObject({ entries: object.entries, context: emptyVector });
      for (const other of others) {
        const theirs = encodeObject({ entries: other.objectOf(key.key).entries, context: emptyVector });
        if (!theirs.equals(bytes)) return `${key.name} differs on n${first.id} and n${other.id}`;
      }
      const total = (field: string): number => counterValueOf(object.entries.filter((entry) => entry.field === field));
      const wrong = this.world.ledger.judge(key, object, total);
      if (wrong !== undefined) return wrong;
      const isLeft = ({ entries, context }: CrdtObject): boolean =>
        context.size > 0 || (entries.length > 0 && entries.every(({ isDeleted }) => isDeleted));
      const left = this.allNodes.find((node) => isLeft(node.objectOf(key.key)));
      if (left !== undefined) return `${key.name} left something on n${left.id}: ${brief(left.objectOf(key.key))}`;
    }
    return undefined;
  }
}

/** Returns the first failure, or undefined if all runs pass. */
export function playSites(from: number, runs: number, mistake: SiteMistake) {
  for (let seed = from; seed < from + runs; seed++) {
    const wrong = new SitesRun(seed, rulesWith(mistake)).play();
    if (wrong !== undefined) return { seed, wrong };
  }
  return undefined;
}
