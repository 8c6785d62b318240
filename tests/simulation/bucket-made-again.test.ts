/**
 * Goal: the first request after a bucket was recreated gets the new bucket's response, whatever the client had cached
 * about the old one.
 * Method: each request is the first of a separate client that connected before the change.
 */
import test from '#ava';
import { emptyBytes } from '../../src/base/index.js';
import { Watcher } from '../../src/client/api/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import type { RequestedBucketSettings } from '../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from './cluster-scenario.js';
import { serve } from './scenario-service.js';

const name = 'orders';
const leaderless: RequestedBucketSettings = { mode: 'leaderless', merge: 'newest' };
const small = { shards: 2, seeds: [1] };

type Call = (client: RingraftClient) => Promise<unknown>;

async function listed<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

async function makeAgain(s: ClusterScenario, wish: RequestedBucketSettings = {}): Promise<void> {
  await s.ask({ op: 'removeBucket', name });
  await s.ask({ op: 'createBucket', name, ...wish });
}

/** The outcome of each call after the change: its result or its error code. */
async function outcomes(s: ClusterScenario, change: () => Promise<unknown>, calls: Readonly<Record<string, Call>>) {
  await s.run(500);
  const { life } = s.client;
  const connect = () =>
    connectClient(s.cluster.network.connect('c1', life), { cluster: 'sim', clock: life.clock, random: s.world.fork() });
  const clients = await s.wait(Promise.all(Object.keys(calls).map(connect)));
  await change();
  await s.run(20);
  const all: Record<string, unknown> = {};
  for (const [at, [what, call]] of Object.entries(calls).entries()) {
    all[what] = await s.wait(call(clients[at] as RingraftClient).catch(({ code }) => code));
  }
  return all;
}

const transact: Call = async (client) =>
  (await client.transact(name, { do: [{ op: 'put', key: 't', value: 'v' }] })).succeeded;

test(
  'a leaderless bucket that is recreated with leaders accepts the operations that need leaders',
  clusterScenario(small, async (t, s) => {
    await s.begin();
    await s.ask({ op: 'createBucket', name, ...leaderless });
    const calls: Record<string, Call> = {
      put: async (client) => (await client.put(name, 'a', '1', { ifAbsent: true })).revision > 0,
      get: async (client) => String((await client.get(name, 'a', { consistency: 'linearizable' }))?.value),
      many: async (client) => (await client.getMany(name, ['a'], { consistency: 'linearizable' }))[0]?.ok,
      batch: async (client) => (await client.batch(name, [{ op: 'put', key: 'b', value: '2' }]))[0]?.ok,
      count: (client) => client.count(name, { consistency: 'linearizable' }),
      find: (client) => client.findCount(name, { price: 1 }),
      transact,
    };
    const change = async (): Promise<void> => {
      await makeAgain(s);
      await s.ask({ op: 'createIndex', name, index: 'price', on: '$.price' });
      await s.run(1000);
    };
    const expected = { put: true, get: '1', many: true, batch: true, count: 2, find: 0, transact: true };
    t.deepEqual(await outcomes(s, change, calls), expected);
  }),
);

test(
  'a recreated bucket accepts transactions, or leaderless operations if it is now leaderless',
  clusterScenario(small, async (t, s) => {
    await s.begin();
    await s.ask({ op: 'createBucket', name });
    t.deepEqual(await outcomes(s, () => makeAgain(s), { transact }), { transact: true });
    const calls: Record<string, Call> = {
      quorum: (client) => client.get(name, 'a', { readQuorum: 1 }),
      transact,
    };
    t.deepEqual(await outcomes(s, () => makeAgain(s, leaderless), calls), {
      quorum: undefined,
      transact: 'BAD_REQUEST',
    });
  }),
);

test(
  'a request that can match no key is still refused if its index or bucket is gone',
  clusterScenario(small, async (t, s) => {
    await s.begin();
    await s.ask({ op: 'createBucket', name });
    await s.ask({ op: 'createIndex', name, index: 'price', on: '$.price' });
    const none = { price: { gt: 5, lt: 1 } };
    const finds: Record<string, Call> = {
      find: (client) => listed(client.find(name, none)),
      count: (client) => client.findCount(name, none),
      rank: (client) => client.findRank(name, { price: 1 }, 'absent'),
    };
    const refused = { find: 'NOT_FOUND', count: 'NOT_FOUND', rank: 'NOT_FOUND' };
    t.deepEqual(await outcomes(s, () => s.ask({ op: 'dropIndex', name, index: 'price' }), finds), refused);
    const scan: Call = (client) => listed(client.scan(name, { gte: Buffer.from('b'), lt: Buffer.from('a') }));
    t.deepEqual(await outcomes(s, () => s.ask({ op: 'removeBucket', name }), { scan }), { scan: 'NOT_FOUND' });
  }),
);

test(
  'a recreated bucket can be watched at once on every node',
  clusterScenario(small, async (t, s) => {
    await s.begin();
    await s.ask({ op: 'createBucket', name });
    await s.run(500);
    const clients = [];
    for (const node of s.cluster.founders) clients.push(await serve(s, node));
    const { life, raw: keys } = s.client;
    const parts = { bus: s.cluster.network.connect('c1', life), clock: life.clock, random: s.world.fork(), keys };
    const watcher = new Watcher({ ...parts, prefix: async () => 'kv' });
    for (const wish of [{}, leaderless, {}]) {
      await makeAgain(s, wish);
      await s.run(20);
      const known = await s.wait(Promise.all(clients.map((client) => client.bucketNamed(name))));
      t.deepEqual(
        known.map(({ mode }) => mode),
        Array(3).fill(wish.mode ?? 'consistent'),
      );
      const read = () => watcher.read({ bucket: name, prefix: emptyBytes, isExact: false }, undefined).next();
      const pages = await s.wait(Promise.all(Array.from({ length: 12 }, read)));
      t.true(pages.every(({ isCaughtUp }) => isCaughtUp));
    }
  }),
);

test(
  'a watcher that waits while a restore replaces its bucket gets a reset, and no error',
  clusterScenario(small, async (t, s) => {
    await s.begin();
    for (const node of s.cluster.founders) await serve(s, node);
    const { life, raw: keys } = s.client;
    const parts = { bus: s.cluster.network.connect('c1', life), clock: life.clock, random: s.world.fork(), keys };
    const watcher = new Watcher({ ...parts, prefix: async () => 'kv' });
    for (const [to, wish] of Object.entries({ led: {}, merging: leaderless })) {
      const restored = `restored-${to}`;
      for (const one of [to, restored]) await s.ask({ op: 'createBucket', name: one, ...wish });
      await s.wait(keys.put(restored, 'new', 'v'));
      const reader = watcher.read({ bucket: to, prefix: emptyBytes, isExact: false }, undefined);
      await s.wait(reader.next());
      const next = reader.next();
      await s.run(500);
      await s.ask({ op: 'renameBucket', name: restored, to, replace: true });
      const pages = [await s.wait(next)];
      while (pages.at(-1)?.isCaughtUp !== true) pages.push(await s.wait(reader.next()));
      const keysHeard = pages.flatMap(({ changes }) => changes.map(({ key }) => String(key)));
      t.deepEqual([pages[0]?.resetReason, keysHeard], ['replaced', ['new']], to);
      reader.close();
    }
  }),
);
