/**
 * Goal: the TypeScript client works as programs use it, against a real cluster. Method: typed buckets, with every
 * option that has a meaning of its own, and two programs that change one value concurrently.
 */
import t from '#tap';
import { ConflictError, isRingraftError, RingraftError } from '../../../src/base/index.js';
import { bytes, connect, json, PartlyFailedError, text } from '../../../src/client/sdk/index.js';
import { TestCluster } from '../../support/cluster.js';

type User = { readonly name: string; readonly visits: number };

const cluster = await TestCluster.start({ inProcess: true, shards: 4 });
const store = await connect({ servers: cluster.nats.url, timeout: '60s' });
t.teardown(async () => {
  await store.close();
  await cluster.stop();
});

const errorOf = async (work: Promise<unknown>): Promise<RingraftError> => {
  const error = await work.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (error instanceof RingraftError) return error;
  throw new Error(`expected a RingraftError, got ${String(error)}`);
};

async function listOf<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

t.test('the cluster is found by its servers alone, and a bucket can be created', async (t) => {
  t.equal(store.cluster, 'test');
  const made = await store.admin.createBucket('users', { ttl: '1d' });
  t.match(made, { name: 'users', ttlMs: 86_400_000, mode: 'consistent' });
  t.same((await store.admin.buckets()).map(({ name }) => name).sort(), ['default', 'other', 'users']);
});

t.test('typed values are written, created, changed, listed and removed', async (t) => {
  const users = store.bucket('users', { codec: json<User>() });
  const { revision } = await users.put('anna', { name: 'Anna', visits: 0 }, { ttl: '1h' });
  const anna = await users.get('anna');
  t.match(anna, { key: 'anna', value: { name: 'Anna', visits: 0 }, revision, consistency: 'linearizable' });
  const leftMs = (anna?.expiresAtMs ?? 0) - Date.now();
  t.ok(leftMs > 3_500_000 && leftMs <= 3_601_000, 'it lives for an hour');
  t.equal(await users.get('nobody'), undefined);

  const refusal = await errorOf(users.create('anna', { name: 'Another', visits: 9 }));
  t.ok(refusal instanceof ConflictError && refusal.revision === revision, 'the conflict has the revision there is');
  await users.create('bert', { name: 'Bert', visits: 1 });

  const changed = await users.update('anna', (user) => ({ ...user, visits: user.visits + 1 }));
  t.same(changed.value, { name: 'Anna', visits: 1 });
  t.ok(changed.revision > revision);
  t.equal((await errorOf(users.update('nobody', (user) => user))).code, 'NOT_FOUND');
  await users.update('carl', (user) => ({ ...user, visits: user.visits + 1 }), {
    initial: { name: 'Carl', visits: 0 },
  });

  const listed = await listOf(users.scan({ prefix: 'a' }));
  t.same(
    listed.map(({ key, value }) => [key, value.visits]),
    [['anna', 1]],
  );
  t.same(await listOf(users.keys({ reverse: true, limit: 2 })), ['carl', 'bert']);
  t.equal(await users.count({ gte: 'b' }), 2);
  const read = await users.getMany(['bert', 'nobody']);
  t.same(
    read.map((one) => one?.value.name),
    ['Bert', undefined],
  );
  t.match(await users.getdel('bert'), { key: 'bert', value: { name: 'Bert' } });
  t.match(await users.delete('bert'), { found: false });
});

t.test('concurrent updates of one value are not lost', async (t) => {
  const counters = store.bucket('default', { codec: json<number>() });
  const others = await connect({ servers: [cluster.nats.url], cluster: 'test' });
  const same = others.bucket('default', { codec: json<number>() });
  const add = (bucket: typeof counters) => bucket.update('sum', (sum) => sum + 1, { initial: 0, timeout: '30s' });
  await Promise.all(Array.from({ length: 40 }, (_, at) => add(at % 2 === 0 ? counters : same)));
  t.equal((await counters.get('sum'))?.value, 40);
  await others.close();
});

t.test('each of several writes has an outcome, and a failure is not hidden', async (t) => {
  const words = store.bucket('other', { codec: text });
  const made = await words.putMany([
    ['one', '1'],
    ['two', '2'],
  ]);
  t.equal(made.length, 2);
  const error = await errorOf(
    words.putMany(
      [
        ['two', '2'],
        ['three', '3'],
      ],
      { ifAbsent: true },
    ),
  );
  t.ok(error instanceof PartlyFailedError);
  t.match(error, { code: 'CONFLICT', happened: 'unknown' });
  t.same(
    (error as PartlyFailedError).outcomes.map(({ ok }) => ok),
    [false, true],
  );
  await words.deleteMany(['one', 'two', 'three']);
  t.equal(await words.count(), 0);
});

t.test('increments, appends and TTLs work', async (t) => {
  const plain = store.bucket('default');
  t.match(await plain.incr('visits', 41), { value: 41 });
  t.match(await plain.incr('visits', 1, { requestId: 'order-17' }), { value: 42 });
  t.match(await plain.incr('visits', 1, { requestId: 'order-17' }), { value: 42 });
  await plain.append('log', 'one,');
  t.match(await plain.append('log', Buffer.from('two,')), { bytes: 8 });
  t.match(await plain.touch('log', '90s'), { found: true });
  t.ok(((await plain.exists('log'))?.expiresAtMs ?? 0) > Date.now());
  await plain.touch('log', 'forever');
  t.equal((await plain.exists('log'))?.expiresAtMs, undefined);
});

t.test('binary keys and values are never converted to text', async (t) => {
  const raw = store.bucket('other', {
    codec: bytes,
    keys: { encode: (key: Buffer) => key, decode: (key: Buffer) => key },
  });
  const key = Buffer.from([0xff, 0x00, 0xfe]);
  await raw.put(key, key);
  t.same((await raw.get(key))?.value, key);
  const asText = store.bucket('other', { codec: text });
  const error = await errorOf(listOf(asText.keys()));
  t.match(error.message, /not valid UTF-8/);
  await raw.delete(key);
});

t.test('a mistake is refused before anything happens', async (t) => {
  const plain = store.bucket('default');
  const misspelt = { ifRevison: 3 } as object;
  t.match((await errorOf(plain.put('a', 'b', misspelt))).message, /ifRevison.*did you mean ifRevision/);
  t.match((await errorOf(plain.put('a', 'b', { ttl: 'soon' }))).message, /ttl .* duration/);
  t.equal(await plain.get('a'), undefined);
  t.equal((await errorOf(store.bucket('nowhere').get('a'))).code, 'NOT_FOUND');
  t.equal(
    (await errorOf(connect({ servers: cluster.nats.url, cluster: 'another', timeout: 500 }))).code,
    'UNREACHABLE',
  );
});

t.test('a caller can abort a call', async (t) => {
  const plain = store.bucket('default');
  const signal = AbortSignal.abort(new Error('enough'));
  const before = await errorOf(plain.put('given-up', 'x', { signal }));
  t.match(before, { code: 'CLOSED', happened: 'no' });
  t.equal(await plain.get('given-up'), undefined);
  const control = new AbortController();
  const waiting = plain.put('given-up', 'x', { signal: control.signal });
  control.abort();
  t.match(await errorOf(waiting), { code: 'CLOSED', happened: 'no' });
  t.equal(await plain.get('given-up'), undefined, 'a write that was not yet sent stays unsent');
  const scanned = new AbortController();
  await plain.putMany([
    ['s1', ''],
    ['s2', ''],
  ]);
  const seen: string[] = [];
  const error = await errorOf(
    (async () => {
      for await (const { key } of plain.scan({ prefix: 's', signal: scanned.signal })) {
        seen.push(key);
        scanned.abort();
      }
    })(),
  );
  t.same(seen, ['s1']);
  t.ok(isRingraftError(error, 'CLOSED'));
});

t.test('a closed store says so', async (t) => {
  const other = await connect({ servers: cluster.nats.url });
  await other[Symbol.asyncDispose]();
  t.equal((await errorOf(other.bucket('default').get('a'))).code, 'CLOSED');
  t.equal((await errorOf(other.bucket('default').watch().next())).code, 'CLOSED');
});
