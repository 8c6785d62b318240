/**
 * Goal: a new leaderless replica does not count as complete just because it has received no write, and it
 * becomes complete in the end.
 * Method: simulated nodes that cannot know whether the bucket was written before they started. Their replicas start by
 * themselves and query each other.
 */
import test from '#ava';
import { leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import { clusterScenario } from '../cluster-scenario.js';
import { LeaderlessBench } from './leaderless-bench.js';
import {
  isInUpperShard,
  LeaderlessSplitScenario,
  lowerShard,
  numberedKeys,
  splitScenarioOptions,
  upperShard,
} from './leaderless-split-scenario.js';

test('replicas start without a write, and are complete once all peers have reported their state', async (t) => {
  const bench = await LeaderlessBench.start();
  for (const node of bench.nodes) {
    t.is(bench.counter(node, 'leaderlessCopies'), bench.map.shards.length, node.id);
    t.is(bench.counter(node, 'leaderlessIncomplete'), 0, node.id);
  }
  t.true(bench.hasConverged);
});

test(
  'a replica that returns to a node is filled, although a former peer no longer has the shard',
  clusterScenario({ ...splitScenarioOptions, shards: 2, spares: 2 }, async (t, s) => {
    const [scenario, keys] = [new LeaderlessSplitScenario(s), numberedKeys(8)];
    await scenario.setUp(keys);
    for (const node of s.cluster.spares) node.start();
    await s.until(() => s.map.nodes.length === 5, 20_000, 'the nodes join');
    s.cluster.wasShardMoved = true;
    await s.manage({ op: 'move', shard: upperShard, from: 'n3', to: 'n5' });
    await scenario.untilSettled();
    for (const [from, to] of Object.entries({ n2: 'n5', n1: 'n4', n5: 'n2' })) {
      await s.manage({ op: 'move', shard: lowerShard, from, to });
      await scenario.untilSettled();
    }
    await s.manage({ op: 'move', shard: lowerShard, from: 'n4', to: 'n1' });
    // Node n1 remembers the clock of n5, its first choice of a source. Writes to the other shard keep n5 reachable.
    for (let second = 0; second < 30; second++) {
      await scenario.putAt('n5', keys.find(isInUpperShard) as string);
      await s.runFor(1000);
    }
    t.true(leaderlessReplicasOf(s.node('n1').host).get(lowerShard)?.isComplete);
    t.deepEqual(await scenario.scan('n1'), keys);
  }),
);
