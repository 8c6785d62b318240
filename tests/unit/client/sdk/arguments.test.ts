/**
 * Goal: a store honours every argument of a call, or refuses it by name before anything is sent.
 * Method: a store over the direct client and fake nodes. Arguments are passed as untyped JavaScript would pass them.
 */

import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import type { WatchClient } from '../../../../src/client/api/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { leaderKey } from '../../../../src/client/locks/index.js';
import { connect, json, text } from '../../../../src/client/sdk/index.js';
import { Store } from '../../../../src/client/sdk/store.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { warningWith } from '../../../support/warnings.js';

async function startStore() {
  const { clock, cluster, client } = await startFixture();
  const orders: unknown[] = [];
  const manage = async (order: { readonly op: string }) => {
    const bucket = await client.bucketNamed('default');
    if (order.op === 'map') return { map: { epoch: 1, buckets: [bucket] } };
    orders.push(order);
    return { done: true, epoch: 1, bucket };
  };
  const admin = Object.create(client.admin, { manage: { value: manage } });
  const administrator: DirectClient = Object.create(client, { admin: { value: admin } });
  const deps = {
    cluster: 'test',
    keyClient: client,
    watcher: {} as WatchClient,
    timeoutMs: 5000,
    close: async () => {},
  };
  const store = new Store({ ...deps, client: administrator });
  return { clock, cluster, orders, store, bucket: store.bucket('default', { codec: text }) };
}

type Started = Awaited<ReturnType<typeof startStore>>;
const wrong = (value: unknown) => value as never;
const surplus = (values: unknown[]) => values as [];

const refusals: readonly (readonly [call: (started: Started) => unknown, message: RegExp])[] = [
  [({ bucket }) => bucket.deleteMany(wrong('abc')), /^keys must be an array or another iterable, not the text "abc"$/],
  [({ bucket }) => bucket.putMany(wrong({ a: '1' })), /^pairs must be an array or another iterable, not an object$/],
  [({ bucket }) => bucket.putMany(wrong(['kv'])), /^each pair must be an array of exactly two elements/],
  [
    ({ bucket }) => bucket.putMany(wrong([['k', 'v', { ifAbsent: true }]])),
    /^each pair must be an array of exactly two elements/,
  ],
  [
    ({ bucket }) =>
      bucket.putMany(
        [
          ['k', '1'],
          ['k', '2'],
        ],
        { requestId: 'a' },
      ),
    /^the key "k" is given twice with different values/,
  ],
  [
    ({ bucket }) => bucket.incr('k', wrong({ requestId: 'a' })),
    /^the amount must be an integer between -2\^53 and 2\^53, not an object$/,
  ],
  [({ store }) => store.bucket('default', { codec: json() }).put('k', Number.NaN), /^cannot encode NaN as JSON$/],
  [({ bucket }) => bucket.getMany(wrong('abc')), /^keys .* array, .* "abc"$/],
  [({ bucket }) => bucket.getTogether(wrong(new Set(['a']))), /^keys .* array, .* a Set$/],
  [({ bucket }) => bucket.put('k', 'v', wrong({ lease: {} })), /^lease must be a lease returned by bucket.lease/],
  [
    ({ bucket }) => bucket.put('k', 'v', wrong({ lease: Promise.resolve() })),
    /^lease must be a lease returned by bucket.lease, not a Promise$/,
  ],
  [({ bucket }) => bucket.put('k', 'v', wrong(new Map([['ifAbsent', true]]))), /^options .* a Map$/],
  [({ bucket }) => bucket.put('k', 'v', wrong(new Date())), /^options .* a Date$/],
  [({ bucket }) => bucket.touch('k', wrong({ ttl: '1h' })), /^invalid duration: an object/],
  [({ bucket }) => bucket.touch('k', wrong(undefined)), /^invalid duration: undefined/],
  [
    ({ bucket }) => bucket.update('k', wrong('v')),
    /^the second argument of update must be a function, not the text "v"$/,
  ],
  [({ bucket }) => bucket.count({ timeout: Number.NaN }), /^timeout must be a duration, .* not NaN$/],
  [({ bucket }) => bucket.lock(wrong(undefined)), /^the name must be text, not undefined$/],
  [({ bucket }) => bucket.lock('a', { wait: Number.NaN }), /^wait must be a duration/],
  [({ bucket }) => bucket.transaction(...surplus([{ requestId: 'a' }])), /does not accept the option requestId$/],
  [({ store }) => store.bucket('default').put('k', 'v', wrong({ ifValue: [1] })), /ifValue .* a list$/],
  [({ store }) => store.bucket('default', wrong({ codek: text })), /codek.* codec\?$/],
  [({ store }) => store.bucket('default', wrong({ codec: json })), /^codec must be a codec .* not a function$/],
  [({ store }) => store.bucket('default', wrong(json())), /^encode is part of a codec/],
  [({ store }) => store.bucket(wrong(undefined)), /^the name of a bucket must be text, not undefined$/],
  [({ store }) => store.admin.createBucket('a', wrong({ op: 'removeBucket' })), /^unknown setting op/],
  [
    ({ store }) => store.admin.createBucket('a', wrong({ name: 'b' })),
    /^the setting name is "b", but the bucket is named "a"/,
  ],
  [({ store }) => store.admin.createBucket('a', wrong({ histroy: 5 })), /histroy.* history\?/],
  [({ store }) => store.admin.createBucket('a', wrong({ ttl: null })), /^ttl must be a duration/],
  [({ store }) => store.admin.createIndex('a', 'i', '$', wrong({ uniqe: true })), /uniqe.* unique\?/],
  [({ store }) => store.admin.createIndex('a', 'i', '$', wrong({ unique: 'true' })), /^unique .* "true"$/],
  [
    ({ store }) => store.admin.removeBucket('a', ...surplus([{ ifEmpty: true }])),
    /^removeBucket does not accept the option ifEmpty$/,
  ],
  [({ store }) => store.admin.nodeStatus('n1', wrong({ timeout: 5 })), /^timeoutMs .* an object$/],
  [({ store }) => store.admin.map(wrong('5s')), /^timeoutMs .* "5s"$/],
  [({ store }) => store.admin.transferLeader(wrong('1'), 'n1'), /^shardId .* number, .* "1"$/],
];

for (const [call, message] of refusals) {
  test(`refused before anything is sent: ${String(call).replace(/^.*?=>\s*/s, '')}`, async (t) => {
    const started = await startStore();
    const error = (await rejectionOf(started.clock, (async () => call(started))())) as RingraftError;
    t.like(error, { code: 'BAD_REQUEST', happened: 'no' });
    t.regex(error.message, message);
    t.deepEqual([started.cluster.batches.length, started.orders.length], [0, 0]);
  });
}

test('a condition applies when it is inherited or is a getter', async (t) => {
  const { clock, cluster, bucket } = await startStore();
  class Guarded {
    get ifRevision() {
      return 7;
    }
  }
  for (const options of [Object.create({ ifRevision: 7 }), new Guarded()]) {
    for (const write of [() => bucket.put('k', 'v', options), () => bucket.touch('k', '1h', options)]) {
      await clock.until(write().catch(() => {}));
      t.is(cluster.batches.pop()?.batch.operations[0]?.expectedRevision, 7);
    }
  }
});

test('a codec for keys is used without one for values', async (t) => {
  const { clock, store, bucket } = await startStore();
  const keys = { encode: (id: number) => `user/${id}`, decode: (bytes: Buffer) => Number(bytes.subarray(5)) };
  await clock.until(store.bucket('default', { keys }).put(7, 'anna'));
  t.is((await clock.until(bucket.get('user/7')))?.value, 'anna');
});

test('an index is not created when the signal is aborted already', async (t) => {
  const { store, orders } = await startStore();
  for (const unique of [false, true]) {
    await t.throwsAsync(
      store.admin.createIndex('a', 'i', '$', { unique, signal: AbortSignal.abort(new Error('stop')) }),
      {
        message: 'stop',
      },
    );
  }
  t.deepEqual(orders, []);
});

test('undefined counts as absent, and the description of a bucket is accepted as its settings', async (t) => {
  const { clock, store, bucket, orders } = await startStore();
  await t.notThrowsAsync(clock.until(bucket.put('k', 'v', { ttl: undefined, lease: undefined })));
  const info = await clock.until(store.admin.createBucket('default', wrong({ ttl: undefined })));
  await clock.until(store.admin.changeBucket('default', { ...info, ttl: '1s' }));
  t.like(orders[1], { op: 'configureBucket', name: 'default', ttlMs: 1000 });
  await t.notThrowsAsync(Promise.all(['a'].map(wrong(store.admin.removeBucket.bind(store.admin)))));
});

test('the options of related calls are accepted, with a warning', async (t) => {
  const { clock, store, orders } = await startStore();
  const index = { name: 'i', on: '$', unique: wrong(null) };
  await clock.until(store.admin.createIndex('default', index.name, index.on, index));
  await clock.until(store.admin.dropIndex('default', 'i', ...surplus([{ timeout: '5s' }])));
  t.truthy((await clock.until(store.admin.map(wrong('5000')))).map);
  t.like(orders, [{ op: 'createIndex', name: 'default', index: 'i' }, { op: 'dropIndex' }]);
  for (const text of ['on is ignored by createIndex', 'timeout is ignored by dropIndex']) {
    t.truthy(await warningWith(text), text);
  }
});

test('connect reads its options as the callback of Array.map', async (t) => {
  await t.throwsAsync(Promise.all([{ servers: [] }].map(wrong(connect))), { message: /^no NATS server specified/ });
});

test('a numeric id names a lock or an election, as its digits do', (t) => {
  t.is(leaderKey(wrong(42)), leaderKey('42'));
  t.is(leaderKey(wrong(42n)), leaderKey('42'));
  t.throws(() => leaderKey(wrong(Number.NaN)), { message: /the name must be text, not NaN/ });
});

test('a codec that uses `this` encodes the changes of an edit, the bounds of a scan and a condition', async (t) => {
  class Tagged {
    private readonly tag = '#';
    encode(value: string): string {
      return this.tag + value;
    }
    decode(bytes: Buffer): string {
      return bytes.toString().slice(this.tag.length);
    }
  }
  const sent: unknown[] = [];
  const keys = {
    edit: async (_bucket: string, _key: string, changes: unknown) => sent.push(changes),
    count: async (_bucket: string, { prefix }: { prefix: Buffer }) => sent.push(String(prefix)),
    put: async (_bucket: string, _key: string, _value: string, { ifValue }: { ifValue: string }) =>
      sent.push(String(ifValue)),
  };
  const store = new Store(wrong({ cluster: 'test', keyClient: keys, timeoutMs: 5000 }));
  const bucket = store.bucket('tags', { codec: new Tagged(), keys: new Tagged() });
  await bucket.edit('k', [{ op: 'add', members: ['a'] }]);
  await bucket.count({ prefix: 'p' });
  await bucket.put('k', 'new', { ifValue: 'old' });
  t.deepEqual(sent, [[{ op: 'add', members: ['#a'] }], '#p', '#old']);
});

test('an object for a bucket without a codec is refused with the codec that stores it', async (t) => {
  const { store } = await startStore();
  await t.throwsAsync(store.bucket('default').put('k', wrong({ a: 1 })), {
    code: 'BAD_REQUEST',
    message: /^the value must be a string or bytes, not an object.*codec: json\(\)/,
  });
});

test('the path of a config file in place of a URL is refused with the option that takes it', async (t) => {
  await t.throwsAsync(connect('logins/app-web.config.json'), { code: 'BAD_REQUEST', message: /\{ config: / });
});
