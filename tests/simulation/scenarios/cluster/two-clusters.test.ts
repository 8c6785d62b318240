/**
 * Goal: two clusters with different names and one prefix never answer for each other in silence.
 * Method: they share one network, on which their nodes crash, restart, and meet after a partition.
 */
import assert from 'node:assert/strict';
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { connectRequests, findCluster } from '../../../../src/client/api/index.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import type { SimCluster } from '../../world/sim-cluster.js';
import { SimProcess } from '../../world/sim-process.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { crashAll, smallClusterOptions, startAll } from '../recovery/old-machines.js';
import { startNodeServices } from '../scenario-service.js';

const options = { ...smallClusterOptions, spares: 0, seeds: [1] };
const rounds = 30;

async function serve(s: ClusterScenario, cluster: SimCluster): Promise<void> {
  startAll(cluster.nodes);
  await s.until(() => cluster.unsettledReason() === undefined, 20_000, `${cluster.map.cluster} is up`);
  for (const node of cluster.nodes) {
    const client = await startNodeServices(s, node);
    await s.wait(client.put('default', 'owner', cluster.map.cluster));
  }
}

function connectUser(s: ClusterScenario, name: string) {
  const process = new SimProcess(name, s.world, { rate: 1, wallOffsetMs: 0 });
  const bus = s.network.connect(name, process);
  const plainGet = () =>
    new Promise<string>((resolve) => {
      const replyTo = bus.newInbox();
      bus.subscribe('client', replyTo, ({ payload }) => resolve(payload.toString()));
      bus.publish('client', 'kv.get.default.owner', emptyBytes, { replyTo });
    });
  /** The clusters that respond to plain requests. */
  const owners = async (): Promise<string> =>
    `${[...new Set(await s.wait(Promise.all(Array.from({ length: rounds }, plainGet))))].sort()}`;
  return { bus, clock: process.clock, owners };
}

const conflictsOf = ({ nodes }: SimCluster): string =>
  `${[...new Set(nodes.map(({ host }) => `${host?.status.subjectConflicts?.map(({ cluster, state }) => `${cluster} ${state}`)}`))]}`;

const laterClustersWait = clusterScenario(options, async (_t, s) => {
  await s.start();
  await serve(s, s.cluster);
  const [second, third] = ['second', 'third'].map((name) => s.addCluster(`${name}-`, { name })) as [
    SimCluster,
    SimCluster,
  ];
  await serve(s, second);
  await serve(s, third);
  const { owners } = connectUser(s, 'user');
  assert.equal(await owners(), 'sim', 'only the first cluster serves');

  crashAll([...s.cluster.nodes, ...second.nodes]);
  await serve(s, second);
  await serve(s, s.cluster);
  await s.runFor(15_000);
  assert.equal(await owners(), 'sim', 'a restart of both changes nothing');

  crashAll(s.cluster.nodes);
  await s.until(() => conflictsOf(third) === 'second withheld', 30_000, 'one of the waiting clusters begins');
  await s.runFor(15_000);
  assert.equal(await owners(), 'second');
  crashAll([...second.nodes, ...third.nodes]);
});

const isolatedNodeWaits = clusterScenario(options, async (_t, s) => {
  await s.start();
  await serve(s, s.cluster);
  const second = s.addCluster('second-', { name: 'second' });
  await serve(s, second);
  const { owners } = connectUser(s, 'user');
  for (const { name } of second.nodes) {
    s.isolate([name]);
    await s.runFor(20_000);
    s.healPartitions();
    await s.runFor(5000);
    assert.equal(await owners(), 'sim', `after ${name} was isolated`);
  }
  crashAll(second.nodes);
});

const servingClustersMeet = clusterScenario(options, async (_t, s) => {
  await s.start();
  await serve(s, s.cluster);
  const second = s.addCluster('second-', { name: 'second' });
  const secondNames = second.nodes.map(({ name }) => name);
  const { bus, clock, owners } = connectUser(s, 'user');
  const binding = await s.wait(findCluster(bus, clock, 5000, undefined));
  const client = connectRequests(bus, { prefix: 'kv', clock, random: s.world.random }, binding);
  s.isolate(secondNames, 0);
  await serve(s, second);
  s.healPartitions();

  const ownNodeClient = await startNodeServices(s, s.node('n1'));
  for (let round = 0; round < rounds; round++) {
    await s.wait(client.put('default', `order-${round}`, 'v'));
    assert.ok(await s.wait(ownNodeClient.get('default', `order-${round}`)), 'a write is in the cluster of its client');
    assert.equal(String((await s.wait(client.get('default', 'owner')))?.value), 'sim');
  }
  const areBothReported = () => conflictsOf(s.cluster) === 'second shared' && conflictsOf(second) === 'sim shared';
  await s.until(areBothReported, 10_000, 'each names the other');
  assert.equal(await owners(), 'second,sim');
  crashAll(second.nodes);
  await s.until(() => conflictsOf(s.cluster) === 'undefined', 10_000, 'the conflict is forgotten');
  await s.wait(client.close());
});

test.serial(
  'later clusters wait through a restart of the first, and only one begins when it is gone',
  laterClustersWait,
);
test.serial('an isolated node of a waiting cluster does not begin', isolatedNodeWaits);
test.serial('clusters that meet go on and name each other, and a client stays with its own', servingClustersMeet);

test.serial(
  'a cluster that begins beside another is found',
  findsMutant('begins-beside-other-cluster', /only the first cluster serves/, laterClustersWait),
);
test.serial(
  'requests that name no cluster are found',
  findsMutant('requests-name-no-cluster', /in the cluster of its client|'second'/, servingClustersMeet),
);
