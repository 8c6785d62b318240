/**
 * Goal: a cluster is bootstrapped once, by all its founding nodes, whichever of them crash meanwhile. A replica that is
 * lost later never returns under its old id.
 * Method: simulated scenarios (`cluster-scenario.ts`) that crash nodes at many points of the bootstrap.
 */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';
import { logLines } from '../../../support/wordings.js';

/** A bootstrap takes about a second. Each seed picks one moment, mostly an early one. */
const everyMoment = Array.from({ length: 14 }, (_, at) => at);
const momentOf = ({ seed }: ClusterScenario): number => 8 * seed ** 2;

async function expectFounded(t: ExecutionContext, s: ClusterScenario): Promise<void> {
  await s.untilSettled('the cluster is founded', 30_000);
  t.is(s.changesOf('founded').length, 1);
  for (const node of s.cluster.founders) t.is(node.host?.localMap.current.epoch, s.map.epoch);
  await s.wait(s.client.connect());
  await s.fill(5);
  await s.expectFilled(t, 5);
}

for (const power of [false, true]) {
  const how = power ? 'loses power' : 'is killed';
  test(
    `a founding node ${how} at any of ${everyMoment.length} moments of the bootstrap: it completes, once`,
    clusterScenario({ seeds: everyMoment }, async (t, s) => {
      for (const node of s.cluster.founders) node.start();
      await s.runFor(momentOf(s));
      const victim = s.cluster.founders[s.seed % 3] as SimNode;
      victim.crash(power);
      await s.runFor(300);
      victim.start();
      await expectFounded(t, s);
    }),
  );

  test(
    `all founding nodes ${power ? 'lose power' : 'are killed'} at any of ${everyMoment.length} moments of the bootstrap: it completes, once`,
    clusterScenario({ founders: 5, seeds: everyMoment }, async (t, s) => {
      for (const node of s.cluster.founders) node.start();
      await s.runFor(momentOf(s));
      for (const node of s.cluster.founders) node.crash(power);
      for (const node of s.cluster.founders) {
        await s.runFor(s.world.between(0, 200));
        node.start();
      }
      await expectFounded(t, s);
    }),
  );
}

test(
  'founding nodes wait for the one that starts late, and no shard is without a majority then',
  clusterScenario({ founders: 5, shards: 8 }, async (t, s) => {
    const [late, later, ...others] = s.cluster.founders as [SimNode, SimNode, ...SimNode[]];
    for (const node of others) node.start();
    await s.runFor(10_000);
    t.is(s.changesOf('founded').length, 0);
    t.true(s.logCount(logLines.waitingForFounders) >= 3);
    late.start();
    await s.runFor(5000);
    t.is(s.changesOf('founded').length, 0);
    later.start();
    await expectFounded(t, s);
  }),
);

test(
  'two founding nodes die between their response and their start: the others do not bootstrap without them',
  clusterScenario({ founders: 5, shards: 8 }, async (t, s) => {
    for (const node of s.cluster.founders) node.start();
    const [one, two] = s.cluster.founders as [SimNode, SimNode];
    // A node that has started serves. These two never get that far.
    await s.until(() => s.cluster.founders.some(({ host }) => host !== undefined), 2000, 'somebody has begun');
    for (const node of [one, two]) node.crash(true);
    await s.runFor(6000);
    t.is(s.changesOf('founded').length, 0);
    for (const node of [one, two]) node.start();
    await expectFounded(t, s);
  }),
);

test(
  'a founding node that returns with an empty disk does not vote again: it gets new replicas from its peers',
  clusterScenario({ founders: 3, shards: 4 }, async (t, s) => {
    await s.start();
    await s.fill(20);
    const [victim] = s.cluster.founders as [SimNode];
    victim.crash(true);
    victim.wipe();
    await s.runFor(500);
    victim.start();
    await s.untilSettled('it has all its replicas');
    const ids = [...(victim.host?.replicas() ?? [])].map(({ replicaId }) => replicaId);
    t.is(ids.length, s.map.shards.filter((shard) => replicaNodesOf(shard).includes(victim.id)).length + 1);
    t.true(
      ids.every((id) => id >= 0x1_0000),
      'none has the id it had',
    );
    await s.expectFilled(t, 20);
  }),
);

test(
  'a founding node with an empty disk starts no replica while no peer responds',
  clusterScenario({ founders: 3, shards: 2 }, async (t, s) => {
    await s.start();
    await s.fill(10);
    const [victim, second, third] = s.cluster.founders as [SimNode, SimNode, SimNode];
    for (const node of s.cluster.founders) node.crash(true);
    victim.wipe();
    await s.runFor(500);
    victim.start();
    await s.runFor(10_000);
    t.false(victim.isServing);
    second.start();
    await s.runFor(10_000);
    t.is(s.changesOf('founded').length, 1);
    third.start();
    await s.untilSettled('it is whole again');
    await s.expectFilled(t, 10);
  }),
);
