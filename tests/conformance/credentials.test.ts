/**
 * Goal: a node knows when its certificates and its login expire, notices a renewal, and names an expired one when it cannot connect.
 * Method: real NATS servers with TLS and JWTs. The clock of the checks is set forward instead of waited for.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { type Clock, systemClock } from '../../src/base/index.js';
import { isConnection } from '../../src/protocol/transport/connections/nats-dial.js';
import { CredentialExpiryCheck, CredentialExpiryMonitor, tlsServersOf } from '../../src/protocol/transport/index.js';
import { ServerPool } from '../../src/protocol/transport/lanes/server-pool.js';
import { type Credentials, isExpiring } from '../../src/protocol/wire/index.js';
import type { CertificateWithKey } from '../../src/tools/security/certificates.js';
import { testDiallingSerially } from '../support/nats/bus-kinds.js';
import { authorityUntil, certificateUntil, JwtOperator, timeInDays } from '../support/nats/credentials.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { silentLogger } from '../support/silent-logger.js';
import { until } from '../support/until.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-credentials-'));
test.after.always(() => rmSync(directory, { recursive: true }));

function file(name: string, text: string): string {
  writeFileSync(join(directory, name), text);
  return join(directory, name);
}

const filesOf = (name: string, { certificatePem, keyPem }: CertificateWithKey) => ({
  certFile: file(`${name}.pem`, certificatePem),
  keyFile: file(`${name}.key`, keyPem),
});

function tlsConfig(certified: CertificateWithKey, more = ''): string {
  const { certFile, keyFile } = filesOf('server', certified);
  return `tls { cert_file: "${certFile}", key_file: "${keyFile}", timeout: 60 ${more} }`;
}

/** The pause between two checks is short, and a handshake has all the time that it needs. */
const hastyClock: Clock = { ...systemClock, after: (ms, action) => systemClock.after(ms < 5000 ? 60_000 : 20, action) };

const datesIn = (found: Credentials | undefined) => found?.expiries.map(({ kind, expiresAtMs }) => [kind, expiresAtMs]);

testDiallingSerially(
  'a node reports its server, CA, client certificate and login, and a renewal ends each warning',
  async (t, { connectBus }) => {
    const [serverEnd, clientEnd, loginEnd, caEnd, far] = [
      timeInDays(1),
      timeInDays(5),
      timeInDays(10),
      timeInDays(100),
      timeInDays(200),
    ];
    const authority = await authorityUntil('used', caEnd);
    const unused = await authorityUntil('unused', timeInDays(-9));
    const caFile = file('ca.pem', unused.certificatePem + authority.certificatePem);
    const operator = new JwtOperator();
    const configWith = async (endMs: number) =>
      tlsConfig(await certificateUntil(authority, endMs), `, verify: true, ca_file: "${caFile}"`) +
      operator.serverConfig;
    const server = await startNatsServer(await configWith(serverEnd));
    t.teardown(() => server.stop());
    const nats = {
      servers: [server.url],
      tls: { caFile, ...filesOf('client', await certificateUntil(authority, clientEnd)) },
      credentialsFile: file('node.creds', operator.credentials('node', loginEnd)),
    };
    const bus = await connectBus({ ...nats, name: 'test', connectTimeoutMs: 60_000 }, ['raft', 'client']);
    t.teardown(() => bus.close());
    const logged: string[] = [];
    const logger = { ...silentLogger, warn: (_: object, message: string) => void logged.push(message) };
    const remotes = { malformed: { servers: ['tls://[::', 'tls://127.0.0.1:99999'] } };
    const watch = new CredentialExpiryMonitor({ clock: hastyClock, logger, bus }, { nats, remotes });
    t.teardown(() => watch.stop());
    t.deepEqual(datesIn(await until('the first check', () => watch.status.credentials ?? false)), [
      ['server', serverEnd],
      ['client', clientEnd],
      ['login', loginEnd],
      ['ca', caEnd],
    ]);

    server.reload(await configWith(far));
    filesOf('client', await certificateUntil(authority, far));
    file('node.creds', operator.credentials('node', 0));
    const isRenewed = ({ expiries, unreadable }: Credentials) => unreadable.length === 0 && !expiries.some(isExpiring);
    await until('no warning is left', () => isRenewed(watch.status.credentials as Credentials));
    t.deepEqual(datesIn(watch.status.credentials)?.sort(), [
      ['ca', caEnd],
      ['client', far],
      ['server', far],
    ]);
    t.is(logged.length, 3, 'each warning is logged once');

    rmSync(nats.credentialsFile);
    await until(
      'the missing file is reported',
      () => watch.status.credentials?.unreadable[0]?.source === nats.credentialsFile,
    );
  },
);

test('a server that is down keeps its dates for an hour, and a server without TLS is not asked', async (t) => {
  const [endMs, caEnd] = [timeInDays(2), timeInDays(20)];
  const authority = await authorityUntil('ca', caEnd);
  const server = await startNatsServer(tlsConfig(await certificateUntil(authority, endMs)));
  t.teardown(() => server.stop());
  const login = { servers: [server.url], tls: { caFile: file('ca.pem', authority.certificatePem) } };
  let nowMs = 0;
  const check = new CredentialExpiryCheck(login, { ...hastyClock, nowMs: () => nowMs });
  const dates = [
    ['server', endMs],
    ['ca', caEnd],
  ];
  t.deepEqual(datesIn(await check.run(tlsServersOf(login))), dates);
  await server.stop();
  t.deepEqual(datesIn(await check.run(tlsServersOf(login))), dates);
  nowMs = 3_600_000;
  t.deepEqual(datesIn(await check.run(tlsServersOf(login))), []);
  t.deepEqual(tlsServersOf({ servers: [server.url] }), []);
});

testDiallingSerially('a connection that fails names the certificate or login that has expired', async (t, { dial }) => {
  const [past, far] = [timeInDays(-2), timeInDays(200)];
  const operator = new JwtOperator();
  const failureWith = async (expired: 'ca' | 'server' | 'client' | 'login'): Promise<string> => {
    const endOf = (kind: string): number => (kind === expired ? past : far);
    const authority = await authorityUntil('ca', endOf('ca'));
    const caFile = file('ca.pem', authority.certificatePem);
    const tls = tlsConfig(await certificateUntil(authority, endOf('server')), `, verify: true, ca_file: "${caFile}"`);
    const server = await startNatsServer(tls + operator.serverConfig);
    const options = {
      tls: { caFile, ...filesOf('client', await certificateUntil(authority, endOf('client'))) },
      credentialsFile: file('node.creds', operator.credentials('node', endOf('login'))),
      name: 'test',
      servers: [server.url],
    };
    const { signal } = new AbortController();
    const attempt = await dial(new ServerPool(options.servers).next(), options, {
      lane: 'client',
      timeoutMs: 60_000,
      signal,
    });
    await server.stop();
    return isConnection(attempt) ? 'connected' : attempt.messageTemplate;
  };
  const at = `expired at ${new Date(past).toISOString().slice(0, 19)}Z\\)$`;
  t.regex(await failureWith('ca'), new RegExp(`\\(the CA certificate "CN=ca" in \\S+ca.pem ${at}`));
  t.regex(await failureWith('server'), new RegExp(`\\(the certificate "CN=nats-server" .* server \\S+ ${at}`));
  t.regex(await failureWith('client'), new RegExp(`\\(the client certificate \\S+ in \\S+client.pem ${at}`));
  t.regex(await failureWith('login'), new RegExp(`refused the log-in.*\\(the login "node" in \\S+node.creds ${at}`));
});

testDiallingSerially(
  'credentials, a CA, a certificate and its key work as values, and an expired one is named by its option',
  async (t, { connectBus }) => {
    const authority = await authorityUntil('ca', timeInDays(200));
    const operator = new JwtOperator();
    const verifying = `, verify: true, ca_file: "${file('values-ca.pem', authority.certificatePem)}"`;
    const { certFile, keyFile } = filesOf('values-server', await certificateUntil(authority, timeInDays(200)));
    const tlsBlock = `tls { cert_file: "${certFile}", key_file: "${keyFile}", timeout: 60 ${verifying} }`;
    const server = await startNatsServer(tlsBlock + operator.serverConfig);
    t.teardown(() => server.stop());
    const { certificatePem: cert, keyPem } = await certificateUntil(authority, timeInDays(200));
    const tls = { ca: authority.certificatePem, cert, key: new TextEncoder().encode(keyPem) };
    const connectUntil = (endMs: number) => {
      const credentials = operator.credentials('node', endMs).trim();
      return connectBus({ servers: [server.url], name: 'test', connectTimeoutMs: 60_000, tls, credentials }, [
        'client',
      ]);
    };
    const bus = await connectUntil(timeInDays(200));
    t.true(bus.isConnected('client'));
    await bus.close();
    await t.throwsAsync(connectUntil(timeInDays(-2)), {
      code: 'DENIED',
      message: /the login "node" in credentials expired/,
    });
  },
);
