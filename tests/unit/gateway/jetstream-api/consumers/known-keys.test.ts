/** Goal: the keys that consumers remember stay within the node's limit, and a large listing does not displace a small watch. */
import test from '#ava';
import type { ConsumerEntry } from '../../../../../src/gateway/jetstream-api/consumers/entries.js';
import { ConsumerKnownKeys } from '../../../../../src/gateway/jetstream-api/consumers/known-keys.js';

const entries = (op: ConsumerEntry['op'], keys: string): ConsumerEntry[] =>
  [...keys].map((key) => ({ op, key, revision: 1, value: undefined, valueBytes: 0 }));

test('the consumer with the most keys forgets them', (t) => {
  const pool = { trackers: new Set<ConsumerKnownKeys>(), freeBytes: 6 * 65 };
  const [large, small] = [new ConsumerKnownKeys(pool), new ConsumerKnownKeys(pool)];
  large.record(entries('put', 'abcd'));
  small.record(entries('put', 'abab'));
  t.is(pool.freeBytes, 0);
  small.record([...entries('put', 'cd'), ...entries('del', 'ax')]);
  t.deepEqual([large.hasDiscardedKeys, small.hasDiscardedKeys], [true, false]);
  small.beginListing();
  small.record(entries('put', 'c'));
  t.deepEqual(small.unlistedKeys, ['b', 'd']);
  for (const known of [large, small]) known.discardKeys();
  t.is(pool.freeBytes, 6 * 65);
});
