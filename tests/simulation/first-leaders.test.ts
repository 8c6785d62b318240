/**
 * Goal: when all nodes start together, each shard elects its preferred leader at once, and no leadership transfer is
 * needed.
 * Method: simulated scenarios (`scenario.ts`) with twelve shards on three nodes.
 */
import test from '#ava';
import { type Scenario, scenario } from './scenario.js';

const shards = 12;
/** Half an election timeout. */
const yieldedMs = 500;

const areAllLed = (s: Scenario): boolean => s.shardIds.every((shardId) => s.leaderOf(shardId) !== undefined);

test(
  'all nodes start at once: the first leader of every shard is its preferred leader',
  scenario({ shards }, async (t, s) => {
    // `begin` waited for the preferred leaders, so any further election was wasted.
    t.is(s.checks.elections, shards);
    t.is(s.logged('transferring leadership to the preferred node'), 0);
    for (const node of s.nodes) node.crash(true);
    await s.run(500);
    for (const node of s.nodes) node.start();
    await s.until(() => areAllLed(s), 5000, 'all shards are led');
    await s.run(3000);
    t.is(s.checks.elections, 2 * shards);
    t.is(s.logged('transferring leadership to the preferred node'), 0);
  }),
);

test(
  'all nodes but one start: the others lead its shards soon after its head start ends',
  scenario({ shards }, async (t, s) => {
    const [missing, ...others] = s.nodes;
    for (const node of s.nodes) node.crash(true);
    await s.run(500);
    for (const node of others) node.start();
    const ledMs = await s.until(() => areAllLed(s), 5000, 'all shards are led');
    t.true(ledMs >= yieldedMs && ledMs <= yieldedMs + 500, `after ${ledMs} ms`);
    t.true(s.shardIds.every((shardId) => s.leaderOf(shardId) !== missing));
  }),
);

test(
  'a restarted node deposes no leader, and gets its shards back one by one',
  scenario({ shards }, async (t, s) => {
    const [node] = s.nodes;
    if (node === undefined) throw new Error('there are nodes');
    node.crash(true);
    await s.until(() => areAllLed(s), 5000, 'all shards are led');
    const before = s.checks.elections;
    node.start();
    const isHome = (): boolean => s.map.shards.every(({ id, replicas }) => s.leaderOf(id)?.id === replicas[0]?.nodeId);
    await s.until(isHome, 10_000, 'every shard is led where it should be');
    const moved = s.map.shards.filter(({ replicas }) => replicas[0]?.nodeId === node.id).length;
    t.is(s.checks.elections - before, moved);
    t.is(s.logged('transferring leadership to the preferred node'), moved);
  }),
);
