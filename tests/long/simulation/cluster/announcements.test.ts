/**
 * Goal: a change is announced at most once under crashes, partitions and leader changes, and exactly once without
 * faults.
 * Method: simulated scenarios (`cluster-scenario.ts`) with a subscriber.
 */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import { scenarioBucket } from '../../../simulation/scenarios/scenario-client.js';
import { SimProcess } from '../../../simulation/world/sim-process.js';

/** Key and revision of each change that is announced from now on. */
function listen({ world, cluster }: ClusterScenario): string[] {
  const heard: string[] = [];
  const process = new SimProcess('ear', world, { rate: 1, wallOffsetMs: 0 });
  cluster.network.connect('ear', process).subscribe('client', 'kv-changed.>', ({ payload }) => {
    const { key, revision } = JSON.parse(payload.toString());
    heard.push(`${key} ${revision}`);
  });
  return heard;
}

/** Under steady load the replicas are at the same index only by chance, so the cluster never settles. */
const isLedAsPlanned = ({ map, cluster }: ClusterScenario): boolean =>
  map.shards.every((shard) => cluster.leaderOf(shard.id)?.id === replicaNodesOf(shard)[0]);

test(
  'each change is announced at most once while leaders crash or are partitioned, and exactly once without faults',
  clusterScenario({ shards: 3 }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'configureBucket', name: scenarioBucket, announce: true });
    const heard = listen(s);
    await s.fill(20);
    await s.runFor(100);
    t.is(new Set(heard).size, 20, 'all is well');
    t.is(heard.length, 20);
    s.startWorkload({ thinkMs: 5 });
    for (const id of ['n1', 'n2', 'n3']) {
      s.node(id).crash(true);
      await s.runFor(2500);
      s.node(id).start();
      await s.until(() => isLedAsPlanned(s), 60_000, `${id} is back`);
      s.isolate([id], 300);
      await s.runFor(2500);
      s.healPartitions();
      await s.until(() => isLedAsPlanned(s), 60_000, `${id} is reached again`);
    }
    t.true(heard.length > 200, `${heard.length} changes`);
    t.is(new Set(heard).size, heard.length, 'none twice');
  }),
);
