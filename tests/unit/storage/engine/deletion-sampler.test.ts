import test from '#ava';
import { DeletionSampler } from '../../../../src/storage/engine/index.js';

/** Records deletions one batch at a time, as the engines do. */
function deleteKeys(deletions: DeletionSampler, keys: readonly string[]): void {
  deletions.add(keys.flatMap((key) => deletions.sample(Buffer.from(key)) ?? []));
}

const keysOf = (kind: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `${kind}${String(i).padStart(7, '0')}`);

test('the sample shows how many keys were deleted and where, for any number of them', (t) => {
  for (const count of [100, 5000, 100_000, 1_000_000]) {
    const deletions = new DeletionSampler();
    deleteKeys(deletions, keysOf('k', count));
    const samples = deletions.sortedSamples;
    t.true(samples.length <= 2048, 'memory is bounded');
    t.true(deletions.count > 0.8 * count && deletions.count <= count, `${deletions.count} of ${count}`);
    const half = samples.filter(({ key }) => key.toString() < `k${String(count / 2).padStart(7, '0')}`);
    const counted = half.reduce((sum, sample) => sum + sample.count, 0);
    t.true(Math.abs(counted - count / 2) <= 0.2 * count, `${counted} in the first half of ${count}`);
  }
});

test('the sample covers every kind of key when kinds are deleted alternately', (t) => {
  for (const kinds of [2, 3, 4, 5, 8]) {
    const deletions = new DeletionSampler();
    const names = Array.from({ length: kinds }, (_, i) => String.fromCharCode(97 + i));
    deleteKeys(
      deletions,
      keysOf('', 2000).flatMap((key) => names.map((name) => name + key)),
    );
    t.deepEqual([...new Set(deletions.sortedSamples.map(({ key }) => key.toString()[0]))], names);
  }
});

test('taking the sample resets it', (t) => {
  const deletions = new DeletionSampler();
  deleteKeys(deletions, keysOf('k', 1000));
  t.is(deletions.drain().length, Math.floor(1000 / 17));
  t.is(deletions.count, 0);
  t.deepEqual(deletions.drain(), []);
});
