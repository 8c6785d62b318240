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
import { aMapNode, defaultClusterSettings } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, n1, n2, n3, n4 } from './fake-system.js';

type FakeNode = { readonly level: number; prepared: number; readonly canMark?: boolean };

/** The response of a first-release kvd to an unknown operation. */
const unknownOperation: AdminResponse = {
  error: { code: 'BAD_REQUEST', message: 'unknown operation', happened: 'no' },
};
const beginning: AdminResponse = { error: { code: 'NO_LEADER', message: 'only beginning', happened: 'no' } };

class Fixture {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  readonly nodes = new Map<NodeId, FakeNode | AdminResponse>();
  readonly raisedAtMs: number[] = [];
  readonly levels: FeatureLevelUpgrader;

  constructor(
    public map: ClusterMap,
    highestLevel = 2,
  ) {
    for (const { id } of map.nodes) this.add(id);
    const onReadyToRaise = (): void => {
      const draft = this.levels.draftRaise(this.map);
      if (draft === undefined) return;
      this.raisedAtMs.push(this.clock.nowMs());
      this.map = applyChange(this.map, { ...draft, epoch: this.map.epoch + 1, atMs: 0 });
    };
    const { clock, bus } = this;
    this.levels = new FeatureLevelUpgrader({ clock, bus, highestLevel, map: () => this.map, onReadyToRaise });
  }

  /** Adds a node that supports level 2 and has a new directory. */
  add(id: NodeId): void {
    this.nodes.set(id, { level: 2, prepared: 1 });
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

const three = aMap(2, [n1, n2, n3]);

test('when every node supports the next level all mark their directories, and the map names it at once', async (t) => {
  const fixture = new Fixture(three);
  await fixture.clock.advance(100);
  t.is(fixture.map.level, 2);
  t.deepEqual(fixture.prepared(), [2, 2, 2]);
  t.deepEqual(fixture.levels.view(fixture.map), { current: 2, highest: 2, heldAt: null, behind: [] });
});

test('no directory is marked while a node is older, down or still starting, and that node is named', async (t) => {
  for (const [response, level] of [
    [unknownOperation, 1],
    [beginning, null],
    [undefined, null],
    [{ level: 1, prepared: 1 }, 1],
  ] as const) {
    const fixture = new Fixture(three);
    if (response === undefined) fixture.nodes.delete(n2);
    else fixture.nodes.set(n2, response);
    await fixture.clock.advance(20_000);
    t.is(fixture.map.level, undefined);
    t.deepEqual([fixture.nodes.get(n1), fixture.nodes.get(n3)], Array(2).fill({ level: 2, prepared: 1 }));
    t.deepEqual(fixture.levels.view(fixture.map).behind, [{ node: n2, level }]);
    t.deepEqual(fixture.levels.problems(fixture.map, 1), []);
    fixture.nodes.set(n2, { level: 2, prepared: 1 });
    await fixture.clock.advance(2100);
    t.is(fixture.map.level, 2, 'two seconds after it is updated');
  }
});

test('a node that cannot mark its directory keeps the level down', async (t) => {
  const fixture = new Fixture(three);
  fixture.nodes.set(n3, { level: 2, prepared: 1, canMark: false });
  await fixture.clock.advance(20_000);
  t.is(fixture.map.level, undefined);
  t.deepEqual(fixture.prepared(), [2, 2, 1]);
});

test('a node that joins after the others answered is asked before the map names the level', async (t) => {
  const fixture = new Fixture(three);
  // The second of three rounds has been answered.
  await fixture.clock.advance(5);
  fixture.map = { ...fixture.map, nodes: [...fixture.map.nodes, aMapNode(n4)] };
  fixture.add(n4);
  fixture.nodes.set(n4, unknownOperation);
  await fixture.clock.advance(10_000);
  t.is(fixture.map.level, undefined);
  fixture.nodes.set(n4, { level: 2, prepared: 1 });
  await fixture.clock.advance(2100);
  t.is(fixture.map.level, 2);
  t.deepEqual(fixture.prepared(), [2, 2, 2, 2]);
});

test('a pinned level stays and no directory is marked; once unpinned it rises', async (t) => {
  const fixture = new Fixture({ ...three, settings: { ...defaultClusterSettings, level: 1 } });
  await fixture.clock.advance(60_000);
  t.is(fixture.map.level, undefined);
  t.deepEqual(fixture.prepared(), [1, 1, 1]);
  t.is(fixture.levels.view(fixture.map).heldAt, 1);
  fixture.map = { ...fixture.map, settings: { ...defaultClusterSettings, level: 0 } };
  fixture.levels.startRound();
  await fixture.clock.advance(100);
  t.is(fixture.map.level, 2);
});

test('the level is the highest that all nodes support, including the manager', async (t) => {
  for (const [highest, speaks, level] of [
    [4, 3, 3],
    [3, 4, 3],
  ] as const) {
    const fixture = new Fixture(three, highest);
    for (const id of [n1, n2, n3]) fixture.nodes.set(id, { level: id === n1 ? 9 : speaks, prepared: 1 });
    await fixture.clock.advance(100);
    t.is(fixture.map.level, level);
  }
});

test('once the level has risen each node is polled four times a minute; an older one is reported as a problem', async (t) => {
  const fixture = new Fixture(three);
  await fixture.clock.advance(1000);
  const before = fixture.asked;
  await fixture.clock.advance(60_000);
  t.is(fixture.asked - before, 3 * 4);
  fixture.nodes.set(n3, unknownOperation);
  await fixture.clock.advance(15_000);
  t.is(fixture.map.level, 2);
  t.deepEqual(fixture.levels.problems(fixture.map, 1), [
    'n3 supports only feature level 1, but the cluster requires 2: it gets no data until you upgrade its kvd',
  ]);
  fixture.levels.stop();
  t.is(fixture.clock.pendingTimers, 0);
});
