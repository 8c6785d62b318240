/**
 * Goal: of two clusters with one name, clients and empty nodes get the one with the majority.
 * Method: a cluster is lost, another is bootstrapped from the same configuration, and the old machines return.
 */
import test from '#ava';
import { emptyBytes } from '../../src/base/index.js';
import { adminSubject, censusSubject, clusterIdOf } from '../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from './cluster-scenario.js';
import type { SimCluster } from './sim-cluster.js';
import type { SimNode } from './sim-node.js';

const small = { shards: 1, seeds: [1], management: { downAfterMs: 600_000 } };
const idOf = ({ map }: SimCluster): string => clusterIdOf(map) ?? 'none';
const serving = ({ nodes }: SimCluster): string[] => nodes.filter((node) => node.isServing).map(({ id }) => id);
const straysOf = ({ host }: SimNode): string[] =>
  (host?.status.strays ?? []).map(
    ({ node, state, hasMajority }) => `${node} ${state}${hasMajority ? ' majority' : ''}`,
  );

function start(nodes: readonly SimNode[]): void {
  for (const node of nodes) node.start();
}

function crash(nodes: readonly SimNode[]): void {
  for (const node of nodes) node.crash(true);
}

async function oldCluster(s: ClusterScenario, level?: number): Promise<SimCluster> {
  const old = s.addCluster('old-', { spares: 0, ...(level && { management: { level } }) });
  start(old.nodes);
  await s.until(() => old.whatIsLeft() === undefined, 20_000, 'the old cluster is founded');
  const client = s.newClient(2);
  await s.wait(client.connect());
  await s.wait(client.put('key', 'old'));
  await s.run(500);
  return old;
}

async function afterLoss(s: ClusterScenario, level?: number): Promise<SimCluster> {
  const old = await oldCluster(s, level);
  crash(old.nodes);
  await s.begin();
  await s.put('key', 'new');
  return old;
}

/** The old machines boot behind a partition, which heals once they serve. */
async function returnRunning(s: ClusterScenario, nodes: readonly SimNode[]): Promise<void> {
  s.isolate(
    nodes.map(({ name }) => name),
    0,
  );
  start(nodes);
  await s.run(2000);
  s.mend();
}

/** Like release 0.3, the old machines take no part in the census, and know no field that came with it. */
function asOldRelease(s: ClusterScenario): void {
  s.cluster.network.watch = ({ from, to, message }) => {
    if (message.subject === censusSubject('sim')) return !from.startsWith('old-') && !to.startsWith('old-');
    if (to.startsWith('old-') && message.payload.includes('onlyOldReleases'))
      Object.assign(message, { payload: Buffer.from('{"op":"map"}') });
    if (from.startsWith('old-') && message.payload.includes('"founding":"established"'))
      Object.assign(message, { payload: Buffer.from('{"founding":"established"}') });
    return true;
  };
}

async function readByNewClient(s: ClusterScenario, number: number): Promise<string | null> {
  const client = s.newClient(number);
  await s.wait(client.connect());
  return s.wait(client.get('key'));
}

test(
  'old machines that boot withdraw, stay out while their successor is down, and keep their data',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    const received = new Set<string>();
    s.cluster.network.watch = ({ to, message: { subject } }) => {
      if (to.startsWith('old-') && !subject.startsWith('_INBOX')) received.add(subject);
      return true;
    };
    start(old.nodes);
    await s.run(2000);
    s.cluster.network.connect('c1', s.client.life).publish('client', adminSubject('sim', s.node('n1').id), emptyBytes);
    t.is(await readByNewClient(s, 3), 'new');
    t.deepEqual(straysOf(s.node('n1')), ['n1 withdrawn', 'n2 withdrawn', 'n3 withdrawn']);
    t.like(s.node('n1').host?.status.strays?.[1], { clusterId: idOf(old), host: 'old-n2' });
    crash(s.cluster.nodes);
    await s.run(8000);
    t.deepEqual([serving(old), [...received]], [[], [censusSubject('sim')]]);
    crash(old.nodes);
    start(old.nodes);
    await s.until(() => old.whatIsLeft() === undefined, 20_000, 'the old cluster serves by itself');
    t.is(await readByNewClient(s, 4), 'old');
    crash(old.nodes);
  }),
);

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
  'a running node withdraws when a partition heals, and is forgotten once it is stopped',
  clusterScenario(small, async (t, s) => {
    const old = await afterLoss(s);
    await returnRunning(s, [old.node('n2')]);
    t.deepEqual(serving(old), ['n2']);
    await s.until(() => `${straysOf(s.node('n1'))}` === 'n2 withdrawn', 15_000, 'it has withdrawn');
    t.deepEqual(serving(old), []);
    crash(old.nodes);
    await s.until(() => straysOf(s.node('n1')).length === 0, 5000, 'it is forgotten');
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
  'a stray of release 0.3 is reported, and direct clients send it nothing but map requests',
  clusterScenario(small, async (t, s) => {
    asOldRelease(s);
    const old = await afterLoss(s, 15);
    old.node('n2').start();
    await s.until(() => old.node('n2').isServing, 5000, 'the stray serves');
    await s.run(10);
    t.deepEqual(s.cluster.nodes.map(straysOf), Array(3).fill(['n2 oldRelease']));
    const { network } = s.cluster;
    const { watch } = network;
    const received = new Set<string>();
    network.watch = (passage) => {
      if (passage.from.startsWith('c') && passage.to === 'old-n2') received.add(passage.message.subject);
      return watch(passage);
    };
    for (let number = 3; number < 23; number++) {
      t.is(clusterIdOf((await s.wait(s.client.raw.map())).map), idOf(s.cluster));
      t.is(await readByNewClient(s, number), 'new');
      t.is((await s.wait(s.client.raw.nodeStatus('n2'))).strays?.length, 1);
      await s.put(`key-${number}`, 'new');
    }
    t.is(await s.wait(s.client.raw.count('default')), 21);
    t.deepEqual([...received], ['_kv.sim.map']);
    crash(s.cluster.nodes);
    await t.throwsAsync(s.wait(s.client.raw.map(1000)), { code: 'NO_LEADER' });
    crash(old.nodes);
  }),
);
