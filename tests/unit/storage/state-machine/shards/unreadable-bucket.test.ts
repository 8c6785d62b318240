/**
 * Goal: an unreadable key may belong to any possible bucket, but the node does not go on assuming that it holds them
 * all.
 */
import test from '#ava';
import { systemBucketId } from '../../../../../src/base/index.js';
import { gatesBucketId } from '../../../../../src/protocol/wire/index.js';
import { dataKey } from '../../../../../src/storage/state-machine/records/keys.js';
import { writeBatch } from '../../../../../src/storage/state-machine/records/ranges.js';
import { DamagedShards } from '../../../../../src/storage/state-machine/shards/damaged-shards.js';
import { LocalBuckets } from '../../../../../src/storage/state-machine/shards/local-buckets.js';
import { memoryEngine } from '../../../../support/storage/memory-engine.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const dataTag = 0x64;

test('once an unreadable state is replaced, the node checks only the buckets it has, not all possible ones', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ commands: [{ key: 'k', value: 'v' }] });
  await fixture.sync();
  const { engine } = fixture;
  const dataKeys = () => engine.dump().flatMap(([key]) => (key[0] === dataTag ? [key] : []));
  const [key = Buffer.alloc(0)] = dataKeys();
  t.true(engine.flipBit(key, 3));
  await fixture.restart();
  t.regex(fixture.store.damagedShards.reasonOf(testShard) ?? '', /checksum/);

  let iterators = 0;
  const { iterate } = engine;
  engine.iterate = (range) => {
    iterators++;
    return iterate(range);
  };
  await t.throwsAsync(fixture.stageSnapshot(), { message: /checksum/ });
  t.true(iterators > 0 && iterators < 100, `${iterators} iterators`);
  iterators = 0;
  const sound = await StoreFixture.start();
  await sound.apply({ commands: [{ key: 'k', value: 'new' }] });
  await sound.sync();
  const { path, metadata } = await sound.stageSnapshot(fixture.files);
  await fixture.store.installSnapshot(testShard, path, metadata);
  t.is(await fixture.readText('k'), 'new');
  t.true(iterators > 0 && iterators < 100, `${iterators} iterators`);

  iterators = 0;
  await fixture.stageSnapshot();
  t.true(iterators > 0 && iterators < 100, `${iterators} iterators`);
  await fixture.store.clearShard(testShard);
  t.deepEqual(dataKeys(), []);
});

test('while a key is unreadable, any bucket may have data, including that of unique values', async (t) => {
  const engine = memoryEngine();
  const batch = engine.batch();
  const key = dataKey(gatesBucketId, 7, Buffer.from('k'));
  batch.put(key, Buffer.from('v'));
  await writeBatch(batch, true);
  t.true(engine.flipBit(key, 3));
  const damage = new DamagedShards(() => {});
  const held = new LocalBuckets(engine, new Map(), damage);
  await held.discover(true);
  const ids = held.bucketsOf({ shardId: testShard });
  t.true(ids.includes(gatesBucketId));
  t.false(ids.includes(systemBucketId));
});
