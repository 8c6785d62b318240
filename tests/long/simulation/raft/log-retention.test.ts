/**
 * Goal: the log is trimmed of what every member holds, and retains, up to its limit, what a lagging member needs.
 * Method: simulated scenarios (`scenario.ts`).
 */
import test from '#ava';
import { untilCaughtUp } from '../../../simulation/scenarios/raft/snapshot-scenario.js';
import { scenario } from '../../../simulation/scenarios/scenario.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';
import { logLines } from '../../../support/wordings.js';

const options = {
  limits: { retainedLogBytes: 1_000_000, trailingLogBytes: 0, trimEveryBytes: 2000 },
  segmentBytes: 64 * 1024,
};

test(
  'the log is fully trimmed if no member lags, and retains what an absent member needs',
  scenario(options, async (t, s) => {
    const { raft } = s.group(s.leader(), s.shard);
    await s.fill(20, 1000);
    await s.until(() => raft.firstIndex > raft.lastIndex, 5000, 'the log is trimmed to its end');
    const node = s.follower();
    node.crash(true);
    const lastHeld = raft.lastIndex;
    await s.fill(20, 1000);
    await s.runFor(2000);
    t.true(raft.lastIndex >= lastHeld + 20);
    t.true(raft.firstIndex <= lastHeld + 1, 'what it lacks is there');
    node.start();
    await untilCaughtUp(s, node);
    t.is(s.logCount(logLines.snapshotInstalled), 0);
    await s.fill(20, 1000);
    await s.until(() => raft.firstIndex > lastHeld + 20, 5000, 'it goes once nobody needs it');
  }),
);

test(
  'entries that a lagging member needs are trimmed beyond the retention limit',
  scenario({ ...options, limits: { ...options.limits, retainedLogBytes: 5000 } }, async (t, s) => {
    const node = s.follower();
    node.crash(true);
    const { raft } = s.group(s.leader(), s.shard);
    const lastHeld = raft.lastIndex;
    await s.fill(20, 1000);
    await s.until(() => raft.firstIndex > lastHeld + 1, 5000, 'the log is trimmed');
    t.true(raft.lastIndex - raft.firstIndex >= 3, 'not all of it goes');
    node.start();
    await untilCaughtUp(s, node);
    t.is(s.logCount(logLines.snapshotInstalled), 1);
  }),
);

test(
  'after a power loss on all nodes right after a trim, the log has what was dropped from memory before the engine had it',
  scenario({ ...options, shards: 6, limits: { ...options.limits, retainedLogBytes: 0 } }, async (t, s) => {
    const trims = (): number => s.nodes.reduce((sum, { host }) => sum + (host?.status.counters.logTrims ?? 0), 0);
    for (let round = 0; round < 12; round++) {
      const before = trims();
      const filled = Promise.all(s.shardIds.map((id) => s.fill(3, 600, `round-${round}`, id)));
      await s.until(() => trims() > before, 5000, 'a log is trimmed');
      await s.runFor(3);
      for (const node of s.nodes) node.crash(true);
      for (const node of s.nodes) node.start();
      await s.wait(filled);
    }
    t.is(s.logCount(logLines.replicaUnusable), 0);
  }),
);

test(
  'the next leader serves a lagging member from its packed entries, without a snapshot',
  scenario(
    { ...options, limits: { ...options.limits, trailingLogBytes: 1_000_000, packEveryBytes: 200 } },
    async (t, s) => {
      const old = s.leader();
      const [lagging, other] = s.followers() as [SimNode, SimNode];
      await s.fill(5, 300);
      s.partition([old.id], [lagging.id]);
      const core = s.group(other, s.shard).raft['replica'];
      for (let round = 0; round < 4; round++) {
        await s.fill(5, 1000, `missed-${round}`);
        await s.runFor(15);
        t.true(core.log.packedEntries.count >= 5 * (round + 1), 'soon, where much is written');
      }
      old.crash(true);
      await untilCaughtUp(s, lagging);
      t.is(s.leader(), other);
      t.is(s.logCount(logLines.snapshotInstalled), 0);
      t.is(await s.get(s.keyOf(s.shard, 14)), 'missed-3-4-'.padEnd(1000, 'x'));
    },
  ),
);
