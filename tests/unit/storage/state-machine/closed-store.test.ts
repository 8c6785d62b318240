/** Goal: work that outlives its store neither writes nor raises an alarm. Method: a store in memory, whose engine then fails. */
import test from '#ava';
import { StoreFixture } from '../../../support/storage/store-fixture.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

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

test('an entry whose lookup returns after the store has closed is not written', async (t) => {
  const clock = new VirtualClock();
  const fixture = await StoreFixture.start({ clock });
  const { store, engine } = fixture;
  const { promise: lookup, resolve: holdLookup } = Promise.withResolvers<() => void>();
  const getMany = engine.getMany.bind(engine);
  engine.getMany = (keys, callback) => holdLookup(() => getMany(keys, callback));
  const applied = fixture.apply({ commands: [{ key: 'a', value: '1', absent: true }] });
  const releaseLookup = await lookup;
  engine.getMany = getMany;
  await store.close();
  engine.batch = () => {
    throw new Error('the engine is not open');
  };
  releaseLookup();
  await applied;
  await t.notThrowsAsync(clock.advance(10_000));
  t.deepEqual(fixture.failures, []);
});
