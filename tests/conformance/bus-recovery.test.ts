/**
 * Goal: a bus recovers by itself from any temporary refusal or departure of a NATS server, and reports the cause.
 * Method: real servers that are reconfigured, restarted and put into lame duck mode, and one that accepts connections
 * and sends nothing.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'nats';
import { type Bus, type BusMessage, lanes } from '../../src/protocol/transport/index.js';
import { createAuthority, issueServerCertificate } from '../../src/tools/security/certificates.js';
import { freePort } from '../support/free-port.js';
import { testDialling, testDiallingSerially } from '../support/nats/bus-kinds.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { until as untilSo } from '../support/until.js';
import { errorTexts } from '../support/wordings.js';

const patient = { name: 'test', connectTimeoutMs: 60_000 };

const until = (holds: () => boolean): Promise<unknown> => untilSo(holds.toString(), holds);

function errorsOf(bus: Bus): string[] {
  const told: string[] = [];
  bus.onError((_, { code, message }) => told.push(`${code}: ${message}`));
  return told;
}

async function connectionsOf(monitorPort: number): Promise<number> {
  const response = await fetch(`http://127.0.0.1:${monitorPort}/varz`);
  return ((await response.json()) as { readonly connections: number }).connections;
}

const users = (password: string, permissions = ''): string =>
  `authorization { timeout: 60, users: [ { user: kv, password: "${password}" ${permissions} }, { user: app, password: app } ] }`;

testDialling('a login that is refused for a while is retried, and reported', async (t, { connectBus }) => {
  const server = await startNatsServer(users('right'));
  t.teardown(() => server.stop());
  const bus = await connectBus({ servers: [server.url], ...patient, user: 'kv', password: 'right' }, ['client']);
  t.teardown(() => bus.close());
  const told = errorsOf(bus);
  const received: string[] = [];
  bus.subscribe('client', 'after', ({ payload }) => received.push(payload.toString()));
  server.reload(users('wrong'));
  // The client library gives up at the second refusal.
  await until(() => told.some((text) => text.includes('refused the log-in')));
  await sleep(2500);
  t.false(bus.isConnected('client'));
  server.reload(users('right'));
  await until(() => bus.isConnected('client'));
  bus.publish('client', 'after', Buffer.from('here'));
  await until(() => received.length > 0);
  t.deepEqual(
    told.filter((text) => text.includes('refused')),
    [`DENIED: NATS at ${server.url} refused the log-in: Authorization Violation`],
    'once',
  );
});

testDialling('a subscription that is refused once and then allowed receives messages', async (t, { connectBus }) => {
  const server = await startNatsServer(users('p'));
  t.teardown(() => server.stop());
  const bus = await connectBus({ servers: [server.url], ...patient, user: 'kv', password: 'p' }, ['client']);
  t.teardown(() => bus.close());
  const told = errorsOf(bus);
  const received: string[] = [];
  const listen = (subject: string, options = {}) =>
    bus.subscribe('client', subject, ({ payload }) => received.push(payload.toString()), options);
  const subscriptions = [listen('some.thing'), listen('some.queue', { queue: 'kv' })];
  await bus.flush('client');
  server.reload(users('p', ', permissions: { publish: ">", subscribe: "_INBOX.>" }'));
  await until(() => subscriptions.every(({ refusal }) => refusal?.code === 'DENIED'));
  server.reload(users('p'));
  await until(() => subscriptions.every(({ refusal }) => refusal === undefined));
  bus.publish('client', 'some.thing', Buffer.from('one'));
  bus.publish('client', 'some.queue', Buffer.from('two'));
  await until(() => received.length === 2);
  t.deepEqual(received.sort(), ['one', 'two']);
  t.deepEqual(told.sort(), [
    'DENIED: NATS refuses this user the subscription to some.queue',
    'DENIED: NATS refuses this user the subscription to some.thing',
  ]);
});

testDiallingSerially('a wall clock that is set back delays no connection', async (t, { connectBus }) => {
  const server = await startNatsServer();
  t.teardown(() => server.stop());
  const bus = await connectBus({ servers: [server.url], ...patient }, ['client']);
  t.teardown(() => bus.close());
  const { now } = Date;
  t.teardown(() => {
    Date.now = now;
  });
  Date.now = () => now() - 3_600_000;
  await server.stop();
  await until(() => !bus.isConnected('client'));
  await server.start();
  await until(() => bus.isConnected('client'));
  t.pass();
});

testDialling(
  'a server that accepts connections and sends nothing is skipped, and its sockets are closed',
  async (t, { connectBus }) => {
    const sockets: Socket[] = [];
    const mute = createServer((socket) => sockets.push(socket.on('error', () => {}).resume()));
    await new Promise<void>((resolve) => mute.listen(0, '127.0.0.1', resolve));
    t.teardown(() => mute.close());
    const { port } = mute.address() as { port: number };
    const url = `nats://127.0.0.1:${port}`;
    const options = { name: 'test', connectTimeoutMs: 1500 };
    await t.throwsAsync(connectBus({ ...options, servers: [url] }, ['client']), {
      code: 'UNREACHABLE',
      message: new RegExp(`${errorTexts.noServer} at ${url}: the port accepts connections`),
    });
    await until(() => sockets.every((socket) => socket.closed));
    const server = await startNatsServer();
    t.teardown(() => server.stop());
    const bus = await connectBus({ ...options, connectTimeoutMs: 6000, servers: [url, server.url] }, ['client']);
    t.true(bus.isConnected('client'));
    await bus.close();
    await until(() => sockets.every((socket) => socket.closed));
  },
);

testDialling("a connection limit is reported with the server's message", async (t, { connectBus }) => {
  const server = await startNatsServer('max_connections: 2');
  t.teardown(() => server.stop());
  await t.throwsAsync(connectBus({ servers: [server.url], name: 'test', connectTimeoutMs: 3000 }, lanes), {
    code: 'UNREACHABLE',
    message: `NATS at ${server.url} refused the connection: maximum connections exceeded`,
  });
  const bus = await connectBus({ servers: [server.url], ...patient }, ['raft', 'client']);
  await bus.close();
  t.pass('those who were let in have left');
});

testDialling('user, password and token in a URL are used, and appear in no message', async (t, { connectBus }) => {
  const server = await startNatsServer(users('open:s@me'));
  t.teardown(() => server.stop());
  const place = `127.0.0.1:${server.port}`;
  for (const access of ['kv:open:s@me', 'kv:open%3As%40me']) {
    const bus = await connectBus({ servers: [`nats://${access}@${place}`], ...patient }, ['client']);
    await bus.close();
  }
  const refused = {
    code: 'DENIED',
    message: `NATS at nats://${place} refused the log-in: Authorization Violation. Check that the server's configuration has this login (for generated logins: it includes the generated file, and lists the user in the account), and that the server has reloaded it`,
  };
  for (const access of ['kv:secret', 'secret']) {
    await t.throwsAsync(connectBus({ servers: [`nats://${access}@${place}`], ...patient }, ['client']), refused);
  }
  const named = { servers: [`nats://kv:secret@${place}`], ...patient, user: 'app', password: 'app' };
  const bus = await connectBus(named, ['client']);
  await bus.close();
});

testDialling('a certificate must match the host of the address', async (t, { connectBus }) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-tls-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const authority = await createAuthority('test', Date.now());
  const caFile = join(directory, 'ca.pem');
  writeFileSync(caFile, authority.certificatePem);
  const connectsBy = async (host: string, certified: string): Promise<boolean> => {
    const { certificatePem, keyPem } = await issueServerCertificate(authority, [certified], Date.now());
    const [cert, key] = [join(directory, `${certified}.pem`), join(directory, `${certified}.key`)];
    writeFileSync(cert, certificatePem);
    writeFileSync(key, keyPem);
    const server = await startNatsServer(`tls { cert_file: "${cert}", key_file: "${key}", timeout: 60 }`);
    const options = { servers: [`tls://${host}:${server.port}`], name: 'test', tls: { caFile } };
    try {
      // A refusal is retried until the timeout. So the timeout starts short, and grows if no handshake fits into it.
      for (let connectTimeoutMs = 250; ; connectTimeoutMs *= 4) {
        try {
          const bus = await connectBus({ ...options, connectTimeoutMs }, ['client']);
          await bus.close();
          return true;
        } catch (error) {
          if (/^cannot trust .* tls:.*altnames/.test((error as Error).message)) return false;
          if (connectTimeoutMs > 10_000) throw error;
        }
      }
    } finally {
      await server.stop();
    }
  };
  t.true(await connectsBy('127.0.0.1', '127.0.0.1'));
  t.false(await connectsBy('127.0.0.1', 'localhost'));
  t.true(await connectsBy('localhost', 'localhost'));
  t.false(await connectsBy('localhost', 'elsewhere.example'));
  const plain = await startNatsServer();
  t.teardown(() => plain.stop());
  const url = `tls://127.0.0.1:${plain.port}`;
  const refused = {
    code: 'UNREACHABLE',
    message: `NATS at ${url} does not offer TLS; enable TLS on the server, or connect without it`,
  };
  await t.throwsAsync(connectBus({ servers: [url], name: 'test', connectTimeoutMs: 2000 }, ['client']), refused);
});

testDialling(
  "a new server's smaller max_payload is respected, and messages sized for the old one are lost, not corrupted",
  async (t, { connectBus }) => {
    const server = await startNatsServer('max_payload: 100000');
    t.teardown(() => server.stop());
    const bus = await connectBus({ servers: [server.url], ...patient }, ['client']);
    t.teardown(() => bus.close());
    t.is(bus.maxPayloadBytes, 100_000);
    await server.stop();
    server.reload('max_payload: 50000');
    await server.start();
    await until(() => bus.maxPayloadBytes === 50_000 && bus.isConnected('client'));
    const received: number[] = [];
    bus.subscribe('client', 'sizes', ({ payload }) => received.push(payload.length));
    for (const size of [60_000, 50_000]) bus.publish('client', 'sizes', Buffer.alloc(size));
    await until(() => received.length > 0);
    t.deepEqual(received, [50_000]);
    t.throws(() => bus.publish('client', 'sizes', Buffer.alloc(100_001)), {
      code: 'TOO_LARGE',
      message: /max_payload/,
    });
  },
);

testDialling(
  'a graceful server shutdown loses no message between the bus and its servers',
  async (t, { connectBus }) => {
    const routes = [await freePort(), await freePort()];
    const monitors = [await freePort(), await freePort()];
    const urls = routes.map((port) => `"nats://127.0.0.1:${port}"`).join(', ');
    const servers = await Promise.all(
      routes.map((port, at) =>
        startNatsServer(`
        server_name: s${at}
        http: "127.0.0.1:${monitors[at]}"
        lame_duck_duration: "10m"
        lame_duck_grace_period: "5m"
        cluster { name: test, listen: "127.0.0.1:${port}", routes: [${urls}] }`),
      ),
    );
    t.teardown(() => Promise.all(servers.map((server) => server.stop())));
    const [leaving, staying] = servers as [(typeof servers)[0], (typeof servers)[0]];
    // The requester stays on the leaving server. That server would drop a request that was still on the route from the
    // other one when the subscription moved.
    const requester = await connect({ servers: [leaving.url] });
    const bystander = await connect({ servers: [staying.url] });
    const bus = await connectBus({ servers: [leaving.url], ...patient }, ['client']);
    t.teardown(() => Promise.all([requester.close(), bystander.close(), bus.close()]));
    const changes: boolean[] = [];
    bus.onConnectionChange((_, connected) => changes.push(connected));
    const answered = new Set<string>();
    const refused = new Set<string>();
    requester.subscribe('response.*', {
      callback: (_, { subject, headers }) => void (headers?.code === 503 ? refused : answered).add(subject),
    });
    const echo = ({ replyTo = '', payload }: BusMessage): void => bus.publish('client', replyTo, payload);
    bus.subscribe('client', 'asked', echo, { queue: 'kv' });
    await bus.flush('client');
    await untilSo('the servers have found each other', () => {
      bystander.publish('response.probe', 'x');
      return answered.has('response.probe');
    });
    await bystander.close();

    let sent = 0;
    let isSending = true;
    const sending = (async () => {
      while (isSending) {
        for (let n = 0; n < 20; n++) requester.publish('asked', 'x', { reply: `response.${sent++}` });
        await sleep(1);
      }
    })();
    await until(() => answered.size > 1000);
    leaving.enterLameDuckMode();
    await untilSo('only the requester is left', async () => (await connectionsOf(monitors[0] as number)) === 1);
    const answeredBefore = answered.size;
    await until(() => answered.size > answeredBefore + 1000);
    isSending = false;
    await sending;
    // A request is refused if the subscription's new place is not known yet. Then the requester can safely repeat it.
    await until(() => answered.size - 1 + refused.size === sent);
    t.deepEqual(changes, [], 'it never was without a connection');
  },
);

testDialling(
  'a subscription stays on a leaving server until the next server has confirmed it',
  async (t, { connectBus }) => {
    const leaving = await startNatsServer('lame_duck_duration: "10m"\nlame_duck_grace_period: "5m"');
    t.teardown(() => leaving.stop());
    const requester = await connect({ servers: [leaving.url] });
    const port = await freePort();
    const bus = await connectBus({ servers: [leaving.url, `nats://127.0.0.1:${port}`], ...patient }, ['client']);
    t.teardown(() => Promise.all([requester.close(), bus.close()]));
    const heard: string[] = [];
    bus.subscribe('client', 'news', ({ payload }) => heard.push(payload.toString()));
    await bus.flush('client');

    // This server accepts the log-in, and then answers no ping until it is released.
    let [received, pongs, isReleased] = ['', 0, false];
    const next = createServer((socket) => {
      socket.write('INFO {"version":"2.9.10","max_payload":1048576,"headers":true,"proto":1}\r\n');
      const timer = setInterval(() => {
        const pings = received.split('PING\r\n').length - 1;
        for (; pongs < (isReleased ? pings : Math.min(pings, 1)); pongs++) socket.write('PONG\r\n');
        if (pongs > 0) socket.write('+OK\r\n');
      }, 10);
      socket.on('error', () => {}).on('close', () => clearInterval(timer));
      socket.on('data', (bytes) => (received += bytes));
    });
    await new Promise<void>((resolve) => next.listen(port, '127.0.0.1', resolve));
    t.teardown(() => {
      // Closing the bus waits for a pong.
      isReleased = true;
      next.close();
    });

    leaving.enterLameDuckMode();
    await until(() => received.includes('SUB news'));
    requester.publish('news', 'meanwhile');
    await until(() => heard.length > 0);
    t.deepEqual(heard, ['meanwhile']);
    isReleased = true;
    await untilSo('the leaving server has no subscriber', () =>
      requester.request('news', '', { timeout: 200 }).then(
        () => false,
        (error) => error.code === '503',
      ),
    );
  },
);
