/**
 * Goal: a lane moves only to configured servers, keeps its subscriptions, and fails over to its spare without a login.
 * Method: two real nats-servers that advertise each other.
 */
import test, { type ExecutionContext } from '#ava';
import { emptyBytes, type NodeId } from '../../src/base/index.js';
import { LaneColocator } from '../../src/node/cluster/index.js';
import { type Bus, connectWire, lanes, type MovableLanes, movableLanesOf } from '../../src/protocol/transport/index.js';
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
  return { bus, untilReachedBy, ...(movableLanesOf(bus) as MovableLanes) };
}

/** `node` is at server `a`, through a load balancer that leads further connections to `b`. */
async function setUp(t: ExecutionContext) {
  const start = async (settings: string) => {
    const server = await startNatsServer(`cluster { name: test, ${settings} }`);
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

test('a lane moves to a configured server without a disconnect, and never to a discovered one', async (t) => {
  const { a, b, node } = await setUp(t);
  await a.raft.openSpare();
  t.deepEqual([await a.raft.moveTo(b.id), a.raft.spareConnection], [false, undefined]);
  const changes: boolean[] = [];
  node.bus.onConnectionChange((_, isConnected) => changes.push(isConnected));
  await node.raft.openSpare();
  t.true(await node.raft.moveTo(b.id));
  t.is(node.raft.spareConnection, undefined, 'a spare at the same server is none');
  await node.snapshot.moveToRandomServer();
  await node.untilReachedBy(a.bus);
  t.deepEqual([lanes.map((lane) => node.bus.serverOf?.(lane)), changes], [[b.id, b.id, a.id], []]);
});

test('the spare takes over when the server dies', async (t) => {
  const { a, b, node } = await setUp(t);
  await node.raft.openSpare();
  const { spareConnection } = node.raft;
  await a.server.stop();
  await until('the lane has switched', () => node.raft.server === b.id);
  t.true(node.raft.connection === spareConnection);
  await node.untilReachedBy(b.bus);
});

test('a search among many addresses causes no process warning', async (t) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const { raft } = await connect(t, ...Array.from({ length: 11 }, () => server.url));
  const warnings: string[] = [];
  const onWarning = ({ name }: Error) => warnings.push(name);
  process.on('warning', onWarning);
  await raft.openSpare();
  process.off('warning', onWarning);
  t.deepEqual(warnings, []);
});

test('a spare whose server is shutting down is given up', async (t) => {
  const { b, node } = await setUp(t);
  await node.raft.openSpare();
  const { spareConnection } = node.raft;
  b.server.enterLameDuckMode();
  await until('there is no spare', () => node.raft.spareConnection === undefined);
  t.true(await spareConnection?.flush(), 'before the server has closed it');
});

test('a lane joins the announced server, and leaves it when it freezes', async (t) => {
  const { a, b, node, balancer } = await setUp(t);
  const clock = new VirtualClock();
  const ids = ['n1', 'n2'] as NodeId[];
  for (const [at, own] of [b, node].entries()) {
    const map = () => aClusterMap(ids, []);
    new LaneColocator({ bus: own.bus, lanes: own, clock, logger: silentLogger, nodeId: ids[at] as NodeId, map });
  }
  const tickUntil = (what: string, holds: () => boolean) => until(what, () => clock.advance(50).then(holds));
  await tickUntil('the lanes have met', () => node.raft.server === b.id);
  balancer.forwardTo(a.server.url);
  await tickUntil('there is a spare', () => node.raft.spareConnection !== undefined);
  process.kill(b.server.pid, 'SIGSTOP');
  try {
    // These ticks take far less real time than the lane's own pings need.
    for (let ticks = 0; ticks < 200 && node.raft.server === b.id; ticks++) {
      await clock.advance(50);
      await node.raft.spareConnection?.flush();
    }
    t.is(node.raft.server, a.id);
    await node.untilReachedBy(a.bus);
  } finally {
    process.kill(b.server.pid, 'SIGCONT');
  }
});
