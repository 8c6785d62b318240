/**
 * Goal: a page of a scan or find does bounded work whatever it finds, and reads that need no value read no large one.
 * Method: a store over an engine that counts the entries and bytes that it returns.
 */
import test from '#ava';
import { emptyBytes, keyAfter, newestFeatureLevel } from '../../../../../src/base/index.js';
import {
  type IndexKeyRange,
  rangeForConditions,
  userKeyOfIndexKey,
} from '../../../../../src/protocol/indexes/index.js';
import { formatFor } from '../../../../../src/storage/state-machine/formats/entry-rules.js';
import {
  PageBudget,
  type PointReadResult,
  type ScanPageResult,
  type ShardIndexQuery,
} from '../../../../../src/storage/state-machine/index.js';
import { isDataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { indexOn } from '../../../../support/storage/index-fixture.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { bucket, type CommandSpec, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { until } from '../../../../support/until.js';

const largeBytes = 20_000;
const index = indexOn(1, '$.n');
const keyOf = (n: number): string => `k${String(n).padStart(4, '0')}`;
const jsonOf = (n: number, bytes = 0): string => JSON.stringify({ n, text: 'x'.repeat(bytes) });
const commandsOf = (count: number, bytes = 0): CommandSpec[] =>
  Array.from({ length: count }, (_, n) => ({ key: keyOf(n), value: jsonOf(n, bytes) }));
const keysIn = ({ pairs }: ScanPageResult): string[] => pairs.map(({ key }) => key.toString());

/** A store whose cache is empty and large enough for all values. */
async function coldStore(commands: readonly CommandSpec[], featureLevel = newestFeatureLevel) {
  const engine = memoryEngine();
  const read = { entries: 0, valueBytes: 0, maxAtOnceBytes: 0 };
  const { getMany, iterate } = engine;
  engine.getMany = (keys, callback) =>
    getMany(keys, (error, values) => {
      const bytes = values.reduce(
        (sum, value, at) => sum + (isDataKey(keys[at] as Buffer) ? (value?.length ?? 0) : 0),
        0,
      );
      read.valueBytes += bytes;
      read.maxAtOnceBytes = Math.max(read.maxAtOnceBytes, bytes);
      callback(error, values);
    });
  engine.iterate = (range) => {
    const iterator = iterate(range);
    const next: typeof iterator.next = (count, callback) =>
      iterator.next(count, (error, pairs) => {
        read.entries += pairs.length;
        callback(error, pairs);
      });
    return { ...iterator, next };
  };
  const fixture = await StoreFixture.start({ cacheBytes: 4_000_000 }, engine);
  const useIndex = async (): Promise<void> => {
    fixture.store.indexes.setDesired([index], 1);
    await until('the index is built', () => fixture.store.indexes.builtFractionOf(testShard, index) === 1);
  };
  const write = (some: readonly CommandSpec[]) => fixture.apply({ featureLevel, commands: some });
  const cool = async (): Promise<void> => {
    await fixture.store.close();
    await fixture.restart();
    await useIndex();
    Object.assign(read, { entries: 0, valueBytes: 0, maxAtOnceBytes: 0 });
  };
  const find = (query: Partial<ShardIndexQuery>): Promise<ScanPageResult> => {
    const page = { keysOnly: false, limit: 10_000, maxBytes: 50_000, nowMs: 1000, reverse: false, share: 1 };
    const places = {
      index,
      queryRange: rangeForConditions({}) as IndexKeyRange,
      gte: emptyBytes,
      lt: emptyBytes,
      isCountOnly: false,
    };
    return new Promise((resolve, reject) =>
      fixture.store.find([testShard], { ...page, ...places, accept: () => true, ...query }, (error, found) =>
        error === undefined ? resolve(found) : reject(error),
      ),
    );
  };
  const exist = (keys: readonly string[], nowMs = 1000): Promise<readonly PointReadResult[]> => {
    const asked = keys.map((key) => ({ bucketId: bucket, key: Buffer.from(key) }));
    return new Promise((resolve) => fixture.store.valueReader.getHeads(asked, nowMs, (_, values) => resolve(values)));
  };
  await useIndex();
  await write(commands);
  await cool();
  return { fixture, read, write, cool, find, exist };
}

test('keys, finds of keys and exists read no large value', async (t) => {
  const commands = commandsOf(40, largeBytes).map((each, n) => ({ ...each, expiresAtMs: n === 0 ? 2000 : 0 }));
  const { fixture, read, find, exist } = await coldStore(commands);
  const { pairs } = await fixture.scan({ keysOnly: true });
  t.deepEqual(
    pairs.map(({ key, revision, expiresAtMs }) => [key.toString(), revision, expiresAtMs]),
    commands.map(({ key, expiresAtMs }, n) => [key, n + 1, expiresAtMs]),
  );
  t.is((await fixture.scan({ keysOnly: true, nowMs: 2000 })).pairs.length, 39);
  t.is((await find({ keysOnly: true })).pairs.length, 40);
  t.deepEqual(await exist([keyOf(0), keyOf(7), 'absent'], 2000), [
    undefined,
    { value: emptyBytes, revision: 8, expiresAtMs: 0 },
    undefined,
  ]);
  t.is(read.valueBytes, 0);
});

test('the search for expired keys that a watcher has missed reads no large value', async (t) => {
  const { fixture, read } = await coldStore(commandsOf(40, largeBytes).map((each) => ({ ...each, expiresAtMs: 2000 })));
  const over = await fixture.store.expiredSince(testShard, bucket, 38, 2000);
  t.deepEqual([over.map(({ key }) => key.toString()), read.valueBytes], [[keyOf(38), keyOf(39)], 0]);
});

test('the head in the index follows every write, and comes with a snapshot', async (t) => {
  const { fixture, read, write, cool, exist } = await coldStore(commandsOf(5, largeBytes));
  await fixture.read(keyOf(1));
  await write([
    { key: keyOf(0), value: jsonOf(0) },
    { key: keyOf(1), value: jsonOf(1) },
    { key: keyOf(2), value: jsonOf(2, largeBytes), expiresAtMs: 5000 },
    { key: keyOf(3) },
    { key: keyOf(4), maxVersions: 4 },
  ]);
  await fixture.sync();
  await write([{ key: keyOf(0), value: jsonOf(0, largeBytes) }]);
  const heads = async () =>
    (await exist([0, 1, 2, 3, 4].map(keyOf))).map((head) => head && [head.revision, head.expiresAtMs]);
  const expected = [[11, 0], [7, 0], [8, 5000], undefined, undefined];
  t.deepEqual(await heads(), expected);
  await cool();
  t.deepEqual(await heads(), expected);
  const { path, metadata } = await fixture.stageSnapshot(fixture.files, largeBytes);
  await fixture.store.installSnapshot(testShard, path, metadata);
  await cool();
  t.deepEqual(await heads(), expected);
  t.deepEqual(keysIn(await fixture.scan({ keysOnly: true })), [0, 1, 2].map(keyOf));
  t.true(read.valueBytes < 1000, `${read.valueBytes} bytes`);
});

test('a key that is deleted while its page is read is left out, though the iterator has its head', async (t) => {
  const { fixture, write } = await coldStore(commandsOf(3, largeBytes));
  const { engine } = fixture;
  const { iterate } = engine;
  engine.iterate = (range) => {
    engine.iterate = iterate;
    const iterator = iterate(range);
    const deleted = write([{ key: keyOf(1) }]).then(() => fixture.sync());
    return { ...iterator, next: (count, callback) => void deleted.then(() => iterator.next(count, callback)) };
  };
  t.deepEqual(keysIn(await fixture.scan({ keysOnly: true })), [0, 2].map(keyOf));
});

test('a page of large values reads little more than it returns, and caches none', async (t) => {
  const { fixture, read, find } = await coldStore(commandsOf(40, largeBytes));
  const { cachedBytes } = fixture.store.statistics;
  t.like(await fixture.scan({ maxBytes: 50_000 }), { more: true, resumeAfter: Buffer.from(keyOf(1)) });
  t.is((await find({})).pairs.length, 2);
  t.true(read.valueBytes < 4.1 * largeBytes, `${read.valueBytes} bytes`);
  t.is(fixture.store.statistics.cachedBytes, cachedBytes);
});

test('large values of release 0.2 are read a few at a time, within the budget, and are not cached', async (t) => {
  const { fixture, read, exist } = await coldStore(commandsOf(40, largeBytes), formatFor('valueHeads') - 1);
  const { cachedBytes } = fixture.store.statistics;
  const budget = new PageBudget({ maxEntries: 1000, maxReadBytes: 10 * largeBytes });
  const page = await fixture.scan({ keysOnly: true, budget });
  t.deepEqual([page.pairs.length, page.more], [16, true]);
  const heads = await exist(Array.from({ length: 40 }, (_, n) => keyOf(n)));
  t.true(heads.every((head, n) => head?.revision === n + 1));
  t.true(read.maxAtOnceBytes < 8.1 * largeBytes, `${read.maxAtOnceBytes} bytes`);
  t.is(fixture.store.statistics.cachedBytes, cachedBytes);
});

type Bounds = { readonly gte: Buffer; readonly lt?: Buffer };

for (const reverse of [false, true]) {
  test(`pages that find nothing end with a place to resume from, ${reverse ? 'backwards' : 'forwards'}`, async (t) => {
    const wanted = [3, 1500, 2998];
    const commands = commandsOf(3000).map((each, n) => ({ ...each, expiresAtMs: wanted.includes(n) ? 0 : 2000 }));
    const { fixture, read, find } = await coldStore(commands);
    const accept = (key: Buffer): boolean => wanted.map(keyOf).includes(key.toString());
    const walk = async (
      page: (bounds: Bounds & Pick<ShardIndexQuery, 'budget' | 'reverse'>) => Promise<ScanPageResult>,
    ) => {
      const pairs: ScanPageResult['pairs'][number][] = [];
      let bounds: Bounds = { gte: emptyBytes };
      for (let more = true; more;) {
        read.entries = 0;
        const found = await page({
          ...bounds,
          reverse,
          budget: new PageBudget({ maxEntries: 500, maxReadBytes: 1e6 }),
        });
        t.true(read.entries <= 513, `${read.entries} entries`);
        pairs.push(...found.pairs);
        bounds = reverse ? { gte: emptyBytes, lt: found.resumeAfter } : { gte: keyAfter(found.resumeAfter) };
        ({ more } = found);
      }
      return reverse ? pairs.reverse() : pairs;
    };
    const expected = wanted.map((n) => Buffer.from(keyOf(n)));
    for (const query of [{ nowMs: 2000 }, { accept }]) {
      const scanned = await walk((page) => fixture.scan({ ...page, ...query }));
      const found = await walk((page) => find({ ...page, ...query }));
      const counted = await walk((page) => find({ ...page, ...query, isCountOnly: true }));
      t.deepEqual(
        [scanned.map(({ key }) => key), found.map(({ key }) => userKeyOfIndexKey(key))],
        [expected, expected],
      );
      t.deepEqual(
        counted.map(({ count }) => count),
        [1, 1, 1],
      );
    }
  });
}

test('a page past its deadline ends after one slice, which is short while other pages wait', async (t) => {
  const { fixture } = await coldStore(commandsOf(1000));
  for (const hasWaiters of [false, true]) {
    const page = await fixture.scan({ budget: new PageBudget(undefined, { shouldYield: true, hasWaiters }) });
    const length = hasWaiters ? 64 : 256;
    t.deepEqual([page.pairs.length, page.more, page.resumeAfter.toString()], [length, true, keyOf(length - 1)]);
  }
});

test('unflushed index entries count against the budget of a find', async (t) => {
  const { write, read, find } = await coldStore(commandsOf(100));
  await write(commandsOf(600).slice(100));
  for (const isCountOnly of [false, true]) {
    read.entries = 0;
    const budget = new PageBudget({ maxEntries: 600, maxReadBytes: 1e6 });
    await find({ accept: () => false, isCountOnly, budget });
    t.deepEqual([read.entries, budget.isSpent()], [100, true]);
  }
});
