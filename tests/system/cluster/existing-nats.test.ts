/**
 * Goal: `kvctl init --secure --account` adds a cluster to a hand-written NATS, as docs/existing-nats.md says.
 * Method: a real nats-server with TLS, JetStream, other accounts and existing users. The printed settings are merged
 * into its configuration, and every program uses its generated file unchanged.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { type ConnectionOptions, connect as connectNats, nkeyAuthenticator } from 'nats';
import t from '#tap';
import { connect } from '../../../src/index.js';
import { createAuthority, issueServerCertificate } from '../../../src/tools/security/certificates.js';
import { collect } from '../../support/collect.js';
import { freePort } from '../../support/free-port.js';
import { kvctl } from '../../support/kvctl.js';
import { startNatsServer } from '../../support/nats/nats-server.js';
import { InProcessNode } from '../../support/real-cluster/in-process-node.js';
import { jetStreamConfig } from '../../support/real-cluster/move-in.js';
import { until } from '../../support/until.js';
import { logLines } from '../../support/wordings.js';

const timeout = 60_000;
const root = mkdtempSync(join(tmpdir(), 'ringraft-existing-'));
t.teardown(() => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));
const logins = join(root, 'logins');
const configOf = (user: string): string => join(logins, `${user}.config.json`);

function file(name: string, text: string): string {
  writeFileSync(join(root, name), text);
  return join(root, name);
}

const run = (...args: string[]) => kvctl(['--state-dir', join(root, 'state'), '--timeout', '60s', ...args]);

async function mustRun(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: ${stdout}${stderr}`);
  return stdout.toString();
}

const authority = await createAuthority('site', Date.now());
const { certificatePem, keyPem } = await issueServerCertificate(authority, ['127.0.0.1', 'localhost'], Date.now());
const caFile = file('ca.crt', authority.certificatePem);
const tls = `tls { cert_file: "${file('server.crt', certificatePem)}", key_file: "${file('server.key', keyPem)}", timeout: 60 }`;
const jetStream = jetStreamConfig(t);
const [mappings] = /^mappings \{ "\$JS\.API.*$/m.exec(readFileSync('docs/jetstream-kv.md', 'utf8')) ?? [];

const serverConfig = ({ include = '', users = '', account = '', leaf = '' }): string => `${include}
${tls}
${jetStream}
authorization { timeout: 60 }
accounts {
  BILLING { jetstream: enabled, users: [{ user: billing, password: billing }] }
  SHOP {
    ${mappings}
    users: [{ user: till, password: till }, ${users}]
  }
  ${account}
}
${leaf}`;

const server = await startNatsServer(serverConfig({}));
t.teardown(() => server.stop());
const printed = await mustRun(
  ...[
    'init',
    '--config',
    file('base.json', '{ "cluster": "main", "shards": 2, "nodes": [{ "id": "n1" }], "replication": 1 }'),
  ],
  ...['--secure', logins, '--nodes', '3', '--account', 'SHOP', '--server', server.url, '--ca', caFile],
  ...['--leaf-port', String(await freePort()), '--jetstream-domain', 'ringraft'],
  ...['--app', 'web:orders', '--bucket-kind', 'orders=ordered'],
);

const printedPart = (pattern: RegExp): string => pattern.exec(printed)?.[1] ?? '';
const additions = {
  // The path is relative to the server's configuration, which is in another temporary directory.
  include: printedPart(/^(include .*)$/m).replace('"', `"${relative(join(tmpdir(), 'server'), logins)}/`),
  users: printedPart(/users: \[(.*)\]/),
  account: printedPart(/^ +(RINGRAFT_ANONYMOUS .*)$/m),
  leaf: printedPart(/^(leafnodes .*)/ms)
    .replace('port: ', 'listen: 127.0.0.1:')
    .replace(/tls \{.*\}/, tls)
    .replace('authorization {', 'authorization { timeout: 60,'),
};

const startNode = (id: string) => new InProcessNode(['--config', configOf('cluster'), '--node', id], {});

t.test('before NATS has the logins, kvctl and kvd say what to check', async (t) => {
  const advice = /Authorization Violation\. Check that .*includes the generated file.*in the account.*reloaded/;
  t.match(await run('--config', configOf('admin'), 'status'), { code: 7, stderr: advice });
  const node = startNode('n1');
  await until('the node is refused', () => node.log.join('').includes('Authorization Violation'));
  await node.stop();
  t.match(node.log.join(''), advice);
});

t.test('kvctl suggests --cluster only if NATS denies the discovery', async (t) => {
  const user = (name: string, permissions: object) => ({ user: name, password: name, permissions });
  const users = [user('mute', { publish: { deny: '>' } }), user('deaf', { subscribe: { deny: '>' } })];
  const plainServer = await startNatsServer(`authorization { timeout: 60, users: ${JSON.stringify(users)} }`);
  t.teardown(() => plainServer.stop());
  // The project's own cluster.config.json would name the cluster.
  const projectDirectory = process.cwd();
  process.chdir(root);
  t.teardown(() => process.chdir(projectDirectory));
  const statusAs = (login: string) => run('--server', `nats://${login}127.0.0.1:${plainServer.port}`, 'status');
  t.match(await statusAs(''), { code: 7, stderr: /Violation\. No login was given; put one into the URL, [^;]*$/ });
  for (const login of ['mute:wrong@', 'deaf:deaf@']) t.notMatch((await statusAs(login)).stderr, /--cluster|No login/);
  t.match((await statusAs('mute:mute@')).stderr, /name the cluster with --cluster/);
});

const nodes: InProcessNode[] = [];
t.teardown(() => Promise.all(nodes.map((node) => node.stop())));

t.test('kvctl names the founding node that the others wait for', async (t) => {
  await server.stop();
  server.reload(serverConfig(additions));
  await server.start();
  nodes.push(startNode('n1'), startNode('n2'));
  await until('both wait', () => nodes.every(({ log }) => log.join('').includes('"missing":["n3"]')));
  const stderr = /^kvctl: UNREACHABLE: .*Running: n1, n2\. Not running: n3\. A new cluster .*an existing one [^.]*\n$/;
  for (const command of [['status'], ['cluster', 'status'], ['node', 'ready']])
    t.match(await run('--config', configOf('admin'), ...command), {
      code: 1,
      stderr,
    });
  nodes.push(startNode('n3'));
});

async function connectAs(login: ConnectionOptions) {
  const connection = await connectNats({ servers: server.url, tls: { caFile }, timeout, ...login });
  t.teardown(() => connection.close());
  return connection;
}

t.test('the administrator finds a healthy cluster whose leaf links work', async (t) => {
  await until('consumers are served', () => nodes.every(({ log }) => log.join('').includes(logLines.consumersServed)));
  await mustRun('--config', configOf('admin'), 'node', 'ready', '--wait');
  await until('the cluster is healthy, with two standbys', async () =>
    /^Healthy.*standbys: n\d, n\d/s.test(await mustRun('--config', configOf('admin'), 'status')),
  );
  t.notMatch(nodes.map(({ log }) => log.join('')).join(''), /without a login|instead of the store|_INBOX/);
});

t.test('an application uses only its own bucket, with a file that lists no nodes', async (t) => {
  t.same(Object.keys(JSON.parse(readFileSync(configOf('app-web'), 'utf8'))), ['cluster', 'jetstreamDomain', 'nats']);
  const store = await connect({ config: configOf('app-web'), timeout });
  t.teardown(() => store.close());
  await store.bucket('orders').put('1001', 'two chairs');
  await t.rejects(store.bucket('default').get('1001'), { code: 'DENIED' });
  t.equal(await mustRun('--config', configOf('app-web'), '-b', 'orders', 'get', '1001'), 'two chairs');
});

t.test('a JetStream client writes and lists keys with the domain, and through the mappings without it', async (t) => {
  const seed = Buffer.from(readFileSync(join(logins, 'app-web.nk'), 'utf8').trim());
  const { inboxPrefix } = JSON.parse(readFileSync(configOf('app-web'), 'utf8')).nats;
  const connection = await connectAs({ authenticator: nkeyAuthenticator(seed), inboxPrefix });
  const withDomain = await connection.jetstream({ domain: 'ringraft', timeout }).views.kv('orders');
  const withoutDomain = await connection.jetstream({ timeout }).views.kv('orders');
  await withDomain.put('1002', 'a table');
  await withoutDomain.put('1003', 'a lamp');
  for (const orders of [withDomain, withoutDomain]) {
    t.equal((await orders.get('1003'))?.string(), 'a lamp');
    t.same(await collect(orders.keys()), ['1001', '1002', '1003']);
  }
});

t.test('existing users keep their logins, and the other account keeps its JetStream', async (t) => {
  const till = await connectAs({ user: 'till', pass: 'till' });
  t.equal((await till.request('kv.get.orders.1001', '', { timeout })).string(), 'two chairs');
  const billing = await connectAs({ user: 'billing', pass: 'billing' });
  const ownOrders = await billing.jetstream({ timeout }).views.kv('orders');
  t.equal(await ownOrders.put('1001', 'paid'), 1);
});

t.test('an application that is added later works after a reload', async (t) => {
  const [users = ''] = /\$ringraft.*/.exec(await mustRun('init', '--secure', logins, '--add-app', 'late:orders')) ?? [];
  server.reload(serverConfig({ ...additions, users }));
  const get = (user: string) => mustRun('--config', configOf(user), '-b', 'orders', 'get', '1001');
  t.equal(await until('the server has reloaded', () => get('app-late')), 'two chairs');
  t.equal(await get('app-web'), 'two chairs');
});

t.test("a node refuses an application's file, and a local cluster the directory", async (t) => {
  t.equal(await new InProcessNode(['--config', configOf('app-web'), '--node', 'n1'], {}).exited, 2);
  await t.rejects(mustRun('up', '--secure', logins), /existing NATS/);
});

t.test('an application whose bucket is missing is not sent to a command that it may not run', async (t) => {
  await mustRun('--config', configOf('admin'), 'bucket', 'rm', 'orders', '--yes');
  const failure = await until('the bucket is missing', async () => {
    const { stderr } = await kvctl(['--config', configOf('app-web'), 'get', '-b', 'orders', 'a']);
    return stderr.includes('has no bucket') && stderr;
  });
  t.match(failure, /"orders"; an administrator can create it with `kvctl bucket create`\n$/);
});
