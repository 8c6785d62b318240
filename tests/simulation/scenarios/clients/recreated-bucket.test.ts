/**
 * Goal: the first request after a bucket was recreated gets the new bucket's response, whatever the client had cached
 * about the old one.
 * Method: each request is the first of a separate client that connected before the change.
 */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { WatchClient } from '../../../../src/client/api/index.js';
import { connectClient, type RoutedClient } from '../../../../src/client/direct/index.js';
import type { RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';

const name = 'orders';
const leaderless: RequestedBucketSettings = { mode: 'leaderless', merge: 'newest' };
const small = { shards: 2, seeds: [1] };

type Call = (client: RoutedClient) => Promise<unknown>;

async function listed<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

async function makeAgain(s: ClusterScenario, requested: RequestedBucketSettings = {}): Promise<void> {
  await s.manage({ op: 'removeBucket', name });
  await s.manage({ op: 'createBucket', name, ...requested });
}

/** The outcome of each call after the change: its result or its error code. */
async function outcomes(s: ClusterScenario, change: () => Promise<unknown>, calls: Readonly<Record<string, Call>>) {
  await s.runFor(500);
  const { process } = s.client;
  const connect = () =>
    connectClient(s.cluster.network.connect('c1', process), {
      cluster: 'sim',
      clock: process.clock,
      random: s.world.fork(),
    });
  const clients = await s.wait(Promise.all(Object.keys(calls).map(connect)));
  await change();
  await s.runFor(20);
  const all: Record<string, unknown> = {};
  for (const [at, [what, call]] of Object.entries(calls).entries()) {
    all[what] = await s.wait(call(clients[at] as RoutedClient).catch(({ code }) => code));
  }
  return all;
}

const transact: Call = async (client) =>
  (await client.transact(name, { do: [{ op: 'put', key: 't', value: 'v' }] })).succeeded;

test(
  'a leaderless bucket that is recreated with leaders accepts the operations that need leaders',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name, ...leaderless });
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
      await s.manage({ op: 'createIndex', name, index: 'price', on: '$.price' });
      await s.runFor(1000);
    };
    const expected = { put: true, get: '1', many: true, batch: true, count: 2, find: 0, transact: true };
    t.deepEqual(await outcomes(s, change, calls), expected);
  }),
);

test(
  'a recreated bucket accepts transactions, or leaderless operations if it is now leaderless',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name });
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
    await s.start();
    await s.manage({ op: 'createBucket', name });
    await s.manage({ op: 'createIndex', name, index: 'price', on: '$.price' });
    const none = { price: { gt: 5, lt: 1 } };
    const finds: Record<string, Call> = {
      find: (client) => listed(client.find(name, none)),
      count: (client) => client.findCount(name, none),
      rank: (client) => client.findRank(name, { price: 1 }, 'absent'),
    };
    const refused = { find: 'NOT_FOUND', count: 'NOT_FOUND', rank: 'NOT_FOUND' };
    t.deepEqual(await outcomes(s, () => s.manage({ op: 'dropIndex', name, index: 'price' }), finds), refused);
    const scan: Call = (client) => listed(client.scan(name, { gte: Buffer.from('b'), lt: Buffer.from('a') }));
    t.deepEqual(await outcomes(s, () => s.manage({ op: 'removeBucket', name }), { scan }), { scan: 'NOT_FOUND' });
  }),
);

test(
  'a recreated bucket can be watched at once on every node',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name });
    await s.runFor(500);
    const clients = [];
    for (const node of s.cluster.founders) clients.push(await startNodeServices(s, node));
    const { process, raw: keyClient } = s.client;
    const deps = {
      bus: s.cluster.network.connect('c1', process),
      clock: process.clock,
      random: s.world.fork(),
      keyClient,
    };
    const watcher = new WatchClient({ ...deps, prefix: async () => 'kv' });
    for (const requested of [{}, leaderless, {}]) {
      await makeAgain(s, requested);
      await s.runFor(20);
      const known = await s.wait(Promise.all(clients.map((client) => client.bucketNamed(name))));
      t.deepEqual(
        known.map(({ mode }) => mode),
        Array(3).fill(requested.mode ?? 'consistent'),
      );
      const read = () => watcher.openReader({ bucket: name, prefix: emptyBytes, isExact: false }, undefined).next();
      const pages = await s.wait(Promise.all(Array.from({ length: 12 }, read)));
      t.true(pages.every(({ isCaughtUp }) => isCaughtUp));
    }
  }),
);

test(
  'a watcher that waits while a restore replaces its bucket gets a reset, and no error',
  clusterScenario(small, async (t, s) => {
    await s.start();
    for (const node of s.cluster.founders) await startNodeServices(s, node);
    const { process, raw: keyClient } = s.client;
    const deps = {
      bus: s.cluster.network.connect('c1', process),
      clock: process.clock,
      random: s.world.fork(),
      keyClient,
    };
    const watcher = new WatchClient({ ...deps, prefix: async () => 'kv' });
    for (const [to, requested] of Object.entries({ led: {}, merging: leaderless })) {
      const restored = `restored-${to}`;
      for (const one of [to, restored]) await s.manage({ op: 'createBucket', name: one, ...requested });
      await s.wait(keyClient.put(restored, 'new', 'v'));
      const reader = watcher.openReader({ bucket: to, prefix: emptyBytes, isExact: false }, undefined);
      await s.wait(reader.next());
      const next = reader.next();
      await s.runFor(500);
      await s.manage({ op: 'renameBucket', name: restored, to, replace: true });
      const pages = [await s.wait(next)];
      while (pages.at(-1)?.isCaughtUp !== true) pages.push(await s.wait(reader.next()));
      const keysHeard = pages.flatMap(({ changes }) => changes.map(({ key }) => String(key)));
      t.deepEqual([pages[0]?.resetReason, keysHeard], ['replaced', ['new']], to);
      reader.close();
    }
  }),
);
