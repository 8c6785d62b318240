/**
 * Goal: a slow link keeps its connection, a dead one loses it, and a closed bus leaves nothing behind at any stage of a
 * reconnect. Method: a proxy in front of a real server, and minimal servers that stall.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { ExecutionContext } from '#ava';
import { testDialling } from '../support/nats/bus-kinds.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { until } from '../support/until.js';

/** 2 Mbit/s. */
const bytesPerMs = 250;
/** Longer than two limits on silence, because the server's first ping interrupts one. */
const transferBytes = 6000 * bytesPerMs;
const patient = { name: 'test', connectTimeoutMs: 60_000 };

async function listen(t: ExecutionContext, onSocket: (socket: Socket) => void): Promise<string> {
  const server = createServer((socket) => onSocket(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return `nats://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** It reads at once, like the buffers of a real path, and a late timer delays no later one. */
function throttle(from: Socket, to: Socket): void {
  let freeAtMs = 0;
  let forwarded: Promise<unknown> = Promise.resolve();
  from.on('error', () => {}).on('close', () => to.destroy());
  from.on('data', (bytes: Buffer) => {
    const dueMs = Math.max(freeAtMs, performance.now()) + bytes.length / bytesPerMs;
    freeAtMs = dueMs;
    forwarded = forwarded.then(() => sleep(Math.max(0, dueMs - performance.now()))).then(() => to.write(bytes));
  });
}

testDialling('2 Mbit/s carries a backlog and a large message, in both directions', async (t, { connectBus }) => {
  const server = await startNatsServer('max_payload: 2MB');
  t.teardown(() => server.stop());
  const slowUrl = await listen(t, (near) => {
    const far = connect(server.port, '127.0.0.1');
    throttle(near, far);
    throttle(far, near);
  });
  const open = async (url: string) => {
    const bus = await connectBus({ ...patient, servers: [url] }, ['client']);
    t.teardown(() => bus.close());
    return bus;
  };
  const transfer = async (count: number, fromUrl: string, toUrl: string): Promise<void> => {
    const [from, to] = [await open(fromUrl), await open(toUrl)];
    const subject = to.newInbox();
    let received = 0;
    to.subscribe('client', subject, () => received++);
    await to.flush('client');
    for (let at = 0; at < count; at++) from.publish('client', subject, Buffer.alloc(transferBytes / count));
    await from.flush('client');
    await to.flush('client');
    t.is(received, count);
  };
  await Promise.all(
    [1, 1000].flatMap((count) => [transfer(count, slowUrl, server.url), transfer(count, server.url, slowUrl)]),
  );
});

const greeting = (more = {}): string =>
  `INFO ${JSON.stringify({ version: '2.9.10', max_payload: 1_000_000, ...more })}\r\n`;

/** Accepts the login, and answers nothing else. */
const admit = (socket: Socket): boolean => socket.once('data', () => socket.write('PONG\r\n')).write(greeting());

testDialling('a backlog does not hide a silent server', async (t, { connectBus }) => {
  const bus = await connectBus({ ...patient, servers: [await listen(t, admit)] }, ['client']);
  for (let at = 0; at < 1000; at++) bus.publish('client', 'lost', Buffer.alloc(10_000));
  await t.throwsAsync(bus.flush('client'), { code: 'UNREACHABLE' });
  await bus.close();
});

testDialling('a protocol error ends the connection, although pongs follow', async (t, { connectBus }) => {
  const url = await listen(t, (socket) => {
    socket.on('data', (bytes) => socket.write(bytes.includes('PUB') ? '?\r\n' : 'PONG\r\n')).write(greeting());
  });
  const bus = await connectBus({ ...patient, servers: [url] }, ['client']);
  bus.publish('client', 'any', Buffer.alloc(0));
  await t.throwsAsync(bus.flush('client'), { code: 'UNREACHABLE' });
  await bus.close();
});

const stalls = { greeting: '', login: greeting(), 'TLS handshake': greeting({ tls_required: true }) };

/**
 * Closes its bus when its input ends, and prints the sockets and timers that are left. It needs a process of its own,
 * because the files of a suite share theirs. It waits for turns of the event loop, so that no timeout does the clean-up.
 */
const closingProgram = (connectName: string, url: string): string => `
  import { once } from 'node:events';
  import { ${connectName} as connectBus } from '${new URL('../../src/protocol/transport/index.js', import.meta.url)}';
  const bus = await connectBus(${JSON.stringify({ ...patient, servers: [url] })}, ['client']);
  bus.publish('client', 'connected', Buffer.alloc(0));
  await once(process.stdin.resume(), 'end');
  await bus.close();
  for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate);
  const left = process.getActiveResourcesInfo().filter((kind) => /^(Timeout|TCP)/.test(kind));
  process.stdout.write(JSON.stringify(left), () => process.exit());`;

for (const [stage, text] of Object.entries(stalls)) {
  testDialling(`closing during the ${stage} of a reconnect ends its socket and timers`, async (t, { connectBus }) => {
    const sockets: Socket[] = [];
    const url = await listen(t, (socket) => {
      if (sockets.push(socket) > 1) socket.resume().write(text);
      else admit(socket.on('data', (bytes) => bytes.includes('PUB connected') && socket.destroy()));
    });
    const program = closingProgram(connectBus.name, url);
    const running = promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
    t.teardown(() => void running.child.kill());
    // A client of the `nats` package dials again when it learns that the server requires TLS.
    const isStalled = (socket: Socket): boolean => text === '' || socket.bytesRead > 0;
    await until('the reconnect stalls', () => sockets.slice(1).some(isStalled));
    const dialCount = sockets.length;
    running.child.stdin?.end();
    t.is((await running).stdout, '[]');
    t.is(sockets.length, dialCount);
  });
}
