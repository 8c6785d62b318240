/**
 * Goal: a number returns the item that it was allocated for, once, and never another. Method: random calls, compared
 * with a Map.
 */
import test from '#ava';
import { seededRandom } from '../../../../../src/base/index.js';
import { InFlight } from '../../../../../src/node/leaderless/nodes/in-flight.js';

test('the table holds what a map would hold, and allocates no number twice', (t) => {
  const random = seededRandom(1);
  const underWay = new InFlight<string>();
  const expected = new Map<number, string>();
  const given = new Set<number>();
  for (let step = 0; step < 5000; step++) {
    if (random.nextU32() % 2 === 0) {
      const number = underWay.add(`${step}`);
      t.false(given.has(number));
      given.add(number);
      expected.set(number, `${step}`);
    } else {
      const numbers = [...given];
      const number = numbers[random.nextU32() % numbers.length] ?? 0;
      t.is(underWay.get(number), expected.get(number));
      t.is(underWay.take(number), expected.get(number));
      expected.delete(number);
    }
    t.is(underWay.size, expected.size);
  }
  const byNumber = ([one]: readonly [number, string], [other]: readonly [number, string]): number => one - other;
  t.deepEqual([...underWay].sort(byNumber), [...expected].sort(byNumber));
});
