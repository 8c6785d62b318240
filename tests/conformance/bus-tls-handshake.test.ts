/**
 * Goal: a bus that requires TLS sends nothing in plain text, and trusts nothing that arrived before the handshake.
 * An attempt that ends during the handshake raises no uncaught error, which would fail this file.
 * Method: minimal servers with greetings that nats-server never sends.
 */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from '#ava';
import { NotNatsError } from '../../src/protocol/transport/connections/connection.js';
import { isConnection } from '../../src/protocol/transport/connections/nats-dial.js';
import { type PooledServer, ServerPool } from '../../src/protocol/transport/lanes/server-pool.js';
import { dialLibrary } from '../../src/protocol/transport/nats-js/library-dial.js';
import { createAuthority, issueServerCertificate } from '../../src/tools/security/certificates.js';
import { testDialling } from '../support/nats/bus-kinds.js';

const login = { name: 'test', user: 'app', password: 'secret' };

const greeting = (more: object): string =>
  `INFO ${JSON.stringify({ version: '2.9.10', headers: true, max_payload: 1_000_000, ...more })}\r\n`;

async function listen(t: ExecutionContext, onSocket: (socket: Socket) => void): Promise<string> {
  const server = createServer((socket) => onSocket(socket.on('error', () => {})));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  return `tls://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

const serverAt = (url: string): PooledServer => new ServerPool([url]).all[0] as PooledServer;

const answerPings = (socket: Socket): Socket =>
  socket
    .on('error', () => {})
    .on('data', (bytes) => socket.write('PONG\r\n'.repeat(`${bytes}`.split('PING').length - 1)));

for (const offer of [1, 'true']) {
  testDialling(`tls_available: ${JSON.stringify(offer)} is not an offer of TLS`, async (t, { connectBus }) => {
    let received = '';
    const url = await listen(t, (socket) => {
      answerPings(socket).write(greeting({ tls_available: offer }));
      socket.on('data', (bytes) => (received += bytes));
    });
    const outcome = await connectBus({ ...login, servers: [url], connectTimeoutMs: 1000 }, ['client']).then(
      (bus) => bus.close().then(() => 'connected'),
      ({ code }) => code,
    );
    t.is(outcome, 'UNREACHABLE');
    t.is(received, '');
  });
}

testDialling('plain text between the greeting and TLS is discarded or refused', async (t, { connectBus, dial }) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-tls-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const authority = await createAuthority('test', Date.now());
  const { certificatePem: cert, keyPem: key } = await issueServerCertificate(authority, ['127.0.0.1'], Date.now());
  const caFile = join(directory, 'ca.pem');
  writeFileSync(caFile, authority.certificatePem);
  const url = await listen(t, (socket) => {
    // The first encrypted pong would complete the unfinished message as its payload.
    socket.write(`${greeting({ tls_required: true })}PONG\r\nMSG forged 1 4\r\n`);
    answerPings(new TLSSocket(socket, { isServer: true, cert, key }));
  });
  const options = { ...login, servers: [url], tls: { caFile }, connectTimeoutMs: 60_000 };
  if (dial === dialLibrary) {
    const settings = { lane: 'client', timeoutMs: 60_000, signal: new AbortController().signal } as const;
    const attempt = await dial(serverAt(url), options, settings);
    t.regex(isConnection(attempt) ? 'connected' : attempt.messageTemplate, /^cannot trust .* plain text/);
    return;
  }
  const bus = await connectBus(options, ['client']);
  t.teardown(() => bus.close());
  const subjects: string[] = [];
  bus.subscribe('client', 'mine', ({ subject }) => subjects.push(subject));
  await bus.flush('client');
  t.deepEqual(subjects, []);
});

for (const handshakeFirst of [false, true]) {
  const order = handshakeFirst ? 'before' : 'after';
  testDialling(`an attempt can be aborted at each step, with TLS ${order} the greeting`, async (t, { dial }) => {
    const authority = await createAuthority('test', Date.now());
    const { certificatePem: cert, keyPem: key } = await issueServerCertificate(authority, ['127.0.0.1'], Date.now());
    for (const step of ['connection', 'secure', 'login', 'data']) {
      const controller = new AbortController();
      let closed: Promise<unknown> | undefined;
      const url = await listen(t, (socket) => {
        if (!handshakeFirst) socket.write(greeting({ tls_required: true }));
        const secure = new TLSSocket(socket, { isServer: true, cert, key }).on('error', () => {}).resume();
        closed = new Promise((resolve) => secure.on('close', resolve).on('end', () => secure.destroy()));
        if (handshakeFirst) secure.once('secure', () => secure.write(greeting({ tls_required: true })));
        if (step === 'connection') controller.abort();
        else secure.once(step, () => controller.abort());
      });
      // The client serializes the password as it writes the login, and its ping then waits behind that write.
      const password = { toJSON: () => void (step === 'login' && queueMicrotask(() => controller.abort())) } as never;
      const options = { ...login, password, servers: [url], tls: { ca: authority.certificatePem, handshakeFirst } };
      const settings = { lane: 'client', timeoutMs: 60_000, signal: controller.signal } as const;
      const attempt = await dial(serverAt(url), options, settings);
      t.like(attempt, { code: 'UNREACHABLE', isPersistent: undefined }, step);
      await closed;
    }
  });
}

test('a greeting that ends just beyond the size limit is refused', async (t) => {
  const padding = 'x'.repeat(1024 * 1024 + 1 - greeting({ padding: '' }).length);
  const url = await listen(t, (socket) => socket.write(greeting({ padding })));
  const settings = { lane: 'client', timeoutMs: 60_000, signal: new AbortController().signal } as const;
  const attempt = await dialLibrary(serverAt(url), { ...login, servers: [url] }, settings);
  t.true(!isConnection(attempt) && attempt.cause instanceof NotNatsError);
});
