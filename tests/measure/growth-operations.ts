/** The operations that `growth` measures, each with the sizes that its job depends on. Every one checks that it did that job. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { until } from '../support/until.js';
import {
  type Dimension,
  indexedKeys,
  keyOf,
  largeValues,
  longTtl,
  numbers,
  recordOf,
  times,
  versionedKeys,
  type World,
} from './growth-world.js';

export type Operation = {
  readonly name: string;
  readonly job: readonly Dimension[];
  /** It cannot be run a second time, so its first run counts. */
  readonly isOnce?: boolean;
  run(world: World): Promise<unknown>;
};

const operation = (name: string, job: readonly Dimension[], run: Operation['run']): Operation => ({ name, job, run });
const once = (...parts: Parameters<typeof operation>): Operation => ({ ...operation(...parts), isOnce: true });

/** Calls of one bucket, eight at a time. */
function calls(
  name: string,
  job: readonly Dimension[],
  [bucket, count]: readonly [string, number],
  call: (bucket: ReturnType<World['bucket']>, at: number, world: World) => Promise<unknown>,
): Operation {
  return operation(name, job, (world) => times(count, 8, (at) => call(world.bucket(bucket), at, world)));
}

async function expectItems(items: AsyncIterable<unknown>, expected: number): Promise<void> {
  let count = 0;
  for await (const _ of items) count++;
  assert.equal(count, expected);
}

async function expectBackfill(events: AsyncIterable<{ readonly type: string }>, expected: number): Promise<void> {
  let count = 0;
  for await (const { type } of events) {
    if (type === 'caughtUp') break;
    count++;
  }
  assert.equal(count, expected);
}

const prefix = 'key/';
const hundred = (at: number): string[] => numbers(100 * at, 100 * at + 100).map(keyOf);

const ofKeys = [
  calls('get', [], ['small', 1000], async (b, at) => assert.ok(await b.get(keyOf(at)))),
  calls('get at each level', [], ['small', 600], async (b, at) => {
    const consistency = (['lease', 'quorum', 'one'] as const)[at % 3];
    assert.ok(await b.get(keyOf(at), { consistency }));
  }),
  calls('getMany', [], ['small', 40], (b, at) => b.getMany(hundred(at % 10))),
  calls('put', [], ['small', 500], (b, at) => b.put(keyOf(at), recordOf(at, 3))),
  calls('putMany, deleteMany', [], ['default', 10], async (b, at) => {
    await b.putMany(hundred(at).map((key) => [key, 'x']));
    await b.deleteMany(hundred(at));
  }),
  calls('create, getdel', [], ['small', 200], async (b, _, world) => {
    const key = `new/${world.fresh()}`;
    await b.create(key, 'x', { requestId: key });
    assert.ok(await b.getdel(key));
  }),
  calls('update', [], ['small', 200], (b, at) => b.update(keyOf(at), (value) => value)),
  calls('incr, append, touch', [], ['small', 150], async (b, at) => {
    await b.incr(`number/${at}`);
    await b.append(`text/${at}`, 'x');
    await b.touch(`text/${at}`, longTtl);
  }),
  calls('transaction', [], ['small', 100], async (b, at) => {
    await b.transaction().put(`left/${at}`, 'x').put(`right/${at}`, 'x').run();
    await b.getTogether([`left/${at}`, `right/${at}`]);
  }),
  calls('put that evicts', [], ['cache', 500], (b, _, world) => b.put(`new/${world.fresh()}`, 'cached')),
];

const ofRanges = [
  calls('scan of 20 keys', ['shards'], ['small', 100], (b, at) =>
    expectItems(b.scan({ gte: keyOf(at), limit: 20 }), 20),
  ),
  // Until the range is compacted, the engine steps over a tombstone for each removed key.
  calls('scan of removed keys', ['keys', 'shards'], ['small', 20], (b, _, { sizes }) =>
    expectItems(b.scan({ gte: keyOf(sizes.keys), lt: 'key0' }), 0),
  ),
  calls('scan', ['keys'], ['small', 2], (b, _, { sizes }) => expectItems(b.scan({ prefix }), sizes.keys)),
  calls('keys, count', ['keys'], ['small', 2], async (b, _, { sizes }) => {
    await expectItems(b.keys({ prefix }), sizes.keys);
    assert.equal(await b.count({ prefix }), sizes.keys);
  }),
  calls('find of 20 keys', ['shards'], ['small', 100], (b) => expectItems(b.find({ group: 1 }, { limit: 20 }), 20)),
  calls('find with a prefix', ['shards'], ['small', 30], (b) =>
    expectItems(b.find({ group: 1 }, { prefix: keyOf(100).slice(0, -2) }), 10),
  ),
  calls('findCount, findRank', ['keys'], ['small', 4], async (b, _, { sizes }) => {
    assert.equal(await b.findCount({ group: 1 }), sizes.keys / 10);
    assert.equal(await b.findRank({ group: 1 }, keyOf(991)), 99);
  }),
];

const ofLargeValues = [
  calls('large: get', ['value-bytes'], ['large', largeValues], async (b, at) => assert.ok(await b.get(keyOf(at)))),
  calls('large: put', ['value-bytes'], ['large', largeValues], (b, at, world) => b.put(keyOf(at), world.largeValue)),
  calls('large: scan', ['value-bytes'], ['large', 2], (b) => expectItems(b.scan(), largeValues)),
  calls('large: exists', [], ['large', 500], async (b, at) => assert.ok(await b.exists(keyOf(at % largeValues)))),
  calls('large: keys, count', ['shards'], ['large', 20], async (b) => {
    await expectItems(b.keys(), largeValues);
    assert.equal(await b.count(), largeValues);
  }),
];

const ofIndexesAndHistory = [
  calls('indexed: put', ['indexes'], ['indexed', 500], (b, at, world) =>
    b.put(keyOf(at), recordOf(indexedKeys + world.fresh(), world.sizes.indexes)),
  ),
  calls('indexed: find', ['shards'], ['indexed', 100], (b, at) => expectItems(b.find({ f0: 500 + at }), 1)),
  calls('unique: put', [], ['unique', 100], (b, at, world) => b.put(keyOf(at), recordOf(world.fresh(), 1))),
  calls('history: put', [], ['versioned', 500], (b, at) => b.put(keyOf(at % versionedKeys), 'newer')),
  calls('history: get', [], ['versioned', 1000], (b, at) => b.get(keyOf(at % versionedKeys))),
  calls('history', ['history'], ['versioned', 200], async (b, at, { sizes }) =>
    assert.equal((await b.history(keyOf(at % versionedKeys)))?.versions.length, sizes.history),
  ),
];

/** A set or a map is one object, which every write stores and sends whole. */
const ofLeaderless = [
  calls('leaderless: put, get', [], ['newest', 200], async (b, at) => {
    await b.put(keyOf(at), 'merged');
    assert.ok(await b.get(keyOf(at)));
  }),
  calls('leaderless: count', ['keys', 'shards'], ['newest', 4], async (b, _, { sizes }) =>
    assert.equal(await b.count(), sizes.keys / 5),
  ),
  calls('counter, flag', [], ['counter', 100], async (b, at, world) => {
    await b.incr(keyOf(at));
    await world.bucket('flag').enable(keyOf(at));
    await world.bucket('flag').disable(keyOf(at));
  }),
  calls('set: add, remove', ['members'], ['set', 20], async (b, at) => {
    await b.add('filled', `further${at}`);
    await b.remove('filled', `further${at}`);
  }),
  calls('set: contains, members', ['members'], ['set', 20], async (b, at, { sizes }) => {
    assert.ok(await b.contains('filled', `m${at}`));
    assert.equal((await b.members('filled')).members.length, sizes.members);
  }),
  operation('set: import', ['members'], (world) => world.importSet('set', `imported${world.fresh()}`)),
  calls('map: put of a field', ['members'], ['map', 50], (b, at) => b.put('filled', 'y', { field: `f${at % 20}` })),
];

async function passLockAlong(world: World): Promise<void> {
  const locks = world.bucket('locks');
  const name = `line${world.fresh()}`;
  const first = await locks.lock(name, { ttl: longTtl });
  const line = numbers(0, world.sizes.waiters).map(async () => (await locks.lock(name, { ttl: longTtl })).release());
  await until('all waiters are in line', async () => (await locks.count({ prefix: `{${name}}/lock/` })) > line.length);
  await first.release();
  await Promise.all(line);
}

const ofWatchesAndLocks = [
  calls('watch: backfill', ['keys'], ['small', 1], (b, _, { sizes }) =>
    expectBackfill(b.watch({ prefix }), sizes.keys),
  ),
  calls('watch: one key', [], ['small', 50], (b, at) => expectBackfill(b.watch({ key: keyOf(at) }), 1)),
  calls('watch: large values', ['value-bytes'], ['large', 1], (b) => expectBackfill(b.watch(), largeValues)),
  calls('put with its watcher', [], ['small', 200], (b, at, { sizes }) => b.put(`watched/${at % sizes.watchers}`, 'x')),
  operation('put with many watchers', ['watchers'], (world) =>
    times(10, 1, async () => {
      const expected = world.sharedEvents + world.sharingWatchers;
      await world.bucket('small').put('shared', 'x');
      await until('all watchers have the change', () => world.sharedEvents >= expected);
    }),
  ),
  calls('lease with a key', [], ['locks', 50], async (b, at) => {
    const lease = await b.lease(`{brief${at}}/lease`);
    await b.put(`{brief${at}}/address`, 'here', { lease });
    await lease.release();
  }),
  calls('lock, semaphore, elect', [], ['locks', 10], async (b, at) => {
    await (await b.lock(`lock${at}`)).release();
    await (await b.semaphore(`semaphore${at}`, 3)).release();
    await (await b.elect(`election${at}`, 'me')).release();
  }),
  operation('a line of waiters', ['waiters'], passLockAlong),
  operation('lease ls', ['leases', 'shards'], (world) => world.kvctl(['lease', 'ls', '-b', 'locks'])),
];

const allData: readonly Dimension[] = ['keys', 'value-bytes', 'buckets', 'history', 'members', 'leases', 'shards'];
const backups = (world: World): string => join(world.cluster.directory, 'backups');

const ofOperators = [
  operation('status, bucket ls', ['buckets', 'shards'], (world) =>
    times(3, 1, () => world.kvctl(['status']).then(() => world.kvctl(['bucket', 'ls']))),
  ),
  operation('metrics', ['buckets', 'shards'], (world) => times(10, 1, () => world.kvctl(['metrics', 'n1']))),
  operation('bucket create, rm', ['buckets', 'shards'], ({ administrator: { admin } }) =>
    times(5, 1, () => admin.createBucket('brief').then(() => admin.removeBucket('brief'))),
  ),
  operation('export, import', ['keys'], async (world) => {
    await world.kvctl(['import', '-b', 'other'], await world.kvctl(['export', '-b', 'small', '-', prefix]));
  }),
  once('index build', ['keys', 'shards'], async ({ administrator }) => {
    await administrator.admin.createIndex('small', 'f0', '$.f0');
    await until('the index answers', async () => (await administrator.bucket('small').findCount({ f0: 1 })) === 1);
  }),
  once('shard check', [...allData, 'indexes'], (world) => world.kvctl(['shard', 'check'])),
  once('backup', allData, (world) => world.kvctl(['backup', 'create', backups(world)])),
  // Buckets share the files of a backup, and a restore verifies each file that it needs.
  once('restore', ['keys', 'value-bytes', 'shards'], (world) =>
    world.kvctl(['backup', 'restore', backups(world), 'small', '--as', 'back']),
  ),
  once('split', ['watchers'], (world) => world.kvctl(['shard', 'split', '1'])),
];

export const operations: readonly Operation[] = [
  ...ofKeys,
  ...ofRanges,
  ...ofLargeValues,
  ...ofIndexesAndHistory,
  ...ofLeaderless,
  ...ofWatchesAndLocks,
  ...ofOperators,
];
