/**
 * Goal: a full disk loses no data and keeps serving reads, and the node recovers by itself once there is free space.
 * Method: simulated scenarios (`scenario.ts`) in which a full disk cannot create log files.
 */

import test from '#ava';
import { removePatch } from '../../../support/patching.js';
import { scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';

/** Segments are so small that the log regularly needs new disk space. */
const options = { segmentBytes: 16 * 1024, limits: { diskStallMs: 2000 } };

test(
  'pitfall 34: the disks of all 3 nodes are full: writes are refused, reads and deletes continue, and nothing is lost once space is freed',
  scenario(options, async (t, s) => {
    await s.put('a', 'before');
    await s.wait(s.client.raw.put(scenarioBucket, 'gone', Buffer.from('before')));
    for (const node of s.nodes) node.machine.faults.isFull = true;
    let refusal: unknown;
    let acknowledged = 0;
    for (let n = 0; n < 400 && refusal === undefined; n++) {
      await s.wait(s.client.put(`key-${n}`, `${n}`.padEnd(20, 'x'), { timeoutMs: 5000 })).then(
        () => acknowledged++,
        (error: unknown) => {
          refusal = error;
        },
      );
    }
    t.like(refusal, { code: 'DISK_FULL', happened: 'no' }, `after ${acknowledged} writes`);
    // Bypass the checked history, which does not model deletes.
    const { raw } = s.client;
    t.is((await s.wait(raw.delete(scenarioBucket, 'gone'))).found, true);
    t.is(await s.wait(raw.get(scenarioBucket, 'gone')), undefined);
    await s.runFor(5000);
    t.is(await s.get('a'), 'before');
    t.is(await s.get('a', 'lease'), 'before', 'reads go on for as long as it takes');
    for (const node of s.nodes) t.true(node.isServing, 'nobody stopped for it');

    for (const node of s.nodes) node.machine.faults.isFull = false;
    await s.runFor(1000);
    const tookMs = await s.put('a', 'after');
    t.true(tookMs < 3000, `${tookMs} ms`);
    for (let n = 0; n < acknowledged; n++) t.is(await s.get(`key-${n}`), `${n}`.padEnd(20, 'x'));
  }),
);

test(
  'pitfall 34: the disk of one follower is full: no write waits for it, and it catches up once space is freed',
  scenario(options, async (t, s) => {
    const node = s.follower();
    node.machine.faults.isFull = true;
    for (let n = 0; n < 30; n++) {
      const tookMs = await s.put(`key-${n}`, `${n}-`.padEnd(2000, 'x'));
      t.true(tookMs < 100, `${tookMs} ms`);
    }
    await s.runFor(3000);
    const { raft } = s.group(node, s.shard);
    t.true(raft.appliedIndex < s.group(s.leader(), s.shard).raft.appliedIndex, 'it waits');
    node.machine.faults.isFull = false;
    await s.until(() => raft.appliedIndex === s.group(s.leader(), s.shard).raft.appliedIndex, 5000, 'it catches up');
  }),
);

test(
  "pitfall 34: only the leader's disk is full: its shard accepts writes, and reads stay current",
  scenario(options, async (t, s) => {
    const node = s.leader();
    node.machine.faults.isFull = true;
    let longestMs = 0;
    for (let n = 0; n < 30; n++) {
      longestMs = Math.max(longestMs, await s.put('a', `${n}-`.padEnd(2000, 'x')));
      t.is(await s.get('a'), `${n}-`.padEnd(2000, 'x'));
    }
    t.true(longestMs < 4000, `${longestMs} ms`);
    t.not(s.leader(), node, 'it handed over');
    node.machine.faults.isFull = false;
    await s.until(() => s.leaderOf(s.shard) === node, 10_000, 'with room again it leads what it is to lead');
  }),
);

test(
  'pitfall 34: a node that crashed on a full disk does not start until space is freed, and then recovers fully',
  scenario(options, async (t, s) => {
    const node = s.follower();
    await s.fill(5, 2000);
    node.machine.faults.isFull = true;
    await s.fill(10, 2000);
    node.crash(true);
    node.start();
    await s.fill(5, 2000, 'more');
    t.false(node.isServing);
    node.machine.faults.isFull = false;
    await s.until(() => node.isServing, 3000, 'it starts');
  }),
);

test(
  'the disks of 3 nodes are full one after another under load: every acknowledged write is kept',
  scenario(options, async (t, s) => {
    const work = s.startWorkload({ concurrency: 4, thinkMs: 10 });
    for (let n = 0; n < 6; n++) {
      const node = s.nodes[n % 3];
      if (node === undefined) throw new Error('three nodes');
      node.machine.faults.isFull = true;
      await s.runFor(1200);
      node.machine.faults.isFull = false;
    }
    t.true(work.counts.ok > 200);
  }),
);

test(
  'a follower whose log disk is full buffers few new entries, and catches up later',
  scenario(options, async (t, s) => {
    const node = s.follower();
    const { raft } = s.group(node, s.shard);
    const before = raft.lastIndex;
    node.machine.faults.isFull = true;
    await s.fill(200, 2000);
    await s.runFor(3000);
    // At most the two segments that it had, and half of another.
    t.true(raft.lastIndex - before <= 20, `${raft.lastIndex - before} entries`);
    node.machine.faults.isFull = false;
    await s.until(() => raft.appliedIndex === s.group(s.leader(), s.shard).raft.appliedIndex, 5000, 'it catches up');
  }),
);

test(
  'an entry of a shard without a majority is kept without pinning all later entries of other shards',
  scenario({ ...options, shards: 2, limits: { trimEveryBytes: 10_000 } }, async (t, s) => {
    const [stuck = s.shard, busy] = s.shardIds;
    const node = s.leader(stuck);
    const deaf = s.followers(stuck).map((follower) => s.group(follower, stuck).raft);
    for (const raft of deaf) raft.step = () => {};
    await t.throwsAsync(s.wait(s.client.put(s.keyOf(stuck), 'undecided', { timeoutMs: 300 })));
    const { lastIndex, commitIndex } = s.group(node, stuck).raft;
    t.true(lastIndex > commitIndex);
    for (let round = 0; round < 20; round++) {
      await s.fill(5, 4000, 'filler', busy);
      await s.runFor(300);
    }
    const bytes = node.host?.status.wal.bytesOnDisk ?? Number.NaN;
    t.true(bytes < 150_000, `${bytes} bytes, of 400,000 that were written`);
    node.crash(true);
    node.start();
    await s.until(() => node.isServing, 3000, 'it starts');
    t.is(s.group(node, stuck).raft.lastIndex, lastIndex);
    for (const raft of deaf) removePatch(raft, 'step');
  }),
);
