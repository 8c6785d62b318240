/** Goal: sending a large replica costs few lookups, and deleting it pins no old state. Method: engine calls are counted. */
import { createHash } from 'node:crypto';
import test from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import { valueRules } from '../../../../../src/storage/state-machine/value-rules.js';
import { type MemoryEngine, memoryEngine } from '../../../../support/storage/memory-engine.js';
import { StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';
import { valueEngine } from '../../../../support/storage/value-engine.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

async function filled(engine: MemoryEngine, keys: number, valueAt: (at: number) => string): Promise<StoreFixture> {
  const fixture = await StoreFixture.start({}, engine);
  const commands = Array.from({ length: keys }, (_, at) => ({ key: `key${at}`, value: valueAt(at) }));
  await fixture.apply({ featureLevel: newestFeatureLevel, commands });
  await fixture.sync();
  return fixture;
}

test('a snapshot probes the blocks of the tree by the size of its pointers, not of their values', (t) =>
  inDirectory('values', async (directory) => {
    const engine = valueEngine(directory, { tree: memoryEngine(), rules: valueRules });
    const noise = (at: number): string =>
      createHash('shake128', { outputLength: 600 }).update(`${at}`).digest('binary');
    const fixture = await filled(engine as unknown as MemoryEngine, 1000, noise);
    const { getManyFromTreeOnly } = engine.separatedValues;
    let probes = 0;
    engine.separatedValues.getManyFromTreeOnly = (keys, callback) => {
      probes += keys.length;
      getManyFromTreeOnly(keys, callback);
    };
    await fixture.stageSnapshot();
    await fixture.store.close();
    await engine.close();
    // The keys and pointers have 30 kB, which is 15 half blocks. The last key of each page is probed as well.
    t.true(probes >= 15 && probes <= 25, `${probes} probes`);
  }));

test('a removal deletes every key, and keeps no iterator for long', async (t) => {
  const engine = memoryEngine();
  const fixture = await filled(engine, 20_000, () => 'value');
  const { iterate } = engine;
  let maxPairs = 0;
  engine.iterate = (range) => {
    const iterator = iterate.call(engine, range);
    let pairs = 0;
    return {
      next: (count, callback) =>
        iterator.next(count, (error, some) => {
          pairs += some.length;
          maxPairs = Math.max(maxPairs, pairs);
          callback(error, some);
        }),
      seek: (key) => iterator.seek(key),
      close: (callback) => iterator.close(callback),
    };
  };
  await fixture.store.removeShard(testShard, { pace: async () => {} });
  t.deepEqual(fixture.dump(), []);
  t.true(maxPairs > 0 && maxPairs < 10_000, `${maxPairs} pairs`);
});
