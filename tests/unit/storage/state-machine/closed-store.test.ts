/** Goal: a read that outlives its store raises no alarm about the disk. Method: a store in memory, whose engine then fails. */
import test from '#ava';
import { StoreFixture } from '../../../support/storage/store-fixture.js';

test('a scan that fails after the store has closed is not reported as damage', async (t) => {
  const fixture = await StoreFixture.start();
  const { store, engine } = fixture;
  const reports: string[] = [];
  store.damagedShards.onDamaged = (_, reason) => reports.push(reason);
  store.damagedShards.onDamagedIndex = (reason) => reports.push(reason);
  await fixture.apply({ commands: [{ key: 'a', value: '1' }] });
  await store.close();
  const iterate = engine.iterate.bind(engine);
  engine.iterate = (range) => {
    const iterator = iterate(range);
    iterator.next = (_, callback) => callback(new Error('the engine is not open'), []);
    return iterator;
  };
  await t.throwsAsync(fixture.scan());
  t.deepEqual(reports, []);
});
