/**
 * Goal: nothing is missed when an engine returns fewer pairs than requested before the range ends, as the iterator
 * contract allows, and a scan reads few pairs that it does not need.
 */
import test from '#ava';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

function stingyEngine(max: number) {
  const engine = memoryEngine();
  const iterate = engine.iterate.bind(engine);
  engine.iterate = (range) => {
    const iterator = iterate(range);
    return { ...iterator, next: (count, callback) => iterator.next(Math.min(count, max), callback) };
  };
  return engine;
}

test('scans and snapshots are complete over an engine that returns short pages', async (t) => {
  const store = await StoreFixture.start({}, stingyEngine(7));
  const names = Array.from({ length: 100 }, (_, at) => `k${String(at).padStart(3, '0')}`);
  await store.apply({ client: 'client-1', commands: names.map((key) => ({ key, value: key })) });
  await store.sync();
  const { pairs, more } = await store.scan();
  t.deepEqual(
    pairs.map(({ key }) => key.toString()),
    names,
  );
  t.false(more);
  const target = await StoreFixture.start({}, stingyEngine(3));
  const { path, metadata } = await store.stageSnapshot(target.files);
  await target.store.installSnapshot(testShard, path, metadata);
  t.deepEqual(target.dump(), store.dump());
});

test('a scan asks the engine to read ahead little more of the index than its page needs', async (t) => {
  const engine = memoryEngine();
  const iterate = engine.iterate.bind(engine);
  let readAheadBytes = 0;
  engine.iterate = (range) => {
    if (range.firstBytesOnly === true) readAheadBytes = range.readAheadBytes ?? 0;
    return iterate(range);
  };
  const store = await StoreFixture.start({}, engine);
  const names = Array.from({ length: 100 }, (_, at) => `key${String(at).padStart(3, '0')}`);
  await store.apply({ client: 'client-1', commands: names.map((key) => ({ key, value: key })) });
  await store.sync();
  await store.scan({ limit: 50 });
  t.is((await store.scan({ limit: 50 })).pairs.length, 50);
  // An index key has three bytes more than the user's key, and its entry one byte.
  const pairs = readAheadBytes / 10;
  t.true(pairs >= 51 && pairs <= 60, `${pairs}`);
});
