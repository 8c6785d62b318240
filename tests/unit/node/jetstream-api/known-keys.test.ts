/** Goal: the keys that consumers remember stay within the node's limit, and a large listing does not displace a small watch. */
import test from '#ava';
import type { Entry } from '../../../../src/node/jetstream-api/consumers/entries.js';
import { KnownKeys } from '../../../../src/node/jetstream-api/consumers/known-keys.js';

const entries = (op: Entry['op'], keys: string): Entry[] =>
  [...keys].map((key) => ({ op, key, revision: 1, value: undefined, valueBytes: 0 }));

test('the consumer with the most keys forgets them', (t) => {
  const pool = { members: new Set<KnownKeys>(), freeBytes: 6 * 65 };
  const [large, small] = [new KnownKeys(pool), new KnownKeys(pool)];
  large.note(entries('put', 'abcd'));
  small.note(entries('put', 'abab'));
  t.is(pool.freeBytes, 0);
  small.note([...entries('put', 'cd'), ...entries('del', 'ax')]);
  t.deepEqual([large.isForgotten, small.isForgotten], [true, false]);
  small.beginListing();
  small.note(entries('put', 'c'));
  t.deepEqual(small.unlisted, ['b', 'd']);
  for (const known of [large, small]) known.forget();
  t.is(pool.freeBytes, 6 * 65);
});
