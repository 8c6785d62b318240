/**
 * Goal: on a secured cluster a plain NATS subscriber receives each change of the buckets it may use, once, from
 * whichever node leads. It receives nothing of other buckets, and cannot impersonate a node.
 * Method: `kvctl` sets up and runs the cluster, leaders are moved and one is killed meanwhile, and the subscribers are
 * clients of the `nats` package.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { NatsConnection } from 'nats';
import t from '#tap';
import { readState } from '../../../src/tools/local-cluster/state.js';
import { succeeded } from '../../support/nats/succeeded.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

const cluster = await SecureCluster.start(['--app', 'shop:orders', '--app', 'web:carts.web.>'], ['--shards', '4']);
const done = (...args: string[]): Promise<string> => cluster.output(...args);
const client = (user: string): Promise<NatsConnection> => cluster.connectAs(user);

type Led = { readonly shard: number; readonly leader: string };
type Heard = { readonly subject: string; readonly op: string; readonly key: string; readonly revision: number };

/** Collects the messages that arrive from now on. */
async function listen(connection: NatsConnection, ...subjects: readonly string[]): Promise<Heard[]> {
  const received: Heard[] = [];
  for (const subject of subjects) {
    const callback = (_: unknown, message: { readonly subject: string; readonly data: Uint8Array }): void => {
      received.push({ subject: message.subject, ...JSON.parse(Buffer.from(message.data).toString()) });
    };
    connection.subscribe(subject, { callback });
  }
  await connection.flush();
  return received;
}

const untilReceived = (received: readonly Heard[], isEnough: () => boolean): Promise<unknown> =>
  until('enough is heard', isEnough).catch(() => {
    throw new Error(`heard only ${JSON.stringify(received.slice(-20))}`);
  });

/** Retries the same write until it gets a response, so that its outcome is known across leader changes. */
async function write(connection: NatsConnection, operation: string, key: string, value = ''): Promise<number> {
  const requestId = `${operation}-${key}-${value}`;
  const body = JSON.stringify({ key, requestId, ...(operation === 'put' ? { value } : {}) });
  for (const endMs = performance.now() + 60_000; performance.now() < endMs; await sleep(50)) {
    const response = await connection.request(`kv.${operation}.orders`, body, { timeout: 6000 }).catch(() => undefined);
    if (response === undefined || response.headers?.get('Nats-Service-Error')) continue;
    return JSON.parse(Buffer.from(response.data).toString()).revision;
  }
  throw new Error(`${operation} ${key} is not answered`);
}

t.before(async () => {
  await done('bucket', 'config', 'orders', '--announce', 'on');
  await done('bucket', 'config', 'carts', '--announce', 'on');
});

t.test('each change reaches the subscribers that it concerns', async (t) => {
  const [shop, web, admin] = [await client('app-shop'), await client('app-web'), await client('admin')];
  const ofShop = await listen(shop, 'kv-changed.orders', 'kv-changed.orders.>');
  const ofWeb = await listen(web, 'kv-changed.carts.web.>');
  const ofAdmin = await listen(admin, 'kv-changed.>');
  const first = await write(shop, 'put', 'eu.17', 'two chairs');
  const second = await write(shop, 'put', 'a blank', 'x');
  await write(shop, 'put', 'short', 'x');
  await succeeded(shop.request('kv.touch.orders', '{"key":"short","ttlMs":200}', { timeout: 6000 }));
  const last = await write(shop, 'del', 'eu.17');
  for (const key of ['office.1', 'web.1']) await done('-b', 'carts', 'put', key, 'x');
  await done('put', 'silent', 'x');
  await untilReceived(ofShop, () => ofShop.some(({ op }) => op === 'expire'));
  await untilReceived(ofWeb, () => ofWeb.length > 0);
  await untilReceived(ofAdmin, () => ofAdmin.some(({ key }) => key === 'office.1'));
  const of = (key: string): readonly string[] =>
    ofShop
      .filter((received) => received.key === key)
      .map(({ subject, op, revision }) => `${subject} ${op} ${revision}`);
  t.strictSame(of('eu.17'), [`kv-changed.orders.eu.17 put ${first}`, `kv-changed.orders.eu.17 del ${last}`]);
  t.strictSame(of('a blank'), [`kv-changed.orders put ${second}`]);
  t.strictSame(
    ofShop.filter(({ key }) => key === 'short').map(({ op }) => op),
    ['put', 'put', 'expire'],
  );
  t.strictSame(
    ofWeb.map(({ subject }) => subject),
    ['kv-changed.carts.web.1'],
    'nothing of other keys',
  );
  t.notOk(
    ofShop.some(({ subject }) => !subject.startsWith('kv-changed.orders')),
    'nothing of other buckets',
  );
  t.ok(ofAdmin.some(({ key }) => key === 'office.1'));
  t.notOk(
    ofAdmin.some(({ key }) => key === 'silent'),
    'nothing of buckets that announce nothing',
  );
});

t.test('an application may neither listen to other buckets nor announce anything', async (t) => {
  const [shop, admin] = [await client('app-shop'), await client('admin')];
  const received = await listen(admin, 'kv-changed.>');
  const refusals: string[] = [];
  void (async () => {
    for await (const { type, permissionContext } of shop.status()) {
      if (type === 'error') refusals.push(`${permissionContext?.operation} ${permissionContext?.subject}`);
    }
  })();
  for (const subject of ['kv-changed.orders.eu.17', 'kv-changed.orders']) shop.publish(subject, '{"op":"del"}');
  // NATS does not check whether a user may publish to its reply subject.
  await succeeded(shop.request('kv.put.orders', '{"key":"quiet","value":"{}"}', { timeout: 6000 }));
  for (const subject of ['kv.get.orders.quiet', '$SRV.PING'])
    shop.publish(subject, '', { reply: 'kv-changed.orders.x' });
  for (const subject of ['kv-changed.>', 'kv-changed.carts.>', 'kv-changed.*.eu']) {
    shop.subscribe(subject, { callback: () => {} });
  }
  await shop.flush();
  await untilReceived(received, () => refusals.length >= 5 && received.length > 0);
  t.strictSame(refusals.sort(), [
    'publish kv-changed.orders',
    'publish kv-changed.orders.eu.17',
    'subscription kv-changed.*.eu',
    'subscription kv-changed.>',
    'subscription kv-changed.carts.>',
  ]);
  // These requests queue behind the earlier ones on every node.
  await Promise.all(Array.from({ length: 50 }, () => shop.request('kv.get.orders.quiet', '', { timeout: 6000 })));
  await admin.flush();
  t.strictSame(
    received.map(({ subject, op }) => `${subject} ${op}`),
    ['kv-changed.orders.quiet put'],
    'the one that is true',
  );
});

t.test('across leader changes no change is announced twice, and none is missing once leaders are stable', async (t) => {
  const shop = await client('app-shop');
  const received = await listen(shop, 'kv-changed.orders.>');
  const revisions = new Map<string, number>();
  let isOver = false;
  const writer = async (name: string): Promise<void> => {
    for (let at = 0; !isOver; at++) revisions.set(`${name}.${at}`, await write(shop, 'put', `${name}.${at}`, 'x'));
  };
  const writers = ['a', 'b', 'c'].map(writer);
  const { shards } = JSON.parse(await done('shard', 'ls', '-o', 'json')) as { shards: Led[] };
  for (const { shard, leader } of shards.slice(0, 4)) {
    await done('shard', 'transfer-leader', String(shard), leader === 'n1' ? 'n2' : 'n1');
  }
  const [first] = readState(cluster.stateDirectory)?.nodes ?? [];
  if (first === undefined) throw new Error('no node runs');
  process.kill(first.pid, 'SIGKILL');
  const beforeKill = revisions.size;
  // Each writer has by then written to shards that the killed node led.
  await until('writes go on', () => revisions.size >= beforeKill + 300);
  isOver = true;
  await Promise.all(writers);
  const before = received.length;
  for (let at = 0; at < 50; at++) revisions.set(`late.${at}`, await write(shop, 'put', `late.${at}`, 'x'));
  await untilReceived(received, () => received.filter(({ key }) => key.startsWith('late.')).length >= 50);

  const told = received.map(({ key, revision }) => `${key} ${revision}`);
  t.equal(new Set(told).size, told.length, 'each once');
  t.ok(
    received.every(({ key, revision }) => revisions.get(key) === revision),
    'with the revision that the writer got',
  );
  const missing = revisions.size - received.length;
  t.comment(`${before} changes heard while leaders changed, ${missing} not`);
  t.ok(missing < revisions.size / 10, `${missing} of ${revisions.size} were lost with their leader`);
});

// A test instead of a teardown: tap runs a teardown only when nothing keeps the process alive, and the connections do.
t.test('what was started is stopped', (t) => t.resolves(cluster.stop()));
