/**
 * Goal: elections, restarts and lost disks beside another cluster of the same name never favour the wrong one.
 * Method: a cluster is lost, another is bootstrapped from the same configuration, and the old machines return.
 */
import test from '#ava';
import { clusterIdOf } from '../../../src/protocol/wire/index.js';
import { clusterScenario } from '../../simulation/cluster-scenario.js';
import {
  afterLoss,
  asOldRelease,
  crash,
  idOf,
  oldCluster,
  returnRunning,
  serving,
  small,
  start,
  straysOf,
} from '../../simulation/old-machines.js';

test(
  'an old machine that boots during an election waits for its result',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s, 14);
    s.cluster.manager.life?.pause();
    start(old.nodes);
    await s.until(() => s.logged('withdrawn:') === 3 || serving(old).length > 0, 5000, 'the old nodes have decided');
    t.deepEqual(serving(old), []);
  }),
);

test(
  'two majorities report each other, and the younger cluster comes back from a restart of all nodes',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    await returnRunning(s, old.nodes);
    await s.run(6000);
    const all = ['n1', 'n2', 'n3'].map((id) => `${id} serving majority`);
    t.deepEqual([straysOf(s.node('n1')), straysOf(old.node('n3'))], [all, all]);
    for (let round = 0; round < 10; round++) t.is(clusterIdOf((await s.wait(s.client.raw.map())).map), idOf(s.cluster));
    await s.ask({ op: 'createBucket', name: 'ours' });
    s.cluster.manager.crash(true);
    await s.run(7000);
    t.deepEqual([s.logged('withdraw'), old.map.buckets.length], [0, 1]);
    crash(s.cluster.nodes.filter(({ isUp }) => isUp).slice(1));
    await s.run(2500);
    for (let round = 0; round < 10; round++)
      t.is(clusterIdOf((await s.wait(s.client.raw.map())).map), idOf(s.cluster), 'a client outlasts a short outage');
    crash(s.cluster.nodes);
    s.node('n1').start();
    await s.run(5000);
    t.deepEqual(serving(s.cluster), []);
    start(s.cluster.nodes);
    await s.rest('the younger cluster is back');
  }),
);

test(
  'empty and joining nodes do not guess between two majorities',
  clusterScenario({ ...small, spares: 1 }, async (t, s) => {
    const old = await afterLoss(s);
    await returnRunning(s, old.nodes);
    crash([s.node('n3')]);
    s.node('n3').wipe();
    await s.run(2000);
    start(s.cluster.nodes);
    await s.run(3000);
    t.deepEqual([serving(s.cluster), s.logged('cannot choose between'), old.map.nodes.length], [['n1', 'n2'], 2, 3]);
    crash(old.nodes.slice(1));
    await s.rest('both have entered the cluster with the majority', 30_000, () => s.map.nodes.length === 4);
  }),
);

for (const release of ['this build', 'release 0.3']) {
  test(
    `--replace-cluster bootstraps beside a node of ${release}, and never a second time`,
    clusterScenario(small, async (t, s) => {
      if (release !== 'this build') asOldRelease(s);
      const old = await oldCluster(s, release === 'this build' ? undefined : 15);
      crash(old.nodes.slice(1));
      await s.run(2000);
      for (const node of s.cluster.nodes) node.replaces = [idOf(old)];
      await s.begin();
      await s.put('key', 'new');
      t.not(idOf(s.cluster), idOf(old));
      crash(s.cluster.nodes);
      s.node('n1').wipe();
      s.node('n1').start();
      await s.run(5000);
      t.deepEqual(serving(s.cluster), []);
      start(s.cluster.nodes);
      await s.rest('the empty node has rejoined');
      t.is(await s.get('key'), 'new');
    }),
  );
}

test(
  'a node refuses to replace its own cluster',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    const node = Object.assign(old.node('n1'), { replaces: [idOf(old)], mayExitWith: () => true });
    node.start();
    await s.run(1000);
    t.regex(node.refusal ?? '', /names the cluster that this data directory belongs to/);
  }),
);

test(
  'lost messages do not move a client to another majority',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    await returnRunning(s, old.nodes);
    await s.run(4000);
    s.cluster.network.watch = ({ from, to }) => from !== 'c1' || to.startsWith('old-');
    await t.throwsAsync(s.wait(s.client.raw.map(4000)));
    crash(old.nodes);
  }),
);

test(
  'an admin command for a cluster of release 0.3 is not executed by its successor',
  clusterScenario(small, async (t, s) => {
    asOldRelease(s);
    const old = await oldCluster(s, 15);
    const client = s.newClient(3);
    await s.wait(client.connect());
    for (const node of s.cluster.nodes) node.replaces = [idOf(old)];
    await s.begin();
    await s.wait(client.raw.manage({ op: 'createBucket', name: 'theirs' }));
    await s.run(500);
    t.deepEqual([old.map.buckets.length, s.map.buckets.length], [2, 1]);
    crash(old.nodes);
  }),
);

test(
  'an emptied node does not enter another majority during an election',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    await returnRunning(s, old.nodes);
    const { manager } = s.cluster;
    const { network } = s.cluster;
    network.watch = ({ to, message }) => to.startsWith('old-') || !message.subject.includes('.raft.');
    manager.crash(true);
    manager.wipe();
    manager.start();
    await s.run(1000);
    t.is(manager.lastMap, undefined);
    crash(old.nodes);
  }),
);

test(
  'a withdrawn cluster stays out if it was declared replaced, whatever the clocks say',
  clusterScenario(small, async (t, s) => {
    const old = await oldCluster(s);
    crash(old.nodes);
    for (const node of s.cluster.nodes) {
      node.replaces = [idOf(old)];
      node.clockFault.wallOffsetMs = -60_000;
    }
    await s.begin();
    start(old.nodes);
    await s.run(5000);
    t.deepEqual(serving(old), []);
    crash(s.cluster.nodes);
    await s.run(310_000);
    t.deepEqual(serving(old), []);
    crash(old.nodes);
  }),
);

test(
  'a withdrawn cluster stays out during a long partition, and serves after a restart without the other one',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    start(old.nodes);
    await s.run(8000);
    s.isolate(
      old.nodes.map(({ name }) => name),
      0,
    );
    await s.run(320_000);
    s.mend();
    await s.run(10_000);
    t.deepEqual(serving(old), []);
    crash([...s.cluster.nodes, ...old.nodes]);
    start(old.nodes);
    await s.until(() => serving(old).length === 3, 10_000, 'the old cluster serves');
    crash(old.nodes);
  }),
);
