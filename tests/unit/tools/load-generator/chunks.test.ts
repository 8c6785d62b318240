/** Goal: every number is handed out once, with bounded concurrency, and none after a failure. */
import test from '#ava';
import { forEachChunk } from '../../../../src/tools/load-generator/index.js';
import { fc } from '../../../support/fast-check.js';

const soon = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('pieces cover all numbers once, within the concurrency limit', async (t) => {
  await fc.assert(
    fc.property(fc.nat(200), fc.integer({ min: 1, max: 30 }), fc.integer({ min: 1, max: 9 }), async (...args) => {
      const [count, perChunk, concurrency] = args;
      const seen: number[] = [];
      let underWay = 0;
      await forEachChunk({ count, chunkSize: perChunk, concurrency }, async (from, to) => {
        underWay++;
        t.true(underWay <= concurrency && to > from && to - from <= perChunk);
        for (let number = from; number < to; number++) seen.push(number);
        await soon();
        underWay--;
      });
      t.deepEqual(seen, [...Array(count).keys()]);
      t.is(underWay, 0);
    }),
  );
});

test('no piece starts after a failure', async (t) => {
  const begun: number[] = [];
  const work = async (from: number): Promise<void> => {
    begun.push(from);
    await soon();
    if (from === 1) throw new RangeError('no');
  };
  await t.throwsAsync(forEachChunk({ count: 100, chunkSize: 1, concurrency: 2 }, work), { message: 'no' });
  await soon();
  await soon();
  t.true(begun.length <= 4, `${begun}`);
});
