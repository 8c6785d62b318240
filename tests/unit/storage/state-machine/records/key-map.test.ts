/** Goal: a key map behaves like a Map of the keys' names, also on hash collisions. Method: random steps on both. */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import { KeyMap } from '../../../../../src/storage/state-machine/records/key-map.js';
import { fc } from '../../../../support/fast-check.js';

const step = fc.record({
  isSet: fc.boolean(),
  bucket: fc.integer({ min: 1, max: 2 }),
  key: fc.constantFrom('', 'a', 'b', 'ab', 'ba', 'abc'),
});

for (const [hashes, hash] of [
  ['differ', undefined],
  ['meet', (_: BucketId, key: Buffer) => key.length % 2],
] as const) {
  test(`a key map holds the keys that were set and not deleted, when hashes ${hashes}`, async (t) => {
    await fc.assert(
      fc.property(fc.array(step, { size: 'medium' }), (steps) => {
        const map = new KeyMap<number>(hash);
        const names = new Map<string, number>();
        for (const [at, { isSet, bucket, key }] of steps.entries()) {
          const [id, bytes, name] = [bucket as BucketId, Buffer.from(key), `${bucket} ${key}`];
          t.is(map.get(id, bytes), names.get(name));
          if (isSet) {
            map.set(id, bytes, at);
            names.set(name, at);
          } else {
            t.is(map.delete(id, bytes), names.get(name));
            names.delete(name);
          }
          t.is(map.isEmpty, names.size === 0);
        }
        t.deepEqual([...map.values()].sort(), [...names.values()].sort());
      }),
      { numRuns: 50 },
    );
  });
}
