/**
 * Goal: the manager knows the load of shards and nodes, and idle nodes cost it nothing. Method: a meter, a reporter and
 * the manager's side are connected through the JSON of the request, on a manual clock.
 */
import test from '#ava';
import { shardId } from '../../../../src/base/index.js';
import { LoadReporter } from '../../../../src/node/cluster/load-reporter.js';
import { ShardLoads } from '../../../../src/node/cluster/shard-loads.js';
import { WorkMeter } from '../../../../src/node/multiraft/operations/metrics/work-meter.js';
import type { ClusterMap, LoadReport } from '../../../../src/protocol/wire/index.js';
import { parseManagerRequest } from '../../../../src/protocol/wire/index.js';
import { aMap, n1, n2, n3, spreadShards } from './fake-system.js';

const [first, second] = [shardId(1), shardId(2)];

class Fixture {
  nowMs = 0;
  processorMs = 0;
  sent = 0;
  measured = 0;
  maxPayloadBytes = 1_000_000;
  map: ClusterMap;
  readonly meter = new WorkMeter(1);
  readonly loads: ShardLoads;
  private readonly reporter: LoadReporter;

  constructor(shards = 4) {
    this.map = aMap(shards, [n1, n2, n3]);
    const clock = { nowMs: () => this.nowMs };
    this.loads = new ShardLoads(clock, () => this.map);
    this.reporter = new LoadReporter({
      clock,
      map: () => this.map,
      takeWorkload: () => this.meter.take(),
      takeLagMs: () => 0,
      processStats: () => this,
      ledShards: () => new Set(this.map.shards.map(({ id }) => id)),
      bytesOf: async ({ id }) => {
        this.measured++;
        return 1000 * id;
      },
      send: (report) => this.send(report),
    });
  }

  private send(report: LoadReport): boolean {
    const payload = Buffer.from(JSON.stringify({ op: 'load', node: n1, ...report }));
    if (payload.length > this.maxPayloadBytes) return false;
    this.sent++;
    this.loads.recordReport(n1, parseManagerRequest(payload).request as LoadReport);
    return true;
  }

  async run(seconds: number, eachSecond: () => void = () => {}): Promise<void> {
    for (let done = 0; done < seconds; done++) {
      eachSecond();
      this.nowMs += 1000;
      if (this.nowMs % 2000 === 0) this.reporter.reportIfDue();
      await new Promise(setImmediate);
    }
  }

  /** 1,000 writes of different keys in the first shard; 500 reads in the second, 300 of them of one key; 100 as a follower. */
  readonly work = (): void => {
    for (let at = 0; at < 1000; at++) this.meter.recordLeaderOperation(first, this.nowMs + at, false);
    for (let at = 0; at < 500; at++) this.meter.recordLeaderOperation(second, at % 5 < 2 ? 100 + at : 7, true);
    for (let at = 0; at < 100; at++) this.meter.recordAnyReplicaOperation();
    this.processorMs += 400;
  };
}

test('rates, the share of the hottest key, sizes and processor time are known after a window', async (t) => {
  const fixture = new Fixture();
  const { loads } = fixture;
  await fixture.run(20, fixture.work);
  t.deepEqual([loads.loadOf(first), loads.view.isComplete], [undefined, false]);
  await fixture.run(7, fixture.work);
  t.deepEqual(loads.view.shards.slice(0, 2), [
    { shardId: first, operationsPerSecond: 1000, writesPerSecond: 1000, hottestShare: 0, bytes: 1000 },
    { shardId: second, operationsPerSecond: 500, writesPerSecond: 0, hottestShare: 0.6, bytes: 2000 },
  ]);
  t.deepEqual(loads.loadOf(second), loads.view.shards[1]);
  t.deepEqual(loads.view.nodes[0], { node: n1, operationsPerSecond: 1600, processorShare: 0.4 });
  t.deepEqual(loads.view.nodes[1], { node: n2, operationsPerSecond: 0, processorShare: 0 });
});

test('an idle node sends one report a minute, and its load drops to zero', async (t) => {
  const fixture = new Fixture();
  await fixture.run(40, fixture.work);
  const { sent, measured } = fixture;
  await fixture.run(16);
  t.is(fixture.loads.loadOf(first)?.operationsPerSecond, 500);
  await fixture.run(200);
  t.is(fixture.sent, sent + 4, 'the sizes of its last busy period, then three more');
  t.is(fixture.measured, measured + 3 * 4, 'it measures its four shards once a minute');
  t.like(fixture.loads.loadOf(first), { operationsPerSecond: 0, bytes: 1000 });
});

test('an idle node reports shard sizes once a minute, and after a change of the map', async (t) => {
  const fixture = new Fixture();
  await fixture.run(180);
  t.is(fixture.sent, 3);
  await fixture.run(12);
  fixture.map = { ...fixture.map, epoch: fixture.map.epoch + 1 };
  await fixture.run(12);
  t.is(fixture.sent, 5);
  t.is(fixture.loads.loadOf(second)?.bytes, 2000);
});

test('a report too large for a message comes in parts, and nothing counts twice', async (t) => {
  const fixture = new Fixture(512);
  fixture.maxPayloadBytes = 16_384;
  await fixture.run(40, () => {
    for (const { id } of fixture.map.shards) fixture.meter.recordLeaderOperation(id, 1, true);
  });
  t.true(fixture.sent > 20);
  t.is(fixture.loads.view.nodes[0]?.operationsPerSecond, 512);
  t.true(fixture.map.shards.every(({ id }) => fixture.loads.loadOf(id)?.operationsPerSecond === 1));
  t.true(fixture.map.shards.every(({ id }) => fixture.loads.loadOf(id)?.bytes === 1000 * id));
});

test('a shard with a new arc is not reported until the load of the old one has left the window', async (t) => {
  const fixture = new Fixture();
  await fixture.run(40, fixture.work);
  fixture.map = { ...fixture.map, shards: spreadShards(8, [n1, n2, n3]) };
  t.is(fixture.loads.loadOf(first), undefined);
  await fixture.run(25);
  t.is(fixture.loads.loadOf(first), undefined);
  await fixture.run(1);
  t.like(fixture.loads.loadOf(first), { operationsPerSecond: 0, bytes: null });
});
