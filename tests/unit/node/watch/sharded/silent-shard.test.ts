/**
 * Goal: a shard without a leader does not delay the changes of other shards, whether a value or the committed position
 * has to be fetched from it. Method: the watches of a node that leads two shards in memory, and then one.
 */
import test from '#ava';
import { decodeToken, encodeToken, type ResumePosition } from '../../../../../src/node/watch/resume-token.js';
import { readTimeoutMs, Shards } from './two-shards.js';

test('a value that cannot be read at the moment does not delay other shards, and is delivered later', async (t) => {
  const shards = new Shards();
  const first = await shards.watch(undefined);
  shards.put(2, 1, true);
  await shards.clock.advance(10);
  shards.silent.add(2);
  shards.put(1, 1);
  const second = await shards.watch(first.since);
  t.deepEqual(second.told, ['1 short 1']);
  t.false(second.isCaughtUp);
  t.true(second.tookMs <= 500, `${second.tookMs} ms`);
  const givenUp = await shards.watch(second.since);
  t.like(givenUp, { told: [], isCaughtUp: false, isLeaderUnreachable: true });
  t.true(givenUp.tookMs >= 500 && givenUp.tookMs <= 700, `${givenUp.tookMs} ms`);
  shards.silent.clear();
  await shards.clock.advance(100);
  const third = await shards.watch(givenUp.since);
  t.deepEqual(third.told, ['2 long 1']);
  t.true(third.tookMs <= readTimeoutMs + 500, `${third.tookMs} ms`);
  shards.watches.stop();
});

test('of several values to be read, the readable ones are delivered without waiting for the others', async (t) => {
  const shards = new Shards();
  const first = await shards.watch(undefined);
  for (const [at, key] of ['2a', '2b', '2c'].entries()) shards.put(2, at + 1, true, key);
  shards.lost.add('2b');
  await shards.clock.advance(10);
  const second = await shards.watch(first.since);
  t.deepEqual(second.told, ['2a long 1']);
  t.false(second.isCaughtUp);
  t.true(second.tookMs <= 500, `${second.tookMs} ms`);
  shards.lost.clear();
  const third = await shards.watch(second.since);
  t.deepEqual(third.told, ['2b long 2', '2c long 3']);
  t.true(third.isCaughtUp);
  shards.watches.stop();
});

test('a request for everything committed gets the available changes meanwhile, marked as incomplete', async (t) => {
  const shards = new Shards();
  const first = await shards.watch(undefined);
  shards.silent.add(2);
  shards.put(1, 1);
  const second = await shards.watch(first.since, { isFresh: true, timeoutMs: 5000 });
  t.deepEqual(second.told, ['1 short 1']);
  t.false(second.isCaughtUp);
  t.true(second.tookMs <= 500, `${second.tookMs} ms`);
  const third = await shards.watch(second.since, { isFresh: true, timeoutMs: 5000 });
  t.deepEqual(third.told, []);
  t.false(third.isCaughtUp);
  t.true(third.isLeaderUnreachable);
  t.true(third.tookMs >= 500 && third.tookMs <= 700, `${third.tookMs} ms`);
  shards.silent.clear();
  const fourth = await shards.watch(third.since, { isFresh: true, timeoutMs: 5000 });
  t.true(fourth.isCaughtUp);
  t.true(fourth.tookMs <= 1500, `${fourth.tookMs} ms`);
  shards.watches.stop();
});

test('a request for everything committed gets changes although no leader can confirm its leadership', async (t) => {
  const shards = new Shards();
  const first = await shards.watch(undefined);
  shards.isStuck = true;
  shards.clock.after(1000, () => shards.put(1, 1));
  const second = await shards.watch(first.since, { isFresh: true, timeoutMs: 5000 });
  t.deepEqual(second.told, ['1 short 1']);
  t.false(second.isCaughtUp);
  t.true(second.tookMs >= 1000 && second.tookMs <= 1600, `${second.tookMs} ms`);
  shards.watches.stop();
});

test('a strict watcher gets no change of one shard while another may still refute its token', async (t) => {
  const shards = new Shards();
  const place = decodeToken((await shards.watch(undefined)).since) as ResumePosition;
  const identity = { cluster: 'c'.repeat(16), bucket: 'b'.repeat(16) };
  // The second shard has lost five writes.
  const since = encodeToken({ ...place, identity, since: [0, 5], failoverNumbers: [0, 7] });
  shards.silent.add(2);
  shards.put(1, 1);
  await shards.clock.advance(10);
  t.deepEqual((await shards.watch(since)).told, ['1 short 1']);
  await t.throwsAsync(shards.watch(since, { isStrict: true, timeoutMs: 2000 }), { code: 'NO_LEADER' });
  shards.silent.clear();
  t.like(await shards.watch(since, { isStrict: true }), { isReset: true, resetReason: 'diverged' });
  shards.watches.stop();
});
