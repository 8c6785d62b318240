/**
 * Goal: a node finds every server, and a lane moves with its subscriptions, or fails over to a spare without a login.
 * Method: two real nats-servers that advertise each other.
 */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import test, { type ExecutionContext } from '#ava';
import { emptyBytes, type NodeId } from '../../src/base/index.js';
import { LanePlacer } from '../../src/node/cluster/index.js';
import type { Connection } from '../../src/protocol/transport/connections/connection.js';
import { type Bus, connectWire, lanes, type MovableLanes, movableLanesOf } from '../../src/protocol/transport/index.js';
import { LaneSubscriptions } from '../../src/protocol/transport/lanes/lane-subscriptions.js';
import type { NatsLane } from '../../src/protocol/transport/lanes/nats-lane.js';
import { aClusterMap } from '../support/builders/maps.js';
import { freePort } from '../support/free-port.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { SiteLink } from '../support/nats/site-link.js';
import { silentLogger } from '../support/silent-logger.js';
import { until } from '../support/until.js';
import { VirtualClock } from '../support/virtual-clock.js';

async function connect(t: ExecutionContext, ...servers: string[]) {
  const bus = await connectWire({ servers, name: 'test' }, lanes);
  t.teardown(() => bus.close());
  let received = 0;
  const subject = bus.newInbox();
  bus.subscribe('raft', subject, () => received++);
  const untilReachedBy = (sender: Bus) => {
    received = 0;
    return until('a message arrives', () => {
      sender.publish('raft', subject, emptyBytes);
      return received > 0;
    });
  };
  const movable = movableLanesOf(bus) as MovableLanes;
  t.teardown(() => movable.spares.close());
  const refillUntil = (what: string, holds: () => boolean) =>
    until(what, () => {
      movable.spares.refill([]);
      return holds();
    });
  const spareAt = (id: string) => movable.spares.all.find(({ server }) => server === id);
  return { bus, untilReachedBy, refillUntil, spareAt, ...movable };
}

/** A server in lame duck mode closes no connection while a test runs. */
const patientLameDuck = 'lame_duck_grace_period: "10m", lame_duck_duration: "20m"';

/** `node` is at server `a`, through a load balancer that leads further connections to `b`. */
async function setUp(t: ExecutionContext) {
  const start = async (settings: string) => {
    const server = await startNatsServer(`cluster { name: test, ${settings} }\n${patientLameDuck}`);
    t.teardown(() => server.stop());
    const client = await connect(t, server.url);
    return { ...client, server, id: client.raft.server as string };
  };
  const route = `127.0.0.1:${await freePort()}`;
  const a = await start(`listen: "${route}"`);
  const b = await start(`listen: "127.0.0.1:-1", routes: ["nats://${route}"]`);
  await a.untilReachedBy(b.bus);
  const balancer = await SiteLink.open();
  t.teardown(() => balancer.close());
  balancer.forwardTo(a.server.url);
  const node = await connect(t, balancer.url);
  balancer.forwardTo(b.server.url);
  return { a, b, node, balancer };
}

test('all lanes start at the given position in the list, or at another server if that one is down', async (t) => {
  const { a, b } = await setUp(t);
  const serversFrom = async (position: number) => {
    const bus = await connectWire({ servers: [a.server.url, b.server.url], name: 'test' }, lanes, undefined, position);
    t.teardown(() => bus.close());
    return lanes.map((lane) => movableLanesOf(bus)?.[lane].server);
  };
  for (const [position, { id }] of [a, b, a, b].entries()) t.deepEqual(await serversFrom(position), [id, id, id]);
  await b.server.stop();
  t.deepEqual(await serversFrom(1), [a.id, a.id, a.id]);
});

test('a Raft lane moves without a disconnect, a client lane with one, and never to an untested advertised address', async (t) => {
  const { a, b, node } = await setUp(t);
  const targets = [{ server: b.id }];
  const changes: string[] = [];
  node.bus.onConnectionChange((lane, isConnected) => changes.push(`${lane} ${isConnected}`));
  t.deepEqual([await node.raft.moveTo(targets), await node.client.moveTo(targets)], [true, true]);
  await node.untilReachedBy(a.bus);
  t.deepEqual(
    [lanes.map((lane) => node[lane].server), changes],
    [
      [b.id, a.id, b.id],
      ['client false', 'client true'],
    ],
  );
  t.false(await a.raft.moveTo(targets));
});

test('a request that reaches both connections of a moving client lane is handled once', async (t) => {
  const { a, b, node } = await setUp(t);
  const received: string[] = [];
  node.bus.subscribe('client', 'requests', ({ payload }) => received.push(`${payload}`));
  const former = node.client.connection as Connection;
  const closeFormer = former.close.bind(former);
  former.close = async () => {};
  t.true(await node.client.moveTo([{ server: b.id }]));
  await node.bus.flush('client');
  let announcements = 0;
  // A route passes subscriptions on in order, so `a` has the lane's new one when this one gets a message.
  b.bus.subscribe('client', 'ready', () => announcements++);
  await until('both servers have the subscription', () => {
    a.bus.publish('client', 'ready', emptyBytes);
    return announcements > 0;
  });
  for (const text of ['x', 'y', 'y']) a.bus.publish('client', 'requests', Buffer.from(text), { replyTo: 'inbox' });
  await a.bus.flush('client');
  await closeFormer();
  a.bus.publish('client', 'requests', Buffer.from('last'), { replyTo: 'inbox' });
  await until('the last request arrives', () => received.includes('last'));
  t.deepEqual(received, ['x', 'y', 'y', 'last']);
});

test('a request that is sent again after a second move is not taken for a copy', async (t) => {
  const { a, b, node, balancer } = await setUp(t);
  let received = 0;
  node.bus.subscribe('client', 'polls', () => received++);
  for (const { id, server } of [b, a]) {
    const { closed } = node.client.connection as Connection;
    balancer.forwardTo(server.url);
    t.true(await node.client.moveTo([{ server: id }]));
    await closed;
    node.bus.publish('client', 'polls', emptyBytes, { replyTo: 'inbox' });
    await node.bus.flush('client');
    // The route may still carry the request to the server that the lane has left.
    await a.untilReachedBy(b.bus);
  }
  t.is(received, 2);
});

test('a request is handled once if the lane moves again before its copies arrive', (t) => {
  // A digit is a delivery on that connection, and `>` is a move.
  for (const events of ['>0>1', '>1>0', '>0>21', '>>102', '>>021', '>>210']) {
    const deliveries: ((message: object) => void)[] = [];
    const open = () =>
      ({
        closed: new Promise(() => {}),
        subscribe: (_subject: string, _queue: string, deliver: never) => deliveries.push(deliver),
      }) as never;
    let [connection, handled] = [open(), 0];
    const subscriptions = new LaneSubscriptions(
      () => connection,
      new AbortController().signal,
      () => t.fail('denied'),
    );
    subscriptions.subscribe('requests', undefined, () => handled++);
    for (const event of events) {
      if (event === '>') {
        void subscriptions.dropCopiesSharedWith(connection);
        connection = open();
        subscriptions.resubscribeOn(connection);
      } else deliveries[Number(event)]?.({ subject: 'requests', replyTo: 'inbox', payload: emptyBytes });
    }
    t.is(handled, 1, events);
  }
});

test('a spare takes over when the server dies, and the dead server is reported', async (t) => {
  const { a, b } = await setUp(t);
  await a.refillUntil('both servers have a spare', () => a.spares.all.length === 2);
  const spare = a.spareAt(b.id);
  a.spares.chooseReplacement = () => spare;
  await a.server.stop();
  await until('the lanes have switched', () => a.raft.server === b.id && a.client.server === b.id);
  t.is([a.raft, a.client].filter(({ connection }) => connection === spare?.connection).length, 1);
  await a.untilReachedBy(b.bus);
  await a.refillUntil('the server is reported', () => a.spares.unreachable.length > 0);
  t.deepEqual(a.spares.unreachable, [a.server.url]);
});

test('the servers behind a load balancer get one spare each, which receives the probes of all', async (t) => {
  const { a, b, node, balancer } = await setUp(t);
  await node.refillUntil('b is found', () => node.spareAt(b.id)?.isConfigured === true);
  balancer.forwardTo(a.server.url);
  await node.refillUntil('a is found', () => node.spareAt(a.id)?.isConfigured === true);
  const paths = new Set<string>();
  node.spares.onProbe = ({ server }, text) => paths.add(`${text} ${server}`);
  await until('all paths work', () => {
    for (const spare of node.spares.all) spare.sendProbe(spare.server);
    return paths.size === 4;
  });
  t.deepEqual(node.spares.unreachable, []);
  t.deepEqual(
    node.spares.all.map(({ name }) => name),
    [balancer.url, `${balancer.url} (id ${a.id.slice(0, 8)})`],
  );
});

test('a spare whose probes are denied is closed, and its server is not blamed', async (t) => {
  const server = await startNatsServer(
    'authorization { users: [{ user: u, password: p, permissions: { publish: "a" } }] }',
  );
  t.teardown(() => server.stop());
  const { spares, refillUntil } = await connect(t, server.url.replace('//', '//u:p@'));
  await refillUntil('there is a spare', () => spares.all.length === 1);
  spares.all[0]?.sendProbe('1');
  await until('it is closed', () => spares.all.length === 0);
  t.deepEqual(spares.unreachable, []);
});

test('a server that is in use is sought behind the configured addresses, although it is advertised', async (t) => {
  const { a, b, balancer } = await setUp(t);
  const node = await connect(t, balancer.url, b.server.url);
  await node.refillUntil('both are found', () => node.spares.all.length === 2);
  balancer.forwardTo(a.server.url);
  await until('a is found behind the balancer', () => {
    node.spares.refill([a.id]);
    return node.spareAt(a.id)?.isConfigured === true;
  });
  t.is(node.spares.all.length, 2);
});

test('a lane reaches the server of a spare although its own server does not advertise it', async (t) => {
  const { b } = await setUp(t);
  const isolated = await startNatsServer();
  t.teardown(() => isolated.stop());
  const { snapshot } = await connect(t, isolated.url);
  await b.refillUntil('there are spares', () => b.spares.all.length === 2);
  t.true(await snapshot.moveTo(b.spares.all));
});

test('a search among many addresses causes no process warning', async (t) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const { raft } = await connect(t, ...Array.from({ length: 11 }, () => server.url));
  const warnings: string[] = [];
  const onWarning = ({ name }: Error) => warnings.push(name);
  process.on('warning', onWarning);
  await raft.moveTo([]);
  process.off('warning', onWarning);
  t.deepEqual(warnings, []);
});

test('a spare whose server is shutting down is given up before the server closes it', async (t) => {
  // `a` has one address of `b`. A second connection could still be logging in, and nats-server would never tell that one.
  const { a, b } = await setUp(t);
  await a.refillUntil('there is a spare', () => a.spareAt(b.id) !== undefined);
  b.server.enterLameDuckMode();
  await until('there is no spare', () => a.spareAt(b.id) === undefined);
  t.false(await a.raft.moveTo([{ server: b.id }]));
});

test('a lane joins the announced server, and leaves it when it freezes', async (t) => {
  const { a, b, node, balancer } = await setUp(t);
  const clock = new VirtualClock();
  const ids = ['n1', 'n2'] as NodeId[];
  for (const [at, own] of [b, node].entries()) {
    const map = () => aClusterMap(ids, []);
    new LanePlacer({ bus: own.bus, lanes: own, clock, logger: silentLogger, nodeId: ids[at] as NodeId }).joinCluster({
      bus: own.bus,
      map,
    });
  }
  const tickUntil = (what: string, holds: () => boolean) => until(what, () => clock.advance(50).then(holds));
  await tickUntil('the lanes have met', () => node.raft.server === b.id);
  balancer.forwardTo(a.server.url);
  await tickUntil('there is a spare', () => node.spareAt(a.id) !== undefined);
  process.kill(b.server.pid, 'SIGSTOP');
  try {
    // These ticks take far less real time than the lane's own pings need.
    for (let ticks = 0; ticks < 200 && node.raft.server === b.id; ticks++) {
      await clock.advance(50);
      await node.spareAt(a.id)?.connection.flush();
    }
    t.is(node.raft.server, a.id);
    await node.untilReachedBy(a.bus);
  } finally {
    process.kill(b.server.pid, 'SIGCONT');
  }
});

test('a lane dials the next server while the first has not greeted yet', async (t) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const sockets: Socket[] = [];
  const frozenPort = await freePort();
  const frozen = createServer((socket) => sockets.push(socket.resume())).listen(frozenPort, '127.0.0.1');
  t.teardown(() => void frozen.close());
  await once(frozen, 'listening');
  const servers = [`nats://127.0.0.1:${frozenPort}`, server.url];
  const bus = await connectWire({ servers, name: 'test', connectTimeoutMs: 60_000 }, ['client'], undefined, 0);
  t.deepEqual(
    sockets.map(({ readableEnded }) => readableEnded),
    [false],
  );
  await bus.close();
  await until('the first attempt has ended', () => sockets.every(({ closed }) => closed));
});

test('an advertised address that leads to a server of another NATS cluster gets no spare and no lane', async (t) => {
  const stranger = await startNatsServer();
  t.teardown(() => stranger.stop());
  const route = `127.0.0.1:${await freePort()}`;
  const own = await startNatsServer(`cluster { name: test, listen: "${route}" }`);
  const peer = await startNatsServer(`client_advertise: "127.0.0.1:${stranger.port}"
    cluster { name: test, listen: "127.0.0.1:-1", routes: ["nats://${route}"] }`);
  t.teardown(async () => void (await Promise.all([own.stop(), peer.stop()])));
  const { client } = await connect(t, own.url);
  const lane = client as NatsLane;
  const address = await until('it is advertised', () => lane.pool.all.find(({ port }) => port === stranger.port));
  t.like(await lane.dial(address), { messageTemplate: 'a different NATS server than expected responds at PLACES' });
});
