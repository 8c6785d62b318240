/**
 * Goal: a promoted mirror has the rules of its source and none of its leased keys; a mirror keeps its data when its
 * source diverges; and a bucket follows neither itself, nor its own mirror, nor a bucket that has its second site.
 * Method: three real single-node clusters with the same name. The address of the source is a proxy that can be
 * redirected to another cluster.
 */
import t from '#tap';
import { systemClock } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { rulesOfBucket } from '../../../src/protocol/wire/index.js';
import { fetchBucket } from '../../../src/router/admin-tasks/index.js';
import { LocalMirrorTarget } from '../../../src/router/mirror/index.js';
import { markAllShardsEnded } from '../../../src/tools/mirror/index.js';
import type { TestCluster } from '../../support/cluster.js';
import { readyCluster } from '../../support/cluster.js';
import { SiteLink } from '../../support/nats/site-link.js';
import { isFollowing, untilMirror } from '../../support/real-cluster/mirror-status.js';
import { until } from '../../support/until.js';

const link = await SiteLink.open();
t.teardown(() => link.close());
const site = (shards: number, inProcess = ['n1']) => readyCluster(t, { nodes: 1, shards, inProcess });
// Oslo's node is a process, because a test kills it.
const [paris, oslo, rome] = await Promise.all([site(2), site(3, []), site(2)]);
const [source, target, third] = await Promise.all([paris.client(), oslo.client(), rome.client()]);

async function keysOf(client: DirectClient, bucket: string): Promise<readonly string[]> {
  const keys: string[] = [];
  for await (const { key } of client.scan(bucket)) keys.push(key.toString());
  return keys;
}

const untilKeys = (bucket: string, keys: string) =>
  until(`${bucket} has ${keys}`, async () => (await keysOf(target, bucket)).join() === keys);
const bucketOf = async (client: DirectClient, name: string) => (await fetchBucket(client, 'test', name, 60_000)).bucket;
const codeOf = (work: Promise<unknown>) =>
  work.then(
    () => 'ok',
    ({ code }) => code,
  );
const create = (on: TestCluster, name: string, from: TestCluster, ...more: string[]) =>
  on.kvctl(['mirror', 'create', name, '--from', from.nats.url, ...more]);

t.test('a promotion right after the creation brings the rules along, and no leased key', async (t) => {
  await paris.output('bucket', 'create', 'users');
  await source.put('users', 'anna', '{"email":"a"}');
  await source.put('users', '{job}/moved', 'plain');
  await source.grant('users', '{job}/lease', 600_000);
  await source.put('users', '{job}/held', 'x', { lease: '{job}/lease' });
  await paris.output('bucket', 'index', 'users', 'email', '$.email', '--unique');
  await paris.output(
    'bucket',
    'set',
    'users',
    '--ttl',
    '1h',
    '--history',
    '3',
    '--max-bytes',
    '64MiB',
    '--evict',
    'lru',
  );
  t.equal((await create(oslo, 'users', paris)).code, 0);
  const { revision } = await source.put('users', '{job}/moved', 'leased', { lease: '{job}/lease' });

  const promoted = await oslo.output('mirror', 'promote', 'users');
  t.match(promoted, /it has all .*\nsettings taken from its source: TTL 1h.*unique index email\n$/);
  t.same(rulesOfBucket(await bucketOf(target, 'users')), rulesOfBucket(await bucketOf(source, 'users')));
  t.same(await keysOf(target, 'users'), ['anna']);
  t.equal((await target.get('users', 'anna'))?.expiresAtMs, undefined, 'a key from before the TTL stays permanent');
  t.equal(await codeOf(target.put('users', 'other', '{"email":"a"}')), 'NOT_UNIQUE');
  t.ok((await target.put('users', '{job}/next', 'x')).revision > revision + 1e9, 'fencing numbers go on rising');
});

t.test('fencing tokens keep rising when the first site takes the bucket back', async (t) => {
  const { revision: fence } = await target.put('users', '{job}/next', 'x');
  await target.delete('users', '{job}/next');
  await paris.output('bucket', 'rm', 'users', '--yes');
  t.equal((await create(paris, 'users', oslo)).code, 0);
  await paris.output('mirror', 'promote', 'users');
  const { revision } = await source.put('users', '{job}/next', 'x');
  t.ok(revision > fence + 2 ** 32 - 1, `${revision} leaves room above ${fence}, which no key has any more`);
});

t.test("the mirror's own rules neither change nor stop it, and a forced promotion lists duplicates", async (t) => {
  await paris.output('bucket', 'create', 'seats');
  await paris.output('bucket', 'index', 'seats', 'row', '$.row');
  await create(oslo, 'seats', paris);
  await until('the index is adopted', async () => (await bucketOf(target, 'seats')).indexes?.length === 1);
  await oslo.output('bucket', 'index', 'seats', 'seat', '$.seat', '--unique');
  await oslo.output('bucket', 'set', 'seats', '--ttl', '1h', '--max-value', '4');
  await paris.output('bucket', 'index', 'seats', 'row', '--drop');
  for (const key of ['a', 'b', '{c}']) await source.put('seats', key, '{"seat":1}');
  await untilKeys('seats', 'a,b,{c}');
  t.equal((await target.get('seats', 'a'))?.expiresAtMs, undefined);
  await source.grant('seats', '{c}/lease', 600_000);
  await source.put('seats', '{c}', 'x', { lease: '{c}/lease' });
  await untilKeys('seats', 'a,b');
  await source.put('seats', 'long', JSON.stringify({ seat: Array.from({ length: 257 }, (_, at) => at + 2) }));
  await untilKeys('seats', 'a,b,long');
  await oslo.output('bucket', 'set', 'seats', '--max-value', '0');

  t.match(await oslo.kvctl(['mirror', 'promote', 'seats']), {
    code: 4,
    stderr: /a, b; .*: long\. The bucket is still a mirror/,
  });
  const { duplicates } = JSON.parse(await oslo.output('mirror', 'promote', 'seats', '--force', '-o', 'json'));
  t.same(duplicates, [{ index: 'seat', count: 1, keys: [['a', 'b']], longLists: ['long'] }]);
  t.match((await bucketOf(target, 'seats')).indexes, { length: 1, 0: { name: 'seat', unique: 'checking' } });
  t.equal(await codeOf(target.put('seats', 'c', '{"seat":1}')), 'NOT_UNIQUE');

  const backups = t.testdir();
  await oslo.output('backup', 'create', backups);
  const restored = await oslo.kvctl(['backup', 'restore', backups, 'seats', '--as', 'restored']);
  t.match(`${restored.stdout}${restored.stderr}`, /^restored: 3 keys; unique index seat has duplicate values/m);
  t.equal(await codeOf(target.put('restored', 'c', '{"seat":1}')), 'NOT_UNIQUE');
});

t.test('a mirror whose promotion was interrupted fails until the promotion is finished', async (t) => {
  await paris.output('bucket', 'create', 'halted');
  await create(oslo, 'halted', paris);
  await untilMirror(oslo, 'halted', isFollowing);
  const [bucket, { map }] = await Promise.all([bucketOf(target, 'halted'), target.map()]);
  await markAllShardsEnded(new LocalMirrorTarget({ clock: systemClock, client: target, bucket, map }));
  await untilMirror(oslo, 'halted', ({ problem = '' }) => /kvctl mirror promote/.test(problem));
  t.match(await oslo.kvctl(['mirror', 'promote', 'halted']), { code: 0 });
});

t.test('a bucket follows neither itself, nor its own mirror, nor as a third site', async (t) => {
  link.forwardTo(oslo.nats.url);
  t.match(await oslo.kvctl(['mirror', 'create', 'loop', '--from', link.url]), { code: 4, stderr: /mirror itself/ });
  const overWebSocket = await oslo.kvctl(['mirror', 'create', 'web', '--from', link.url.replace('nats:', 'ws:')]);
  t.match(overWebSocket, { code: 4, stderr: /mirror itself/ }, 'the address is tried over TCP');
  t.equal(await codeOf(bucketOf(target, 'loop')), 'NOT_FOUND');
  t.equal((await create(oslo, 'ring', paris)).code, 0);
  t.equal((await create(rome, 'ring', oslo)).code, 0);
  t.match(await create(paris, 'ring', oslo), { code: 4, stderr: /cycle/ });
  t.match(await create(paris, 'ring', rome), { code: 4, stderr: /cycle/ });

  t.equal((await create(oslo, 'carts', paris, '--merge', 'set')).code, 0);
  t.match(await create(paris, 'carts', oslo), { code: 2, stderr: /is leaderless.*--merge/ });
  t.equal((await create(paris, 'carts', oslo, '--merge', 'set')).code, 0);
  await until('the bucket is known', () => source.add('carts', 'anna', 'tea'));
  t.match(await create(rome, 'carts', paris, '--merge', 'set'), { code: 4, stderr: /only two sites/ });
  t.match(await create(paris, 'carts', rome), { code: 4, stderr: /only two sites/ });
  await oslo.output('bucket', 'rm', 'carts', '--yes');
  t.equal((await create(oslo, 'carts', paris, '--merge', 'set')).code, 0, 'a lost site is filled again');
  await untilKeys('carts', 'anna');
  t.ok((await target.get('carts', 'anna'))?.maybeStale, 'a local quorum may lack the writes of the other site');
});

t.test('a mirror keeps its data when its source diverges, until a resync or a promotion', async (t) => {
  const names = ['orders', 'bills'];
  link.forwardTo(paris.nats.url);
  for (const name of names) {
    await paris.output('bucket', 'create', name, '--ttl', '2h');
    await rome.output('bucket', 'create', name);
    await source.put(name, 'old', '1');
    await third.put(name, 'new', '1');
    await oslo.output('mirror', 'create', name, '--from', link.url);
  }
  for (const name of names) await untilMirror(oslo, name, isFollowing);
  await paris.output('bucket', 'rm', 'orders', '--yes');
  await untilMirror(oslo, 'orders', ({ state }) => state === 'fails');
  t.same(await keysOf(target, 'orders'), ['old'], 'a missing source deletes nothing');
  await paris.output('bucket', 'create', 'orders');
  const hasDiverged = ({ problem = '' }) => /diverged.*mirror promote.*mirror resync/.test(problem);
  await untilMirror(oslo, 'orders', hasDiverged);
  t.same(await keysOf(target, 'orders'), ['old'], 'nor does one that is created again');
  await source.put('orders', 'replaced', '1');
  await oslo.output('mirror', 'resync', 'orders', '--yes');
  await untilKeys('orders', 'replaced');

  link.partition();
  link.forwardTo(rome.nats.url);
  link.heal();
  for (const name of names) await untilMirror(oslo, name, hasDiverged);
  link.partition();
  await oslo.signal('n1', 'SIGKILL');
  oslo.startNode('n1');
  const metric = /ringraft_mirror_diverged\{[^}]*bucket="orders"[^}]*\} 1/;
  await until('the restarted node reports it', async () => metric.test(await target.admin.metrics('n1')));
  const status = await oslo.kvctl(['status']);
  t.equal(status.code, 1);
  t.match(status.stdout.toString(), /problem: mirror orders: .*diverged/);
  t.same(await keysOf(target, 'orders'), ['replaced']);

  t.match(await oslo.kvctl(['mirror', 'promote', 'bills']), { code: 4, stderr: /diverged/ });
  t.match(await oslo.output('mirror', 'promote', 'bills', '--force'), /all of its source's writes up to .*\n.*TTL 2h/);
  t.same(await keysOf(target, 'bills'), ['old']);

  link.heal();
  t.match(await oslo.kvctl(['mirror', 'resync', 'orders']), { code: 2, stderr: /--yes/ });
  await oslo.output('mirror', 'resync', 'orders', '--yes');
  await untilKeys('orders', 'new');
  await untilMirror(oslo, 'orders', isFollowing);
});
