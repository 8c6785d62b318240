/**
 * Goal: connections follow the system's resolver, reach a server that begins with TLS, and warn of WebSocket addresses.
 * Method: real servers. The resolver is replaced by a table. A nats-server before 2.10.4 has no `handshake_first`, so
 * it gets a TLS proxy in front of it, which behaves the same way. A minimal server chooses its certificate by name.
 */

import { execFile, execFileSync } from 'node:child_process';
import dns from 'node:dns/promises';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { type AddressInfo, connect, createServer as createTcpServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createSecureContext, createServer, TLSSocket } from 'node:tls';
import { promisify } from 'node:util';
import test from '#ava';
import { systemClock } from '../../src/base/index.js';
import { isConnection } from '../../src/protocol/transport/connections/nats-dial.js';
import {
  CredentialExpiryCheck,
  connectNats,
  LeafLink,
  type NatsOptions,
  tlsServersOf,
} from '../../src/protocol/transport/index.js';
import { ServerPool } from '../../src/protocol/transport/lanes/server-pool.js';
import { createAuthority, issueServerCertificate } from '../../src/tools/security/certificates.js';
import { type DiallingKind, testDialling, testDiallingSerially } from '../support/nats/bus-kinds.js';
import { findNatsBinary, leafListen, startNatsServer } from '../support/nats/nats-server.js';
import { until } from '../support/until.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-networks-'));

function file(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const authority = await createAuthority('test', Date.now());
const { certificatePem: cert, keyPem: key } = await issueServerCertificate(
  authority,
  ['localhost', 'nats.test'],
  Date.now(),
);
const caFile = file('ca.pem', authority.certificatePem);
const files = `cert_file: "${file('server.pem', cert)}", key_file: "${file('server.key', key)}"`;
const defaultTls = `tls { ${files}, timeout: 60 }`;
const patient = { name: 'test', connectTimeoutMs: 60_000 };
/** The timeout of an attempt at a server that stays silent. */
const silenceMs = 3000;

const version = /v(\d+)\.(\d+)\.(\d+)/.exec(execFileSync(findNatsBinary(), ['-v'], { encoding: 'utf8' })) ?? [];
const hasHandshakeFirst = version.slice(1).join('.').localeCompare('2.10.4', 'en', { numeric: true }) >= 0;

test.after.always(() => rmSync(directory, { recursive: true }));

type Ending = { teardown(work: () => unknown): void };

async function startServer(t: Ending, config: string): Promise<number> {
  const server = await startNatsServer(config);
  t.teardown(() => server.stop());
  return server.port;
}

async function startTlsProxy(t: Ending, port: number, timeoutSeconds = 60): Promise<number> {
  const proxy = createServer({ cert, key, handshakeTimeout: timeoutSeconds * 1000 }, (client) => {
    const server = connect(port, '127.0.0.1');
    client.on('error', () => {}).on('close', () => server.destroy());
    server.on('error', () => {}).on('close', () => client.destroy());
    client.pipe(server).pipe(client);
  });
  proxy.on('tlsClientError', (_, socket) => socket.destroy());
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void proxy.close());
  return (proxy.address() as AddressInfo).port;
}

async function startTlsFirst(t: Ending, timeoutSeconds = 60): Promise<number> {
  if (hasHandshakeFirst) return startServer(t, `tls { ${files}, timeout: ${timeoutSeconds}, handshake_first: true }`);
  return startTlsProxy(t, await startServer(t, ''), timeoutSeconds);
}

/** Makes one attempt, and returns "connected" or the reason for its failure. */
async function outcomeAt(
  dial: DiallingKind['dial'],
  url: string,
  tls: NatsOptions['tls'],
  timeoutMs = 60_000,
): Promise<string> {
  const settings = { lane: 'client', timeoutMs, signal: new AbortController().signal } as const;
  const attempt = await dial(new ServerPool([url]).next(), { name: 'test', servers: [url], tls }, settings);
  if (!isConnection(attempt)) return attempt.messageTemplate;
  attempt.destroy();
  return 'connected';
}

testDialling(
  'handshakeFirst reaches a server that begins with TLS, and still verifies it',
  async (t, { connectBus, dial }) => {
    const port = await startTlsFirst(t);
    const login = { servers: [`tls://localhost:${port}`], tls: { caFile, handshakeFirst: true } };
    const bus = await connectBus({ ...login, ...patient }, ['client']);
    t.teardown(() => bus.close());
    const received: string[] = [];
    bus.subscribe('client', 'a', ({ payload }) => received.push(payload.toString()));
    bus.publish('client', 'a', Buffer.from('here'));
    await bus.flush('client');
    t.deepEqual(received, ['here']);

    const clock = { ...systemClock, after: (_: number, action: () => void) => systemClock.after(60_000, action) };
    const { expiries } = await new CredentialExpiryCheck(login, clock).run(tlsServersOf(login));
    t.deepEqual(expiries.map(({ kind }) => kind).sort(), ['ca', 'server']);

    t.regex(await outcomeAt(dial, `tls://127.0.0.1:${port}`, login.tls), /^cannot trust .*altnames/);
    t.regex(await outcomeAt(dial, `tls://localhost:${port}`, { handshakeFirst: true }), /^cannot trust /);
  },
);

testDialling('without handshakeFirst the error names it, whether the server waits or hangs up', async (t, { dial }) => {
  const hint = /a server with handshake_first needs nats\.tls\.handshakeFirst/;
  const [waiting, impatient] = await Promise.all([startTlsFirst(t), startTlsFirst(t, 0.1)]);
  t.regex(await outcomeAt(dial, `tls://localhost:${impatient}`, { caFile }), hint);
  t.regex(await outcomeAt(dial, `tls://localhost:${waiting}`, { caFile }, silenceMs), hint);
});

testDialling('handshakeFirst with a server that greets in plain text names the setting', async (t, { dial }) => {
  const refusal = await outcomeAt(dial, `tls://localhost:${await startServer(t, defaultTls)}`, {
    caFile,
    handshakeFirst: true,
  });
  t.regex(refusal, /nats\.tls\.handshakeFirst is set, but the server has no handshake_first/);
});

for (const isPortFirst of [true, false]) {
  test(`a leafnode port that begins with ${isPortFirst ? 'TLS' : 'its greeting'} is reached with either setting`, async (t) => {
    const isProxied = isPortFirst && !hasHandshakeFirst;
    const tls = isProxied ? '' : `tls { ${files}, timeout: 60 ${isPortFirst ? ', handshake_first: true' : ''} }`;
    const server = await startNatsServer(`leafnodes { ${leafListen}\n${tls} }`);
    t.teardown(() => server.stop());
    const leafPort = Number(server.leafAddress.split(':')[1]);
    const servers = [`tls://localhost:${isProxied ? await startTlsProxy(t, leafPort) : leafPort}`];
    const bus = await connectNats({ ...patient, servers: [server.url] }, ['client']);
    t.teardown(() => bus.close());
    for (const handshakeFirst of [true, false]) {
      const link = new LeafLink(
        { name: 'test', connectTimeoutMs: silenceMs, servers, tls: { caFile, handshakeFirst } },
        bus,
        () => {},
      );
      await until('the link is usable', () => link.problem === undefined).finally(() => link.close());
    }
    t.pass();
  });
}

testDiallingSerially(
  "each address that the system's resolver gives is tried, and the name is verified",
  async (t, { dial }) => {
    const port = await startServer(t, defaultTls);
    // The server listens on 127.0.0.1 only.
    const addresses = ['127.0.0.2', '127.0.0.1', '127.0.0.3'].map((address) => ({ address, family: 4 }));
    const { lookup } = dns;
    const replace = (next: unknown): void => {
      Object.assign(dns, { lookup: next });
      syncBuiltinESMExports();
    };
    t.teardown(() => replace(lookup));
    replace(async (name: string, options: { all: true }) => {
      if (name === 'unknown.test') throw Object.assign(new Error(name), { code: 'ENOTFOUND', syscall: 'getaddrinfo' });
      return name.endsWith('.test') ? addresses : lookup(name, options);
    });
    // Their order is random.
    for (let round = 0; round < 8; round++)
      t.is(await outcomeAt(dial, `tls://nats.test:${port}`, { caFile }), 'connected');
    t.regex(await outcomeAt(dial, `tls://other.test:${port}`, { caFile }), /^cannot trust .*altnames/);
    t.regex(
      await outcomeAt(dial, `tls://unknown.test:${port}`, { caFile }),
      /the name does not resolve \(ENOTFOUND\)$/,
    );
  },
);

testDiallingSerially(
  'a WebSocket address is tried over TCP with a warning, and wss:// never in plain text',
  async (t, { connectBus, dial }) => {
    const port = await startServer(t, '');
    const warnings: string[] = [];
    const onWarning = ({ message }: Error): void => void warnings.push(message);
    process.on('warning', onWarning);
    t.teardown(() => void process.off('warning', onWarning));
    const bus = await connectBus({ ...patient, servers: [`ws://me:secret@127.0.0.1:${port}`] }, ['client']);
    await bus.close();
    for (const scheme of ['wss', 'WSS'])
      t.regex(await outcomeAt(dial, `${scheme}://127.0.0.1:${port}`, undefined), /TLS/);
    t.regex(warnings.join(), new RegExp(`ws://127.0.0.1:${port}: WebSocket addresses .* are not supported`));
    t.notRegex(warnings.join(), /secret/);
  },
);

/** Makes one attempt at each URL without the option `tls`. Only the environment of a new process can then add a CA. */
async function outcomesWithoutTlsOption(urls: readonly string[]): Promise<string> {
  const transport = new URL('../../src/protocol/transport/', import.meta.url);
  const program = `import { dialLibrary } from '${transport}nats-js/library-dial.js';
    import { ServerPool } from '${transport}lanes/server-pool.js';
    for (const url of ${JSON.stringify(urls)}) {
      const settings = { lane: 'client', timeoutMs: 60000, signal: new AbortController().signal };
      const attempt = await dialLibrary(new ServerPool([url]).next(), { name: 'test', servers: [url] }, settings);
      console.log(attempt.messageTemplate ?? attempt.isEncrypted);
      attempt.destroy?.();
    }`;
  const env = { ...process.env, NODE_EXTRA_CA_CERTS: caFile };
  return (await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program], { env })).stdout;
}

test('TLS that only the server demands is verified against the address', async (t) => {
  const forAddress = await issueServerCertificate(authority, ['127.0.0.1'], Date.now());
  const own = `cert_file: "${file('ip.pem', forAddress.certificatePem)}", key_file: "${file('ip.key', forAddress.keyPem)}"`;
  const ports = [await startServer(t, `tls { ${own}, timeout: 60 }`), await startServer(t, defaultTls)];
  t.regex(
    await outcomesWithoutTlsOption(ports.map((port) => `nats://127.0.0.1:${port}`)),
    /true.*\ncannot trust .*altnames/,
  );
});

test('TLS that only the server demands sends the name, by which the server may choose its certificate', async (t) => {
  const server = createTcpServer((socket) => {
    socket.on('error', () => {}).write('INFO {"version":"2.9.10","max_payload":1000000,"tls_required":true}\r\n');
    const secure = new TLSSocket(socket, {
      isServer: true,
      SNICallback: (name, done) => done(null, createSecureContext(name === 'localhost' ? { cert, key } : {})),
    });
    secure.on('error', () => {}).on('data', (bytes) => `${bytes}`.includes('PING') && secure.write('PONG\r\n'));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void server.close());
  t.regex(await outcomesWithoutTlsOption([`nats://localhost:${(server.address() as AddressInfo).port}`]), /true\S*\n$/);
});
