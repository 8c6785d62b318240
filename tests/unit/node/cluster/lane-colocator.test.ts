/**
 * Goal: Raft lanes meet where they may, and leave a frozen nats-server long before an election.
 * Method: `LaneColocator` on virtual time, with fake lanes at the servers A, B and C.
 */
import test from '#ava';
import type { NodeId } from '../../../../src/base/index.js';
import { LaneColocator } from '../../../../src/node/cluster/index.js';
import type { Lane, MovableLane } from '../../../../src/protocol/transport/index.js';
import type { ClusterMap } from '../../../../src/protocol/wire/index.js';
import { aClusterMap, aMapNode } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../support/silent-logger.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

class FakeConnection {
  reads = 0;

  constructor(
    private readonly site: Site,
    readonly server: string,
    readonly destroy: () => void,
  ) {}

  async flush(): Promise<void> {
    this.site.clock.after(10, () => (this.site.frozen.includes(this.server) ? void this.flush() : this.reads++));
  }
}

class FakeLane implements MovableLane {
  connection: FakeConnection;
  spareConnection: FakeConnection | undefined;
  /** The servers that the next attempt reaches. */
  configured = (): string => 'ABC';
  readonly counts = { attempts: 0, losses: 0, draws: 0 };

  constructor(
    private readonly site: Site,
    server: string,
  ) {
    this.connection = this.connect(server);
  }

  get server(): string {
    return this.connection.server;
  }

  private connect(server: string): FakeConnection {
    return new FakeConnection(this.site, server, () => {
      this.counts.losses++;
      this.connection = this.spareConnection ?? (this.find((other) => other !== server) as FakeConnection);
      this.closeSpare();
    });
  }

  private find(accepts: (server: string) => boolean): FakeConnection | undefined {
    this.counts.attempts++;
    const found = [...this.configured()].find((server) => accepts(server) && !this.site.frozen.includes(server));
    return found === undefined ? undefined : this.connect(found);
  }

  async openSpare(): Promise<void> {
    this.spareConnection = this.find((server) => server !== this.server);
  }

  closeSpare(): void {
    this.spareConnection = undefined;
  }

  async moveTo(target: string): Promise<boolean> {
    this.connection = this.find((server) => server === target) ?? this.connection;
    if (this.spareConnection?.server === this.server) this.closeSpare();
    return this.server === target;
  }

  async moveToRandomServer(): Promise<void> {
    this.counts.draws++;
  }
}

const idsOf = (count: number): NodeId[] => Array.from({ length: count }, (_, at) => `n${at + 1}` as NodeId);
const spread = (count: number): ClusterMap => aClusterMap(idsOf(count), []);
const packed = (count: number, node = 'n2'): ClusterMap => ({
  ...spread(count),
  leadership: { mode: 'packed', node: node as NodeId },
});
const inRegions = (regions: string): ClusterMap => ({
  ...packed(3),
  nodes: idsOf(3).map((id, at) => aMapNode(id, { region: regions.charAt(at) })),
});

/** Runs n1, n2 and n3. Their client and snapshot lanes begin at A, B and C, and their Raft lanes at B, C and A. */
class Site {
  readonly clock = new VirtualClock();
  readonly bus = new LocalBus(this.clock);
  frozen = '';
  readonly nodes = [0, 1, 2].map((at) => ({
    client: new FakeLane(this, 'ABC'.charAt(at)),
    snapshot: new FakeLane(this, 'ABC'.charAt(at)),
    raft: new FakeLane(this, 'BCA'.charAt(at)),
  }));

  constructor(public map: ClusterMap) {}

  async start(durationMs = 1000): Promise<this> {
    const { bus, clock } = this;
    for (const [at, lanes] of this.nodes.entries()) {
      new LaneColocator({
        bus,
        clock,
        lanes,
        logger: silentLogger,
        nodeId: `n${at + 1}` as NodeId,
        map: () => this.map,
      });
    }
    await clock.advance(durationMs);
    return this;
  }

  async freeze(servers: string, durationMs: number): Promise<void> {
    this.frozen = servers;
    await this.clock.advance(durationMs);
  }

  places(lane: Lane): string {
    return this.nodes.map((lanes) => lanes[lane].server).join('');
  }

  counts(name: keyof FakeLane['counts']): number[] {
    return this.nodes.map(({ raft }) => raft.counts[name]);
  }
}

for (const [cluster, map, places] of [
  ['5 nodes with packed leaders', packed(5), 'BBB'],
  ['6 nodes with packed leaders', packed(6), 'BCA'],
  ['3 nodes with spread leaders', spread(3), 'AAA'],
  ['4 nodes with spread leaders', spread(4), 'BCA'],
  ['one region', inRegions('xxx'), 'BBB'],
  ['two regions', inRegions('xxy'), 'BCA'],
] as const) {
  test(`${cluster}: Raft lanes end at ${places}, and client lanes stay`, async (t) => {
    const site = await new Site(map).start();
    t.deepEqual([site.places('raft'), site.places('client')], [places, 'ABC']);
    for (const { raft } of site.nodes) t.is(raft.spareConnection !== undefined, places !== 'BCA');
  });
}

test('lanes follow a new leading node without a disconnect', async (t) => {
  const site = await new Site(packed(3)).start();
  site.map = packed(3, 'n3');
  await site.clock.advance(100);
  t.deepEqual([site.places('raft'), site.counts('losses')], ['CCC', [0, 0, 0]]);
});

test('only the client lane at which the lanes meet has a spare', async (t) => {
  const site = await new Site(packed(3)).start();
  const spares = () => site.nodes.map(({ client }) => client.spareConnection?.server ?? '-').join('');
  t.is(spares(), '-A-');
  site.map = packed(3, 'n1');
  await site.clock.advance(100);
  t.is(spares(), 'B--');
  site.map = packed(6, 'n1');
  await site.clock.advance(100);
  t.is(spares(), '---');
});

test('lanes disperse once when the cluster outgrows the meeting', async (t) => {
  const site = await new Site(packed(5)).start();
  site.map = packed(6);
  await site.clock.advance(5000);
  t.deepEqual(site.counts('draws'), [1, 1, 1]);
  t.true(site.nodes.every(({ raft }) => raft.spareConnection === undefined));
});

test('a node with one configured server stays there, and soon tries only rarely', async (t) => {
  const site = new Site(packed(3));
  for (const { raft } of site.nodes) raft.configured = () => raft.server;
  await site.start(60_000);
  t.deepEqual([site.places('raft'), site.counts('attempts')], ['BCA', [25, 25, 25]]);
});

test('lanes meet behind a load balancer that rarely picks the right server', async (t) => {
  const site = new Site(packed(3));
  for (const { raft } of site.nodes) raft.configured = () => 'ACACACACB'.charAt(raft.counts.attempts % 9);
  await site.start(5000);
  t.is(site.places('raft'), 'BBB');
});

test('a frozen server loses the Raft lanes within 300 ms, and keeps the lanes whose requests wait in it', async (t) => {
  for (let phaseMs = 0; phaseMs < 200; phaseMs += 25) {
    const site = await new Site(packed(3)).start(1000 + phaseMs);
    await site.freeze('B', 300);
    t.deepEqual([site.places('raft'), site.places('client')], ['AAA', 'ABC']);
    await site.clock.advance(1700);
    t.deepEqual([site.places('client'), site.places('snapshot')], ['ABC', 'ABC']);
  }
});

test('a server that stalls briefly keeps its client lane, and gets the Raft lanes back after a while', async (t) => {
  const site = await new Site(packed(3)).start();
  await site.freeze('B', 400);
  await site.freeze('', 4000);
  t.deepEqual([site.places('raft'), site.places('client')], ['AAA', 'ABC']);
  await site.clock.advance(2000);
  t.is(site.places('raft'), 'BBB');
});

test('no connection is ended if all servers are silent, or the process itself pauses', async (t) => {
  const site = await new Site(packed(3)).start();
  await site.freeze('ABC', 1500);
  await site.freeze('B', 20);
  for (let pauses = 0; pauses < 10; pauses++) {
    await site.freeze('', 50);
    site.clock.skip(3000);
  }
  t.deepEqual(site.counts('losses'), [0, 0, 0]);
});

test('a single nats-server gets no further connection and no announcement', async (t) => {
  const site = new Site(packed(3));
  Object.assign(site.bus, { hasSingleServer: true });
  await site.start();
  t.deepEqual([site.counts('attempts'), site.bus.published], [[0, 0, 0], []]);
});
