/**
 * Goal: the feature level rises when every node supports the next one and has marked its directory for it, and never
 * before.
 * Method: scripted nodes over a bus on a virtual clock.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { FeatureLevelUpgrader } from '../../../../src/node/cluster/feature-levels.js';
import { applyChange } from '../../../../src/node/cluster/map/map-changes.js';
import {
  type AdminRequest,
  type AdminResponse,
  adminSubject,
  type ClusterMap,
} from '../../../../src/protocol/wire/index.js';
import { aBucket, aMapNode, defaultClusterSettings } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, n1, n2, n3, n4 } from './fake-system.js';

type FakeNode = { readonly level: number; prepared: number; readonly canMark?: boolean };

const previousKvd: FakeNode = { level: 18, prepared: 18 };
const beginning: AdminResponse = { error: { code: 'NO_LEADER', message: 'only beginning', happened: 'no' } };

class Fixture {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  readonly nodes = new Map<NodeId, FakeNode | AdminResponse>();
  readonly raisedAtMs: number[] = [];
  readonly levels: FeatureLevelUpgrader;

  constructor(public map: ClusterMap) {
    for (const { id } of map.nodes) this.add(id);
    const onReadyToRaise = (): void => {
      const draft = this.levels.draftRaise(this.map);
      if (draft === undefined) return;
      this.raisedAtMs.push(this.clock.nowMs());
      this.map = applyChange(this.map, { ...draft, epoch: this.map.epoch + 1, atMs: 0 });
    };
    const { clock, bus } = this;
    this.levels = new FeatureLevelUpgrader({ clock, bus, map: () => this.map, onReadyToRaise });
  }

  /** Adds a node that supports level 19 and has a directory of level 18. */
  add(id: NodeId): void {
    this.nodes.set(id, { level: 19, prepared: 18 });
    this.bus.subscribe('client', adminSubject('test', id), ({ payload, replyTo }) => {
      const response = this.respond(id, JSON.parse(payload.toString()) as AdminRequest);
      if (replyTo !== undefined && response !== undefined)
        this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
    });
  }

  private respond(id: NodeId, request: AdminRequest): AdminResponse | undefined {
    const response = this.nodes.get(id);
    if (request.op !== 'featureLevel' || response === undefined || !('prepared' in response)) return response;
    const node: FakeNode = response;
    if (node.canMark !== false) node.prepared = Math.max(node.prepared, request.prepare ?? 1);
    return { level: node.level, prepared: node.prepared };
  }

  prepared(): readonly (number | undefined)[] {
    return [...this.nodes.values()].map((node) => ('prepared' in node ? node.prepared : undefined));
  }

  get asked(): number {
    return this.bus.published.filter(({ subject }) => subject.startsWith('_kv.test.admin.')).length;
  }
}

const three = aMap(2, [n1, n2, n3], { level: 18, foundingId: 'a'.repeat(16) });

test('when every node supports the next level all mark their directories, and the map names it at once', async (t) => {
  const fixture = new Fixture(three);
  await fixture.clock.advance(100);
  t.is(fixture.map.level, 19);
  t.deepEqual(fixture.prepared(), [19, 19, 19]);
  t.deepEqual(fixture.levels.view(fixture.map), { current: 19, highest: 19, heldAt: null, behind: [] });
});

test('no directory is marked while a node is older, down or still starting, and that node is named', async (t) => {
  for (const [response, level] of [
    [previousKvd, 18],
    [beginning, null],
    [undefined, null],
  ] as const) {
    const fixture = new Fixture(three);
    if (response === undefined) fixture.nodes.delete(n2);
    else fixture.nodes.set(n2, response);
    await fixture.clock.advance(20_000);
    t.is(fixture.map.level, 18);
    t.deepEqual([fixture.nodes.get(n1), fixture.nodes.get(n3)], Array(2).fill({ level: 19, prepared: 18 }));
    t.deepEqual(fixture.levels.view(fixture.map).behind, [{ node: n2, level }]);
    fixture.nodes.set(n2, { level: 19, prepared: 18 });
    await fixture.clock.advance(2100);
    t.is(fixture.map.level, 19, 'two seconds after it is updated');
  }
});

test('a cluster that serves no clients yet rises soon after its last node is ready', async (t) => {
  const fixture = new Fixture({ ...three, level: 16 });
  fixture.nodes.set(n2, beginning);
  await fixture.clock.advance(300);
  t.is(fixture.map.level, 16);
  fixture.nodes.set(n2, { level: 19, prepared: 18 });
  await fixture.clock.advance(200);
  t.is(fixture.map.level, 19);
});

test('a node that cannot mark its directory keeps the level down', async (t) => {
  const fixture = new Fixture(three);
  fixture.nodes.set(n3, { level: 19, prepared: 18, canMark: false });
  await fixture.clock.advance(20_000);
  t.is(fixture.map.level, 18);
  t.deepEqual(fixture.prepared(), [19, 19, 18]);
});

test('a node that joins after the others answered is asked before the map names the level', async (t) => {
  const fixture = new Fixture(three);
  // The second of three rounds has been answered.
  await fixture.clock.advance(5);
  fixture.map = { ...fixture.map, nodes: [...fixture.map.nodes, aMapNode(n4)] };
  fixture.add(n4);
  fixture.nodes.set(n4, previousKvd);
  await fixture.clock.advance(10_000);
  t.is(fixture.map.level, 18);
  fixture.nodes.set(n4, { level: 19, prepared: 18 });
  await fixture.clock.advance(2100);
  t.is(fixture.map.level, 19);
  t.deepEqual(fixture.prepared(), [19, 19, 19, 19]);
});

test('a pinned level stays and no directory is marked; once unpinned it rises', async (t) => {
  const fixture = new Fixture({ ...three, settings: { ...defaultClusterSettings, level: 18 } });
  await fixture.clock.advance(60_000);
  t.is(fixture.map.level, 18);
  t.deepEqual(fixture.prepared(), [18, 18, 18]);
  t.is(fixture.levels.view(fixture.map).heldAt, 18);
  fixture.map = { ...fixture.map, settings: { ...defaultClusterSettings, level: 0 } };
  fixture.levels.startRound();
  await fixture.clock.advance(100);
  t.is(fixture.map.level, 19);
});

test('the level rises no higher than the manager supports', async (t) => {
  const fixture = new Fixture(three);
  for (const id of [n1, n2, n3]) fixture.nodes.set(id, { level: 20, prepared: 18 });
  await fixture.clock.advance(100);
  t.is(fixture.map.level, 19);
});

test('a stored setting below the served levels holds the cluster at the lowest of them', async (t) => {
  const fixture = new Fixture({ ...three, level: 16, settings: { ...defaultClusterSettings, level: 16 } });
  await fixture.clock.advance(60_000);
  t.like(fixture.levels.view(fixture.map), { current: 18, heldAt: 18 });
});

test('the change that gives a cluster a served level resumes its interrupted unique checks, and no later one does', async (t) => {
  const buckets = [aBucket({ indexes: [{ name: 'email', on: '$.email', id: 1, unique: 'checking' }] })];
  const checkAfterRaise = async (level: number) => {
    const fixture = new Fixture({ ...three, level, buckets });
    await fixture.clock.advance(100);
    t.is(fixture.map.level, 19);
    return fixture.map.buckets[0]?.indexes?.[0]?.check;
  };
  t.deepEqual(await checkAfterRaise(17), { epoch: three.epoch + 1, keepsEnforcing: true });
  // At a served level, this state is the verdict of a check that found duplicates.
  t.is(await checkAfterRaise(18), undefined);
});

test('a map without an id first rises to the level that gives it one', async (t) => {
  const fixture = new Fixture(aMap(2, [n1, n2, n3], { level: 14 }));
  await fixture.clock.advance(60_000);
  t.is(fixture.map.level, 15);
  fixture.map = { ...fixture.map, lineage: { cluster: 'a'.repeat(16), buckets: {}, removed: [] } };
  await fixture.clock.advance(2100);
  t.is(fixture.map.level, 19);
});

test('once the level has risen each node is polled four times a minute', async (t) => {
  const fixture = new Fixture(three);
  await fixture.clock.advance(1000);
  const before = fixture.asked;
  await fixture.clock.advance(60_000);
  t.is(fixture.asked - before, 3 * 4);
  fixture.levels.stop();
  t.is(fixture.clock.pendingTimers, 0);
});
