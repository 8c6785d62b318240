/**
 * Goal: a client that was given several nats-servers is served within five seconds if any of them can serve it, and
 * otherwise stays where it is.
 * Method: three nodes on three shared servers, on the virtual clock. The clients begin at the server that fails.
 */
import test from '#ava';
import type { ShardId } from '../../../../src/base/index.js';
import { connectRequests, findCluster, WatchClient } from '../../../../src/client/api/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import type { ServerFaultKind } from '../../world/faults/faults.js';
import { breakPath } from '../../world/servers/server-faults.js';
import type { SharedEndpoint, SharedNetwork } from '../../world/servers/shared-network.js';
import type { SimServer } from '../../world/servers/sim-server.js';
import type { SimNode } from '../../world/sim-node.js';
import { SimProcess } from '../../world/sim-process.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const timeoutMs = 5000;
const logins = ['application', 'direct'] as const;

const optionsFor = (isPinned: boolean) =>
  ({
    servers: { isPinned, knowsRemoteStandbys: true },
    seeds: [1],
    shards: 3,
    management: { leaders: 'packed', downAfterMs: 600_000 },
  }) as const;

async function start(s: ClusterScenario) {
  await s.start();
  for (const { services } of s.cluster.founders) await s.wait(Promise.resolve(services?.start({})));
  await s.runFor(2000);
  const network = s.network as SharedNetwork;
  const leader = s.cluster.leaderOf(s.cluster.map.shards[0]?.id as ShardId) as SimNode;
  const server = (leader.endpoint as SharedEndpoint).lane('client').connection?.server as SimServer;
  let clientCount = 0;
  const newBus = (hasList = true): SharedEndpoint => {
    const process = new SimProcess(`user${clientCount++}`, s.world, { rate: 1, wallOffsetMs: 0 });
    return hasList ? network.connectWithList(process.name, process, server) : network.connect('user', process, server);
  };
  const connect = async (login: (typeof logins)[number], bus = newBus()) => {
    const options = { clock: bus.process.clock, random: s.world.fork(), timeoutMs };
    if (login === 'direct') return { bus, client: await connectClient(bus, { cluster: 'sim', ...options }) };
    const binding = await findCluster(bus, options.clock, timeoutMs, undefined);
    return { bus, client: connectRequests(bus, { prefix: 'kv', ...options }, binding) };
  };
  const peer = network.servers.find((other) => other !== server) as SimServer;
  const fail = (kind: ServerFaultKind, dropAfterMs = 10_000) =>
    breakPath(network, { kind, server, peer, dropAfterMs, delayMs: 400 });
  const isAtHome = (bus: SharedEndpoint): boolean => bus.lane('client').connection?.server === server;
  return { newBus, connect, fail, isAtHome, network };
}

for (const isPinned of [false, true]) {
  for (const [kind, dropAfterMs] of [
    ['server-cut-off', 10_000],
    ['server-cut-off', 0],
    ['server-frozen', 10_000],
    ...(isPinned ? [] : ([['server-slow', 0]] as const)),
  ] as const) {
    test.serial(
      `${kind}, routes dropped after ${dropAfterMs} ms, ${isPinned ? 'pinned' : 'movable'} nodes: calls and watches go on, in order and once`,
      clusterScenario(optionsFor(isPinned), async (t, s) => {
        const { newBus, connect, fail } = await start(s);
        const clients = await s.wait(Promise.all(logins.map((login) => connect(login))));
        const watcher = await s.wait(connect('application'));
        const { clock } = watcher.bus.process;
        const watchDeps = { clock, random: s.world.fork(), prefix: async () => 'kv', keyClient: watcher.client };
        const watches = new WatchClient({ ...watchDeps, bus: newBus() });
        const reader = watches.openReader(
          { bucket: 'default', prefix: Buffer.from('watched'), isExact: true },
          undefined,
        );
        const nextChange = async (): Promise<void> => {
          while ((await reader.next()).changes.length === 0);
        };
        const changed = nextChange();
        await s.wait(Promise.all(clients.map(({ client }, index) => client.incr('default', `n${index}`, 0))));
        await s.runFor(2000);

        const failedMs = s.world.nowMs;
        const path = fail(kind, dropAfterMs);
        const count = async ({ client }: (typeof clients)[number], index: number) => {
          const calls = [];
          for (let call = 0; call < 20; call++) {
            calls.push(client.incr('default', `n${index}`, 1).then(({ value }) => Number(value), String));
            await s.world.sleep(50);
          }
          return Promise.all(calls);
        };
        const oneToTwenty = Array.from({ length: 20 }, (_, index) => index + 1);
        t.deepEqual(await s.wait(Promise.all(clients.map(count))), [oneToTwenty, oneToTwenty]);
        await s.wait(Promise.all([clients[0]?.client.put('default', 'watched', ''), changed]));
        t.true(s.world.nowMs - failedMs < timeoutMs, `the watcher is served after ${s.world.nowMs - failedMs} ms`);
        watches.close();
        path.heal();
        // The copies that have waited behind the fault arrive now.
        await s.runFor(2000);
        for (const [index, { client }] of clients.entries())
          t.is(String((await s.wait(client.get('default', `n${index}`)))?.value), '20');
      }),
    );
  }

  test.serial(
    `a client that starts at a cut-off server is served, with ${isPinned ? 'pinned' : 'movable'} nodes, unless it knows no other`,
    clusterScenario(optionsFor(isPinned), async (t, s) => {
      const { newBus, connect, fail, isAtHome } = await start(s);
      const path = fail('server-cut-off', 0);
      await s.runFor(5000);
      const put = (login: (typeof logins)[number], bus: SharedEndpoint) =>
        connect(login, bus)
          .then(({ client }) => client.put('default', login, ''))
          .then(() => 'served', Boolean)
          .then((outcome) => [outcome === 'served', isAtHome(bus)]);
      const outcomes = [true, false].flatMap((hasList) => logins.map((login) => put(login, newBus(hasList))));
      t.deepEqual((await s.wait(Promise.all(outcomes))).map(String), [
        'true,false',
        'true,false',
        'false,true',
        'false,true',
      ]);
      path.heal();
    }),
  );
}

test.serial(
  'a client that is served opens no further connection, and one that no server can serve stays and closes its spares',
  clusterScenario(optionsFor(false), async (t, s) => {
    const { connect, isAtHome } = await start(s);
    const { bus, client } = await s.wait(connect('application'));
    await s.wait(client.put('default', 'key', ''));
    t.is(bus.connections.size, 1);
    const { connection } = bus.lane('client');
    for (const { process } of s.cluster.founders.slice(1)) process?.pause();
    await s.wait(t.throwsAsync(client.put('default', 'key', '')));
    t.deepEqual([isAtHome(bus), bus.connections.size], [true, 4]);
    for (const { process } of s.cluster.founders) process?.resume();
    await s.until(() => bus.connections.size === 1, 20_000, 'the spares are closed');
    t.is(bus.lane('client').connection, connection);
  }),
);

test.serial(
  'a client whose leaderless calls are served stays on the small side',
  clusterScenario(optionsFor(true), async (t, s) => {
    const { connect, fail, isAtHome } = await start(s);
    const clients = await s.wait(Promise.all(logins.map((login) => connect(login))));
    const admin = await s.wait(connect('direct'));
    const bucket = { op: 'createBucket', name: 'carts', mode: 'leaderless' } as const;
    await s.wait((admin.client as Awaited<ReturnType<typeof connectClient>>).admin.manage(bucket));
    await s.runFor(1000);
    // An application's client does not resend a leaderless write that the beginning of the partition has lost.
    const putInLoop = async ({ client }: (typeof clients)[number]) => {
      const outcomes = [];
      for (let round = 0; round < 50; round++) {
        outcomes.push(client.put('carts', `cart${round}`, '').then(() => 'served', String));
        await s.world.sleep(200);
      }
      return (await Promise.all(outcomes)).at(-1);
    };
    const loops = Promise.all(clients.map(putInLoop));
    await s.runFor(1000);
    const path = fail('server-cut-off', 3000);
    await s.wait(loops);
    t.deepEqual(
      clients.map(({ bus }) => isAtHome(bus)),
      [true, true],
    );
    t.deepEqual(await s.wait(loops), ['served', 'served']);
    path.heal();
  }),
);

test.serial(
  'a status names another server only if the node does not respond through the own one',
  clusterScenario(optionsFor(true), async (t, s) => {
    const { newBus, fail } = await start(s);
    const bus = newBus();
    const client = await s.wait(
      connectClient(bus, { cluster: 'sim', clock: bus.process.clock, random: s.world.fork() }),
    );
    const seenThrough = () =>
      Promise.all(
        s.cluster.founders.map(async ({ id }) => (await client.admin.nodeStatus(id)).seenThrough !== undefined),
      );
    for (const { process } of s.cluster.founders) process?.pause();
    const afterStall = seenThrough();
    await s.runFor(600);
    for (const { process } of s.cluster.founders) process?.resume();
    t.deepEqual(await s.wait(afterStall), [false, false, false]);
    const path = fail('server-cut-off');
    t.is((await s.wait(seenThrough())).filter(Boolean).length, 2);
    path.heal();
  }),
);
