/**
 * Goal: elections, restarts and lost disks beside another cluster of the same name never favour the wrong one.
 * Method: a cluster is lost, another is bootstrapped from the same configuration, and the old machines return.
 */
import test from '#ava';
import { clusterIdOf } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import {
  crashAll,
  idOfCluster,
  replaceLostCluster,
  returnRunning,
  servingNodeIds,
  smallClusterOptions,
  startAll,
  startOldCluster,
  straysOf,
} from '../../../simulation/scenarios/recovery/old-machines.js';

test(
  'an old machine that boots during an election waits for its result',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    s.cluster.manager.process?.pause();
    startAll(old.nodes);
    await s.until(
      () => s.logCount('withdrawn:') === 3 || servingNodeIds(old).length > 0,
      5000,
      'the old nodes have decided',
    );
    t.deepEqual(servingNodeIds(old), []);
  }),
);

test(
  'two majorities report each other, and the younger cluster comes back from a restart of all nodes',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    await s.runFor(6000);
    const all = ['n1', 'n2', 'n3'].map((id) => `${id} serving majority`);
    t.deepEqual([straysOf(s.node('n1')), straysOf(old.node('n3'))], [all, all]);
    for (let round = 0; round < 10; round++)
      t.is(clusterIdOf((await s.wait(s.client.raw.map())).map), idOfCluster(s.cluster));
    await s.manage({ op: 'createBucket', name: 'ours' });
    s.cluster.manager.crash(true);
    await s.runFor(7000);
    t.deepEqual([s.logCount('withdraw'), old.map.buckets.length], [0, 1]);
    crashAll(s.cluster.nodes.filter(({ isUp }) => isUp).slice(1));
    await s.runFor(2500);
    for (let round = 0; round < 10; round++)
      t.is(
        clusterIdOf((await s.wait(s.client.raw.map())).map),
        idOfCluster(s.cluster),
        'a client outlasts a short outage',
      );
    crashAll(s.cluster.nodes);
    s.node('n1').start();
    await s.runFor(5000);
    t.deepEqual(servingNodeIds(s.cluster), []);
    startAll(s.cluster.nodes);
    await s.untilSettled('the younger cluster is back');
  }),
);

test(
  'empty and joining nodes do not guess between two majorities',
  clusterScenario({ ...smallClusterOptions, spares: 1 }, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    crashAll([s.node('n3')]);
    s.node('n3').wipe();
    await s.runFor(2000);
    startAll(s.cluster.nodes);
    await s.runFor(3000);
    t.deepEqual(
      [servingNodeIds(s.cluster), s.logCount('cannot choose between'), old.map.nodes.length],
      [['n1', 'n2'], 2, 3],
    );
    crashAll(old.nodes.slice(1));
    await s.untilSettled('both have entered the cluster with the majority', 30_000, () => s.map.nodes.length === 4);
  }),
);

test(
  '--replace-cluster bootstraps beside a node of the old cluster, and never a second time',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await startOldCluster(s);
    crashAll(old.nodes.slice(1));
    await s.runFor(2000);
    for (const node of s.cluster.nodes) node.replacedClusters = [idOfCluster(old)];
    await s.start();
    await s.put('key', 'new');
    t.not(idOfCluster(s.cluster), idOfCluster(old));
    crashAll(s.cluster.nodes);
    s.node('n1').wipe();
    s.node('n1').start();
    await s.runFor(5000);
    t.deepEqual(servingNodeIds(s.cluster), []);
    startAll(s.cluster.nodes);
    await s.untilSettled('the empty node has rejoined');
    t.is(await s.get('key'), 'new');
  }),
);

test(
  'a node refuses to replace its own cluster',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    const node = Object.assign(old.node('n1'), { replacedClusters: [idOfCluster(old)], mayExitWith: () => true });
    node.start();
    await s.runFor(1000);
    t.regex(node.exitReason ?? '', /names the cluster that this data directory belongs to/);
  }),
);

test(
  'lost messages do not move a client to another majority',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    await s.runFor(4000);
    s.cluster.network.intercept = ({ from, to }) => from !== 'c1' || to.startsWith('old-');
    await t.throwsAsync(s.wait(s.client.raw.map(4000)));
    crashAll(old.nodes);
  }),
);

test(
  'an emptied node does not enter another majority during an election',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    await returnRunning(s, old.nodes);
    const { manager } = s.cluster;
    const { network } = s.cluster;
    network.intercept = ({ to, message }) => to.startsWith('old-') || !message.subject.includes('.raft.');
    manager.crash(true);
    manager.wipe();
    manager.start();
    await s.runFor(1000);
    t.is(manager.lastMap, undefined);
    crashAll(old.nodes);
  }),
);

test(
  'a withdrawn cluster stays out if it was declared replaced, whatever the clocks say',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await startOldCluster(s);
    crashAll(old.nodes);
    for (const node of s.cluster.nodes) {
      node.replacedClusters = [idOfCluster(old)];
      node.clockFault.wallOffsetMs = -60_000;
    }
    await s.start();
    startAll(old.nodes);
    await s.runFor(5000);
    t.deepEqual(servingNodeIds(old), []);
    crashAll(s.cluster.nodes);
    await s.runFor(310_000);
    t.deepEqual(servingNodeIds(old), []);
    crashAll(old.nodes);
  }),
);

test(
  'a withdrawn cluster stays out during a long partition, and serves after a restart without the other one',
  clusterScenario(smallClusterOptions, async (t, s) => {
    const old = await replaceLostCluster(s);
    startAll(old.nodes);
    await s.runFor(8000);
    s.isolate(
      old.nodes.map(({ name }) => name),
      0,
    );
    await s.runFor(320_000);
    s.healPartitions();
    await s.runFor(10_000);
    t.deepEqual(servingNodeIds(old), []);
    crashAll([...s.cluster.nodes, ...old.nodes]);
    startAll(old.nodes);
    await s.until(() => servingNodeIds(old).length === 3, 10_000, 'the old cluster serves');
    crashAll(old.nodes);
  }),
);
