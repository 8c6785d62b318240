/**
 * Goal: the data of a removed bucket are deleted from disk, whenever the node crashes meanwhile, and no response or
 * count of a replica depends on the progress of that deletion. Cache partitions never serve a replaced value.
 */
import test from '#ava';
import { type BucketId, bucketId, systemClock } from '../../../../../src/base/index.js';
import { codeNumber } from '../../../../../src/protocol/wire/index.js';
import { SystemKind, systemKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { fc } from '../../../../support/fast-check.js';
import { type MemoryEngine, memoryEngine } from '../../../../support/storage/memory-engine.js';
import { type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const [one, two] = [bucketId(1), bucketId(2)];
const dataTag = 0x64;
const indexTag = 0x69;
const notFound = { code: codeNumber('NOT_FOUND'), revision: 0, found: false };

/** Data and index keys of a bucket in the engine. */
const held = (engine: MemoryEngine, id: BucketId): number =>
  engine.dump().filter(([key]) => (key[0] === dataTag || key[0] === indexTag) && key.readUInt16BE(1) === id).length;

const pause = (): Promise<void> => new Promise((resolve) => systemClock.defer(resolve));

const untilGone = (engine: MemoryEngine, id: BucketId): Promise<unknown> =>
  until(`bucket ${id} has no keys`, () => held(engine, id) === 0);

const some = (count: number, id: number): CommandSpec[] =>
  Array.from({ length: count }, (_, at) => ({ bucketId: id, key: `k${at}`, value: `${id}-${at}` }));

async function filled(count: number, engine = memoryEngine()): Promise<StoreFixture> {
  const store = await StoreFixture.start({}, engine);
  await store.apply({ commands: [...some(count, one), ...some(count, two)] });
  await store.sync();
  return store;
}

test('a dropped bucket is deleted from disk with its index, and other buckets stay', async (t) => {
  const store = await filled(500);
  t.is(held(store.engine, two), 1000);
  t.deepEqual(await store.apply({ commands: [{ key: '', bucketId: two, drop: true }] }), [
    { code: 0, revision: 0, found: true },
  ]);
  t.true(store.store.isDropped(two));
  t.deepEqual([...store.store.droppedBuckets(testShard)], [two]);
  await untilGone(store.engine, two);
  t.is(held(store.engine, one), 1000);
  t.is(await store.readText('k7'), '1-7');
});

test('writes applied just before the drop, and not yet in the engine, are deleted too', async (t) => {
  const store = await StoreFixture.start();
  await store.apply({ commands: [...some(300, two), { key: '', bucketId: two, drop: true }] });
  t.is(held(store.engine, two), 0, 'not there yet');
  await until('the engine has all that was applied', () => store.store.pendingWriteBytes === 0);
  await untilGone(store.engine, two);
  t.is(store.store.pendingWriteBytes, 0);
  t.is(held(store.engine, two), 0, 'there no more');
});

test('commands on a dropped bucket do nothing and take no revision, at any stage of the removal', async (t) => {
  const late: CommandSpec[] = [
    { bucketId: two, key: 'k1', value: 'late' },
    { bucketId: two, key: 'k2', value: 'late', absent: true },
    { bucketId: two, key: 'k3' },
    { bucketId: two, key: 'k4', value: 'late', ifValue: '2-4' },
    { bucketId: one, key: 'k', value: 'v' },
  ];
  const [early, tardy] = [await filled(200), await filled(200)];
  for (const store of [early, tardy]) await store.apply({ commands: [{ key: '', bucketId: two, drop: true }] });
  await untilGone(early.engine, two);
  const outcomes = await early.apply({ commands: late });
  t.deepEqual(outcomes.slice(0, 4), [notFound, notFound, notFound, notFound]);
  t.deepEqual(await tardy.apply({ commands: late }), outcomes);
  for (const store of [early, tardy]) {
    await untilGone(store.engine, two);
    await store.sync();
  }
  t.deepEqual(early.dump(), tardy.dump());
});

/** Simulates a crash at the nth write from now: that write and all later ones never happen. */
function dyingAfter(engine: MemoryEngine, writes: number): MemoryEngine {
  let left = writes;
  return {
    ...engine,
    getMany: engine.getMany.bind(engine),
    iterate: engine.iterate.bind(engine),
    batch() {
      const batch = engine.batch();
      const { write } = batch;
      batch.write = (sync, callback) => {
        if (left-- > 0) write.call(batch, sync, callback);
      };
      return batch;
    },
  } as MemoryEngine;
}

test('an interrupted removal resumes at the next start, and is idempotent', async (t) => {
  for (let writes = 0; writes < 8; writes++) {
    const engine = memoryEngine();
    await filled(400, engine);
    const dying = await StoreFixture.start({}, dyingAfter(engine, writes));
    await dying.apply({ commands: [{ key: '', bucketId: two, drop: true }] });
    for (let turns = 0; turns < 100; turns++) await pause();
    const isPartial = held(engine, two) < 800;
    const next = await StoreFixture.start({}, engine);
    const isKnown = next.store.isDropped(two);
    t.true(isKnown || !isPartial, `${writes} writes: nothing goes before it is durable that the bucket was dropped`);
    if (!isKnown) await next.apply({ commands: [{ key: '', bucketId: two, drop: true }] });
    await untilGone(engine, two);
    t.deepEqual(await next.apply({ commands: [{ key: '', bucketId: two, drop: true }] }), [
      { code: 0, revision: 0, found: false },
    ]);
    t.is(held(engine, one), 800);
    t.deepEqual(await next.apply({ commands: [{ bucketId: two, key: 'k1', value: 'x' }] }), [notFound]);
  }
});

test("a snapshot omits a dropped bucket, records the drop, and deletes the receiver's data of it", async (t) => {
  const [from, to] = [await filled(50), await filled(60)];
  await from.apply({ commands: [{ key: '', bucketId: two, drop: true }] });
  await from.sync();
  const { path, metadata } = await from.stageSnapshot(to.files);
  await to.store.installSnapshot(testShard, path, metadata);
  t.is(held(to.engine, two), 0);
  t.is(held(to.engine, one), 100);
  t.true(to.store.isDropped(two));
  await to.restart();
  t.deepEqual([...to.store.droppedBuckets(testShard)], [two]);
  t.deepEqual(await to.apply({ commands: [{ bucketId: two, key: 'k1', value: 'x' }] }), [notFound]);
});

test('20,000 removed buckets take no more space than one, in memory, on disk and in snapshots', async (t) => {
  const [from, to] = [await filled(50), await filled(60)];
  const recordOf = ({ engine }: StoreFixture): Buffer =>
    engine.dump().find(([key]) => key.equals(systemKey(testShard, SystemKind.DroppedBuckets)))?.[1] ?? Buffer.alloc(0);
  await from.apply({ featureLevel: 2, commands: [{ key: '', bucketId: two, drop: true }] });
  await from.apply({ featureLevel: 2, commands: [{ key: '', bucketId: 4, drop: true }] });
  await from.sync();
  t.deepEqual(recordOf(from), Buffer.from([0, 2, 0, 4]), 'as earlier versions read it');
  await from.restart();
  for (let id = 5; id < 20_005; id += 1000) {
    const commands = Array.from({ length: 1000 }, (_, at) => ({ key: '', bucketId: id + at, drop: true as const }));
    await from.apply({ featureLevel: 3, commands });
  }
  await from.sync();
  t.deepEqual(recordOf(from), Buffer.from([0, 0, 0, 2, 0, 2, 0, 4, 0x4e, 0x24]));
  const { path, metadata } = await from.stageSnapshot(to.files);
  t.true((to.files.staged.get(path) as Buffer).length < 5000);
  await to.store.installSnapshot(testShard, path, metadata);
  for (const store of [from, to]) {
    await store.restart();
    t.deepEqual(store.store.droppedBuckets(testShard).ranges, [
      [2, 2],
      [4, 20_004],
    ]);
    t.is(held(store.engine, two), 0);
  }
});

test('a node sends and replaces the data of a bucket that it does not know', async (t) => {
  const [from, to] = [await StoreFixture.start(), await filled(30)];
  await from.apply({ commands: some(10, 3) });
  await from.sync();
  const { path, metadata } = await from.stageSnapshot(to.files);
  await to.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(
    [one, two, bucketId(3)].map((id) => held(to.engine, id)),
    [0, 0, 20],
  );
});

test('closing the store stops a removal, and the next start finishes it', async (t) => {
  const engine = memoryEngine();
  const store = await filled(2000, engine);
  await store.apply({ commands: [{ key: '', bucketId: two, drop: true }] });
  await store.store.close();
  const before = held(engine, two);
  for (let turns = 0; turns < 20; turns++) await pause();
  t.is(held(engine, two), before);
  await StoreFixture.start({}, engine);
  await untilGone(engine, two);
  t.pass();
});

const share = (id: BucketId, cacheShare: number) => ({ id, cacheShare, isRemoved: false });

/** In bytes: a header of 16, the data key for a key of 2, and an encoded value of 4, rounded up to whole words. */
const minRecordBytes = 36;

const bytesOf = (store: StoreFixture): number => store.store.statistics.cachedBytes;

test('a bucket with a cache share keeps its values however much others read, and stays within its share', async (t) => {
  const store = await StoreFixture.start({ cacheBytes: 20_000 });
  store.store.configureBucketCaches([share(one, 0), share(two, 0.25)]);
  await store.apply({ commands: some(10, two) });
  await store.apply({ commands: some(1000, one) });
  await store.sync();
  for (let at = 0; at < 10; at++) t.truthy(store.store.getCached(two, Buffer.from(`k${at}`), 0));
  t.true(bytesOf(store) <= 20_000);
  await store.apply({ commands: some(1000, two) });
  await store.sync();
  const inMemory = some(1000, two).filter(({ key }) => store.store.getCached(two, Buffer.from(key), 0) !== undefined);
  const max = 5000 / minRecordBytes;
  t.true(inMemory.length > max / 2 && inMemory.length <= max, `${inMemory.length} values in a share of 5000 bytes`);
});

test('cache shares that exceed the whole leave other buckets a tenth', async (t) => {
  const store = await StoreFixture.start({ cacheBytes: 50_000 });
  store.store.configureBucketCaches([share(one, 0), share(two, 1), share(bucketId(3), 1)]);
  for (const id of [one, two, 3]) await store.apply({ commands: some(1500, id) });
  await store.sync();
  const inMemory = (id: number): number =>
    some(1500, id).filter(({ key }) => store.store.getCached(bucketId(id), Buffer.from(key), 0) !== undefined).length;
  t.true(bytesOf(store) <= 50_000);
  const max = 5000 / minRecordBytes;
  t.true(inMemory(one) > max / 2 && inMemory(one) <= max, `${inMemory(one)}`);
  t.true(inMemory(two) > 3 * inMemory(one) && inMemory(two) < 6 * inMemory(one), `${inMemory(two)}`);
  t.is(inMemory(two), inMemory(3));
});

test('a bucket whose share is removed and restored finds no stale value in the common cache', async (t) => {
  const store = await StoreFixture.start({ cacheBytes: 10_000 });
  const write = async (value: string): Promise<void> => {
    await store.apply({ commands: [{ key: 'a', value }] });
    await store.sync();
  };
  // The common part of the cache keeps the same size throughout.
  store.store.configureBucketCaches([share(one, 0), share(two, 0.3)]);
  await write('old');
  store.store.configureBucketCaches([share(one, 0.3), share(two, 0)]);
  await write('new');
  store.store.configureBucketCaches([share(one, 0), share(two, 0.3)]);
  t.is(await store.readText('a'), 'new');
});

test('a read finds the newest value however the shares change', async (t) => {
  const step = fc.oneof(
    fc.record({
      kind: fc.constant('put' as const),
      id: fc.constantFrom(1, 2),
      key: fc.constantFrom('a', 'b'),
      value: fc.option(fc.constantFrom('x', 'y', 'z'), { nil: undefined }),
    }),
    fc.record({ kind: fc.constant('share' as const), a: fc.constantFrom(0, 0.3), b: fc.constantFrom(0, 0.3, 0.6) }),
    fc.record({ kind: fc.constant('sync' as const) }),
  );
  const run = fc.property(fc.array(step, { maxLength: 40 }), async (steps) => {
    const store = await StoreFixture.start({ cacheBytes: 10_000 });
    const model = new Map<string, string | undefined>();
    for (const each of steps) {
      if (each.kind === 'sync') await store.sync();
      else if (each.kind === 'share') store.store.configureBucketCaches([share(one, each.a), share(two, each.b)]);
      else {
        model.set(`${each.id} ${each.key}`, each.value);
        await store.apply({ commands: [{ bucketId: each.id, key: each.key, value: each.value }] });
      }
      for (const [name, expected] of model) {
        const [id, key] = name.split(' ') as [string, string];
        const [value] = await new Promise<readonly ({ value: Buffer } | undefined)[]>((resolve) =>
          store.store.getMany([{ bucketId: bucketId(Number(id)), key: Buffer.from(key) }], 0, (_error, values) =>
            resolve(values),
          ),
        );
        t.is(value?.value.toString(), expected, name);
      }
    }
  });
  await fc.assert(run, { numRuns: 100 });
});
