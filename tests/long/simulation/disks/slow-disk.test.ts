/**
 * Goal: a node whose disk is much slower than its peers' gives up leadership, without flapping, until the disk
 * recovers.
 * Method: simulated scenarios (`scenario.ts`) in which a log write takes up to 1.5 s on some nodes.
 */
import test from '#ava';
import type { Scenario } from '../../../simulation/scenarios/scenario.js';
import { scenario } from '../../../simulation/scenarios/scenario.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const options = { shards: 3 };
const slowMs = 1500;

const setDisk = (node: SimNode, ms: number): void => {
  node.machine.faults.maxWriteMs = ms;
};

/** Writes to every shard ten times a second for this long. Returns the maximum latency. */
async function write(s: Scenario, forMs: number): Promise<number> {
  const endMs = s.world.nowMs + forMs;
  let maxMs = 0;
  while (s.world.nowMs < endMs) {
    for (const shardId of s.shardIds) maxMs = Math.max(maxMs, await s.put(s.keyOf(shardId), `${s.world.nowMs}`));
    await s.runFor(100);
  }
  return maxMs;
}

const isPreferred = (s: Scenario): boolean =>
  s.map.shards.every(({ id, replicas }) => s.leaderOf(id)?.id === replicas[0]?.nodeId);

test(
  "a leader whose disk is much slower than its followers' hands over once, and leads again when the disk recovers",
  scenario(options, async (t, s) => {
    const node = s.leader();
    await write(s, 2000);
    setDisk(node, slowMs);
    await write(s, 15_000);
    t.true(s.shardIds.every((shardId) => s.leader(shardId) !== node));
    const { electionCount } = s.checks;
    const maxMs = await write(s, 30_000);
    t.true(maxMs < 50, `a write took ${maxMs} ms while others led`);
    t.is(s.checks.electionCount, electionCount, 'no leader comes or goes while it is slow');
    setDisk(node, 0.5);
    await s.until(() => isPreferred(s), 30_000, 'it leads again, though nobody writes');
    t.is(s.checks.electionCount, electionCount + 1);
  }),
);

test(
  'no leader hands over when all disks are equally slow',
  scenario(options, async (t, s) => {
    const { electionCount } = s.checks;
    for (const node of s.nodes) setDisk(node, slowMs);
    await write(s, 60_000);
    t.is(s.checks.electionCount, electionCount);
    t.true(isPreferred(s));
  }),
);

test(
  "a follower's slow disk is reported by its node and by its peers, and slows no write",
  scenario({ shards: 1 }, async (t, s) => {
    const node = s.follower();
    const { electionCount } = s.checks;
    setDisk(node, slowMs);
    const maxMs = await write(s, 15_000);
    t.true(maxMs < 50, `${maxMs} ms`);
    t.is(s.checks.electionCount, electionCount);
    t.true(node.host?.status.diskSpeed?.isSlow);
    t.false(s.leader().host?.status.diskSpeed?.isSlow);
    t.deepEqual(
      s.leader().host?.slowDisks.map(({ nodeId }) => nodeId),
      [node.id],
    );
  }),
);

test(
  'a repeatedly slow disk is trusted again after longer and longer pauses',
  scenario(options, async (t, s) => {
    const node = s.leader();
    const { electionCount } = s.checks;
    for (let round = 0; round < 5; round++) {
      setDisk(node, slowMs);
      await write(s, 13_000);
      setDisk(node, 0.5);
      await write(s, 12_000);
    }
    t.true(s.checks.electionCount - electionCount <= 3, `${s.checks.electionCount - electionCount} elections in 125 s`);
  }),
);
