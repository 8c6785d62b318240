/**
 * Goal: NATS allows each user what it needs, and nothing else. Method: `kvctl init --secure` writes the setup, `kvctl
 * up --secure` runs it, and the users are plain clients of the `nats` package. Every refusal is paired with the same
 * request from a user who is allowed.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect as connectSocket } from 'node:net';
import { join } from 'node:path';
import { headers, type KV, type Msg, type NatsConnection } from 'nats';
import t from '#tap';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import { endpoints } from '../../../src/gateway/api/endpoints.js';
import { loadClientConfig, loadConfig } from '../../../src/protocol/config/index.js';
import { isConnection } from '../../../src/protocol/transport/connections/nats-dial.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { ServerPool } from '../../../src/protocol/transport/lanes/server-pool.js';
import { dialWire } from '../../../src/protocol/transport/wire-client/wire-dial.js';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { collect } from '../../support/collect.js';
import type { RunResult } from '../../support/kvctl.js';
import { findNatsBinary } from '../../support/nats/nats-server.js';
import { publishVerdict, subscribeVerdict } from '../../support/nats/permission-verdicts.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { freePortWithLeaf, SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';
import { errorTexts } from '../../support/wordings.js';

const apps = ['--app', 'shop:orders', '--app', 'web:carts.web.>', '--app', 'leaver:orders'];
const cluster = await SecureCluster.start([...apps, '--jetstream-domain', 'ringraft'], ['--shards', '4']);
const { root, keysDirectory: directory, stateDirectory, port } = cluster;

const kvctl = (...args: string[]): Promise<RunResult> => cluster.kvctl(...args);
const configOf = (user: string): string => cluster.configOf(user);
const as = (user: string, ...args: string[]): Promise<RunResult> => kvctl('-c', configOf(user), ...args);
const client = (user: string): Promise<NatsConnection> => cluster.connectAs(user);

const timeout = 20_000;
const sendRequest = (user: NatsConnection, subject: string, body = ''): Promise<Msg> =>
  user.request(subject, body, { timeout });
const textOf = ({ data }: Msg): string => Buffer.from(data).toString();
const refused = { code: 'PERMISSIONS_VIOLATION' };

t.test('an administrator uses kvctl with its configuration, and without: the local cluster knows it', async (t) => {
  t.equal((await as('admin', 'put', 'k', 'v')).code, 0);
  t.equal((await as('admin', 'get', 'k')).stdout.toString(), 'v');
  t.equal((await as('admin', '-b', 'carts', 'put', 'web.1', 'mine')).code, 0);
  t.equal((await as('admin', '-b', 'carts', 'put', 'office.1', 'secret')).code, 0);
  // These two fail for as long as a disk is slow or a shard changes its leader.
  for (const command of [['cluster', 'status'], ['status']])
    await t.resolves(until(`${command.join(' ')} succeeds`, () => cluster.output('-c', configOf('admin'), ...command)));
  for (const command of [['shard', 'ls'], ['node', 'ls'], ['scan'], ['metrics', 'n1']]) {
    const { code, stderr } = await as('admin', ...command);
    t.equal(code, 0, `${command.join(' ')} ${stderr}`);
  }
  t.equal((await kvctl('get', 'k')).stdout.toString(), 'v');
});

t.test('an application reads and writes its own bucket, in both forms, and no other', async (t) => {
  const shop = await client('app-shop');
  await succeeded(sendRequest(shop, 'kv.put.orders.a', 'one'));
  t.equal(textOf(await sendRequest(shop, 'kv.get.orders.a')), 'one');
  t.match(JSON.parse(textOf(await sendRequest(shop, 'kv.put.orders', '{"key":"b","value":"two"}'))), { key: 'b' });
  t.match(JSON.parse(textOf(await sendRequest(shop, 'kv.get.orders', '{"key":"b"}'))), { value: 'two' });
  const { items } = JSON.parse(textOf(await sendRequest(shop, 'kv.scan.orders', '{}')));
  t.strictSame(
    items.map(({ key }: { key: string }) => key),
    ['a', 'b'],
  );

  const admin = await client('admin');
  t.equal(textOf(await sendRequest(admin, 'kv.get.default.k')), 'v', 'it is there');
  for (const [subject, body] of [
    ['kv.get.default.k', ''],
    ['kv.get.default', '{"key":"k"}'],
    ['kv.scan.default', '{}'],
    ['kv.put.default.k', 'other'],
    ['kv.put.default', '{"key":"k","value":"other"}'],
    ['kv.del.default.k', ''],
    ['kv.get.carts.web.1', ''],
  ] as const) {
    await t.rejects(sendRequest(shop, subject, body), refused, subject);
  }
  t.equal(textOf(await sendRequest(admin, 'kv.get.default.k')), 'v', 'and nobody changed it');
});

t.test('an application with a key prefix lists and counts exactly its own keys', async (t) => {
  t.equal((await as('admin', '-b', 'carts', 'put', 'webshop.1', 'not of web')).code, 0);
  const web = await client('app-web');
  await succeeded(sendRequest(web, 'kv.put.carts.web.3.a', 'own'));
  const { items, more } = JSON.parse(textOf(await sendRequest(web, 'kv.scan.carts.web.>')));
  t.strictSame(
    items.map(({ key }: { key: string }) => key),
    ['web.1', 'web.3.a'],
  );
  t.notOk(more);
  t.equal(textOf(await sendRequest(web, 'kv.count.carts.web.>')), '2');
  await succeeded(sendRequest(web, 'kv.del.carts.web.3.a'));
});

t.test('an application with a key prefix has the keys below it, and no body that could name another', async (t) => {
  const web = await client('app-web');
  await succeeded(sendRequest(web, 'kv.put.carts.web.2', 'own'));
  t.equal(textOf(await sendRequest(web, 'kv.get.carts.web.1')), 'mine');
  const { items } = JSON.parse(textOf(await sendRequest(web, 'kv.scan.carts.web.2')));
  t.strictSame(
    items.map(({ key }: { key: string }) => key),
    ['web.2'],
  );
  for (const subject of [
    'kv.get.carts.office.1',
    'kv.put.carts.office.1',
    'kv.scan.carts.office',
    'kv.scan.carts.web',
    'kv.scan.carts.>',
    'kv.scan.carts.*.>',
    'kv.count.carts.>',
    'kv.scan.>',
  ]) {
    await t.rejects(sendRequest(web, subject), refused, subject);
  }
  for (const operation of ['get', 'put', 'del', 'cas', 'scan']) {
    await t.rejects(sendRequest(web, `kv.${operation}.carts`, '{"key":"office.1","value":"x"}'), refused, operation);
  }
  t.equal((await as('admin', '-b', 'carts', 'get', 'office.1')).stdout.toString(), 'secret');
});

t.test('clients of JetStream buckets have the same rights in the domain', async (t) => {
  const [shop, web] = [await client('app-shop'), await client('app-web')];
  const bucketOf = (user: NatsConnection, name: string): Promise<KV> =>
    user.jetstream({ domain: 'ringraft', timeout }).views.kv(name);
  const orders = await bucketOf(shop, 'orders');
  await orders.put('js', 'own');
  t.equal((await orders.get('js'))?.string(), 'own');
  t.same(await collect(orders.keys('js')), ['js']);
  await t.rejects(bucketOf(shop, 'carts'), refused);
  const carts = await bucketOf(web, 'carts');
  await carts.put('web.js', 'own');
  t.equal((await carts.get('web.js'))?.string(), 'own');
  await t.rejects(carts.get('office.1'), refused);
  await t.rejects(carts.put('office.1', 'x'), refused);
  const consume = (named: string, filter = named): Promise<Msg> => {
    const config = {
      ack_policy: 'none',
      deliver_subject: '_INBOX.app.web.x',
      flow_control: true,
      filter_subject: `$KV.carts.${filter}`,
    };
    return sendRequest(
      web,
      `$JS.ringraft.API.CONSUMER.CREATE.KV_carts.name.$KV.carts.${named}`,
      JSON.stringify({ config }),
    );
  };
  const delivered = web.subscribe('_INBOX.app.web.x', { max: 1 });
  t.match((await consume('web.js')).json(), { num_pending: 1 });
  for await (const message of delivered) t.same([message.subject, textOf(message)], ['$KV.carts.web.js', 'own']);
  for (const filter of ['>', 'office.>', '*.1']) await t.rejects(consume(filter), refused, filter);
  t.match(textOf(await consume('web.>', '>')), /filtered subject/);
  const body = JSON.stringify({ last_by_subj: '$KV.carts.office.1' });
  for (const subject of ['STREAM.MSG.GET.KV_carts', 'DIRECT.GET.KV_carts', 'STREAM.LIST']) {
    await t.rejects(sendRequest(web, `$JS.ringraft.API.${subject}`, body), refused, subject);
  }
  t.match(textOf(await sendRequest(shop, '$JS.ringraft.API.STREAM.MSG.GET.KV_orders', body)), /no message found/);
  await carts.delete('web.js');
  await orders.delete('js');
});

t.test('a whole bucket gives every verb on it, and nothing of another bucket through the domain', async (t) => {
  const shop = await client('app-shop');
  for (const { name } of endpoints) {
    // The node's refusal of the body shows that NATS let the request through.
    t.match(textOf(await sendRequest(shop, `kv.${name}.orders`, 'no JSON')), 'BAD_REQUEST', name);
  }
  const domain = shop.jetstream({ domain: 'ringraft', timeout });
  for (const allow_direct of [true, false]) {
    const orders = await domain.views.kv('orders', { bindOnly: true, allow_direct });
    await orders.update('verbs', 'two', await orders.create('verbs', 'one'));
    t.equal((await orders.get('verbs'))?.string(), 'two');
    await orders.purge('verbs');
    t.equal((await orders.status()).bucket, 'orders');
    t.same(await collect(orders.history({ key: 'verbs' })), []);
    await t.rejects(orders.destroy(), { message: /kvctl bucket rm orders/ });
  }
  for (const verb of ['CREATE', 'UPDATE']) {
    t.match(
      textOf(await sendRequest(shop, `$JS.ringraft.API.STREAM.${verb}.KV_orders`, '{}')),
      '"name":"KV_orders"',
      verb,
    );
  }
  for (const subject of [
    '$KV.carts.KV_orders',
    '$KV.carts.KV_orders.1',
    'STREAM.LIST.KV_orders',
    'STREAM.NAMES.KV_orders',
  ]) {
    await t.rejects(sendRequest(shop, `$JS.ringraft.API.${subject}`), refused, subject);
  }
});

t.test("an application with a key prefix cannot use another's lease with the same tag", async (t) => {
  const [web, admin] = [await client('app-web'), await client('admin')];
  const lease = 'office.{t}';
  await succeeded(sendRequest(admin, 'kv.grant.carts', JSON.stringify({ key: lease, ttlMs: 3_600_000 })));
  const attaching = headers();
  attaching.set('Kv-Lease', lease);
  const response = await web.request('kv.put.carts.web.{t}', 'own', { timeout, headers: attaching });
  t.equal(response.headers?.get('Nats-Service-Error-Code'), '403');
  for (const verb of ['lease', 'renew', 'revoke'])
    await t.rejects(sendRequest(web, `kv.${verb}.carts.${lease}`), refused, verb);
  t.equal(textOf(await sendRequest(web, 'kv.exists.carts.web.{t}')), 'false');
});

t.test('ringraft/kv has the same rights, and buckets are made by administrators', async (t) => {
  const [shop, web, admin] = [await client('app-shop'), await client('app-web'), await client('admin')];
  const orders = await new Kvm(shop).create('orders');
  const revision = await orders.create('kv', 'own');
  await orders.update('kv', 'newer', revision);
  t.same(await collect(orders.keys('*')), ['a', 'b', 'kv']);
  const carts = await new Kvm(web).create('carts');
  await carts.put('web.kv', 'own', { previousSeq: 0 });
  t.same(await collect(carts.keys('web.>')), ['web.1', 'web.2', 'web.kv']);
  for await (const { key } of await carts.watch({ key: 'web.kv' })) {
    t.equal(key, 'web.kv');
    break;
  }
  const denied = { name: 'JetStreamApiError', cause: { code: 'DENIED', happened: 'no' } };
  await t.rejects(carts.get('office.1'), denied);
  await t.rejects(collect(carts.keys()), denied);
  await t.rejects((await new Kvm(shop).create('carts')).get('web.1'), denied);
  t.has(await orders.status(), { bucket: 'orders', values: 3, replicas: 3 });
  await t.rejects(carts.status(), { message: /an administrator can run: kvctl bucket ls/ });
  await t.rejects(orders.destroy(), { message: /an administrator can run: kvctl bucket rm orders/ });
  t.match(await (await new Kvm(admin).create('orders')).status(), { bucket: 'orders', values: 3 });
  await orders.delete('kv');
  await carts.delete('web.kv');
});

t.test('only nodes may send the messages between nodes', async (t) => {
  const [shop, admin, node] = [await client('app-shop'), await client('admin'), await client('cluster')];
  const inside = ['raft.n1', 'snap.n1.1', 'gossip.n1', 'gossip', 'mapchange'].map((rest) => `_kv.main.${rest}`);
  const asked = ['node.n1', 'admin.n1', 'scan.n1', 'manager', 'map'].map((rest) => `_kv.main.${rest}`);
  for (const subject of [...inside, ...asked]) {
    t.equal(await publishVerdict(shop, subject), `PERMISSIONS_VIOLATION publish ${subject}`);
    t.equal(await publishVerdict(node, subject.replace('n1', 'n9')), 'permitted', `a node: ${subject}`);
  }
  for (const subject of inside)
    t.match(await publishVerdict(admin, subject), 'PERMISSIONS_VIOLATION', `admin: ${subject}`);
  for (const subject of asked) t.equal(await publishVerdict(admin, subject), 'permitted', `admin: ${subject}`);
  t.match(JSON.parse(textOf(await sendRequest(admin, '_kv.main.map'))), { map: { cluster: 'main' } });
});

t.test('an application listens to its own inbox and to nothing else', async (t) => {
  const [shop, admin, node] = [await client('app-shop'), await client('admin'), await client('cluster')];
  t.equal(await subscribeVerdict(shop, '_INBOX.app.shop.x.*'), 'permitted');
  const others = ['_INBOX.>', '_INBOX.app.>', '_INBOX.app.web.>', '_INBOX.admin.>', '_INBOX.node.>', '_INBOX.*'];
  const all = ['>', '*.>', '_kv.>', '_kv.main.mapchange', 'kv.>', 'kv.get.orders.>', '$SRV.>', '$SYS.>'];
  for (const subject of [...others, ...all]) {
    t.equal(await subscribeVerdict(shop, subject), `PERMISSIONS_VIOLATION subscription ${subject}`);
    t.match(await subscribeVerdict(admin, subject === '_INBOX.admin.>' ? '_INBOX.node.>' : subject), 'PERMISSIONS');
  }
  t.match(await subscribeVerdict(shop, 'kv.get.orders.>', 'kv'), 'PERMISSIONS_VIOLATION', 'nor takes requests over');
  t.equal(await subscribeVerdict(admin, '_INBOX.admin.>'), 'permitted');
  for (const subject of ['_INBOX.node.>', '_kv.main.>', 'kv.>']) {
    t.equal(await subscribeVerdict(node, subject), 'permitted', `a node: ${subject}`);
  }
});

t.test('two applications do not hear each other, not even when one names the inbox of the other', async (t) => {
  const [shop, web] = [await client('app-shop'), await client('app-web')];
  const received: string[] = [];
  const wanted = shop.subscribe('_INBOX.app.shop.>', { callback: (_, message) => received.push(textOf(message)) });
  t.match(await subscribeVerdict(web, '_INBOX.app.shop.>'), 'PERMISSIONS_VIOLATION');
  const spied: string[] = [];
  web.subscribe('_INBOX.app.web.>', { callback: (_, message) => spied.push(textOf(message)) });
  await succeeded(sendRequest(shop, 'kv.put.orders.private', 'for shop only'));
  for (let at = 0; at < 10; at++) t.equal(textOf(await sendRequest(shop, 'kv.get.orders.private')), 'for shop only');
  await sendRequest(web, 'kv.get.carts.web.1');
  await web.flush();
  t.equal(received.filter((text) => text === 'for shop only').length, 10, 'its own inbox carries them');
  t.strictSame(
    spied.filter((text) => text === 'for shop only'),
    [],
  );
  wanted.unsubscribe();
});

t.test('no response goes to an internal subject, so that no node acts on behalf of an application', async (t) => {
  const [shop, node] = [await client('app-shop'), await client('cluster')];
  const order = '{"op":"status","from":"an application"}';
  await succeeded(sendRequest(shop, 'kv.put.orders.order', order));
  const received: string[] = [];
  node.subscribe('_kv.main.>', { callback: (_, message) => received.push(textOf(message)) });
  await node.flush();
  node.publish('_kv.main.admin.n9', 'a sign of life');
  for (let at = 0; at < 20; at++) {
    shop.publish('kv.get.orders.order', '', { reply: '_kv.main.admin.n9' });
    shop.publish('kv.get.orders.order', '', { reply: '_kv.main.raft.n9' });
    // This request queues behind the earlier one, which would have been answered by the time that this one is.
    t.equal(textOf(await sendRequest(shop, 'kv.get.orders.order')), order);
  }
  const sleepless = await Promise.all(Array.from({ length: 50 }, () => sendRequest(shop, 'kv.get.orders.order')));
  t.ok(sleepless.every((response) => textOf(response) === order));
  await node.flush();
  t.ok(received.includes('a sign of life'), 'it would have been heard');
  // The value also occurs inside the log entry of its put, which a slow follower may get late.
  t.notOk(received.includes(order));
});

t.test('discovery is open, but the statistics of other users are not', async (t) => {
  const [shop, admin] = [await client('app-shop'), await client('admin')];
  t.match(JSON.parse(textOf(await sendRequest(shop, '$SRV.PING.ringraft'))), { name: 'ringraft' });
  t.match(JSON.parse(textOf(await sendRequest(admin, '$SRV.STATS.ringraft'))), { name: 'ringraft' });
  await t.rejects(sendRequest(shop, '$SRV.STATS.ringraft'), refused);
});

t.test('a connection fails without a key, with a wrong key, without TLS, or with an untrusted server', async (t) => {
  const { nats } = loadClientConfig(configOf('app-shop'));
  const { nkeySeedFile, ...anonymous } = nats;
  const options = { name: 'test', connectTimeoutMs: timeout };
  const bus = await connectNats({ ...nats, ...options }, ['client']);
  await bus.close();
  await t.rejects(connectNats({ ...anonymous, ...options }, ['client']), { code: 'DENIED' }, 'anonymous');
  await t.rejects(connectNats({ ...anonymous, ...options, user: 'admin', password: '' }, ['client']), {
    code: 'DENIED',
  });
  const other = join(root, 'other');
  t.equal((await kvctl('init', '--secure', other)).code, 0);
  const strangers = loadClientConfig(join(other, 'admin.config.json')).nats;
  const stranger = { ...nats, ...options, nkeySeedFile: strangers.nkeySeedFile };
  await t.rejects(connectNats(stranger, ['client']), { code: 'DENIED' }, 'a key of another cluster');
  const mistrust = { ...nats, ...options, connectTimeoutMs: 300, tls: strangers.tls };
  // The client retries until its timeout, which is therefore short. A handshake that takes longer has no verdict.
  const failure = await until('a handshake ends in time', async () => {
    const outcome = await connectNats(mistrust, ['client']).then(
      (bus) => bus.close().then(() => 'connected'),
      (error) => error,
    );
    return !String(outcome).includes(errorTexts.noServer) && outcome;
  });
  t.match(failure, { code: 'UNREACHABLE', message: /cannot trust NATS/ });

  const { said, tlsRequired } = await speakPlainly('CONNECT {"verbose":true}\r\nPING\r\nSUB > 1\r\nPING\r\n');
  t.equal(tlsRequired, true);
  t.notMatch(said, /PONG|\+OK/);
});

/** What the server sends to a client that does not start TLS, until it hangs up. */
function speakPlainly(words: string): Promise<{ readonly said: string; readonly tlsRequired: boolean }> {
  return new Promise((resolve) => {
    const socket = connectSocket(port, '127.0.0.1');
    let received = '';
    let hasSpoken = false;
    socket.on('data', (bytes) => {
      received += bytes.toString();
      if (hasSpoken || !received.includes('\r\n')) return;
      hasSpoken = true;
      socket.write(words);
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      const [info = ''] = received.split('\r\n');
      const { tls_required: tlsRequired } = JSON.parse(info.slice('INFO '.length)) as { tls_required: boolean };
      resolve({ said: received.slice(info.length), tlsRequired });
    });
  });
}

t.test('kvctl as an application says DENIED with exit code 7, and does not wait for its time-out', async (t) => {
  for (const args of [
    ['-b', 'orders', 'lease', 'ls'],
    ['shard', 'ls'],
    ['cluster', 'status'],
  ]) {
    const { code, stderr } = await as('app-shop', '-t', '10m', ...args);
    t.equal(code, 7, args.join(' '));
    t.match(stderr, "DENIED: NATS refuses this user the publish to _kv.main.map; this needs an administrator's login");
  }
  const foreign = await as('app-shop', '-t', '10m', 'get', 'k');
  t.match(foreign, { code: 7, stderr: /DENIED: .* kv\.get\.default.*; to use another bucket, pass -b NAME/ });
  const lost = join(directory, 'lost.config.json');
  writeFileSync(lost, readFileSync(configOf('admin'), 'utf8').replace('_INBOX.admin', '_INBOX.lost'));
  const { code, stderr } = await kvctl('-c', lost, '-t', '10m', 'get', 'k');
  t.equal(code, 7, 'nor when it may ask and not hear the answer');
  t.match(stderr, /DENIED: .* subscription to _INBOX\.lost\./);
});

t.test('a further node joins, with replicas that are sent to it', async (t) => {
  const added = await kvctl('node', 'add', 'n4', '--zone', 'z4', '--wait', '-o', 'json');
  t.equal(added.code, 0, added.stderr);
  t.ok(JSON.parse(added.stdout.toString()).replicas > 0);
  t.equal((await kvctl('get', 'k')).stdout.toString(), 'v');
});

t.test('an added application can connect, and a removed one is disconnected', async (t) => {
  const leaver = await client('app-leaver');
  t.equal(textOf(await sendRequest(leaver, 'kv.get.orders.a')), 'one');
  const stays = await client('app-shop');
  const changed = await kvctl('init', '--secure', directory, '--add-app', 'comer:orders', '--remove-app', 'leaver');
  t.equal(changed.code, 0, changed.stderr);
  const [broker] = readState(stateDirectory)?.brokers ?? [];
  if (broker === undefined) throw new Error('no nats-server runs');
  process.kill(broker.pid, 'SIGHUP');
  await leaver.closed();
  t.equal(textOf(await sendRequest(stays, 'kv.get.orders.a')), 'one');
  const comer = await client('app-comer');
  t.equal(textOf(await sendRequest(comer, 'kv.get.orders.a')), 'one');
});

t.test('users that are removed are out after a reload, whatever was changed before', async (t) => {
  const place = join(root, 'moved');
  const serverPort = await freePortWithLeaf();
  const init = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await kvctl('init', '--secure', place, ...args);
    t.equal(code, 0, stderr);
    // No flag of nats-server keeps the leafnode port on the loopback interface.
    const path = join(place, 'nats-server.conf');
    writeFileSync(path, readFileSync(path, 'utf8').replace('  listen: "0.0.0.0', '  listen: "127.0.0.1'));
    return stdout.toString();
  };
  await init('--port', String(serverPort), '--app', 'first:orders', '--app', 'second:orders', '--app', 'third:orders');
  const log = join(root, 'moved.log');
  let server: ChildProcess | undefined;
  const stop = async (): Promise<void> => {
    const ended = server === undefined ? undefined : once(server, 'exit');
    server?.kill('SIGKILL');
    await ended;
  };
  const start = (...args: string[]): void => {
    server = spawn(findNatsBinary(), ['-c', join(place, 'nats-server.conf'), '-l', log, ...args], { stdio: 'ignore' });
  };
  t.teardown(stop);
  /** What nats-server says of the reload. */
  const reload = async (): Promise<string> => {
    const before = readFileSync(log, 'utf8').length;
    server?.kill('SIGHUP');
    const said = () =>
      /Reloaded server configuration|Failed to reload/.exec(readFileSync(log, 'utf8').slice(before))?.[0];
    return until('nats-server has reloaded', said);
  };
  const { nats: access } = loadConfig(join(place, 'admin.config.json'));
  const isLetIn = async (seed: string): Promise<boolean> => {
    const options = { name: 'test', connectTimeoutMs: 5000, inboxPrefix: '_INBOX.x' };
    const nats = { servers: [`tls://127.0.0.1:${serverPort}`], ...options, tls: access.tls };
    try {
      await (await connectNats({ ...nats, nkeySeedFile: seed }, ['client'])).close();
      return true;
    } catch (error) {
      if ((error as { code?: string }).code === 'DENIED') return false;
      throw error;
    }
  };
  const seedOf = (name: string): string => {
    const kept = join(root, `${name}.nk`);
    writeFileSync(kept, readFileSync(join(place, `app-${name}.nk`)));
    return kept;
  };
  const [first, second, third] = ['first', 'second', 'third'].map(seedOf) as [string, string, string];

  start();
  await until('nats-server is ready', () => readFileSync(log, 'utf8').includes('Server is ready'));
  t.equal(await isLetIn(first), true);
  await init('--renew-certificate');
  await init('--remove-app', 'first');
  t.equal(await reload(), 'Reloaded server configuration');
  t.equal(await isLetIn(first), false);

  t.match(await init('--renew-certificate', '--host', 'kv.example.org'), 'restart');
  t.match(await init('--remove-app', 'second'), 'restart it instead');
  t.equal(await reload(), 'Failed to reload', 'as kvctl said');
  t.equal(await isLetIn(second), true);

  await stop();
  // Of the configured address, tests use only the loopback.
  writeFileSync(log, '');
  start('-a', '127.0.0.1');
  await until('nats-server is ready', () => readFileSync(log, 'utf8').includes('Server is ready'));
  t.equal(await isLetIn(second), false);
  t.equal(await isLetIn(third), true);
  await init('--remove-app', 'third');
  t.equal(await reload(), 'Reloaded server configuration');
  t.equal(await isLetIn(third), false);

  const oldNodeSeed = join(root, 'node.nk');
  writeFileSync(oldNodeSeed, readFileSync(join(place, 'node.nk')));
  const servers = [`tls://127.0.0.1:${serverPort + 3200}`];
  const dialAsLeaf = () =>
    dialWire(
      new ServerPool(servers).next(),
      { name: 'test', servers, tls: access.tls, nkeySeedFile: oldNodeSeed },
      { lane: 'client', timeoutMs: 60_000, signal: new AbortController().signal, isLeaf: true },
    );
  const leaf = await dialAsLeaf();
  if (!isConnection(leaf)) throw new Error(leaf.messageTemplate);
  t.match(await init('--rotate-key', 'node'), 'restart every nats-server');
  t.equal(await reload(), 'Reloaded server configuration');
  t.equal(await leaf.flush(), true, 'as kvctl said, a reload leaves the leaf connection open');
  t.match(await dialAsLeaf(), { code: 'DENIED' }, 'it cannot return after a restart');
});

t.test("the product's own users caused no permission violation", (t) => {
  for (const id of ['n1', 'n2', 'n3', 'n4']) {
    const log = readFileSync(join(stateDirectory, 'logs', `${id}.log`), 'utf8');
    t.match(log, 'serving');
    t.notMatch(log, 'DENIED', id);
  }
  t.end();
});

// A test instead of a teardown: tap runs a teardown only when nothing keeps the process alive, and the connections do.
t.test('what was started is stopped', async (t) => {
  t.match(await cluster.stop(), 'stopped 5 processes');
});
