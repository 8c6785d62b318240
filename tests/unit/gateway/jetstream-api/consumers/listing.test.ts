/** Goal: the listings of a node's consumers hold no more memory than their budget, and give all of it back. */
import test from '#ava';
import { ConsumerMemoryBudget } from '../../../../../src/gateway/jetstream-api/consumers/budget.js';
import type { ConsumerEntry } from '../../../../../src/gateway/jetstream-api/consumers/entries.js';
import { Listing } from '../../../../../src/gateway/jetstream-api/consumers/listing.js';

const put = (key: string, bytes: number): ConsumerEntry => ({
  op: 'put',
  key,
  revision: 1,
  value: Buffer.alloc(bytes),
  valueBytes: bytes,
});

test('only the first values are kept, and a page is measured with the values that it lacks', (t) => {
  const listing = new Listing(new ConsumerMemoryBudget(300_000, () => false), true);
  for (const key of 'abcdefg') listing.setNewest(put(key, 100_000));
  listing.setNewest({ op: 'del', key: 'g', revision: 2, value: undefined, valueBytes: 0 });
  listing.sortForDelivery(0);
  t.is(listing.count, 7);
  const page = () => listing.takePage().map(({ key, value }) => `${key}${value === undefined ? '' : '+'}`);
  t.deepEqual([page(), page(), page(), listing.count], [['a+', 'b+', 'c'], ['d', 'e', 'f'], ['g'], 0]);
});

test('a listing is TOO_LARGE on its own, and BUSY beside others until they give way', (t) => {
  let idle: Listing | undefined;
  const budget = new ConsumerMemoryBudget(10_000, () => {
    const isFreed = idle !== undefined;
    idle?.clear();
    idle = undefined;
    return isFreed;
  });
  const [first, second] = [new Listing(budget, true), new Listing(budget, true)];
  t.throws(() => first.setNewest(put('a', 10_000)), { code: 'TOO_LARGE' });
  first.setNewest(put('a', 6000));
  t.throws(() => second.setNewest(put('b', 6000)), { code: 'BUSY' });
  idle = first;
  second.setNewest(put('b', 6000));
  second.sortForDelivery(0);
  t.deepEqual([first.keys, second.takePage().length], [[], 1]);
  t.notThrows(() => first.setNewest(put('c', 9800)));
});

test('after an interruption at any point, the entries that the client lacks come first', (t) => {
  const listed = (startRevision: number): readonly ConsumerEntry[] => {
    const listing = new Listing(new ConsumerMemoryBudget(1e6, () => false), false);
    // As in three shards, each revision occurs three times.
    for (let at = 0; at < 12; at++) listing.setNewest({ ...put(`key${(at * 5) % 12}`, 1), revision: 1 + (at % 4) });
    listing.sortForDelivery(startRevision);
    return listing.takePage();
  };
  const whole = listed(0);
  for (let received = 1; received < whole.length; received++) {
    const rest = listed((whole[received - 1] as ConsumerEntry).revision + 1).slice(0, whole.length - received);
    t.is(new Set([...whole.slice(0, received), ...rest].map(({ key }) => key)).size, whole.length);
  }
});
