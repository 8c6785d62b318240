/** A cache keeps its keys and still evicts; a full bucket without a policy still refuses writes. */
import { type Store, text } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { createBucket, type FeatureScenario, outcomeOf } from './feature.js';

const maxBytes = 64 * 1024;
const valueBytes = 400;
/** Twice what fits. */
const pageCount = Math.ceil((2 * maxBytes) / valueBytes);
const pagesPerBatch = 20;

const cacheOf = (store: Store) => store.bucket('cache', { codec: text });
const pageOf = (key: string): string => key.padEnd(valueBytes, '.');

/** Returns the keys that are left once the cache is within its quota. */
async function overfill(store: Store, prefix: string): Promise<readonly string[]> {
  for (let first = 0; first < pageCount; first += pagesPerBatch) {
    const keys = Array.from({ length: pagesPerBatch }, (_, at) => `${prefix}/${first + at}`);
    await cacheOf(store).putMany(keys.map((key) => [key, pageOf(key)]));
  }
  return until('the cache is within its bound', async () => {
    const keys = await collect(cacheOf(store).keys());
    return keys.length * valueBytes <= maxBytes && keys;
  });
}

export const caches: FeatureScenario = async (t, { released }) => {
  await createBucket(released, 'cache', { maxBytes, evict: 'lru', cacheShare: 0.1, cacheEvict: 's3fifo' });
  await createBucket(released, 'bounded', { maxBytes });
  const keptKeys = await overfill(released.store, 'old');
  // Keys with one tag are in one shard, and fill its share.
  let outcome = 'succeeded';
  for (let at = 0; at < pageCount && outcome === 'succeeded'; at++) {
    outcome = await outcomeOf(released.store.bucket('bounded').put(`{one}/${at}`, pageOf('')));
  }
  t.equal(outcome, 'BUCKET_FULL', 'the release bounds a bucket');

  return async (t, present, peer) => {
    const entries = await collect(cacheOf(present.store).scan());
    // A split can evict some, since the halves of a shard are not equally full.
    t.ok(entries.length > keptKeys.length / 2, `the cache has ${entries.length} of its ${keptKeys.length} keys`);
    const wrongEntries = entries.filter(({ key, value }) => !keptKeys.includes(key) || value !== pageOf(key));
    t.strictSame(wrongEntries, [], 'no evicted key is back, and no value has changed');
    const remainingKeys = await overfill(present.store, 'new');
    const oldKeys = remainingKeys.filter((key) => key.startsWith('old/'));
    t.ok(oldKeys.length < entries.length / 2, `new keys evict those of the release: ${oldKeys.length} are left`);

    const refusedPut = present.store.bucket('bounded').put('{one}/another', pageOf(''));
    t.equal(await outcomeOf(refusedPut), 'BUCKET_FULL', 'the bytes that the release wrote count');
    const quotaBucket = peer.store.bucket('bounded');
    await quotaBucket.deleteMany(await collect(quotaBucket.keys()));
    t.equal(
      await outcomeOf(quotaBucket.put('{one}/another', pageOf(''))),
      'succeeded',
      'and deleting them frees space',
    );
  };
};
