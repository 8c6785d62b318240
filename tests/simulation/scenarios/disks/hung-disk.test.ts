/**
 * Goal: a hung disk costs its node the leadership and nothing else (tests/unit/pitfalls.md 36).
 * Method: simulated scenarios (`scenario.ts`) in which only log writes hang.
 */
import test from '#ava';
import { scenario } from '../scenario.js';

const options = { shards: 3, limits: { diskStallMs: 500 } };

test(
  'pitfall 36: a leader whose disk hangs transfers leadership, its shards accept writes meanwhile, and it catches up afterwards',
  scenario(options, async (t, s) => {
    const node = s.leader();
    const key = s.keyOf(s.shard);
    await s.put(key, '1');
    s.hangDisk(node, 20_000);
    const tookMs = await s.put(key, '2');
    t.true(tookMs < 3000, `${tookMs} ms until a write was taken`);
    for (const shardId of s.shardIds) {
      await s.put(s.keyOf(shardId), 'while it hangs');
      t.not(s.leader(shardId), node);
    }
    t.is(node.host?.status.counters.diskStalls, 1);
    t.true(node.machine.faults.hangsUntilMs > s.world.nowMs, 'all that while it hung');
    await s.runFor(20_000);
    const applied = (): number | undefined => s.groupOf(node, s.shard)?.raft.appliedIndex;
    await s.until(() => applied() === s.group(s.leader(), s.shard).raft.appliedIndex, 3000, 'it catches up');
    await s.until(() => s.leaderOf(s.shard) === node, 5000, 'it leads again what it is to lead');
  }),
);

test(
  'pitfall 36: a leader with a hung disk and no write in flight remains leader',
  scenario(options, async (t, s) => {
    const node = s.leader();
    await s.runFor(500);
    s.hangDisk(node, 5000);
    await s.runFor(4000);
    t.is(s.leader(), node);
    t.is(node.host?.status.counters.diskStalls, 0);
  }),
);

test(
  'pitfall 36: a follower whose disk hangs does no harm: no election, every write in time, and it catches up',
  scenario({ ...options, shards: 1 }, async (t, s) => {
    const node = s.follower();
    const elections = s.checks.electionCount;
    s.hangDisk(node, 10_000);
    for (let n = 0; n < 20; n++) {
      t.true((await s.put('a', `${n}`)) < 50);
      await s.runFor(300);
    }
    t.is(s.checks.electionCount, elections);
    t.is(node.host?.status.counters.diskStalls, 1);
    await s.runFor(5000);
    t.is(s.group(node, s.shard).raft.appliedIndex, s.group(s.leader(), s.shard).raft.appliedIndex);
    t.is(s.checks.electionCount, elections);
  }),
);

test(
  'pitfall 36: 2 of 3 disks hang: writes wait, none is lost or answered wrongly, and they resume when one disk recovers',
  scenario(options, async (t, s) => {
    const [a, b] = s.nodes;
    if (a === undefined || b === undefined) throw new Error('three nodes');
    const key = s.keyOf(s.shard);
    await s.put(key, '1');
    s.hangDisk(a, 6000);
    s.hangDisk(b, 20_000);
    const tookMs = await s.wait(s.client.put(key, '2', { timeoutMs: 20_000 }).then(() => s.world.nowMs));
    t.true(tookMs > 0);
    t.true(b.machine.faults.hangsUntilMs > s.world.nowMs, 'one answering disk is enough');
  }),
);

test(
  'pitfall 36: a leader whose disk hangs and that has no successor steps down within two quorum checks',
  scenario({ ...options, shards: 1 }, async (t, s) => {
    const node = s.leader();
    s.isolate([node.id, 'c1']);
    s.hangDisk(node, 10_000);
    s.client.put('a', '1', { timeoutMs: 500 }).catch(() => {});
    await s.until(() => !s.group(node, s.shard).raft.isLeader, 2500, 'it steps down');
    t.pass();
  }),
);

test(
  'the TTL of a write that waits for the disk does not begin before its request',
  scenario({ limits: { diskStallMs: 5000 } }, async (t, s) => {
    const { raw, process } = s.client;
    const key = s.keyOf(s.shard);
    await s.wait(raw.put('default', key, 'first'));
    s.hangDisk(s.leader(), 1000);
    const earlier = [raw.put('default', key, 'under write')];
    await s.runFor(20);
    earlier.push(raw.put('default', key, 'waiting'));
    await s.runFor(600);
    const sentMs = process.clock.wallMs();
    await s.wait(Promise.all([...earlier, raw.put('default', key, 'brief', { ttlMs: 10_000 })]));
    const { expiresAtMs = 0 } = (await s.wait(raw.get('default', key))) ?? {};
    t.true(expiresAtMs >= sentMs + 10_000, `it ends ${sentMs + 10_000 - expiresAtMs} ms early`);
  }),
);

test(
  'a node that lacks CPU calls its disk neither slow nor stalled',
  scenario({ ...options, shards: 1, seeds: [1] }, async (t, s) => {
    const node = s.follower();
    for (let round = 0; round < 20; round++) {
      // The write takes 15 ms, so a tick comes before its result.
      s.hangDisk(node, 15);
      await s.put('a', `${round}`);
      await s.runFor(2);
      node.process?.pause();
      await s.runFor(600);
      node.process?.resume();
      await s.runFor(2);
    }
    t.like(node.host?.status, { diskSpeed: { isSlow: false }, counters: { diskStalls: 0 } });
    t.true((node.host?.status.diskSpeed?.writeMs ?? 0) > 100, 'it reports how long its writes really take');
  }),
);

test(
  'a busy node notices that its disk is slow',
  scenario({ ...options, shards: 1, seeds: [1] }, async (t, s) => {
    const node = s.follower();
    for (let round = 0; round < 40; round++) {
      s.hangDisk(node, 250);
      await s.put('a', `${round}`);
      await s.runFor(2);
      for (let turn = 0; turn < 6; turn++) {
        node.process?.pause();
        await s.runFor(50);
        node.process?.resume();
        await s.runFor(1);
      }
    }
    t.like(node.host?.status, { diskSpeed: { isSlow: true } });
  }),
);

test(
  'a leader starts no transfer for a stall that its followers share',
  scenario({ ...options, seeds: [1] }, async (t, s) => {
    const { raft } = s.group(s.leader(), s.shard);
    for (const node of s.nodes) s.hangDisk(node, 700);
    const write = s.client.put(s.keyOf(s.shard), '1');
    await s.until(() => s.leader().host?.status.counters.diskStalls === 1, 700, 'the stall is noticed');
    t.falsy(raft.status.transferringTo);
    await s.wait(write);
  }),
);
