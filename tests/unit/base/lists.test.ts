/** Goal: the operations on lists take lists of any length, empty ones too. */
import test from '#ava';
import { append, concatLists, distinctItems, flatMapLists, highest, lowest } from '../../../src/base/index.js';

test('highest and lowest accept a list longer than the argument limit of a call', (t) => {
  const numbers = Array.from({ length: 300_000 }, (_, at) => (at * 7919) % 300_007);
  t.is(highest(numbers), 300_006);
  t.is(lowest(numbers), 0);
  const list = [-1];
  append(list, numbers);
  t.is(list.length, 300_001);
  t.deepEqual(list.slice(0, 3), [-1, 0, 7919]);
});

test('the bound counts as an element, and is the result for an empty list', (t) => {
  t.deepEqual([highest([3, 5], 4), highest([3, 5], 7), highest([], 0)], [5, 7, 0]);
  t.deepEqual([lowest([3, 5], 4), lowest([3, 5], 1), lowest([], 9)], [3, 1, 9]);
});

test('concatLists and flatMapLists agree with concat and flatMap', (t) => {
  const lists = [[], [1], [2, 3, 4]];
  for (const first of lists) {
    t.deepEqual(
      flatMapLists(first, (item) => [item, -item]),
      first.flatMap((item) => [item, -item]),
    );
    for (const second of lists) t.deepEqual(concatLists(first, second), first.concat(second));
  }
});

test('distinctItems agrees with a Map, for short and long lists', (t) => {
  for (let length = 0; length < 12; length++) {
    for (let idCount = 1; idCount < 30; idCount++) {
      const items = Array.from({ length }, (_, at) => ({ at, id: String((at * at) % idCount) }));
      const expected = [...new Map(items.map((item) => [item.id, item])).values()];
      t.deepEqual(
        distinctItems(
          items,
          (a, b) => a.id === b.id,
          ({ id }) => id,
        ),
        expected,
      );
    }
  }
});
