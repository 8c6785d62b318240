/**
 * Goal: a watcher that has caught up holds each shard as it was at the revision in its token, also when a value that is too long for the
 * change ring is deleted before the node can read it. Method: two shards in memory; the node learns of the put, but not yet of the delete.
 */
import test from '#ava';
import { decodeToken } from '../../../../../src/node/watch/resume-token.js';
import { Shards } from './two-shards.js';

test('a watcher has not caught up between the put of a long value that it never got and its delete', async (t) => {
  const shards = new Shards();
  t.teardown(() => shards.watches.stop());
  const first = await shards.watch(undefined);
  shards.put(1, 1);
  shards.put(2, 1, true);
  await shards.clock.advance(10);
  shards.deleteUnannounced(2, 2);
  const second = await shards.watch(first.since);
  t.true(second.isCaughtUp);
  t.deepEqual(decodeToken(second.since)?.since, [1, 2], 'at revision 1 the second shard still had the key');
  t.deepEqual(
    second.events.map(({ op, key, revision }) => `${op} ${key} ${revision}`),
    ['put 1 1', 'del 2 2'],
  );
});

test('a backfill from revision 0 has the deletes, since its watcher may have a part of the next page', async (t) => {
  const { since } = await new Shards().watch(undefined);
  const shards = new Shards();
  shards.put(1, 1);
  shards.deleteUnannounced(1, 2);
  shards.forgottenUpTo = 2;
  t.like((await shards.watch(since)).events, [{ op: 'del', revision: 2 }]);
});
