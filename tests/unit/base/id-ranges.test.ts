import test from '#ava';
import { IdRanges } from '../../../src/base/index.js';
import { fc } from '../../support/fast-check.js';

const some = fc.uniqueArray(fc.nat(30));
const inOrder = (ids: Iterable<number>): number[] => [...ids].sort((a, b) => a - b);

test('id ranges contain the same ids as a set, in the minimum number of ranges', async (t) => {
  await fc.assert(
    fc.property(some, some, (ids, others) => {
      const [set, known] = [new Set(ids), new Set(others)];
      let ranges = new IdRanges<number>();
      for (const id of ids) ranges = ranges.with(id);
      t.deepEqual([...ranges], inOrder(set));
      t.deepEqual(ranges.ranges, IdRanges.of(ids).ranges);
      t.is(ranges.size, set.size);
      t.is(ranges.ranges.length, ids.filter((id) => !set.has(id + 1)).length);
      for (let id = 0; id <= 31; id++) t.is(ranges.has(id), set.has(id));
      t.deepEqual(ranges.without(IdRanges.of(others)), inOrder(ids.filter((id) => !known.has(id))));
      t.deepEqual([...ranges.union(IdRanges.of(others))], inOrder(new Set([...ids, ...others])));
    }),
  );
});

test('unordered or adjacent ranges are refused', (t) => {
  for (const wrong of [
    [[2, 1]],
    [
      [3, 4],
      [1, 1],
    ],
    [
      [1, 2],
      [3, 4],
    ],
    [
      [1, 3],
      [3, 4],
    ],
  ] as const) {
    t.throws(() => new IdRanges(wrong), { message: /sorted and must not touch/ });
  }
});
