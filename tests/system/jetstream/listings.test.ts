/**
 * Goal: the messages that a consumer announces name every key, whatever is written before they are delivered, and a watcher
 * learns of a restore or a removal of its bucket.
 * Method: three nodes. A bare consumer gets its subscriber only after the writes, so they fall into the listing on any machine.
 */
import { join } from 'node:path';
import { Kvm } from '@nats-io/kv';
import { connect, createInbox, type KV, type Msg } from 'nats';
import t from '#tap';
import { Kvm as OwnKvm } from '../../../src/client/nats-kv/index.js';
import { connect as connectStore } from '../../../src/client/sdk/index.js';
import { collect } from '../../support/collect.js';
import { createConsumer } from '../../support/jetstream-comparison/create-consumer.js';
import { startRingraft } from '../../support/jetstream-comparison/servers.js';
import { until } from '../../support/until.js';

const { cluster, manager, url } = await startRingraft(t);
const store = await cluster.client(60_000);
const nats = await connect({ servers: url });
t.teardown(() => nats.close());

async function kvctl(...args: string[]): Promise<void> {
  const { code, stderr } = await cluster.kvctl(args);
  if (code !== 0) throw new Error(stderr);
}

const createBucket = (name: string, kind: string, history = 1): Promise<void> =>
  kvctl('bucket', 'create', name, '--history', String(history), ...(kind === 'ordered' ? ['--kind', 'ordered'] : []));

const keysOf = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${prefix}.${at}`);

async function putAll(bucket: string, keys: readonly string[], text: string, bytes: number): Promise<void> {
  const results = await store.putMany(
    bucket,
    keys.map((key) => [key, text.padEnd(bytes, '.')] as const),
  );
  if (!results.every(({ ok }) => ok)) throw new Error(`a put into ${bucket} has failed`);
}

const revisionOf = ({ reply = '' }: Msg): number => Number(reply.split('.')[5]);
const pendingOf = ({ reply = '' }: Msg): number => Number(reply.split('.')[8]);

/** Creates a consumer that delivers nothing until `read` is called. */
async function heldConsumer(bucket: string, filter: string, settings: object, isPull = false) {
  const inbox = createInbox();
  const delivery = isPull ? {} : { deliver_subject: inbox };
  const config = { ack_policy: 'none', filter_subject: `$KV.${bucket}.${filter}`, inactive_threshold: 60e9 };
  const createSubject = `$JS.API.CONSUMER.CREATE.KV_${bucket}`;
  const {
    name,
    num_pending: announced,
    error,
  } = await createConsumer(nats, createSubject, { ...config, ...delivery, ...settings });
  if (error !== undefined) throw new Error(error.description);
  const keyOf = ({ subject }: Msg): string => subject.slice(`$KV.${bucket}.`.length);
  /** Stops as the Go client does. */
  async function read(): Promise<readonly Msg[]> {
    const messages: Msg[] = [];
    const subscription = nats.subscribe(inbox);
    const next = `$JS.API.CONSUMER.MSG.NEXT.KV_${bucket}.${name}`;
    if (isPull) nats.publish(next, JSON.stringify({ batch: announced }), { reply: inbox });
    for await (const message of subscription)
      if (messages.push(message) >= announced || pendingOf(message) === 0) break;
    await manager.consumers.delete(`KV_${bucket}`, name);
    return messages;
  }
  return { announced, keyOf, read };
}

const manyKeys = 1500;
const newest = { deliver_policy: 'last_per_subject' };

for (const [kind, history] of [
  ['ordered', 1],
  ['ordered', 2],
  ['sharded', 1],
] as const) {
  t.test(
    `${kind}, history ${history}: the announced messages name every key that is overwritten meanwhile`,
    async (t) => {
      const bucket = `${kind}${history}`;
      await createBucket(bucket, kind, history);
      // Each filter spans several pages. The node finds the first group by the revision index, and the others by key.
      const [many, few, large] = [keysOf('many', manyKeys), keysOf('few', 100), keysOf('large', 20)];
      const write = async (text: string, some: readonly string[]): Promise<void> => {
        await putAll(bucket, some, text, 10);
        await putAll(bucket, few, text, 8000);
        await putAll(bucket, large, text, 40_000);
      };
      // The node reads by key only in a long sequence of revisions.
      if (kind === 'ordered') await store.ordered.skip(await store.bucketNamed(bucket), 0, 5000);
      await write('old', many);
      const all = [...many, ...few, ...large];
      const cases = [
        ['>', all, { ...newest, headers_only: true }, false],
        ['>', all, { deliver_policy: 'all' }, true],
        ['many.*', many, newest, false],
        ['few.>', few, newest, true],
        ['large.*', large, { deliver_policy: 'by_start_sequence', opt_start_seq: 2 }, false],
      ] as const;
      const consumers = [];
      for (const [filter, , settings, isPull] of cases)
        consumers.push(await heldConsumer(bucket, filter, settings, isPull));
      const everyTenth = many.filter((_, at) => at % 10 === 0);
      await putAll(bucket, keysOf('many.new', 5).concat('few.new'), 'new', 10);
      for (let times = 0; times < history; times++) await write('new', everyTenth);

      for (const [at, { announced, keyOf, read }] of consumers.entries()) {
        const [filter, keys] = cases[at] as (typeof cases)[number];
        const messages = await read();
        const listed = new Set(messages.map(keyOf));
        const missing = keys.filter((key) => !listed.has(key)).length;
        const found = { announced, missing, pending: pendingOf(messages.at(-1) as Msg) };
        t.same(found, { announced: keys.length, missing: 0, pending: 0 }, filter);
        if (kind === 'sharded') continue;
        t.ok(messages.every((message, n) => n === 0 || revisionOf(message) > revisionOf(messages[n - 1] as Msg)));
        t.ok(messages.every((message) => /^(old|$)/.test(message.string())));
      }
    },
  );
}

t.test(
  'the history of one key has the versions that it announced, even if writes displace them and the leader changes',
  async (t) => {
    await createBucket('versions', 'ordered', 4);
    for (const text of 'abcd') await putAll('versions', ['key'], text, 200_000);
    const { read } = await heldConsumer('versions', 'key', { deliver_policy: 'all' });
    for (const text of 'efgh') await putAll('versions', ['key'], text, 200_000);
    const { leaders } = await cluster.untilLed();
    for (const shard of [1, 2]) {
      const next = cluster.nodeIds.find((id) => id !== leaders[shard]) as string;
      await until(`${next} leads shard ${shard}`, () => store.admin.transferLeader(shard, next, 3000).then(() => true));
    }
    t.equal((await read()).map((message) => message.string()[0]).join(''), 'abcd');
  },
);

for (const bucket of ['ordered1', 'sharded1']) {
  t.test(`${bucket}: listings that run beside a writer have every key`, async (t) => {
    const keys = keysOf('many', manyKeys);
    const own = await new OwnKvm(nats).open(bucket);
    let isWriting = true;
    const writing = (async () => {
      for (let at = 0; isWriting; at = (at + 1) % 97)
        await putAll(
          bucket,
          keys.filter((_, n) => n % 97 === at),
          'again',
          10,
        );
    })();
    const listed = { consumer: new Set<string>(), keys: new Set<string>(), watch: new Set<string>() };
    const { keyOf, read } = await heldConsumer(bucket, 'many.*', newest);
    for (const message of await read()) listed.consumer.add(keyOf(message));
    for await (const key of await own.keys('many.*')) listed.keys.add(key);
    for await (const { key, delta } of await own.watch({ key: 'many.*' })) {
      listed.watch.add(key);
      if (delta === 0) break;
    }
    isWriting = false;
    await writing;
    for (const [how, found] of Object.entries(listed)) t.equal(found.size, keys.length, how);
  });
}

const openers = {
  'nats 2': (name: string) => nats.jetstream({ timeout: 60_000 }).views.kv(name, { bindOnly: true }),
  '@nats-io/kv 3': async (name: string) => (await new Kvm(manager.jetstream()).open(name)) as unknown as KV,
};

for (const kind of ['sharded', 'ordered']) {
  t.test(`${kind}: no listing has the keys of a lock`, async (t) => {
    const name = `locked-${kind}`;
    await createBucket(name, kind, 3);
    await store.put(name, 'a', '1');
    await using locker = await connectStore({ servers: [url], timeout: 60_000 });
    await (await locker.bucket(name).lock('done')).release();
    await locker.bucket(name).semaphore('pool', 2, { ttl: '10m' });
    for (const kv of [await new Kvm(manager.jetstream()).open(name), await new OwnKvm(nats).open(name)]) {
      t.same(await collect(kv.keys()), ['a']);
      t.match(await collect<object>(kv.history()), { length: 1, 0: { key: 'a' } });
    }
  });
}

t.test('ordered: a listing lacks the keys of a lock that is released before they are delivered', async (t) => {
  await createBucket('released', 'ordered');
  await putAll('released', keysOf('many', 600), 'x', 2000);
  await using locker = await connectStore({ servers: [url], timeout: 60_000 });
  const held = await locker.bucket('released').lock('job', { ttl: '10m' });
  await store.put('released', 'last', '1');
  const consumer = await heldConsumer('released', '>', newest);
  await held.release();
  await until(
    'its keys are gone',
    async () => (await store.count('released', { prefix: Buffer.from('{job}/') })) === 0,
  );
  const keys = (await consumer.read()).map(consumer.keyOf);
  t.same(
    keys.filter((key) => !key.startsWith('many.')),
    ['last'],
  );
});

/** A copy of the bucket, kept by a watch. */
async function copyOf(kv: KV, options: object = {}) {
  const entries = await kv.watch(options);
  const copy = { values: new Map<string, string>(), error: '', stop: () => entries.stop() };
  void (async () => {
    for await (const entry of entries)
      if (entry.operation === 'PUT') copy.values.set(entry.key, entry.string());
      else copy.values.delete(entry.key);
  })().catch((error: Error) => Object.assign(copy, { error: error.message }));
  const has = (text: string) => until(`the copy is ${text}`, () => [...copy.values].sort().join(' ') === text);
  return Object.assign(copy, { has });
}

for (const kind of ['ordered', 'sharded']) {
  t.test(
    `${kind}: watchers learn of the values that a restore has taken back, and of the keys that it has removed`,
    async (t) => {
      const bucket = `restored-${kind}`;
      const directory = join(cluster.directory, bucket);
      await createBucket(bucket, kind);
      await putAll(bucket, ['a', 'b'], 'saved', 0);
      await kvctl('backup', 'create', directory, '--bucket', bucket);
      await store.delete(bucket, 'b');
      await store.put(bucket, 'a', 'lost');
      const { revision: lost } = await store.put(bucket, 'c', 'lost');
      const copies = await Promise.all(Object.values(openers).map(async (open) => copyOf(await open(bucket))));
      const updates = await copyOf(await openers['nats 2'](bucket), { include: 'updates' });
      for (const copy of copies) await copy.has('a,lost c,lost');

      await kvctl('backup', 'restore', directory, bucket, '--replace');
      for (const copy of copies) await copy.has('a,saved b,saved');
      t.match(await until('a watcher whose keys are unknown ends', () => updates.error), /consumer deleted/i);
      copies.push(await copyOf(await openers['nats 2'](bucket), { resumeFromRevision: lost + 1 }));
      await store.put(bucket, 'd', 'later');
      for (const copy of copies) await copy.has('a,saved b,saved d,later');
      for (const copy of copies) copy.stop();
      if (kind === 'sharded') return;
      const paging = await heldConsumer(bucket, '>', { deliver_policy: 'by_start_sequence', opt_start_seq: 3 });
      t.same((await paging.read()).map(paging.keyOf), ['d'], 'a reader at the last restored revision goes on');
    },
  );
}

t.test('watchers learn at once that their bucket was removed', async (t) => {
  await createBucket('removed', 'ordered');
  await store.put('removed', 'a', 'first');
  const [old, current] = [
    await copyOf(await openers['nats 2']('removed')),
    await copyOf(await openers['@nats-io/kv 3']('removed')),
  ];
  for (const copy of [old, current]) await copy.has('a,first');
  // The newer client ignores the status, and would otherwise try this only after a minute without heartbeats.
  const creations = nats.subscribe('$JS.API.CONSUMER.CREATE.KV_removed.>', { max: 1, timeout: 50_000 });
  await nats.flush();
  await kvctl('bucket', 'rm', 'removed', '--yes');
  t.match(await until('the watch ends', () => old.error), /consumer deleted/i);
  for await (const { subject } of creations) t.match(subject, /KV_removed/);
  current.stop();
});
