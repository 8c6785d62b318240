/** The operations that `growth` measures, each with the sizes that its job depends on. Every one checks that it did that job. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { until } from '../../support/until.js';
import {
  type GrowthDimension,
  type GrowthFixture,
  indexedKeys,
  keyOf,
  largeValueCount,
  longTtl,
  range,
  recordOf,
  repeat,
  versionedKeys,
} from './fixture.js';

export type GrowthOperation = {
  readonly name: string;
  readonly scalesWith: readonly GrowthDimension[];
  /** It cannot be run a second time, so its first run counts. */
  readonly isOneShot?: boolean;
  run(fixture: GrowthFixture): Promise<unknown>;
};

const operation = (
  name: string,
  scalesWith: readonly GrowthDimension[],
  run: GrowthOperation['run'],
): GrowthOperation => ({ name, scalesWith, run });
const oneShotOperation = (...args: Parameters<typeof operation>): GrowthOperation => ({
  ...operation(...args),
  isOneShot: true,
});

/** Calls of one bucket, eight at a time. */
function bucketCalls(
  name: string,
  scalesWith: readonly GrowthDimension[],
  [bucketName, count]: readonly [string, number],
  call: (bucket: ReturnType<GrowthFixture['bucket']>, index: number, fixture: GrowthFixture) => Promise<unknown>,
): GrowthOperation {
  return operation(name, scalesWith, (fixture) =>
    repeat(count, 8, (index) => call(fixture.bucket(bucketName), index, fixture)),
  );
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
const hundredKeys = (index: number): string[] => range(100 * index, 100 * index + 100).map(keyOf);

const keyOperations = [
  bucketCalls('get', [], ['small', 1000], async (bucket, index) => assert.ok(await bucket.get(keyOf(index)))),
  bucketCalls('get at each level', [], ['small', 600], async (bucket, index) => {
    const consistency = (['lease', 'quorum', 'one'] as const)[index % 3];
    assert.ok(await bucket.get(keyOf(index), { consistency }));
  }),
  bucketCalls('getMany', [], ['small', 40], (bucket, index) => bucket.getMany(hundredKeys(index % 10))),
  bucketCalls('put', [], ['small', 500], (bucket, index) => bucket.put(keyOf(index), recordOf(index, 3))),
  bucketCalls('putMany, deleteMany', [], ['default', 10], async (bucket, index) => {
    await bucket.putMany(hundredKeys(index).map((key) => [key, 'x']));
    await bucket.deleteMany(hundredKeys(index));
  }),
  bucketCalls('create, getdel', [], ['small', 200], async (bucket, _, fixture) => {
    const key = `new/${fixture.uniqueNumber()}`;
    await bucket.create(key, 'x', { requestId: key });
    assert.ok(await bucket.getdel(key));
  }),
  bucketCalls('update', [], ['small', 200], (bucket, index) => bucket.update(keyOf(index), (value) => value)),
  bucketCalls('incr, append, touch', [], ['small', 150], async (bucket, index) => {
    await bucket.incr(`number/${index}`);
    await bucket.append(`text/${index}`, 'x');
    await bucket.touch(`text/${index}`, longTtl);
  }),
  bucketCalls('transaction', [], ['small', 100], async (bucket, index) => {
    await bucket.transaction().put(`left/${index}`, 'x').put(`right/${index}`, 'x').run();
    await bucket.getTogether([`left/${index}`, `right/${index}`]);
  }),
  bucketCalls('put that evicts', [], ['cache', 500], (bucket, _, fixture) =>
    bucket.put(`new/${fixture.uniqueNumber()}`, 'cached'),
  ),
];

const rangeOperations = [
  bucketCalls('scan of 20 keys', ['shards'], ['small', 100], (bucket, index) =>
    expectItems(bucket.scan({ gte: keyOf(index), limit: 20 }), 20),
  ),
  // Until the range is compacted, the engine steps over a tombstone for each removed key.
  bucketCalls('scan of removed keys', ['keys', 'shards'], ['small', 20], (bucket, _, { sizes }) =>
    expectItems(bucket.scan({ gte: keyOf(sizes.keys), lt: 'key0' }), 0),
  ),
  bucketCalls('scan', ['keys'], ['small', 2], (bucket, _, { sizes }) =>
    expectItems(bucket.scan({ prefix }), sizes.keys),
  ),
  bucketCalls('keys, count', ['keys'], ['small', 2], async (bucket, _, { sizes }) => {
    await expectItems(bucket.keys({ prefix }), sizes.keys);
    assert.equal(await bucket.count({ prefix }), sizes.keys);
  }),
  bucketCalls('find of 20 keys', ['shards'], ['small', 100], (bucket) =>
    expectItems(bucket.find({ group: 1 }, { limit: 20 }), 20),
  ),
  bucketCalls('find with a prefix', ['shards'], ['small', 30], (bucket) =>
    expectItems(bucket.find({ group: 1 }, { prefix: keyOf(100).slice(0, -2) }), 10),
  ),
  bucketCalls('findCount, findRank', ['keys'], ['small', 4], async (bucket, _, { sizes }) => {
    assert.equal(await bucket.findCount({ group: 1 }), sizes.keys / 10);
    assert.equal(await bucket.findRank({ group: 1 }, keyOf(991)), 99);
  }),
];

const largeValueOperations = [
  bucketCalls('large: get', ['value-bytes'], ['large', largeValueCount], async (bucket, index) =>
    assert.ok(await bucket.get(keyOf(index))),
  ),
  bucketCalls('large: put', ['value-bytes'], ['large', largeValueCount], (bucket, index, fixture) =>
    bucket.put(keyOf(index), fixture.largeValue),
  ),
  bucketCalls('large: scan', ['value-bytes'], ['large', 2], (bucket) => expectItems(bucket.scan(), largeValueCount)),
  bucketCalls('large: exists', [], ['large', 500], async (bucket, index) =>
    assert.ok(await bucket.exists(keyOf(index % largeValueCount))),
  ),
  bucketCalls('large: keys, count', ['shards'], ['large', 20], async (bucket) => {
    await expectItems(bucket.keys(), largeValueCount);
    assert.equal(await bucket.count(), largeValueCount);
  }),
];

const indexAndHistoryOperations = [
  bucketCalls('indexed: put', ['indexes'], ['indexed', 500], (bucket, index, fixture) =>
    bucket.put(keyOf(index), recordOf(indexedKeys + fixture.uniqueNumber(), fixture.sizes.indexes)),
  ),
  bucketCalls('indexed: find', ['shards'], ['indexed', 100], (bucket, index) =>
    expectItems(bucket.find({ f0: 500 + index }), 1),
  ),
  bucketCalls('unique: put', [], ['unique', 100], (bucket, index, fixture) =>
    bucket.put(keyOf(index), recordOf(fixture.uniqueNumber(), 1)),
  ),
  bucketCalls('history: put', [], ['versioned', 500], (bucket, index) =>
    bucket.put(keyOf(index % versionedKeys), 'newer'),
  ),
  bucketCalls('history: get', [], ['versioned', 1000], (bucket, index) => bucket.get(keyOf(index % versionedKeys))),
  bucketCalls('history', ['history'], ['versioned', 200], async (bucket, index, { sizes }) =>
    assert.equal((await bucket.history(keyOf(index % versionedKeys)))?.versions.length, sizes.history),
  ),
];

/** A set or a map is one object, which every write stores and sends whole. */
const leaderlessOperations = [
  bucketCalls('leaderless: put, get', [], ['newest', 200], async (bucket, index) => {
    await bucket.put(keyOf(index), 'merged');
    assert.ok(await bucket.get(keyOf(index)));
  }),
  bucketCalls('leaderless: count', ['keys', 'shards'], ['newest', 4], async (bucket, _, { sizes }) =>
    assert.equal(await bucket.count(), sizes.keys / 5),
  ),
  bucketCalls('counter, flag', [], ['counter', 100], async (bucket, index, fixture) => {
    await bucket.incr(keyOf(index));
    await fixture.bucket('flag').enable(keyOf(index));
    await fixture.bucket('flag').disable(keyOf(index));
  }),
  bucketCalls('set: add, remove', ['members'], ['set', 20], async (bucket, index) => {
    await bucket.add('filled', `further${index}`);
    await bucket.remove('filled', `further${index}`);
  }),
  bucketCalls('set: contains, members', ['members'], ['set', 20], async (bucket, index, { sizes }) => {
    assert.ok(await bucket.contains('filled', `m${index}`));
    assert.equal((await bucket.members('filled')).members.length, sizes.members);
  }),
  operation('set: import', ['members'], (fixture) => fixture.importSet('set', `imported${fixture.uniqueNumber()}`)),
  bucketCalls('map: put of a field', ['members'], ['map', 50], (bucket, index) =>
    bucket.put('filled', 'y', { field: `f${index % 20}` }),
  ),
];

async function passLockAlong(fixture: GrowthFixture): Promise<void> {
  const locks = fixture.bucket('locks');
  const name = `line${fixture.uniqueNumber()}`;
  const firstHolder = await locks.lock(name, { ttl: longTtl });
  const waiters = range(0, fixture.sizes.waiters).map(async () => (await locks.lock(name, { ttl: longTtl })).release());
  await until(
    'all waiters are in line',
    async () => (await locks.count({ prefix: `{${name}}/lock/` })) > waiters.length,
  );
  await firstHolder.release();
  await Promise.all(waiters);
}

const watchAndLockOperations = [
  bucketCalls('watch: backfill', ['keys'], ['small', 1], (bucket, _, { sizes }) =>
    expectBackfill(bucket.watch({ prefix }), sizes.keys),
  ),
  bucketCalls('watch: one key', [], ['small', 50], (bucket, index) =>
    expectBackfill(bucket.watch({ key: keyOf(index) }), 1),
  ),
  bucketCalls('watch: large values', ['value-bytes'], ['large', 1], (bucket) =>
    expectBackfill(bucket.watch(), largeValueCount),
  ),
  bucketCalls('put with its watcher', [], ['small', 200], (bucket, index, { sizes }) =>
    bucket.put(`watched/${index % sizes.watchers}`, 'x'),
  ),
  operation('put with many watchers', ['watchers'], (fixture) =>
    repeat(10, 1, async () => {
      const expected = fixture.sharedEvents + fixture.sharingWatchers;
      await fixture.bucket('small').put('shared', 'x');
      await until('all watchers have the change', () => fixture.sharedEvents >= expected);
    }),
  ),
  bucketCalls('lease with a key', [], ['locks', 50], async (bucket, index) => {
    const lease = await bucket.lease(`{brief${index}}/lease`);
    await bucket.put(`{brief${index}}/address`, 'here', { lease });
    await lease.release();
  }),
  bucketCalls('lock, semaphore, elect', [], ['locks', 10], async (bucket, index) => {
    await (await bucket.lock(`lock${index}`)).release();
    await (await bucket.semaphore(`semaphore${index}`, 3)).release();
    await (await bucket.elect(`election${index}`, 'me')).release();
  }),
  operation('a line of waiters', ['waiters'], passLockAlong),
  operation('lease ls', ['leases', 'shards'], (fixture) => fixture.kvctl(['lease', 'ls', '-b', 'locks'])),
];

const dataDimensions: readonly GrowthDimension[] = [
  'keys',
  'value-bytes',
  'buckets',
  'history',
  'members',
  'leases',
  'shards',
];
const backupDirectory = (fixture: GrowthFixture): string => join(fixture.cluster.directory, 'backups');

const adminOperations = [
  operation('status, bucket ls', ['buckets', 'shards'], (fixture) =>
    repeat(3, 1, () => fixture.kvctl(['status']).then(() => fixture.kvctl(['bucket', 'ls']))),
  ),
  operation('metrics', ['buckets', 'shards'], (fixture) => repeat(10, 1, () => fixture.kvctl(['metrics', 'n1']))),
  operation('bucket create, rm', ['buckets', 'shards'], ({ adminStore: { admin } }) =>
    repeat(5, 1, () => admin.createBucket('brief').then(() => admin.removeBucket('brief'))),
  ),
  operation('export, import', ['keys'], async (fixture) => {
    await fixture.kvctl(['import', '-b', 'other'], await fixture.kvctl(['export', '-b', 'small', '-', prefix]));
  }),
  oneShotOperation('index build', ['keys', 'shards'], async ({ adminStore }) => {
    await adminStore.admin.createIndex('small', 'f0', '$.f0');
    await until('the index answers', async () => (await adminStore.bucket('small').findCount({ f0: 1 })) === 1);
  }),
  oneShotOperation('shard check', [...dataDimensions, 'indexes'], (fixture) => fixture.kvctl(['shard', 'check'])),
  oneShotOperation('backup', dataDimensions, (fixture) =>
    fixture.kvctl(['backup', 'create', backupDirectory(fixture)]),
  ),
  // Buckets share the files of a backup, and a restore verifies each file that it needs.
  oneShotOperation('restore', ['keys', 'value-bytes', 'shards'], (fixture) =>
    fixture.kvctl(['backup', 'restore', backupDirectory(fixture), 'small', '--as', 'back']),
  ),
  oneShotOperation('split', ['watchers'], (fixture) => fixture.kvctl(['shard', 'split', '1'])),
];

export const operations: readonly GrowthOperation[] = [
  ...keyOperations,
  ...rangeOperations,
  ...largeValueOperations,
  ...indexAndHistoryOperations,
  ...leaderlessOperations,
  ...watchAndLockOperations,
  ...adminOperations,
];
