/** Goal: prefetching saves an entry its lookup, and never makes it act on stale state. */
import test from '#ava';
import { fc } from '../../../../support/fast-check.js';
import { command, entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const named = (key: string, value: string | undefined) => ({ key, value, maxOldValueBytes: 1000 });
const batchOf = (keys: readonly string[]) => ({
  timeStampMs: 0,
  featureLevel: 0,
  sessions: [],
  commands: keys.map((key) => command(named(key, 'x'))),
});
const turn = () => new Promise((resolve) => setImmediate(resolve));

const keys = fc.constantFrom('a', 'b', 'c');
const step = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('foresee'), keys: fc.uniqueArray(keys, { minLength: 1 }) }) },
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constant('write'),
      key: keys,
      value: fc.option(fc.constantFrom('1', '22'), { nil: undefined }),
      tells: fc.boolean(),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('turn') }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('sync') }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('snapshot') }) },
);

for (const cacheBytes of [0, 100_000]) {
  test(`writes return the value that they replace, whatever was prefetched (cache of ${cacheBytes} bytes)`, async (t) => {
    const run = fc.property(fc.array(step, { minLength: 5, maxLength: 40 }), async (steps) => {
      const fixture = await StoreFixture.start({ cacheBytes });
      const model = new Map<string, string>();
      for (const one of steps) {
        if (one.kind === 'foresee') fixture.store.prefetch(testShard, batchOf(one.keys));
        else if (one.kind === 'turn') await turn();
        else if (one.kind === 'sync') await fixture.sync();
        else if (one.kind === 'snapshot') {
          if (model.size === 0) continue;
          const { path, metadata } = await fixture.stageSnapshot();
          const installed = fixture.store.installSnapshot(testShard, path, metadata);
          fixture.store.prefetch(testShard, batchOf(['a', 'b', 'c']));
          await installed;
        } else {
          const { key, value, tells } = one;
          const [outcome] = await fixture.apply({
            commands: [tells || value === undefined ? named(key, value) : { key, value }],
          });
          if (tells || value === undefined) t.is(outcome?.oldValue?.toString(), model.get(key));
          if (value === undefined) model.delete(key);
          else model.set(key, value);
        }
      }
      for (const key of ['a', 'b', 'c']) t.is(await fixture.readText(key), model.get(key));
    });
    await fc.assert(run, { numRuns: 150 });
  });
}

test('a prefetched entry is applied without a lookup, also for a new key', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ commands: [{ key: 'old', value: '1' }] });
  await fixture.sync();
  await fixture.restart();
  fixture.store.prefetch(testShard, batchOf(['old', 'new']));
  await turn();
  const told: (string | undefined)[] = [];
  const entry = entryAt(fixture.nextIndex, { commands: [named('old', '2'), named('new', '2')] });
  fixture.store.apply(testShard, [entry], ([applied]) => {
    for (const { oldValue } of applied?.outcomes ?? []) told.push(oldValue?.toString());
  });
  t.deepEqual(told, ['1', undefined], 'known before the call ends');
});
