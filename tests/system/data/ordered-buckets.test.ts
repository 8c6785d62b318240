/**
 * Goal: an ordered bucket has one sequence of revisions at the native APIs, together with the store's other features.
 * Method: three real nodes. tests/robustness/api/parity.test.ts has the single operations, and tests/system/jetstream/comparison.test.ts
 * the JetStream API.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectToNats } from 'nats';
import t from '#tap';
import { json, text } from '../../../src/client/sdk/codecs.js';
import { type Bucket, type BucketSettings, connect, type Watch } from '../../../src/client/sdk/index.js';
import { Mark } from '../../../src/protocol/wire/index.js';
import { readyCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

const writerPauseMs = 20;

const cluster = await readyCluster(t, { inProcess: true, shards: 3 });
const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
t.teardown(() => store.close());
const kvctl = (...args: string[]) => cluster.output(...args);

async function ordered(name: string, settings: BucketSettings = {}) {
  await store.admin.createBucket(name, { kind: 'ordered', ...settings });
  return store.bucket(name, { codec: text });
}

/** The watch's next events, as text. */
async function next(watch: Watch<unknown>, count: number) {
  const events: string[] = [];
  while (events.length < count) {
    const { type, key, value, revision, reason } = (await watch.next()).value as Record<string, unknown>;
    events.push([type, key, value, revision, reason].filter((part) => part !== undefined).join(' '));
  }
  return events;
}

/** The events up to `caughtUp`. */
async function listing(bucket: Pick<Bucket<string>, 'watch'>, options = {}) {
  const watch = bucket.watch(options);
  const events: string[] = [];
  while (events.at(-1) !== 'caughtUp') events.push(...(await next(watch, 1)));
  await watch.return();
  return events.slice(0, -1);
}

t.test('settings that contradict an order are refused', async (t) => {
  const create = (...flags: string[]) => cluster.kvctl(['bucket', 'create', 'refused', ...flags]);
  t.match(await create('--kind', 'ordered', '--mode', 'leaderless'), { code: 2, stderr: /cannot be combined/ });
  t.match(await create('--kind', 'ordered', '--max-bytes', '64MiB', '--evict', 'lru'), {
    code: 2,
    stderr: /cannot evict keys/,
  });
  t.match(await create('--marker-ttl', '1m'), { code: 2, stderr: /ordered/ });
  await t.rejects(store.bucket('default').watch({ afterRevision: 1 }).next(), /only a watch of an ordered bucket/);
  t.throws(() => store.bucket('default').watch({ afterRevision: 1, since: 'x' }), /cannot be combined/);
});

t.test('every kind of write takes the next revision, whatever other buckets do', async (t) => {
  const [one, other] = [await ordered('one', { history: 8 }), await ordered('second')];
  await store.bucket('default').putMany([...'abcdefgh'].map((key) => [key, 'x']));
  await one.put('b', '1');
  await other.put('b', 'elsewhere');
  await one.put('{tag}a', 'x');
  await t.rejects(one.create('b', 'refused'), { code: 'CONFLICT', revision: 1 });
  await one.incr('b', 4);
  await one.delete('missing');
  await one.delete('{tag}a');
  await store.transact(async (transaction) => {
    transaction.put(one, 'c', 'together');
    transaction.put(other, 'c', 'together');
    transaction.put(store.bucket('default', { codec: text }), 'c', 'together');
  });
  const all = ['put b 1 1', 'put {tag}a x 2', 'put b 5 3', 'delete {tag}a 4', 'put c together 5'];
  t.same(await listing(one, { afterRevision: 0 }), all);
  t.same(await listing(one, { afterRevision: 3 }), all.slice(3));
  t.same(await listing(one, { afterRevision: 0, prefix: '{tag}' }), [all[1], all[3]]);
  t.same(await listing(one), [all[2], all[4]], 'a new watcher gets the newest values');
  t.same(await listing(other), ['put b elsewhere 1', 'put c together 2']);
  t.same(await listing(one, { afterRevision: 6 }), ['reset diverged', all[2], all[4]], 'a revision of the future');

  const stop = new AbortController();
  const onOutput = (output: string) => output.includes('together') && stop.abort();
  const args = ['watch', '-b', 'one', '--after-revision', '3', '-o', 'json'];
  const { stdout } = await cluster.kvctl(args, { signal: stop.signal, onOutput });
  t.same(String(stdout).match(/"revision":\d+/g), ['"revision":4', '"revision":5']);
});

t.test('a watcher gets past several undecodable versions of one key', async (t) => {
  const plain = await ordered('undecodable', { history: 8 });
  for (const value of ['1', 'bad', 'worse', '4']) await plain.put('key', value);
  const typed = store.bucket('undecodable', { codec: json() });
  const seen: unknown[] = [];
  for (let start: object = { afterRevision: 0 }; seen.length < 4;) {
    const watch = typed.watch(start);
    try {
      while (seen.length < 4) seen.push(...(await next(watch, 1)));
    } catch (error) {
      seen.push((error as { code: string }).code);
    }
    start = { since: watch.since };
    await watch.return();
  }
  t.same(seen, ['put key 1 1', 'BAD_REQUEST', 'BAD_REQUEST', 'put key 4 4']);
});

t.test('an expiry and the end of a lease take a revision', async (t) => {
  const bucket = await ordered('ending');
  const watch = bucket.watch();
  await next(watch, 1);
  const lease = await bucket.lease('worker', { ttl: '1h' });
  await bucket.put('leased', 'x', { lease });
  t.same(await next(watch, 1), ['put leased x 1']);
  await lease.release();
  t.same(await next(watch, 1), ['expire leased 2']);
  await bucket.put('brief', 'x', { ttl: 1 });
  await until('the key has expired', async () => (await listing(bucket, { afterRevision: 3 })).length > 0);
  t.same(await listing(bucket, { afterRevision: 3 }), ['expire brief 4']);
  await watch.return();
});

t.test('announcements name the key and the revision of the bucket', async (t) => {
  const bucket = await ordered('announced', { announce: true });
  const nats = await connectToNats({ servers: cluster.nats.url });
  t.teardown(() => nats.close());
  const announcements = nats.subscribe('kv-changed.announced.>', { max: 2 });
  await nats.flush();
  await bucket.put('a.b', 'x');
  await bucket.delete('a.b');
  const received = [];
  for await (const message of announcements) received.push([message.subject, message.json()]);
  t.match(received, [
    ['kv-changed.announced.a.b', { op: 'put', key: /^a\.b$/, revision: 1 }],
    ['kv-changed.announced.a.b', { op: 'del', key: /^a\.b$/, revision: 2 }],
  ]);
});

t.test('locks, semaphores and elections work', async (t) => {
  const bucket = await ordered('locks');
  const first = await bucket.lock('job');
  await t.rejects(bucket.lock('job', { wait: 0 }), { code: 'TIMEOUT' });
  const waiting = bucket.lock('job');
  await first.release();
  const second = await waiting;
  t.ok(second.fencing > first.fencing);
  await second.release();
  const permits = [await bucket.semaphore('pool', 2), await bucket.semaphore('pool', 2)];
  await t.rejects(bucket.semaphore('pool', 2, { wait: 0 }), { code: 'TIMEOUT' });
  const third = bucket.semaphore('pool', 2);
  await permits.shift()?.release();
  for (const permit of [...permits, await third]) await permit.release();
  const office = await bucket.elect('primary', 'me');
  t.equal(await bucket.leaderOf('primary'), 'me');
  t.match(await kvctl('lease', 'ls', '-b', 'locks'), /^\{primary\}\/election\//m);
  await office.release();
  t.equal(await bucket.count(), 0);
});

t.test('indexes of values and of key parts work, also unique ones', async (t) => {
  await ordered('users');
  const users = store.bucket('users', { codec: json() });
  await users.put('eu/anna', { email: 'a', age: 30 });
  await store.admin.createIndex('users', 'email', '$.email', { unique: true });
  await store.admin.createIndex('users', 'age', '$.age');
  await store.admin.createIndex('users', 'region', 'key:1');
  t.equal((await users.put('us/bert', { email: 'b', age: 20 })).revision, 2);
  await t.rejects(users.put('us/carl', { email: 'a' }), { code: 'NOT_UNIQUE', message: /^[ -~]+$/ });
  await users.delete('eu/anna');
  t.equal((await users.put('us/carl', { email: 'a', age: 10 })).revision, 4);
  const found = async (...args: Parameters<typeof users.find>) => {
    const keys = [];
    for await (const { key } of users.find(...args)) keys.push(key);
    return keys;
  };
  t.same(await found({ age: { gte: 0 } }), ['us/carl', 'us/bert']);
  t.same(await found({ region: 'us' }), ['us/bert', 'us/carl']);
  t.same(await found({ age: { gte: 0 } }, { prefix: 'us/b' }), ['us/bert']);
  t.equal(await users.findRank({ age: { gte: 0 } }, 'us/bert'), 1);
  let after = '';
  await found({ age: { gte: 0 } }, { limit: 1, onMore: (token) => (after = token) });
  t.same(await found({ age: { gte: 0 } }, { after }), ['us/bert']);
});

t.test('the bucket has its whole quota in one shard', async (t) => {
  const bucket = await ordered('quota', { maxBytes: 100_000 });
  const value = 'x'.repeat(10_000);
  let stored = 0;
  await until('the bucket is full', () =>
    bucket.put(`key-${stored}`, value).then(
      () => void stored++,
      (error) => error.code === 'BUCKET_FULL',
    ),
  );
  t.equal(stored, 9);
  await bucket.delete('key-0');
  await until('the space is free', () => bucket.put('again', value).catch(() => false));
});

t.test('backups keep revisions, markers and history, and a restore never reuses a revision', async (t) => {
  const bucket = await ordered('saved', { history: 3 });
  const directory = join(cluster.directory, 'backups');
  for (const [at, key] of [...'abac'].entries()) await bucket.put(key, `${at + 1}`);
  await kvctl('backup', 'create', directory);
  await bucket.delete('b');
  await bucket.delete('c', { purge: true });
  t.match(JSON.parse(await kvctl('backup', 'create', directory, '-o', 'json')), { isFull: false });
  const saved = ['put a 1 1', 'put b 2 2', 'put a 3 3', 'delete b 5', 'delete c 6'];
  t.same(await listing(bucket, { afterRevision: 0 }), saved);
  t.equal(await kvctl('history', '-b', 'saved', 'b', '-o', 'raw'), '2\tput\t2\n5\tdel\n');
  t.match(await kvctl('history', '-b', 'saved', 'c'), /^ +6 .* purge/m);
  t.has(JSON.parse(await kvctl('history', '-b', 'saved', 'c', '-o', 'json')).versions, [{ op: 'del', purged: true }]);

  await kvctl('backup', 'restore', directory, 'saved', '--as', 'copy');
  t.same(await listing(store.bucket('copy', { codec: text }), { afterRevision: 0 }), saved);

  const { revision: lost } = await bucket.put('a', 'lost');
  const watch = bucket.watch();
  await next(watch, 2);
  const { since } = watch;
  await watch.return();
  await kvctl('backup', 'restore', directory, 'saved', '--replace');
  t.same(await listing(bucket, { since }), ['reset replaced', 'put a 3 3']);
  t.same(await listing(bucket, { afterRevision: lost }), ['reset expired', 'put a 3 3']);
  t.ok((await bucket.put('d', 'new')).revision > lost);
  t.match(await listing(bucket, { afterRevision: lost }), [/^reset/], 'also once the sequence has passed the revision');
});

t.test('backups keep the TTL of a purge and the condition of a create', async (t) => {
  await ordered('traits');
  const client = await cluster.client();
  const [calls, bucket] = [client.ordered, await client.bucketNamed('traits')];
  await calls.write(bucket, 'created', Buffer.from('v'), { ifRevision: 0 });
  await calls.write(bucket, 'purged', Mark.Transient, { ttlMs: 7_200_000 });
  const directory = join(cluster.directory, 'traits');
  await kvctl('backup', 'create', directory);
  await kvctl('backup', 'restore', directory, 'traits', '--as', 'restored');
  await client.map();
  const { versions } = await calls.versions(await client.bucketNamed('restored'), 0, 10);
  t.has(versions, [{ isCreate: true }, { ownTtlMs: 7_200_000 }]);
});

t.test('a restore continues above the revisions of the bucket that it replaces, even after a leap', async (t) => {
  const bucket = await ordered('leapt');
  const directory = join(cluster.directory, 'before-leap');
  await bucket.put('a', 'saved');
  await kvctl('backup', 'create', directory);
  // A forced recovery uses the same command.
  const leap = { key: Buffer.from('floor'), versions: [], floor: 2 ** 36, expiresAtMs: 0 };
  await (await cluster.client()).restoreMany('leapt', [leap]);
  const { revision: lost } = await bucket.put('a', 'lost');
  t.equal(lost, 2 ** 36 + 1);
  await kvctl('backup', 'restore', directory, 'leapt', '--replace');
  t.same(await listing(bucket, { afterRevision: lost }), ['reset expired', 'put a saved 1']);
  t.ok((await bucket.put('a', 'new')).revision > lost);
});

t.test('an export imports into a bucket of the other kind', async (t) => {
  const file = join(cluster.directory, 'one.ndjson');
  await kvctl('export', file, '-b', 'one');
  await kvctl('bucket', 'create', 'sharded');
  await kvctl('import', file, '-b', 'sharded');
  await kvctl('export', file, '-b', 'sharded');
  const back = await ordered('back');
  await kvctl('import', file, '-b', 'back');
  t.same((await listing(back)).map((event) => event.slice(0, -2)).sort(), ['put b 5', 'put c together']);
});

t.test('a watcher gets every change in order while shards are split and nodes are killed', async (t) => {
  const bucket = await ordered('moving');
  const watch = bucket.watch({ afterRevision: 0 });
  const written: string[] = [];
  let isWriting = true;
  const writer = (async () => {
    while (isWriting) {
      const { revision } = await bucket.put(`key-${written.length}`, 'x');
      written.push(`put key-${written.length} x ${revision}`);
      await sleep(writerPauseMs);
    }
  })();
  const moreWrites = async () => {
    const target = written.length + 5;
    await until('writes go on', () => written.length >= target);
  };
  const events: string[] = [];
  const reader = (async () => {
    while (!events.at(-1)?.startsWith('put last')) events.push(...(await next(watch, 1)));
  })();
  await kvctl('cluster', 'grow-shards', '6');
  await moreWrites();
  for (const node of ['n1', 'n2']) {
    await cluster.signal(node, 'SIGKILL');
    await moreWrites();
    cluster.startNode(node);
    await until('the cluster is healthy', async () => (await cluster.kvctl(['status'])).code === 0);
  }
  isWriting = false;
  await writer;
  t.equal((await bucket.put('last', 'x')).revision, written.length + 1, 'the sequence has no gap');
  await reader;
  await watch.return();
  t.equal(
    events
      .filter((event) => event !== 'caughtUp')
      .slice(0, -1)
      .join(),
    written.join(),
  );
  t.match(await kvctl('shard', 'check'), /every shard match\n$/);
});

t.test('the last node exports keys with any hash tag', async (t) => {
  const tags = [...'abcdef'];
  await store.bucket('one').putMany(tags.map((tag) => [`{${tag}}key`, 'x']));
  await kvctl('shard', 'check');
  for (const node of ['n1', 'n2']) await cluster.signal(node, 'SIGKILL');
  for (const tag of tags) {
    const lines = await kvctl('export', '-b', 'one', '--prefix', `{${tag}}`, '--consistency', 'one');
    t.match(lines, `"{${tag}}key"`);
  }
});
