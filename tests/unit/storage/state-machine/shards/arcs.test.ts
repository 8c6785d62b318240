/** Goal: a shard's arc follows the current cluster map, even if it has changed since the shard was opened. */
import test from '#ava';
import { ringHash, ringSize } from '../../../../../src/protocol/ring/index.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const keys = Array.from({ length: 40 }, (_, at) => `key ${at}`);
const middle = ringSize / 2;
const lower = { start: 0, end: middle };
const upper = { start: middle, end: ringSize };
const isUpper = (key: string): boolean => ringHash(Buffer.from(key)) >= middle;

test('a snapshot and a removal both cover the current arc', async (t) => {
  const from = await StoreFixture.start();
  await from.apply({ commands: keys.map((key) => ({ key, value: 'x' })) });
  await from.sync();
  for (const arc of [lower, upper]) {
    from.store.setArcResolver(() => arc);
    const to = await StoreFixture.start();
    const { path, metadata } = await from.stageSnapshot(to.files);
    await to.store.installSnapshot(testShard, path, metadata);
    const found = (await to.scan()).pairs.map(({ key }) => key.toString());
    t.deepEqual(found.sort(), keys.filter((key) => isUpper(key) === (arc === upper)).sort());
  }
  from.store.setArcResolver(() => lower);
  await from.store.removeShard(testShard);
  const left = (await from.scan()).pairs.map(({ key }) => key.toString());
  t.deepEqual(left.sort(), keys.filter(isUpper).sort());
});
