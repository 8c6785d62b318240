/**
 * Goal: `kvctl init --secure DIR --refresh` replaces the wildcards in a directory that a release wrote with the
 * permissions of the new operations, and a running nats-server takes them by a reload. Everything else in its
 * configuration stays in effect.
 * Method: a real nats-server with settings and a user that the operator added; its permissions are probed before and
 * after.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type NatsConnection, nkeyAuthenticator } from 'nats';
import t, { type Test } from '#tap';
import { loadClientConfig } from '../../src/protocol/config/index.js';
import { runProgram } from '../support/cluster.js';
import { kvctl } from '../support/kvctl.js';
import { findNatsBinary } from '../support/nats/nats-server.js';
import { freePortWithLeaf } from '../support/real-cluster/secure-cluster.js';
import { until } from '../support/until.js';
import { isAtLeast, presentBuild, type Release, releasedBuild, releases } from './releases.js';

/** Returns `permitted`, or the server's error for a message to the subject. */
async function verdict(user: NatsConnection, subject: string): Promise<string> {
  try {
    await user.request(subject, '', { timeout: 20_000 });
    return 'answered';
  } catch (error) {
    // No responders means that the server let the message through.
    const { code } = error as { code?: string };
    return code === '503' ? 'permitted' : String(code);
  }
}

/** The subjects of Ringraft that the configuration of nats-server names. */
const subjectsIn = (directory: string): readonly string[] =>
  readFileSync(join(directory, 'nats-server.conf'), 'utf8').match(/"(?:_?kv|\$)[^"]*"/g) ?? [];

async function refreshRights(t: Test, release: Release): Promise<void> {
  const [released, present] = [await releasedBuild(release), await presentBuild()];
  const root = mkdtempSync(join(tmpdir(), 'ringraft rights '));
  t.teardown(() => rmSync(root, { recursive: true, force: true }));
  const keys = join(root, 'keys');
  const port = await freePortWithLeaf();
  const apps = ['--app', 'shop:orders,stock', '--app', 'web:carts.web.>'];
  const hasDomain = release.version !== '0.1';
  if (hasDomain) apps.push('--jetstream-domain', 'store');
  const init = ['init', '--secure', keys, ...apps, '--port', String(port)];
  t.equal((await runProgram(released.kvctl, init, { cwd: root })).code, 0);

  const path = join(keys, 'nats-server.conf');
  const own = '    { user: ops, password: "of ops", permissions: { publish: ["ops.>"], subscribe: ["_INBOX.>"] } }\n';
  const written = readFileSync(path, 'utf8')
    .replace('tls {', 'max_payload: 300KB # more than that is a mistake\ntls {')
    .replace('    users = [\n', `    users = [\n${own}`);
  writeFileSync(path, written);
  const rest = (): readonly string[] =>
    readdirSync(keys).map((name) => (name === 'nats-server.conf' ? name : readFileSync(join(keys, name), 'utf8')));
  const restBefore = rest();

  const log = join(root, 'nats.log');
  const said = (): string => (existsSync(log) ? readFileSync(log, 'utf8') : '');
  const server: ChildProcess = spawn(findNatsBinary(), ['-c', path, '-l', log], { stdio: 'ignore' });
  t.teardown(async () => {
    const ended = once(server, 'exit');
    server.kill('SIGKILL');
    await ended;
  });
  await until('nats-server is ready', () => said().includes('Server is ready'));

  const client = async (user: string): Promise<NatsConnection> => {
    const { nats } = loadClientConfig(join(keys, `${user}.config.json`));
    const authenticator = nkeyAuthenticator(Buffer.from(readFileSync(nats.nkeySeedFile ?? '', 'utf8').trim()));
    const tls = { caFile: nats.tls?.caFile ?? '' };
    const connection = await connect({
      servers: [...nats.servers],
      tls,
      authenticator,
      inboxPrefix: nats.inboxPrefix ?? '',
    });
    t.teardown(() => connection.close());
    return connection;
  };
  const web = await client('app-web');
  t.equal(await verdict(web, 'kv.get.carts.web.1'), 'permitted');
  const lacksWatches = release.version === '0.1';
  const watchBefore = lacksWatches ? 'PERMISSIONS_VIOLATION' : 'permitted';
  t.equal(await verdict(web, 'kv.watch.carts.web.1'), watchBefore, 'watches came with release 0.2');

  const shop = await client('app-shop');
  const ofBoth = 'kv.txn.+.orders.stock';
  const withForeign = ['kv.txn.+.orders.payroll', 'kv.txn.+.carts.orders.+.web.*.>', `${ofBoth}.users`];
  const hasWildcards = !isAtLeast(release, '0.3');
  t.equal(await verdict(shop, ofBoth), hasWildcards ? 'PERMISSIONS_VIOLATION' : 'permitted', ofBoth);
  t.equal(await verdict(web, ofBoth), 'PERMISSIONS_VIOLATION', ofBoth);
  for (const subject of withForeign) {
    for (const user of [shop, web]) t.equal(await verdict(user, subject), 'PERMISSIONS_VIOLATION', subject);
  }
  const foreignWrite = '$JS.store.API.$KV.payroll.KV_orders.1';
  const foreignBefore = release.version === '0.2' ? 'permitted' : 'PERMISSIONS_VIOLATION';
  t.equal(await verdict(shop, foreignWrite), foreignBefore, 'only release 0.2 has a wildcard in the domain');

  const refreshed = await kvctl(['init', '--secure', keys, '--refresh']);
  t.equal(refreshed.code, 0, refreshed.stderr);
  const told = refreshed.stdout.toString();
  if (hasWildcards) t.match(told, 'app-shop no longer has the wildcards: kv.*.orders kv.*.orders.>');
  if (lacksWatches) {
    t.match(told, /app-web may also publish to: .*kv\.watch\.carts\.web\.>/);
    t.match(told, /nats-server --signal reload/);
  }
  const fresh = join(root, 'fresh');
  t.equal((await runProgram(present.kvctl, ['init', '--secure', fresh, ...apps], { cwd: root })).code, 0);
  const granted = subjectsIn(keys);
  t.ok(granted.includes('"kv.watch.carts.web.>"'));
  t.strictSame(granted.toSorted(), subjectsIn(fresh).toSorted(), 'the directory has the subjects of a new one');
  t.equal(await verdict(web, 'kv.watch.carts.web.1'), watchBefore, 'nothing changes before the reload');
  server.kill('SIGHUP');
  await until('nats-server has reloaded', () => /Reloaded server configuration|Failed to reload/.test(said()));
  t.match(said(), 'Reloaded server configuration');

  t.equal(await verdict(web, 'kv.watch.carts.web.1'), 'permitted', 'also on the connection there was');
  t.equal(await verdict(web, 'kv.watch.carts.office.1'), 'PERMISSIONS_VIOLATION');
  t.equal(await verdict(shop, foreignWrite), 'PERMISSIONS_VIOLATION');
  for (const subject of withForeign) t.equal(await verdict(shop, subject), 'PERMISSIONS_VIOLATION', subject);
  for (const subject of [
    ofBoth,
    'kv.batch.orders',
    'kv.put.orders.1',
    ...(hasDomain ? ['$JS.store.API.$KV.orders.1'] : []),
  ]) {
    t.equal(await verdict(shop, subject), 'permitted', subject);
  }
  t.equal(web.info?.max_payload, 300 << 10);
  const ca = join(keys, 'ca.pem');
  const ops = await connect({ servers: `tls://127.0.0.1:${port}`, tls: { caFile: ca }, user: 'ops', pass: 'of ops' });
  t.teardown(() => ops.close());
  t.equal(await verdict(ops, 'ops.x'), 'permitted');
  t.equal(await verdict(ops, 'kv.get.orders.1'), 'PERMISSIONS_VIOLATION');

  const lines = new Set(readFileSync(path, 'utf8').split('\n'));
  t.ok(
    written.split('\n').every((line) => lines.has(line) || /\*\.(KV_)?(orders|stock)|FLOW\.KV_carts\.>/.test(line)),
    'no line is gone but the wildcards',
  );
  t.strictSame(rest(), restBefore, 'and no other file has changed');
  const again = await kvctl(['init', '--secure', keys, '--refresh']);
  t.equal(again.code, 0);
  t.match(again.stdout.toString(), 'nothing to change');
}

for (const release of releases) {
  t.test(`the rights of new operations reach a directory of release ${release.version}`, (t) =>
    refreshRights(t, release),
  );
}
