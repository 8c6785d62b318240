/**
 * Goal: leaders move by load until no node has much more than its share, and then stay.
 * Method: the real manager runs for hours on a virtual clock. Each node reports the load of the shards that the map
 * assigns it to lead.
 */
import test from '#ava';
import { type NodeId, newestFeatureLevel, seededRandom } from '../../../../../../src/base/index.js';
import * as orders from '../../../../../../src/node/cluster/commands/admin-commands.js';
import { leaderOf } from '../../../../../../src/node/cluster/leaders/leader-choice.js';
import { reportIntervalMs } from '../../../../../../src/node/cluster/load-reporter.js';
import { Manager } from '../../../../../../src/node/cluster/manager.js';
import { initHash } from '../../../../../../src/protocol/ring/index.js';
import type { ClusterMap, ClusterSettings, MapChange } from '../../../../../../src/protocol/wire/index.js';
import { silentLogger } from '../../../../../support/silent-logger.js';
import { VirtualClock, wallStartMs } from '../../../../../support/virtual-clock.js';
import { aMap, FakeSystem, FakeWatch, n1, n2, n3, n4, n5 } from '../../../../../unit/node/cluster/fake-system.js';

test.before(() => initHash());

const minuteMs = 60_000;

/** A shard's operations per second at this time. */
type Traffic = (shard: number, nowMs: number) => number;

class Fixture {
  readonly clock = new VirtualClock();
  readonly moves: MapChange[] = [];
  readonly watch = new FakeWatch([n1, n2, n3, n4, n5]);
  readonly system = new FakeSystem();
  private manager = undefined as unknown as Manager;

  static async start(map: ClusterMap): Promise<Fixture> {
    const fixture = new Fixture();
    await fixture.begin({ ...map, epoch: 0, settings: { ...map.settings, rebalance: false } });
    return fixture;
  }

  /** Starts a new manager on the previous manager's state. */
  async begin(founding?: ClusterMap): Promise<void> {
    const { clock, watch: nodeWatch, system } = this;
    this.manager?.stop();
    const onFatal = (error: unknown): never => {
      throw error;
    };
    const onChange = (change: MapChange): void => {
      if (change.summary.includes('of the load')) this.moves.push(change);
    };
    const keeping = { clock, random: seededRandom(1), system: system.shard, term: system.leaderTerm, onChange };
    const deps = {
      clock,
      logger: silentLogger,
      nodeWatch,
      bus: { maxPayloadBytes: 2 ** 20 },
      onFatal,
      requestStatus: () => {},
      findHandedOff: async () => [],
      raftView: {
        silenceMsOf: () => 0,
        hasLostMostLeaderships: () => false,
        isUnfitToLead: () => false,
        haveLeadersJustMoved: false,
      },
    };
    this.manager = await clock.until(Manager.start(deps, keeping, async () => founding));
    await clock.advance(2000);
  }

  get map(): ClusterMap {
    return this.manager.map;
  }

  get leaders(): readonly NodeId[] {
    return this.map.shards.map(leaderOf);
  }

  async set(settings: Partial<ClusterSettings>): Promise<void> {
    await this.clock.until(this.manager.mapKeeper.change((map) => orders.changeSettings(map, settings)));
    await this.clock.advance(2000);
  }

  async run(minutes: number, traffic: Traffic): Promise<void> {
    for (let doneMs = 0; doneMs < minutes * minuteMs; doneMs += reportIntervalMs) {
      await this.clock.advance(reportIntervalMs);
      for (const { id: node } of this.map.nodes) {
        const led = this.map.shards.filter((shard) => leaderOf(shard) === node);
        const shards = led.map(({ id }) => {
          const writes = (traffic(id, this.clock.nowMs()) * reportIntervalMs) / 1000;
          return { shardId: id, reads: 0, writes, hottestPosition: 0, hottestOperations: 0 };
        });
        this.manager.loads.recordReport(node, {
          periodMs: reportIntervalMs,
          operations: 0,
          processorMs: 0,
          shards,
          sizes: [],
        });
      }
    }
  }

  /** The maximum load of these nodes, divided by their mean. */
  peak(traffic: Traffic, nodes = this.map.nodes.map(({ id }) => id)): number {
    const loads = nodes.map((node) =>
      this.map.shards.reduce((sum, shard) => sum + (leaderOf(shard) === node ? traffic(shard.id, 0) : 0), 0),
    );
    return (Math.max(...loads) * loads.length) / loads.reduce((sum, load) => sum + load, 0);
  }
}

const five = (fields: Partial<ClusterMap> = {}): ClusterMap =>
  aMap(30, [n1, n2, n3, n4, n5], { level: newestFeatureLevel, ...fields });

/** The six shards that n1 leads at first have four times the load of the others. */
const skewed: Traffic = (shard) => (shard % 5 === 1 ? 2000 : 500);

/** Adds up to 50 % of noise to each shard's load, redrawn every 30 s. */
const noisy =
  (traffic: Traffic): Traffic =>
  (shard, nowMs) => {
    const wave = Math.sin(shard * 12.9898 + Math.floor(nowMs / 30_000) * 78.233) * 43_758.5453;
    return traffic(shard, nowMs) * (0.5 + wave - Math.floor(wave));
  };

for (const [name, traffic] of [
  ['steady', skewed],
  ['noisy', noisy(skewed)],
] as const) {
  test(`a ${name} skew is evened out one leader in five minutes, and then nothing moves`, async (t) => {
    const fixture = await Fixture.start(five());
    t.is(fixture.peak(skewed), 2.5);
    const first = fixture.map.shards;
    await fixture.run(5, traffic);
    t.is(fixture.moves.length, 0);
    await fixture.run(55, traffic);
    const moves = [...fixture.moves];
    t.log(
      `${moves.length} moves in ${Math.round(((moves.at(-1)?.atMs ?? 0) - wallStartMs) / minuteMs)} minutes, peak ${fixture.peak(skewed).toFixed(2)}`,
    );
    // The large shards allow no finer balance.
    t.true(fixture.peak(skewed) <= 1.25);
    t.true(moves.every(({ shards }) => shards?.length === 1));
    t.true(moves.slice(1).every(({ atMs }, at) => atMs - (moves[at] as MapChange).atMs >= 5 * minuteMs));
    await fixture.run(60, traffic);
    t.is(fixture.moves.length, moves.length);
    const terms = [...first, ...moves.flatMap(({ shards = [] }) => shards)].map(
      (shard) => `${shard.id} ${leaderOf(shard)}`,
    );
    t.is(new Set(terms).size, terms.length, 'no shard comes back to a node');
  });
}

const calm: Readonly<Record<string, Traffic>> = {
  'noise on an even load': noisy(() => 1000),
  'bursts of four minutes in five': (shard, nowMs) => (nowMs % (5 * minuteMs) < 4 * minuteMs ? skewed(shard, 0) : 500),
  'a single hot shard': noisy((shard) => (shard === 1 ? 20_000 : 10)),
  'a skew of very little load': (shard) => skewed(shard, 0) / 30,
};

for (const [name, traffic] of Object.entries(calm)) {
  test(`nothing moves for ${name}`, async (t) => {
    const fixture = await Fixture.start(five());
    await fixture.run(40, traffic);
    t.deepEqual(fixture.moves, []);
  });
}

test('the node of a hot shard gives its other shards away, and keeps that one', async (t) => {
  const fixture = await Fixture.start(five());
  const traffic = noisy((shard) => (shard === 1 ? 20_000 : 500));
  await fixture.run(60, traffic);
  t.is(fixture.moves.length, 5);
  t.deepEqual([fixture.leaders.indexOf(n1), fixture.leaders.lastIndexOf(n1)], [0, 0]);
});

test('a new manager keeps the leaders chosen by load; leadersByLoad=off undoes the choice', async (t) => {
  const fixture = await Fixture.start(five());
  const even = fixture.leaders;
  await fixture.run(20, skewed);
  const { leaders, map } = fixture;
  t.notDeepEqual(leaders, even);
  await fixture.begin();
  t.deepEqual(fixture.map, map);
  await fixture.set({ leadersByLoad: false });
  await fixture.run(10, skewed);
  t.deepEqual(fixture.leaders, even);
  t.true(fixture.map.shards.every(({ evenLeader }) => evenLeader === undefined));
});

test('leaders stay in leaderZones, and are evened out within them', async (t) => {
  const map = aMap(12, [n1, n2, n3], { level: newestFeatureLevel });
  const nodes = map.nodes.map((node) => ({ ...node, zone: node.id === n3 ? 'far' : 'near' }));
  const fixture = await Fixture.start({ ...map, nodes, settings: { ...map.settings, leaderZones: ['near'] } });
  const first = fixture.leaders;
  await fixture.run(10, () => 1000);
  t.is(fixture.moves.length, 0, 'a node that may not lead does not lower the fair part of the others');
  const traffic: Traffic = (shard) => (first[shard - 1] === n1 ? 2000 : 500);
  await fixture.run(30, traffic);
  t.true(fixture.peak(traffic, [n1, n2]) <= 1.2);
  t.false(fixture.leaders.includes(n3));
  await fixture.set({ leaderZones: ['far'] });
  t.deepEqual([...new Set(fixture.leaders)], [n3]);
});

test('nothing moves while a node is suspected', async (t) => {
  const fixture = await Fixture.start(five());
  fixture.watch.see(n4, 'suspect');
  await fixture.run(8, skewed);
  t.deepEqual(fixture.moves, []);
});
