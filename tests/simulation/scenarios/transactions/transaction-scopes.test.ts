/**
 * Goal: a transaction whose subject names several buckets reaches only those, also through the stored outcome of a
 * request id, and takes effect once.
 * Method: plain requests to the NATS API of a simulated cluster, and the application client on a bus that denies what
 * generated permissions deny.
 */
import { crc32 } from 'node:zlib';
import test from '#ava';
import { pause, type RingraftError, randomBetween } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { json, type Transacting, text } from '../../../../src/client/sdk/index.js';
import { transact } from '../../../../src/client/sdk/transact.js';
import { logIn } from '../../world/login.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';

const timeoutMs = 20_000;
const oneNode = { founders: 1, replication: 1, shards: 4, seeds: [1] };
const success = 'then';

async function begin(s: ClusterScenario, buckets: Readonly<Record<string, object>>): Promise<void> {
  await s.start();
  const { raw } = s.client;
  for (const [name, settings] of Object.entries(buckets)) {
    await s.wait(raw.admin.manage({ op: 'createBucket', name, ...settings }, timeoutMs));
  }
  for (const node of s.cluster.founders) await startNodeServices(s, node);
}

function asker(s: ClusterScenario): (subject: string, body: object) => Promise<object> {
  const bus = s.cluster.network.connect('plain', s.client.process);
  return (subject, body) =>
    s.wait(
      new Promise((resolve) => {
        const replyTo = bus.newInbox();
        bus.subscribe('client', replyTo, ({ payload }) => resolve(JSON.parse(payload.toString())));
        bus.publish('client', subject, Buffer.from(JSON.stringify(body)), { replyTo });
      }),
    );
}

function applicationOf(s: ClusterScenario, ...grants: string[]) {
  const { clock } = s.client.process;
  const bus = s.cluster.network.connect(`application ${grants}`, s.client.process);
  const denied: string[] = [];
  logIn(bus, clock, grants, (subject) => denied.push(subject));
  const random = s.world.fork();
  const keyClient = connectRequests(bus, { prefix: 'kv', clock, random, timeoutMs });
  const deps = { keyClient, watcher: undefined as never, timeoutMs, keyCodec: text, valueCodec: json<number>() };
  return {
    keys: keyClient,
    denied,
    bucket: (name: string) => new Bucket(name, deps),
    transact: <T>(work: (tx: Transacting) => Promise<T>, requestId: string) =>
      transact({ clock, random, keyClient, timeoutMs }, work, { requestId }),
  };
}

test(
  'a stored outcome is returned only to a subject that allows its keys',
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { pay: {}, other: {} });
    const sendRequest = asker(s);
    // With one tag the keys share a shard, and with two they do not.
    for (const key of ['{a}', '{b}', '{c}'].map((tag) => `hr.${tag}`)) {
      await s.wait(s.client.raw.put('pay', key, 'secret'));
      const reading = (bucket: string, wanted = key) => ({
        [success]: [
          { op: 'incr', bucket: 'default', key: '{a}' },
          { op: 'get', bucket, key: wanted },
        ],
        requestId: key,
      });
      const first = await sendRequest('kv.txn.+.default.pay', reading('pay'));
      t.like(first, { results: [{ key: '{a}' }, { value: 'secret' }] });
      const error = { code: 'DENIED', happened: 'unknown', scope: '+.default.pay.+.*.hr.>' };
      t.like(await sendRequest('kv.txn.default', reading('default')), { error });
      t.like(await sendRequest('kv.txn.+.default.other', reading('other')), { error });
      t.like(await sendRequest('kv.txn.+.default.pay.+.*.web.>', reading('pay', 'web.1')), { error });
      for (const subject of [`kv.txn.${error.scope}`, 'kv.txn.+.default.other.pay', 'kv.txn']) {
        t.deepEqual(await sendRequest(subject, reading('pay')), first);
      }
    }
    t.is(String((await s.wait(s.client.raw.get('default', '{a}')))?.value), '3');
  }),
);

test(
  'a stored refusal of a unique index, which quotes a value, is returned only to such a subject too',
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { users: {} });
    const { raw } = s.client;
    const index = { name: 'users', index: 'email' };
    await s.wait(
      raw.admin.manage(
        { op: 'createIndex', ...index, on: '$.email', unique: true, onDuplicates: 'withdraw' },
        timeoutMs,
      ),
    );
    await s.runFor(6000);
    const value = '{"email":"anna"}';
    await s.wait(raw.put('users', 'a', value));
    const sendRequest = asker(s);
    const count = { op: 'incr', bucket: 'default', key: 'users' };
    const both = { [success]: [count, { op: 'put', bucket: 'users', key: 'b', value }], requestId: 'b' };
    const first = await sendRequest('kv.txn.+.default.users', both);
    t.like(first, { error: { code: 'NOT_UNIQUE' } });
    t.like(await sendRequest('kv.txn.default', { [success]: [count], requestId: 'b' }), { error: { code: 'DENIED' } });
    t.deepEqual(await sendRequest('kv.txn.+.default.users', both), first);
  }),
);

test(
  'the client remembers which subjects are denied, and names the limit on buckets',
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { other: {} });
    const { keys, denied } = applicationOf(s, 'default.web.>', 'other');
    const writing = (...buckets: string[]) => ({
      do: buckets.map((bucket) => ({ op: 'incr', bucket, key: 'web.1' }) as const),
    });
    for (let round = 0; round < 3; round++) await s.wait(keys.transact('default', writing('other', 'default')));
    t.deepEqual(denied, ['kv.txn', 'kv.txn.+.default.other']);
    const many = keys.transact('default', writing(...'abcdefghijk')).catch((error) => error);
    t.like(await s.wait(many), { code: 'TOO_LARGE', happened: 'no' });
  }),
);

test(
  'sales over a sharded bucket, an ordered one and a key prefix take effect once while nodes crash',
  clusterScenario({ shards: 2, seeds: [1, 2, 3] }, async (t, s) => {
    await begin(s, { orders: { ordered: true }, carts: {} });
    const shop = applicationOf(s, 'default', 'orders', 'carts.web.>');
    const [stock, orders, carts] = [shop.bucket('default'), shop.bucket('orders'), shop.bucket('carts')];
    const { clock } = s.client.process;
    const random = s.world.fork();
    await s.wait(stock.put('lamp', 8));
    const sell = async (id: number): Promise<number> => {
      for (;;) {
        await pause(clock, randomBetween(random, 0, 3000));
        const work = async (tx: Transacting): Promise<number> => {
          const left = (await tx.get(stock, 'lamp')) ?? 0;
          if (left === 0) return -1;
          tx.put(stock, 'lamp', left - 1);
          tx.put(orders, `${left}`, id);
          tx.put(carts, `web.${left}.cart`, id);
          return left;
        };
        const left = await shop.transact(work, `sale-${id}`).catch((error: RingraftError) => {
          if (!/^(TIMEOUT|BUSY|CONFLICT|NO_|NOT_LEADER|WRONG|UNREACH)/.test(error.code)) throw error;
          return undefined;
        });
        if (left !== undefined) return left;
      }
    };
    const ids = Array.from({ length: 10 }, (_, id) => id);
    const selling = Promise.all([...ids, ...ids].map(sell));
    for (const shard of s.map.shards) {
      await s.runFor(randomBetween(random, 0, 800));
      const leader = s.cluster.leaderOf(shard.id);
      leader?.crash(false);
      await s.runFor(1000);
      leader?.start();
    }
    const results = await s.wait(selling);
    t.deepEqual(results.slice(0, 10), results.slice(10));
    t.deepEqual(await s.wait(Promise.all(ids.map(sell))), results.slice(10));
    t.deepEqual(results.slice(10).sort(), [-1, -1, 1, 2, 3, 4, 5, 6, 7, 8]);
    for (const id of ids.filter((each) => results[each] !== -1)) {
      const entries = await s.wait(Promise.all([orders.get(`${results[id]}`), carts.get(`web.${results[id]}.cart`)]));
      t.deepEqual(
        entries.map((entry) => entry?.value),
        [id, id],
      );
    }
  }),
);

type Application = ReturnType<typeof applicationOf>;

test(
  'a login for a key prefix has its own request ids, whatever keys its attempts name',
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { shop: {}, stock: {} });
    let attempts = 0;
    for (const buckets of [['shop'], ['shop', 'stock']]) {
      for (const tenant of ['t.a', 't.b', 'web']) {
        const pay = (application: Application) =>
          application.transact(async (tx) => {
            tx.put(application.bucket('shop'), `${tenant}.receipts.${++attempts}.total`, 30);
            // The keys of a later attempt have a longer prefix in common.
            if ((await tx.get(application.bucket('shop'), `${tenant}.receipts.paid.${buckets}`)) !== undefined)
              return 0;
            tx.put(application.bucket('shop'), `${tenant}.receipts.paid.${buckets}`, 1);
            for (const name of buckets) tx.incr(application.bucket(name), `${tenant}.sum.${buckets}`, 30);
            return tenant;
          }, `order-17 ${buckets}`);
        for (let sent = 0; sent < 2; sent++)
          t.is(await s.wait(pay(applicationOf(s, `shop.${tenant}.>`, 'stock'))), tenant);
      }
    }
    t.is(await s.wait(s.client.raw.count('shop', { prefix: Buffer.from('web.receipts.') })), 4);
  }),
);

test(
  "a login for a key prefix does not get another's response, although it may write the first key",
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { shop: {} });
    await s.wait(s.client.raw.put('shop', 'hr.salary', '7'));
    const [owner, web] = [applicationOf(s, 'shop'), applicationOf(s, 'shop.web.>')];
    const denied = { code: 'DENIED', happened: 'unknown' };
    const visit = (application: Application, secret: string) =>
      application.transact(async (tx) => {
        tx.incr(application.bucket('shop'), 'web.visits');
        return secret;
      }, 'function');
    await s.wait(visit(owner, 'token'));
    t.like(await t.throwsAsync(s.wait(visit(web, ''))), denied);
    t.is(await s.wait(visit(owner, '')), 'token');

    const sendRequest = asker(s);
    for (const ifAbsent of [false, true]) {
      const touching = (key: string) => ({
        [success]: [
          { op: 'put', key: 'web.first', value: '' },
          { op: 'put', key, value: '8', ifAbsent },
        ],
        requestId: `request ${ifAbsent}`,
      });
      const first = await sendRequest('kv.txn.shop', touching('hr.salary'));
      t.like(await sendRequest('kv.txn.shop.web.>', touching('web.second')), { error: denied });
      t.deepEqual(await sendRequest('kv.txn.shop', touching('hr.salary')), first);
    }
  }),
);

test(
  "a single write does not get the outcome of another key, although the two keys' hashes are equal",
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, {});
    const [secretKey, ownKey] = ['hr.{t}08a1aee3', 'web.{t}55f4c3b5'];
    t.is(crc32(secretKey), crc32(ownKey));
    const take = (key: string) => s.wait(s.client.raw.getdel('default', key, { requestId: '17' }));
    await s.wait(s.client.raw.put('default', secretKey, 'secret'));
    await take(secretKey);
    await t.throwsAsync(take(ownKey), { code: 'BAD_REQUEST' });
    t.is((await take(secretKey))?.value.toString(), 'secret');
  }),
);

test(
  "a login for a key prefix attaches keys to its own leases, and to no other's",
  clusterScenario(oneNode, async (t, s) => {
    await begin(s, { shop: {}, events: { ordered: true } });
    const web = applicationOf(s, 'shop.web.>', 'events.web.>', 'shop.{t}.a.>').keys;
    const cases = [
      ['shop', 'web.{jobs}/a', '{jobs}/worker', false],
      ['shop', 'web.{jobs}/b', 'hr.{jobs}/worker', false],
      ['shop', '{t}.a.key', '{t}.b.lease', false],
      ['events', 'web.c', 'hr.worker', false],
      ['shop', 'web.{jobs}/10.0.0.7', 'web.{jobs}/worker', true],
      ['shop', 'web.{7}.draft', 'web.{7}', true],
      ['shop', '{web.job}/leader', '{web.job}/lock/1', true],
      ['events', 'web.d', '{web.job}/lock/1', true],
    ] as const;
    for (const [bucket, key, lease, isOwn] of cases) {
      await s.wait(s.client.raw.grant(bucket, lease, 600_000));
      // Overlapping calls on one key may travel as a batch.
      const puts = [1, 2, 3].map(() => web.put(bucket, key, '', { lease }));
      const codes = puts.map((put) =>
        put.then(
          () => 'ok',
          ({ code }: RingraftError) => code,
        ),
      );
      t.deepEqual(await s.wait(Promise.all(codes)), Array(3).fill(isOwn ? 'ok' : 'DENIED'), key);
      t.is((await s.wait(s.client.raw.lease(bucket, lease)))?.keyCount, Number(isOwn));
    }
    await s.wait(applicationOf(s, 'shop').keys.put('shop', 'web.{jobs}/a', '', { lease: '{jobs}/worker' }));
  }),
);
