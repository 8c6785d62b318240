/**
 * Goal: a restarted node continues with the replicas that it holds, however stale its saved state is.
 * Method: simulated scenarios (`cluster-scenario.ts`).
 */
import test from '#ava';
import { logLines } from '../../../support/wordings.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'after a power loss on all nodes right after a move, the new replica still votes, whatever map its node had saved',
  clusterScenario({ founders: 4, shards: 1, seeds: [1, 2, 3] }, async (t, s) => {
    await s.start();
    await s.fill(10);
    const [shard] = s.map.shards;
    const [, from] = shard?.replicas ?? [];
    const to = s.map.nodes.find(({ id }) => !shard?.replicas.some(({ nodeId }) => nodeId === id));
    if (shard === undefined || from === undefined || to === undefined) throw new Error('no move is possible');
    s.cluster.wasShardMoved = true;
    let happened = false;
    s.whenLogged(logLines.replicaPromoted, () => {
      s.world.schedule(8, () => {
        for (const node of s.cluster.nodes) node.crash(true);
        happened = true;
      });
    });
    await s.manage({ op: 'move', shard: shard.id, from: from.nodeId, to: to.id });
    await s.until(() => happened, 10_000, 'the replica has moved');
    for (const node of s.cluster.nodes) node.start();
    await s.untilSettled('the move is over');
    t.true(s.map.shards[0]?.replicas.some(({ nodeId }) => nodeId === to.id));
    await s.expectFilled(t, 10);
  }),
);
