/** Goal: a shard's log time stays usable whatever the clocks of its leaders show. */
import test from '#ava';
import { newestFeatureLevel, replicaId, shardId } from '../../../../../src/base/index.js';
import { ShardState } from '../../../../../src/storage/state-machine/shards/shard-state.js';
import { fc } from '../../../../support/fast-check.js';
import { type CommandSpec, StoreFixture, wholeRing } from '../../../../support/storage/store-fixture.js';

const hourMs = 3_600_000;
const limits = { maxSessions: 10, maxOutcomes: 10, idleMs: hourMs };
const newShard = (): ShardState => new ShardState(shardId(1), () => wholeRing, limits);

test('log time holds still for a timestamp slightly behind, and goes back for one far behind', (t) => {
  const shard = newShard();
  shard.advanceTime(100_000);
  shard.advanceTime(50_000);
  t.is(shard.timeMs, 100_000);
  t.is(shard.toLogTimeExpiry(50_000 + 7), 100_007, 'a time to live counts from log time');
  t.is(shard.toLogTimeExpiry(0), 0, 'no time to live is none');
  shard.advanceTime(100_000 + hourMs);
  shard.advanceTime(101_000);
  t.is(shard.timeMs, 101_000);
  t.is(shard.toLogTimeExpiry(101_007), 101_007);
});

test('session time never falls, and no entry adds more than 10 s to it', async (t) => {
  const stamps = fc.array(fc.integer({ min: 0, max: 4 * hourMs }), { minLength: 1, maxLength: 50 });
  await t.notThrowsAsync(
    fc.assert(
      fc.property(stamps, (all) => {
        const shard = newShard();
        for (const stamp of all) {
          const before = shard.sessionTimeMs;
          shard.advanceTime(stamp);
          const step = shard.sessionTimeMs - before;
          if (step < 0 || step > 10_000) throw new Error(`${step} ms`);
        }
      }),
    ),
  );
});

test('sessions of a shard that is written to every second are forgotten after an hour of silence', (t) => {
  const shard = newShard();
  shard.advanceTime(5 * hourMs);
  shard.sessions.touch('client-1', 0, shard.sessionTimeMs);
  for (let second = 1; second <= 3601; second++) {
    t.is(shard.sessions.size, second === 1 ? 1 : 2);
    shard.advanceTime(5 * hourMs + second * 1000);
    shard.sessions.touch('client-2', 0, shard.sessionTimeMs);
    shard.sessions.evictSessions(shard.sessionTimeMs);
  }
  t.is(shard.sessions.size, 1);
});

test("a repeated write gets its first result after a leader's clock jumped a day ahead, also after a restart", async (t) => {
  const store = await StoreFixture.start();
  const write: CommandSpec = { key: 'a', value: '1', sequence: 1 };
  const [first] = await store.apply({ timeMs: 1000, client: 'client-1', commands: [write] });
  const ahead = 24 * hourMs;
  await store.apply({ timeMs: ahead, client: 'client-2', commands: [{ key: 'a', value: '2', sequence: 1 }] });
  await store.sync();
  await store.restart();
  await store.apply({ timeMs: ahead + 5, client: 'client-2', commands: [{ key: 'b', value: '3', sequence: 2 }] });
  const [again] = await store.apply({ timeMs: ahead + 9, client: 'client-1', commands: [write] });
  t.deepEqual(again, first);
  t.is(await store.readText('a', ahead), '2');
});

test('a position that predates session time is readable, and its sessions aged by log time', (t) => {
  const shard = newShard();
  shard.advanceTime(7000);
  shard.appliedIndex = 12;
  shard.revision = 5;
  shard.configuration = { voters: [replicaId(1)], outgoing: [], learners: [], learnersNext: [] };
  const written = shard.encodePosition();
  const old = Buffer.concat([Buffer.from([1]), written.subarray(1, 25), written.subarray(31)]);
  const read = newShard();
  read.decodePosition(old);
  t.deepEqual(read.position, shard.position);
  t.is(read.timeMs, 7000);
  t.is(read.sessionTimeMs, 7000);
  const same = newShard();
  same.decodePosition(written);
  t.is(same.sessionTimeMs, shard.sessionTimeMs);
  const ofVersion = (version: number): Buffer => Buffer.concat([Buffer.from([version]), written.subarray(1)]);
  const before = newShard();
  before.decodePosition(ofVersion(2));
  t.deepEqual(before.encodePosition(), written);
  t.throws(() => same.decodePosition(ofVersion(5)), { code: 'CORRUPT' });
});

test('a position names the feature level from level 2 on; below that, nodes of the first release can read it', (t) => {
  const shard = newShard();
  shard.advanceTime(7000);
  const first = shard.encodePosition();
  t.is(first[0], 3);
  shard.raiseFeatureLevel(0);
  t.deepEqual(shard.encodePosition(), first);
  shard.raiseFeatureLevel(2);
  shard.raiseFeatureLevel(1);
  const second = shard.encodePosition();
  t.deepEqual([...second.subarray(0, 2)], [4, 2]);
  t.deepEqual(second.subarray(2), first.subarray(1));
  const read = newShard();
  read.decodePosition(second);
  t.is(read.featureLevel, 2);
  t.deepEqual(read.encodePosition(), second);
  t.throws(() => shard.raiseFeatureLevel(newestFeatureLevel + 1), { message: /this version supports only/ });
});
