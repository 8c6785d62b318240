/** Goal: the in-memory engine's keys stay in byte order while chunks split and vanish. Method: comparison with a sorted list. */
import test from '#ava';
import { randomBetween, seededRandom } from '../../../src/base/index.js';
import { testSeed } from '../../support/seed.js';
import { SortedKeys } from '../../support/storage/sorted-keys.js';

test('a range has the keys that a sorted list has', (t) => {
  t.log(`seed ${testSeed}`);
  const random = seededRandom(testSeed);
  const anyKey = (): Buffer => Buffer.from([randomBetween(random, 0, 254), randomBetween(random, 0, 255)]);
  const keys = new SortedKeys();
  const model = new Map<string, Buffer>();
  for (let round = 0; round < 30; round++) {
    for (const key of Array.from({ length: 500 }, anyKey)) {
      const name = key.toString('latin1');
      if (!model.has(name)) keys.add({ name, key });
      model.set(name, key);
    }
    const gte = round % 10 === 9 ? Buffer.alloc(0) : anyKey();
    const lt = round % 5 === 4 ? Buffer.from([255]) : anyKey();
    const expected = [...model.values()].filter((key) => key.compare(gte) >= 0 && key.compare(lt) < 0);
    const names = keys.range(gte.toString('latin1'), lt.toString('latin1')).map(({ name }) => name);
    t.deepEqual(
      names,
      expected.sort(Buffer.compare).map((key) => key.toString('latin1')),
    );
    for (const name of names) {
      keys.delete(name);
      model.delete(name);
    }
  }
});
