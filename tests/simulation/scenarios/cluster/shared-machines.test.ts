/** Goal: a machine with several nodes holds one replica of each shard, although no host is declared. Method: a scripted scenario. */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { allShards } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'the replicas of a shard leave a shared machine, and its reboot moves nothing',
  clusterScenario({ founders: 4, management: { downAfterMs: 600_000 }, seeds: [1] }, async (t, s) => {
    const sharingIds = ['n1', 'n2'];
    for (const node of s.cluster.founders) node.machineId = sharingIds.includes(node.id) ? 'shared' : node.id;
    const isSpread = (): boolean =>
      allShards(s.map).every((shard) => replicaNodesOf(shard).filter((id) => sharingIds.includes(id)).length === 1);
    await s.start();
    await s.untilSettled('no shard has two replicas on the machine', undefined, isSpread);
    await s.fill();

    const layout = () => [s.map.nodes, allShards(s.map).map((shard) => replicaNodesOf(shard).toSorted())];
    const before = layout();
    for (const id of sharingIds) s.node(id).crash(true);
    await s.expectFilled(t);
    await s.runFor(20_000);
    for (const id of sharingIds) {
      s.node(id).machineId = 'rebooted';
      s.node(id).start();
      await s.runFor(10_000);
      t.deepEqual(layout(), before);
    }
  }),
);
