/**
 * Goal: a watcher that has caught up holds each shard as it was at the revision in its token, also when a value that is too long for the
 * change ring is deleted before the node can read it. Method: two shards in memory; the node learns of the put, but not yet of the delete.
 */
import test from '#ava';
import { decodeToken } from '../../../../../src/node/watch/resume-token.js';
import { initHash } from '../../../../../src/protocol/ring/index.js';
import { Shards } from './two-shards.js';

await initHash();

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

const fates = {
  deleted: { remove: (shards: Shards) => shards.deleteUnannounced(1, 2), expected: ['del 2'] },
  "expired by its leader's clock": { remove: (shards: Shards) => shards.expired.add('1'), expected: ['expire 1'] },
};

/** Watches until the watcher has caught up. */
async function eventsSince(shards: Shards, since: string): Promise<string[]> {
  const { events, isCaughtUp, since: next } = await shards.watch(since);
  const names = events.map(({ op, revision }) => `${op} ${revision}`);
  return isCaughtUp ? names : [...names, ...(await eventsSince(shards, next))];
}

/** A watcher that needs a backfill, whose one key is removed between the scan and the read of its value. */
async function removedAfterScan(remove: (shards: Shards) => void, ttlMs = 60_000) {
  const earlier = new Shards();
  earlier.put(2, 1);
  const { since } = await earlier.watch(undefined);
  const shards = new Shards();
  const expiresAtMs = shards.clock.wallMs() + ttlMs;
  shards.put(2, 1);
  shards.put(1, 1, false, '1', expiresAtMs);
  shards.forgottenUpTo = 1;
  shards.scan = async function* () {
    remove(shards);
    yield { key: Buffer.from('1'), value: Buffer.alloc(0), revision: 1, expiresAtMs };
  };
  return { shards, since };
}

for (const [fate, { remove, expected }] of Object.entries(fates)) {
  test(`a long value with a TTL that is ${fate} before it is read gives that one event`, async (t) => {
    const shards = new Shards();
    t.teardown(() => shards.watches.stop());
    const { since } = await shards.watch(undefined);
    shards.put(1, 1, true, '1', shards.clock.wallMs() + 60_000);
    await shards.clock.advance(10);
    remove(shards);
    t.deepEqual(await eventsSince(shards, since), expected);
  });

  test(`a key with a TTL that is ${fate} just after a backfill's scan gives that one event`, async (t) => {
    const { shards, since } = await removedAfterScan(remove);
    t.teardown(() => shards.watches.stop());
    t.deepEqual(await eventsSince(shards, since), expected);
  });
}

test('a backfill guesses no expiry while the leader is unconfirmed', async (t) => {
  const { shards, since } = await removedAfterScan(fates.deleted.remove);
  t.teardown(() => shards.watches.stop());
  const { scan } = shards;
  shards.scan = () => {
    shards.isDeposed = true;
    return scan();
  };
  t.deepEqual((await shards.watch(since, { timeoutMs: 3000 })).events, []);
});

test('a key that is deleted just before its TTL ends during a backfill gives no expiry', async (t) => {
  const { shards, since } = await removedAfterScan(fates.deleted.remove, 0);
  t.teardown(() => shards.watches.stop());
  t.deepEqual(await eventsSince(shards, since), ['del 2']);
});

const forgottenFates = {
  'a delete that the node no longer has in memory gives no expiry': { key: '1', expected: ['del 2'] },
  'an expiry is reported although the node no longer has the later changes': {
    key: '1b',
    expected: ['expire 1', 'del 2'],
  },
};

for (const [title, { key, expected }] of Object.entries(forgottenFates)) {
  test(title, async (t) => {
    const shards = new Shards();
    t.teardown(() => shards.watches.stop());
    const { since } = await shards.watch(undefined);
    shards.put(1, 1, true, '1', shards.clock.wallMs() + 60_000);
    await shards.clock.advance(10);
    shards.expired.add('1');
    shards.deleteUnannounced(1, 2, key);
    shards.forgottenUpTo = 2;
    t.deepEqual(await eventsSince(shards, since), expected);
  });
}
