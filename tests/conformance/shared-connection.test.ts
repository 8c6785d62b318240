/**
 * Goal: `connect({ connection })` shares the program's connection without disturbing it or being disturbed. Method: both
 * versions of the NATS library, a real server with permissions, and a node. The node has its own process, because
 * it runs during the whole suite, in which another file sets the clock back.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test, { type ExecutionContext } from '#ava';
import { connect } from '../../src/index.js';
import { borrowConnection } from '../../src/protocol/transport/index.js';
import { TestCluster } from '../support/cluster.js';
import { freePort } from '../support/free-port.js';
import { natsVersions, quickReconnects, testEach } from '../support/nats/bus-kinds.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { until } from '../support/until.js';

const timeout = 60_000;
const monitorPort = await freePort();
const webSocketPort = await freePort();
const permissions = '{ publish: ["kv.*.default", "kv.*.default.>", "$SRV.>"], subscribe: "app.>" }';
const natsConfig = `http: "127.0.0.1:${monitorPort}"
  websocket { listen: "127.0.0.1:${webSocketPort}", no_tls: true, handshake_timeout: 60 }
  no_auth_user: admin
  authorization { timeout: 60, users: [{ user: admin, password: p }, { user: app, password: p, permissions: ${permissions} }] }`;
let cluster: TestCluster;

test.before(async () => {
  cluster = await TestCluster.start({ nodes: 1, shards: 1, natsConfig });
});
test.after.always(() => cluster?.stop());

const testVersions = testEach(natsVersions, test.serial);

async function open(t: ExecutionContext, { connectLibrary }: (typeof natsVersions)[number], user = 'app') {
  const connection = await connectLibrary({ servers: cluster.nats.url, user, pass: 'p', inboxPrefix: 'app' });
  t.teardown(() => connection.close());
  return connection;
}

async function subscriptionsOf(clientId: number | undefined): Promise<number | undefined> {
  const response = await fetch(`http://127.0.0.1:${monitorPort}/connz?cid=${clientId}`);
  return ((await response.json()) as { connections: { subscriptions: number }[] }).connections[0]?.subscriptions;
}

for (const user of ['admin', 'app']) {
  testVersions(`two stores of ${user} share a connection, and leave it as they found it`, async (t, version) => {
    const connection = await open(t, version, user);
    connection.subscribe('app.own');
    const [one, two] = await Promise.all([connect({ connection, timeout }), connect({ connection, timeout })]);
    await one.bucket('default').put('key', t.title);
    await one.bucket('default').replica();
    await one.close();
    t.is(String((await two.bucket('default').get('key'))?.value), t.title);
    await two.close();
    t.false(connection.isClosed());
    await connection.flush();
    t.is(await subscriptionsOf(connection.info?.client_id), 1);
  });

  testVersions(`a store of ${user} closes when its connection is closed or drained`, async (t, version) => {
    for (const end of ['close', 'drain'] as const) {
      const connection = await open(t, version, user);
      const bucket = (await connect({ connection, timeout })).bucket('default');
      await Promise.all([connection[end](), t.throwsAsync(bucket.put('key', 'lost'), { code: 'CLOSED' })]);
      await t.throwsAsync(bucket.get('key'), { code: 'CLOSED' });
      await t.throwsAsync(connect({ connection }), { code: 'CLOSED' });
    }
  });
}

testVersions('a bus reports only its own denials', async (t, version) => {
  const connection = await open(t, version);
  const [one, two] = [await borrowConnection(connection, timeout), await borrowConnection(connection, timeout)];
  const denied: unknown[] = [];
  one.onError((_, { fields }) => denied.push(fields.subject));
  for (const subject of ['program', 'both']) connection.publish(subject);
  connection.subscribe('program', { callback: () => {} });
  two.publish('client', 'two', Buffer.alloc(0));
  two.subscribe('client', 'two', () => {});
  one.publish('client', 'both', Buffer.alloc(0));
  await one.flush('client');
  t.deepEqual(denied, ['both']);
});

testVersions('options that contradict the connection are refused by name', async (t, version) => {
  const connection = await open(t, version);
  for (const option of ['servers', 'config', 'name', 'user', 'password', 'token', 'credentialsFile', 'inboxPrefix']) {
    t.like(await t.throwsAsync(connect({ connection, [option]: 'x' })), { code: 'BAD_REQUEST', fields: { option } });
  }
  await t.throwsAsync(connect(cluster.nats.url, { connection }), { code: 'BAD_REQUEST' });
  await t.throwsAsync(connect({ connection: Promise.resolve(connection) as never }), { message: /NatsConnection/ });
  await (await connect({ connection, timeout, inboxPrefix: 'app', user: undefined })).close();
});

testVersions('a cluster name with white space is refused, and the connection survives', async (t, version) => {
  const connection = await open(t, version);
  for (const name of ['my cluster', 'test\n']) {
    await t.throwsAsync(connect({ connection, cluster: name, timeout }), { code: 'BAD_REQUEST' });
  }
  t.is(connection.stats().outMsgs, 0);
});

testVersions('a traceparent that cannot be a header is ignored with either login', async (t, version) => {
  for (const user of ['admin', 'app']) {
    let value: unknown;
    const store = await connect({
      connection: await open(t, version, user),
      timeout,
      traceparent: () => value as never,
    });
    for (value of [null, 'a\r\nb', 'x'.repeat(10_000)]) await t.notThrowsAsync(store.bucket('default').put('key', 'v'));
  }
});

test.serial('closing the connection during connect leaves no timer', async (t) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const program = `import { connect as connectToNats } from '${import.meta.resolve('nats')}';
    import { connect } from '${new URL('../../lib/index.js', import.meta.url)}';
    for (const cluster of [undefined, 'test']) {
      const connection = await connectToNats({ servers: '${server.url}' });
      connection.subscribe('>', { callback: () => connection.close() });
      const { code } = await connect({ connection, cluster, timeout: ${timeout} }).catch((error) => error);
      console.log(code, process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length);
    }
    process.exit();`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  t.is(stdout, 'CLOSED 0\nCLOSED 0\n');
});

testVersions('a connection that is reconnecting is awaited, and delays no close', async (t, { connectLibrary }) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const connection = await connectLibrary({ servers: server.url, ...quickReconnects });
  t.teardown(() => connection.close());
  const early = await borrowConnection(connection, timeout);
  await server.stop();
  await until('the server is gone', () => !early.isConnected('client'));
  await early.close();
  await t.throwsAsync(connect({ connection, timeout: 50 }), { code: 'UNREACHABLE' });
  const [late] = await Promise.all([borrowConnection(connection, timeout), server.start()]);
  await t.notThrowsAsync(late.flush('client'));
});

test.serial('the bundled library works over a WebSocket connection, and lets the process end', async (t) => {
  const program = `import { wsconnect } from '${import.meta.resolve('@nats-io/transport-node')}';
    import { connect, text } from '${new URL('../../lib/index.js', import.meta.url)}';
    for (const user of ['admin', 'app']) {
      const connection = await wsconnect({ servers: 'ws://127.0.0.1:${webSocketPort}', user, pass: 'p', inboxPrefix: 'app' });
      const bucket = (await connect({ connection, timeout: ${timeout} })).bucket('default', { codec: text });
      await bucket.put('socket', user.repeat(50000));
      if ((await bucket.get('socket')).value === user.repeat(50000)) console.log(user);
      await connection.close();
    }`;
  const flags = 'WebSocket' in globalThis ? [] : ['--experimental-websocket'];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--input-type=module', '--eval', program]);
  t.is(stdout, 'admin\napp\n');
});
