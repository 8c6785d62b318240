/**
 * Goal: every shard gets the requested number of replicas. Method: a scripted scenario with a second admin command
 * meanwhile.
 */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { allShards, isMoving, type MapShard } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'a shard that the operator moves while it waits for more replicas still gets them',
  clusterScenario({ founders: 3, shards: 3, replication: 1, management: { maxMoves: 1 }, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'settings', set: { replication: 3 } });
    await s.until(() => s.movingShards().length > 0, 5000, 'the first shard gets its replicas');
    const waiting = s.map.shards.findLast((shard) => !isMoving(shard)) as MapShard;
    const [from = ''] = replicaNodesOf(waiting);
    await s.manage({ op: 'move', shard: waiting.id, from, to: from === 'n1' ? 'n2' : 'n1' });
    await s.runFor(15_000);
    t.deepEqual(
      allShards(s.map).map(({ replicas }) => replicas.length),
      [3, 3, 3, 3],
    );
  }),
);
