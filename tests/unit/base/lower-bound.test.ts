/**
 * Goal: lowerBound returns the index of the first element not below the bound, also with duplicates and at both ends.
 * Method: it is compared with a linear search; fast-check chooses arrays and bounds.
 */
import test from '#ava';
import { lowerBound } from '../../../src/base/index.js';
import { fc } from '../../support/fast-check.js';

test('lowerBound finds the first element that is not below the bound', async (t) => {
  const number = fc.integer({ min: 0, max: 20 });
  const parameters = fc.property(fc.array(number), fc.integer({ min: -1, max: 21 }), (numbers, bound) => {
    const sorted = numbers.sort((a, b) => a - b);
    const fromFront = sorted.findIndex((element) => element >= bound);
    const expected = fromFront === -1 ? sorted.length : fromFront;
    return lowerBound(sorted, (element) => element < bound) === expected;
  });
  await t.notThrowsAsync(fc.assert(parameters));
});
