/**
 * Goal: a read-modify-write changes the value of a key, and neither its TTL, its lease nor its siblings. Method: the SDK on a
 * simulated cluster, with each kind of login, and at the feature level of an upgrade.
 */
import test from '#ava';
import { levelFor, pause } from '../../../../src/base/index.js';
import { type Bucket, json, type Store, text } from '../../../../src/client/sdk/index.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import { logins, storeScenario } from '../store-scenario.js';

const minuteMs = 60_000;
type Modify = (store: Store, bucket: Bucket<string>, key: string) => Promise<unknown>;

const update: Modify = (_, bucket, key) => bucket.update(key, (value) => `${value}1`);
/** With other keys, so that the commit has two phases. */
const getAndPut: Modify = (store, bucket, key) =>
  store.transact(async (t) => {
    for (const other of ['a', 'b', 'c']) t.put(store.bucket('sharded'), `web.${other}`, key);
    t.put(bucket, key, `${await t.get(bucket, key)}1`);
  });
const puts: Record<string, Modify> = {
  update,
  'update with a request id': (_, bucket, key) =>
    bucket.update(key, (value) => `${value}1`, { requestId: bucket.name + key }),
  'get and put in a transaction': getAndPut,
};
const modifications: Record<string, Modify> = {
  ...puts,
  incr: (_, bucket, key) => bucket.incr(key),
  append: (_, bucket, key) => bucket.append(key, '1'),
  'incr in a transaction': (store, bucket, key) => store.transact(async (t) => t.incr(bucket, key)),
};

/** In a bucket whose TTL is 10 minutes, returns what a change does to the expiry of four keys. */
async function expiryShifts(s: ClusterScenario, store: Store, bucket: Bucket<string>, name: string, modify: Modify) {
  const keyOf = (kind: string): string => `web.${name.replaceAll(' ', '-')}.${kind}`;
  await bucket.put(keyOf('short'), '1', { ttl: 5 * minuteMs });
  await bucket.put(keyOf('long'), '1', { ttl: 60 * minuteMs });
  await bucket.put(keyOf('default'), '1');
  await bucket.put(keyOf('forever'), '1');
  await bucket.touch(keyOf('forever'), 'forever');
  await pause(s.client.process.clock, 1000);
  const shifts: Record<string, string> = {};
  for (const kind of ['short', 'long', 'default', 'forever']) {
    const before = await bucket.get(keyOf(kind));
    await modify(store, bucket, keyOf(kind));
    const after = await bucket.get(keyOf(kind));
    const shiftMs = (after?.expiresAtMs ?? 0) - (before?.expiresAtMs ?? 0);
    const isChanged = after?.value !== before?.value;
    shifts[kind] =
      !isChanged || shiftMs < -100 || shiftMs > 10 * minuteMs ? 'wrong' : shiftMs < 100 ? 'kept' : 'restarted';
  }
  return shifts;
}

const ownTtlsKept = { short: 'kept', long: 'kept', default: 'restarted', forever: 'kept' };
const laterExpiry = { ...ownTtlsKept, short: 'restarted' };

async function setBucketTtls(s: ClusterScenario): Promise<void> {
  for (const name of ['sharded', 'ordered', 'leaderless'])
    await s.manage({ op: 'configureBucket', name, ttlMs: 10 * minuteMs });
}

/** Whether a leased key that was changed has no TTL, and ends with its lease. */
async function endsWithLease(store: Store, bucket: Bucket<string>, name: string, modify: Modify): Promise<boolean> {
  const tag = `web.{${name.replaceAll(' ', '-')}}`;
  const lease = await bucket.lease(`${tag}.lease`, { ttl: '1m' });
  await bucket.put(`${tag}.key`, '1', { lease });
  await modify(store, bucket, `${tag}.key`);
  const entry = await bucket.get(`${tag}.key`);
  await lease.release();
  return entry !== undefined && entry.expiresAtMs === undefined && (await bucket.get(`${tag}.key`)) === undefined;
}

for (const [login, grants] of Object.entries(logins)) {
  test.serial(
    `a key keeps its own TTL and its lease, and its bucket's TTL restarts: ${login}`,
    storeScenario({ grants, shards: 4 }, async (t, s, { store }) => {
      await setBucketTtls(s);
      const touch: Modify = (_, bucket, key) => bucket.touch(key, 'forever');
      for (const kind of ['sharded', 'ordered']) {
        const bucket = store.bucket(kind, { codec: text });
        for (const [name, modify] of Object.entries(modifications))
          t.deepEqual(await s.wait(expiryShifts(s, store, bucket, name, modify)), ownTtlsKept, `${kind}: ${name}`);
        for (const [name, modify] of Object.entries({ ...modifications, touch }))
          t.true(await s.wait(endsWithLease(store, bucket, name, modify)), `${kind}: ${name}`);
      }
      const leaderless = store.bucket('leaderless', { codec: text });
      t.deepEqual(await s.wait(expiryShifts(s, store, leaderless, 'update', update)), laterExpiry);
    }),
  );

  test.serial(
    `before the feature level has risen, the later expiry counts: ${login}`,
    storeScenario(
      { grants, shards: 4, management: { level: levelFor('keptLifetimes') - 1 } },
      async (t, s, { store }) => {
        await setBucketTtls(s);
        for (const kind of ['sharded', 'ordered']) {
          const bucket = store.bucket(kind, { codec: text });
          for (const [name, modify] of Object.entries(puts))
            t.deepEqual(await s.wait(expiryShifts(s, store, bucket, name, modify)), laterExpiry, `${kind}: ${name}`);
          t.true(await s.wait(endsWithLease(store, bucket, 'update', update)), kind);
        }
        const leaderless = store.bucket('leaderless', { codec: text });
        t.like(await s.wait(expiryShifts(s, store, leaderless, 'update', update)), {
          long: 'kept',
          default: 'restarted',
        });
      },
    ),
  );
}

test.serial(
  'a TTL option replaces the TTL and keeps the lease, and a plain put replaces both',
  storeScenario({}, async (t, s, { store }) => {
    const bucket = store.bucket('sharded', { codec: text });
    const lifetimeAfter = async (write: (key: string) => Promise<unknown>) => {
      const lease = await bucket.lease('{a}.lease', { ttl: '1m' });
      await bucket.put('{a}.key', '1', { lease, ttl: 60 * minuteMs });
      await write('{a}.key');
      const { expiresAtMs } = (await bucket.get('{a}.key')) ?? {};
      await lease.release();
      const minutes = expiresAtMs && Math.round((expiresAtMs - s.client.process.clock.wallMs()) / minuteMs);
      return { minutes, isLeased: (await bucket.get('{a}.key')) === undefined };
    };
    const cases: readonly [(key: string) => Promise<unknown>, number | undefined, boolean][] = [
      [(key) => bucket.update(key, () => '2'), 60, true],
      [(key) => bucket.update(key, () => '2', { ttl: '2m' }), 2, true],
      [(key) => bucket.incr(key, 1, { ttl: '2m' }), 2, true],
      [(key) => bucket.touch(key, '2m'), 2, true],
      [(key) => bucket.put(key, '2', { keepLifetime: true }), 60, true],
      [(key) => bucket.put(key, '2'), undefined, false],
      [(key) => store.transact(async (tx) => tx.put(bucket, key, '2')), undefined, false],
      [
        (key) =>
          store.transact(async (tx) => [await tx.get(bucket, key), tx.delete(bucket, key), tx.put(bucket, key, '2')]),
        undefined,
        false,
      ],
    ];
    for (const [write, minutes, isLeased] of cases)
      t.deepEqual(await s.wait(lifetimeAfter(write)), { minutes, isLeased }, String(write));
  }),
);

test.serial(
  'a key that keeps changing ends with its lease',
  storeScenario({ founders: 3, replication: 3 }, async (t, s, { store }) => {
    const bucket = store.bucket('sharded', { codec: text });
    const lease = await s.wait(bucket.lease('{a}.lease', { ttl: '1m' }));
    await s.wait(bucket.put('{a}.key', '1000000', { lease }));
    const countUntilRemoved = async (): Promise<void> => {
      while ((await s.client.raw.incr('sharded', '{a}.key', 1)).value > 1_000_000);
    };
    const counting = Promise.all(Array.from({ length: 8 }, countUntilRemoved));
    await t.notThrowsAsync(s.wait(Promise.all([counting, lease.release()])));
  }),
);

test.serial(
  "an increment of a leaderless counter does not shorten its TTL to the bucket's",
  storeScenario({}, async (t, s, { store }) => {
    await s.manage({ op: 'createBucket', name: 'hits', mode: 'leaderless', merge: 'counter', ttlMs: minuteMs });
    const hits = store.bucket('hits');
    await s.wait(hits.incr('page', 1, { ttl: '1h' }));
    const { expiresAtMs } = (await s.wait(hits.get('page'))) ?? {};
    await s.wait(hits.incr('page'));
    t.like(await s.wait(hits.get('page')), { expiresAtMs });
  }),
);

for (const [login, grants] of Object.entries(logins)) {
  test.serial(
    `only a function that takes the siblings replaces them: ${login}`,
    storeScenario({ grants }, async (t, s, { store }) => {
      const carts = store.bucket('leaderless', { codec: json<string[]>() });
      const { context } = await s.wait(carts.put('web.anna', []));
      for (const item of ['apples', 'pears']) await s.wait(carts.put('web.anna', [item], { context }));
      const addPlums = () => s.wait(carts.update('web.anna', (cart) => [...cart, 'plums']));
      await t.throwsAsync(addPlums(), { code: 'CONFLICT', message: /2 siblings.*\(value, siblings\) =>/ });
      await s.wait(carts.update('web.anna', (_, siblings) => siblings.flat().sort()));
      t.deepEqual((await addPlums()).value, ['apples', 'pears', 'plums']);
      await s.wait(carts.put('web.anna', ['figs'], { context: '' }));
      t.is((await s.wait(carts.get('web.anna')))?.siblings?.length, 2, 'an empty context replaces no value');
    }),
  );
}

test.serial(
  'a leaderless put without a context keeps the TTL if it is asked to',
  storeScenario({}, async (t, s, { store }) => {
    await s.manage({ op: 'createBucket', name: 'newest', mode: 'leaderless', merge: 'newest' });
    for (const name of ['leaderless', 'newest']) {
      const bucket = store.bucket(name, { codec: text });
      await s.wait(bucket.put('a', '1', { ttl: '1h' }));
      const { expiresAtMs } = (await s.wait(bucket.get('a'))) ?? {};
      await s.wait(bucket.put('a', '2', { keepLifetime: true }));
      t.like(await s.wait(bucket.get('a')), { value: '2', expiresAtMs }, name);
    }
  }),
);

test.serial(
  'a leaderless update does not bring back a value that is deleted or expires while its function runs',
  storeScenario({}, async (t, s, { store }) => {
    const bucket = store.bucket('leaderless', { codec: text });
    const ends = { deleted: () => bucket.delete('deleted'), expired: () => pause(s.client.process.clock, minuteMs) };
    for (const [key, end] of Object.entries(ends)) {
      await s.wait(bucket.put(key, '1', { ttl: '10s' }));
      const slowUpdate = bucket.update(key, (value) => end().then(() => `${value}1`), { timeout: '2m' });
      await t.throwsAsync(s.wait(slowUpdate, 2 * minuteMs), { code: 'NOT_FOUND' }, key);
      t.is(await s.wait(bucket.get(key)), undefined, key);
    }
  }),
);

for (const [login, grants] of Object.entries(logins).slice(1)) {
  const keepsPermission = (pattern: string): boolean => !/^kv\.(exists|watch|scan)\./.test(pattern);
  for (const [level, expected] of [
    [levelFor('keptLifetimes'), ownTtlsKept],
    [levelFor('keptLifetimes') - 1, { default: 'restarted' }],
  ] as const) {
    test.serial(
      `a login without exists, watch and scan can update at feature level ${level}: ${login}`,
      storeScenario({ grants, keepsPermission, management: { level } }, async (t, s, { store }) => {
        await setBucketTtls(s);
        const bucket = store.bucket('sharded', { codec: text });
        t.like(await s.wait(expiryShifts(s, store, bucket, 'update', update)), expected);
      }),
    );
  }
}

test.serial(
  'before the feature level has risen, a key is updated even if the login may not name its lease',
  storeScenario(
    { grants: ['sharded.web.>'], management: { level: levelFor('keptLifetimes') - 1 } },
    async (t, s, { store }) => {
      await s.wait(s.client.raw.grant('sharded', '{a}', minuteMs));
      await s.wait(s.client.raw.put('sharded', 'web.{a}', '1', { lease: '{a}' }));
      const bucket = store.bucket('sharded', { codec: text });
      t.like(await s.wait(update(store, bucket, 'web.{a}')), { value: '11' });
    },
  ),
);

test.serial(
  'before the feature level has risen, the update of a forbidden key does not break later updates',
  storeScenario(
    { grants: ['sharded.web.>'], management: { level: levelFor('keptLifetimes') - 1 } },
    async (t, s, { store }) => {
      const bucket = store.bucket('sharded', { codec: text });
      await s.wait(bucket.put('web.a', '1'));
      await t.throwsAsync(s.wait(update(store, bucket, 'other.a')), { code: 'DENIED' });
      await s.runFor(1000);
      t.like(await s.wait(update(store, bucket, 'web.a')), { value: '11' });
    },
  ),
);

test.serial(
  'a read-modify-write in a bucket with an invalid name leaves no unhandled rejection',
  storeScenario({ grants: ['sharded'] }, async (t, s, { store }) => {
    const bucket = store.bucket('my bucket', { codec: text });
    for (const modify of [update, getAndPut])
      await t.throwsAsync(s.wait(modify(store, bucket, 'web.a')), { code: 'NOT_FOUND' });
  }),
);
