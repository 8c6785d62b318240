/**
 * Goal: lanes leave a broken nats-server or route, and only that, and Raft lanes meet where they may.
 * Method: `LanePlacer` on virtual time, with fake lanes and spares at the servers A, B and C.
 */
import test from '#ava';
import type { NodeId } from '../../../../../src/base/index.js';
import { LanePlacer } from '../../../../../src/node/cluster/index.js';
import type { Bus, Lane, MovableLane, Spare, Spares } from '../../../../../src/protocol/transport/index.js';
import type { ClusterMap } from '../../../../../src/protocol/wire/index.js';
import { aClusterMap, aMapNode } from '../../../../support/builders/maps.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

class FakeConnection {
  reads = 0;

  constructor(
    private readonly site: Site,
    readonly server: string,
    readonly destroy: () => void,
  ) {}

  async flush(): Promise<boolean> {
    this.site.clock.after(10, () => (this.site.frozen.includes(this.server) ? void this.flush() : this.reads++));
    return true;
  }
}

class FakeSpares implements Spares {
  all: Spare[] = [];
  unreachable = [];
  hasUntriedServer = false;
  onProbe: Spares['onProbe'] = () => {};
  chooseReplacement: Spares['chooseReplacement'] = () => undefined;
  configured = 'ABC';
  advertised = '';

  constructor(readonly site: Site) {}

  refill(): void {
    const { site } = this;
    for (const server of this.configured + this.advertised) {
      if (site.frozen.includes(server) || this.all.some((spare) => spare.server === server)) continue;
      const sendProbe = (text: string) => {
        for (const to of this.all) {
          const delayMs = site.delaysMs[server + to.server] ?? 1;
          if (delayMs < Infinity && !site.frozen.includes(server) && !site.frozen.includes(to.server))
            site.clock.after(delayMs, () => this.onProbe(to, text));
        }
      };
      const connection = new FakeConnection(site, server, () => {});
      const isConfigured = this.configured.includes(server);
      this.all.push({
        server,
        name: server.toLowerCase(),
        isConfigured,
        connection,
        sendProbe,
        request: () => () => {},
      });
    }
  }

  close(): void {}
}

class FakeLane implements MovableLane {
  connection: FakeConnection;
  /** The servers that the next attempt reaches. */
  reachable = (): string => 'ABC';
  readonly counts = { attempts: 0, losses: 0 };

  constructor(
    private readonly site: Site,
    private readonly spares: FakeSpares,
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
      const spare = this.spares.chooseReplacement(server) as Spare;
      this.spares.all = this.spares.all.filter((other) => other !== spare);
      this.connection = this.connect(spare.server);
    });
  }

  async moveTo(targets: Parameters<MovableLane['moveTo']>[0]): Promise<boolean> {
    this.counts.attempts++;
    const found = targets.find(({ server }) => this.reachable().includes(server) && !this.site.frozen.includes(server));
    if (found !== undefined) this.connection = this.connect(found.server);
    return found !== undefined;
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
  /** By the two ends of a path. */
  delaysMs: Record<string, number> = {};
  /** The informational messages of n1. */
  readonly log: string[] = [];
  readonly placers: LanePlacer[] = [];
  readonly nodes = [0, 1, 2].map((at) => {
    const spares = new FakeSpares(this);
    const laneAt = (servers: string) => new FakeLane(this, spares, servers.charAt(at));
    return { spares, client: laneAt('ABC'), snapshot: laneAt('ABC'), raft: laneAt('BCA'), leaf: laneAt('CAB') };
  });

  constructor(public map: ClusterMap) {}

  async start(durationMs = 1000): Promise<this> {
    const { bus, clock } = this;
    for (const [at, lanes] of this.nodes.entries()) {
      const placer = new LanePlacer({
        bus: bus as Bus,
        clock,
        lanes,
        logger: at === 0 ? { ...silentLogger, info: (_, message) => void this.log.push(message) } : silentLogger,
        nodeId: `n${at + 1}` as NodeId,
      });
      placer.joinCluster({ bus, map: () => this.map });
      placer.addLane('leaf', lanes.leaf);
      this.placers.push(placer);
    }
    await clock.advance(durationMs);
    return this;
  }

  async freeze(servers: string, durationMs: number): Promise<void> {
    this.frozen = servers;
    await this.clock.advance(durationMs);
  }

  async delay(delaysMs: Site['delaysMs'], durationMs: number): Promise<void> {
    this.delaysMs = delaysMs;
    await this.clock.advance(durationMs);
  }

  get allPlaces(): string {
    return (['client', 'snapshot', 'raft', 'leaf'] as const).map((lane) => this.places(lane)).join(' ');
  }

  get report() {
    return this.placers[0]?.status.nats;
  }

  places(lane: Lane | 'leaf'): string {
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
  });
}

test('lanes follow a new leading node without a disconnect', async (t) => {
  const site = await new Site(packed(3)).start();
  site.map = packed(3, 'n3');
  await site.clock.advance(100);
  t.deepEqual([site.places('raft'), site.counts('losses')], ['CCC', [0, 0, 0]]);
});

test('lanes disperse when the cluster outgrows the meeting', async (t) => {
  const site = await new Site(packed(5)).start(61_000);
  t.is(site.places('raft'), 'BBB');
  site.map = packed(6);
  await site.clock.advance(1000);
  t.is(site.places('raft'), 'BCA');
});

test('Raft lanes do not meet at an advertised server', async (t) => {
  const site = new Site(packed(3));
  for (const { raft, spares } of site.nodes) Object.assign(spares, { configured: raft.server, advertised: 'ABC' });
  await site.start(5000);
  t.deepEqual([site.places('raft'), site.counts('attempts')], ['BCA', [0, 0, 0]]);
});

test('a lane that cannot move soon tries only rarely', async (t) => {
  const site = new Site(packed(3));
  for (const { raft } of site.nodes) raft.reachable = () => '';
  await site.start(60_000);
  t.deepEqual(site.counts('attempts'), [0, 25, 25]);
});

for (const [fault, delaysMs] of [
  ['cut', { AB: Infinity, BA: Infinity }],
  ['cut one way', { BA: Infinity }],
  ['slow', { AB: 700, BA: 700 }],
] as const) {
  test(`all lanes leave both ends of a route that is ${fault}, and the status names it`, async (t) => {
    const site = await new Site(packed(3)).start();
    await site.delay(delaysMs, 2600);
    const brokenRoutes = Object.keys(delaysMs).map((ends) => ({
      from: ends[0]?.toLowerCase(),
      to: ends[1]?.toLowerCase(),
    }));
    t.deepEqual([site.allPlaces, site.report], ['CCC CCC CCC CCC', { server: 'c', brokenServers: [], brokenRoutes }]);
    await site.delay({}, 70_000);
    t.deepEqual([site.allPlaces, site.report?.brokenRoutes], ['CCC CCC CCC CCC', []]);
    t.deepEqual(site.log, ['a nats-server or route does not work', 'the nats-servers and routes work again']);
  });
}

test('the lanes of a large cluster return a minute after the route has stopped flapping', async (t) => {
  const site = await new Site(spread(6)).start();
  for (let flaps = 0; flaps < 3; flaps++) {
    await site.delay({ AB: Infinity }, 3000);
    await site.delay({}, 50_000);
    t.is(site.allPlaces, 'CCC CCC CCC CCC');
  }
  await site.clock.advance(20_000);
  t.is(site.allPlaces, 'ABC ABC BCA CCC');
  await site.delay({ AB: Infinity }, 3000);
  await site.delay({}, 100_000);
  t.is(site.places('client'), 'CCC', 'after a relapse they wait twice as long');
});

test('the client lane of the JetStream receiver escapes, but does not return', async (t) => {
  const site = await new Site(spread(6)).start();
  Object.assign(site.placers[0] as LanePlacer, { receivesOrderedWrites: () => true });
  await site.delay({ AB: Infinity }, 3000);
  await site.delay({}, 70_000);
  t.is(site.places('client'), 'CBC');
});

test('lanes return to a server that has been restarted', async (t) => {
  const site = await new Site(spread(6)).start();
  await site.freeze('A', 3000);
  for (const { spares, client } of site.nodes) {
    Object.assign(spares, { configured: 'aBC', all: spares.all.filter(({ server }) => server !== 'A') });
    client.reachable = () => 'aBC';
  }
  await site.clock.advance(70_000);
  t.is(site.places('client'), 'aBC');
});

test('a server that starts without a route attracts no lane from the only other one', async (t) => {
  const site = new Site(spread(6));
  for (const { spares } of site.nodes) spares.configured = 'B';
  await site.start(20_000);
  for (const { spares } of site.nodes) spares.configured = 'AB';
  await site.delay({ AB: Infinity, BA: Infinity }, 5000);
  t.is(site.nodes[1]?.client.server, 'B');
});

test('a lane that cannot connect to the best server takes its spare', async (t) => {
  const site = await new Site(spread(6)).start();
  for (const { client } of site.nodes) client.reachable = () => '';
  await site.delay({ AB: Infinity }, 3000);
  t.is(site.places('client'), 'CCC');
});

test('a node with a server of its own escapes to an advertised one, and returns', async (t) => {
  const site = new Site(packed(3));
  for (const { client, spares } of site.nodes) Object.assign(spares, { configured: client.server, advertised: 'ABC' });
  await site.start();
  await site.delay({ AB: Infinity }, 3000);
  t.is(site.places('client'), 'CCC');
  await site.delay({}, 70_000);
  t.is(site.places('client'), 'ABC');
});

test('lanes leave only the server that has lost all its routes', async (t) => {
  const site = await new Site(spread(6)).start();
  await site.delay({ AB: Infinity, AC: Infinity }, 3000);
  t.is(site.allPlaces, 'BBC BBC BCB CBB');
});

test('lanes stay at both healthy servers when the routes of the third return one after the other', async (t) => {
  for (const gapMs of [300, 1000, 2000]) {
    const site = await new Site(spread(6)).start();
    await site.delay({ AB: Infinity, BA: Infinity, AC: Infinity, CA: Infinity }, 3000);
    const places = site.allPlaces;
    await site.delay({ AC: Infinity, CA: Infinity }, gapMs);
    await site.delay({}, 10_000);
    t.is(site.allPlaces, places, `${gapMs} ms apart`);
  }
});

test('all nodes choose the same server if no route works', async (t) => {
  const site = new Site(spread(6));
  for (const [at, { spares }] of site.nodes.entries()) spares.configured = 'ABCAB'.slice(at, at + 3);
  await site.start();
  await site.delay({ AB: Infinity, AC: Infinity, BC: Infinity }, 3000);
  t.is(site.allPlaces, 'AAA AAA AAA AAA');
});

test('a slow server is left, and its routes are not blamed', async (t) => {
  const site = await new Site(spread(6)).start();
  await site.delay({ AA: 1400, AB: 700, BA: 700, AC: 700, CA: 700 }, 3000);
  t.false(site.allPlaces.includes('A'));
  t.like(site.report, { brokenServers: [{ server: 'a', state: 'slow' }] });
  t.deepEqual(site.report?.brokenRoutes, []);
});

for (const roundTripMs of [200, 300, 400, 480]) {
  test(`a server that is ${roundTripMs} ms later than the others is left within 3 s, and reported`, async (t) => {
    const site = await new Site(spread(6)).start();
    const delaysMs = Object.fromEntries(['AA', 'AB', 'BA', 'AC', 'CA'].map((path) => [path, roundTripMs]));
    await site.delay(delaysMs, 3000);
    t.false(site.allPlaces.includes('A'));
    t.deepEqual([site.report?.brokenServers, site.report?.brokenRoutes], [[{ server: 'a', state: 'slow' }], []]);
  });
}

test('a busy server, which is late in most rounds but not in all, keeps its lanes', async (t) => {
  const site = await new Site(spread(6)).start();
  for (let bursts = 0; bursts < 20; bursts++) {
    await site.delay({ AA: 250 }, 1000);
    await site.delay({}, 300);
  }
  t.is(site.allPlaces, 'ABC ABC BCA CAB');
});

test('distant servers keep their lanes although the nodes name no regions', async (t) => {
  const site = await new Site(spread(6)).start();
  await site.delay({ BB: 90, CC: 260, AB: 90, BA: 90, AC: 260, CA: 260, BC: 300, CB: 300 }, 20_000);
  t.deepEqual([site.allPlaces, site.report?.brokenServers], ['ABC ABC BCA CAB', []]);
});

test('an advertised server without any route is not reported, and gets no lane when another server is lost', async (t) => {
  const site = new Site(spread(6));
  site.delaysMs = { AB: Infinity, BA: Infinity, AC: Infinity, CA: Infinity };
  for (const lanes of site.nodes) {
    Object.assign(lanes.spares, { configured: 'BC', advertised: 'A' });
    for (const name of ['client', 'snapshot', 'raft', 'leaf'] as const) await lanes[name].moveTo([{ server: 'B' }]);
  }
  await site.start(5000);
  t.deepEqual(site.report?.brokenRoutes, []);
  for (const { spares } of site.nodes)
    Object.assign(spares, { configured: 'B', all: spares.all.filter(({ server }) => server !== 'C') });
  await site.clock.advance(20_000);
  t.is(site.allPlaces, 'BBB BBB BBB BBB');
});

test('two advertised servers do not vouch for each other', async (t) => {
  const site = new Site(spread(6));
  site.delaysMs = { AB: Infinity, BA: Infinity, AC: Infinity, CA: Infinity };
  for (const lanes of site.nodes) {
    Object.assign(lanes.spares, { configured: 'A', advertised: 'BC' });
    for (const name of ['client', 'snapshot', 'raft', 'leaf'] as const) await lanes[name].moveTo([{ server: 'A' }]);
  }
  await site.start(10_000);
  t.is(site.allPlaces, 'AAA AAA AAA AAA');
});

test('a server that is too slow to keep its spare is left', async (t) => {
  const site = await new Site(spread(6)).start();
  await site.delay({ AA: Infinity }, 1300);
  for (const { spares } of site.nodes) Object.assign(spares, { configured: 'BC', all: spares.all.slice(1) });
  await site.clock.advance(2000);
  t.false(site.allPlaces.includes('A'));
  await site.clock.advance(9000);
  t.deepEqual(site.report?.brokenServers, [{ server: 'a', state: 'slow' }], 'until two attempts have timed out');
});

test('distance, a short loss and a slow network of the node itself move no lane', async (t) => {
  const site = await new Site(inRegions('xyz')).start();
  await site.delay({ AB: 350, BA: 350, BB: 300 }, 10_000);
  await site.delay({ AB: Infinity }, 900);
  await site.delay({}, 2000);
  await site.delay(Object.fromEntries([...'ABC'].flatMap((a) => [...'ABC'].map((b) => [a + b, 800]))), 10_000);
  t.is(site.allPlaces, 'ABC ABC BCA CAB');
});

test('a lane whose ping waits behind a large message stays', async (t) => {
  const site = await new Site(packed(3)).start();
  for (const { client } of site.nodes) client.connection.flush = async () => true;
  await site.clock.advance(5000);
  t.is(site.places('client'), 'ABC');
});

test('lanes meet behind a load balancer that rarely picks the right server', async (t) => {
  const site = new Site(packed(3));
  for (const { raft } of site.nodes) raft.reachable = () => 'ACACACACB'.charAt(raft.counts.attempts % 9);
  await site.start(5000);
  t.is(site.places('raft'), 'BBB');
});

test('a frozen server loses the Raft lanes within 300 ms, and the client lanes within 1.3 s', async (t) => {
  for (let phaseMs = 0; phaseMs < 200; phaseMs += 25) {
    const site = await new Site(packed(3)).start(1000 + phaseMs);
    await site.freeze('B', 300);
    t.deepEqual([site.places('raft'), site.places('client')], ['AAA', 'ABC']);
    await site.clock.advance(1000);
    t.deepEqual([site.places('client'), site.placers[1]?.mayHaveStaleSubscriptions], ['ACC', true]);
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

test('the Raft lanes stay away twice as long each time that a server stalls again soon after their return', async (t) => {
  const site = await new Site(packed(3)).start();
  const secondsAwayAfterStall = async (): Promise<number> => {
    await site.freeze('B', 400);
    let seconds = 0;
    for (; site.places('raft') !== 'BBB' && seconds < 100; seconds++) await site.freeze('', 1000);
    return seconds;
  };
  const secondsAway: number[] = [];
  for (const calmMs of [0, 0, 0, 61_000]) {
    await site.clock.advance(calmMs);
    secondsAway.push(await secondsAwayAfterStall());
  }
  t.deepEqual(secondsAway, [5, 10, 20, 5]);
});

test('that wait grows although other servers stall in between, and does not prevent an escape to the server', async (t) => {
  const site = await new Site(packed(3)).start();
  for (const awayMs of [6000, 11_000]) {
    await site.freeze('B', 400);
    await site.freeze(site.places('raft').charAt(0), 400);
    await site.freeze('', awayMs);
    t.is(site.places('raft'), 'BBB');
  }
  await site.freeze('B', 400);
  await site.freeze('', 11_000);
  t.false(site.places('raft').includes('B'));
  await site.delay({ AC: Infinity, CA: Infinity }, 5000);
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
  t.deepEqual([site.nodes.flatMap(({ spares }) => spares.all), site.bus.published, site.report], [[], [], undefined]);
});

test('a single nats-server gets no further connection while the lanes reconnect to it', async (t) => {
  const site = new Site(packed(3));
  Object.assign(site.bus, { hasSingleServer: true });
  await site.start();
  Object.assign(site.bus, { hasSingleServer: false });
  for (const { client } of site.nodes) Object.assign(client.connection, { server: undefined });
  await site.clock.advance(3000);
  t.deepEqual(
    site.nodes.flatMap(({ spares }) => spares.all),
    [],
  );
});
