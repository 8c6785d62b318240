import test from '#ava';
import { InFlightList, type InFlightListItem } from '../../../../../src/protocol/calls/collections/live-list.js';

type Named = InFlightListItem & { readonly name: string };

function listOf(names: string): { list: InFlightList<Named>; items: Named[] } {
  const list = new InFlightList<Named>();
  const items = Array.from(names, (name) => ({ name, slot: -1 }));
  for (const item of items) list.add(item);
  return { list, items };
}

const namesOf = (list: InFlightList<Named>): string =>
  list.all
    .map(({ name }) => name)
    .sort()
    .join('');

test('items can be removed in any order, each from its own slot', (t) => {
  const { list, items } = listOf('abcd');
  const [a, b, c, d] = items as [Named, Named, Named, Named];
  list.remove(b);
  t.is(namesOf(list), 'acd');
  list.remove(d);
  t.is(namesOf(list), 'ac');
  list.remove(a);
  list.add(b);
  t.is(namesOf(list), 'bc');
  t.deepEqual(
    items.map((item) => list.has(item)),
    [false, true, true, false],
  );
  list.remove(c);
  list.remove(b);
  t.is(list.size, 0);
});

test('each item is visited once although some are removed during their visit', (t) => {
  const { list } = listOf('abcdefg');
  const had: string[] = [];
  list.forEach((item) => {
    had.push(item.name);
    if ('acfg'.includes(item.name)) list.remove(item);
  });
  t.is(had.sort().join(''), 'abcdefg');
  t.is(namesOf(list), 'bde');
});
