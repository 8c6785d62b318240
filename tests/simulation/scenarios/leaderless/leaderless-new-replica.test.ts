/**
 * Goal: a new leaderless replica does not count as complete just because it has received no write.
 * Method: simulated nodes that cannot know whether the bucket was written before they started. Their replicas start by
 * themselves and query each other.
 */
import test from '#ava';
import { LeaderlessBench } from './leaderless-bench.js';

test('replicas start without a write, and are complete once all peers have reported their state', async (t) => {
  const bench = await LeaderlessBench.start();
  for (const node of bench.nodes) {
    t.is(bench.counter(node, 'leaderlessCopies'), bench.map.shards.length, node.id);
    t.is(bench.counter(node, 'leaderlessIncomplete'), 0, node.id);
  }
  t.true(bench.hasConverged);
});
