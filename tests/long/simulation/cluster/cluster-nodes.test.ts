/**
 * Goal: nodes leave, crash and return, and the cluster repairs its replicas automatically, whichever node is the
 * manager.
 * Method: simulated scenarios (`cluster-scenario.ts`).
 */

import test from '#ava';
import { type ReplicaId, systemShardId } from '../../../../src/base/index.js';
import type { Manager } from '../../../../src/node/cluster/manager.js';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const conditionOf = (s: ClusterScenario, node: SimNode): string | undefined =>
  s.map.nodes.find(({ id }) => id === node.id)?.condition;

const holds = (s: ClusterScenario, node: SimNode): number =>
  [s.map.system, ...s.map.shards].filter((shard) => replicaNodesOf(shard).includes(node.id)).length;

/** A node that is not the manager. */
const another = (s: ClusterScenario): SimNode =>
  s.cluster.nodes.find((node) => node.isServing && node !== s.cluster.manager) as SimNode;

test(
  'a node is drained under load: no operation fails, it ends up empty, and it gets its share again when reactivated',
  clusterScenario({ founders: 4, shards: 6 }, async (t, s) => {
    await s.start();
    await s.fill();
    const work = s.startWorkload();
    const node = another(s);
    await s.manage({ op: 'drain', node: node.id });
    await s.untilSettled('it is drained', 60_000, () => conditionOf(s, node) === 'drained');
    t.is(holds(s, node), 0);
    t.is(node.host?.status.shards.length, 0);
    // A drained node may be stopped and started.
    await s.wait(node.stop());
    await s.runFor(500);
    node.start();
    await s.runFor(1000);
    t.is(node.host?.status.shards.length, 0);
    await s.manage({ op: 'recommission', node: node.id });
    await s.untilSettled('it has its share', 60_000, () => holds(s, node) > 0);
    t.is(work.counts.failed + work.counts.unknown, 0);
    t.true(work.counts.ok > 100);
    await s.expectFilled(t);
  }),
);

test(
  "the manager's node is drained: the next manager completes the drain",
  clusterScenario({ founders: 4, shards: 6 }, async (t, s) => {
    await s.start();
    await s.fill();
    const work = s.startWorkload();
    const node = s.cluster.manager;
    await s.manage({ op: 'drain', node: node.id });
    await s.untilSettled('it is drained', 60_000, () => conditionOf(s, node) === 'drained');
    t.not(s.cluster.manager, node);
    t.is(holds(s, node), 0);
    t.is(work.counts.failed + work.counts.unknown, 0);
    await s.expectFilled(t);
  }),
);

for (const power of [false, true]) {
  test(
    `a drain goes on when the manager ${power ? 'loses power' : 'is killed'} in the middle of it`,
    clusterScenario({ founders: 5, shards: 8, management: { maxMoves: 2 } }, async (t, s) => {
      await s.start();
      await s.fill();
      const node = another(s);
      await s.manage({ op: 'drain', node: node.id });
      await s.until(() => s.changesOf('moveDone').length > 0, 10_000, 'a part of it is done');
      const { manager } = s.cluster;
      manager.crash(power);
      await s.runFor(1500);
      manager.start();
      await s.untilSettled('it is drained', 60_000, () => conditionOf(s, node) === 'drained');
      await s.expectFilled(t);
    }),
  );
}

test(
  'a decommissioned node is drained, then forgotten by all nodes, and does not rejoin by itself',
  clusterScenario({ founders: 4, shards: 4 }, async (t, s) => {
    await s.start();
    await s.fill();
    const node = another(s);
    await t.throwsAsync(s.manage({ op: 'decommission', node: node.id }), { code: 'BUSY' });
    await s.untilSettled('it is drained', 60_000, () => conditionOf(s, node) === 'drained');
    await s.manage({ op: 'decommission', node: node.id });
    await s.untilSettled('it is forgotten');
    t.is(s.map.nodes.length, 3);
    node.crash(false);
    await s.runFor(500);
    node.start();
    await s.runFor(5000);
    t.is(s.map.nodes.length, 3);
    t.is(node.host?.status.shards.length ?? 0, 0);
    await s.expectFilled(t);
  }),
);

test(
  'one of 5 nodes dies permanently under load: every shard is fully replicated again without an operator',
  clusterScenario({ founders: 5, shards: 6, management: { downAfterMs: 2000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    const work = s.startWorkload();
    const node = another(s);
    s.cluster.kill(node, true);
    await s.untilSettled(
      'all is replicated again',
      60_000,
      () => conditionOf(s, node) === 'down' && holds(s, node) === 0,
    );
    await s.expectFilled(t);
    t.true(work.counts.ok > 100);

    s.cluster.revive(node);
    await s.untilSettled('it has a share again', 60_000, () => conditionOf(s, node) === 'up' && holds(s, node) > 0);
    await s.expectFilled(t);
  }),
);

test(
  "the manager's node dies permanently: the next manager replaces it, and the system shard is fully replicated again",
  clusterScenario({ founders: 5, shards: 4, management: { downAfterMs: 2000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    const node = s.cluster.manager;
    s.cluster.kill(node, false);
    await s.untilSettled(
      'all is replicated again',
      60_000,
      () => conditionOf(s, node) === 'down' && holds(s, node) === 0,
    );
    t.is(replicaNodesOf(s.map.system).length, 3);
    t.false(replicaNodesOf(s.map.system).includes(node.id));
    await s.expectFilled(t);
  }),
);

test(
  'of two replicas to remove, the dead one goes first, so that the shard tolerates another failure sooner',
  clusterScenario({ founders: 5, shards: 10, management: { downAfterMs: 1500 } }, async (t, s) => {
    await s.start();
    const { manager } = s.cluster;
    const shard = s.map.shards.find((one) => {
      const [first, ...others] = replicaNodesOf(one);
      return first === manager.id || !others.includes(manager.id);
    });
    if (shard === undefined) throw new Error('every shard has a follower beside the manager');
    const leader = s.node(replicaNodesOf(shard)[0] as string);
    const group = [...(leader.host?.replicas() ?? [])].find(({ shardId }) => shardId === shard.id);
    if (group === undefined) throw new Error('it does not lead');
    // The first in the list of voters is alive.
    const { voters, nodes } = group.raft.configuration;
    const [alive, dead] = voters.filter((id) => id !== group.replicaId) as [ReplicaId, ReplicaId];
    const homeOf = (id: ReplicaId): string => nodes?.[id] as string;
    s.cluster.network.intercept = ({ message }) => !message.payload.includes('replaceReplica');
    s.cluster.kill(s.node(homeOf(dead)), true);
    await s.manage({ op: 'drain', node: homeOf(alive) });
    await s.until(() => s.cluster.shardOf(shard.id).leaving.length === 2, 20_000, 'both are to go');
    s.cluster.network.intercept = () => true;
    await s.until(() => group.raft.configuration.outgoing.length > 0, 20_000, 'one goes');
    t.false(group.raft.configuration.voters.includes(dead));
  }),
);

test(
  'a node that returns before its timeout keeps its replicas, and nothing moves',
  clusterScenario({ founders: 4, shards: 6, management: { downAfterMs: 6000 } }, async (t, s) => {
    await s.start();
    const node = another(s);
    const held = holds(s, node);
    node.crash(true);
    await s.runFor(4000);
    node.start();
    await s.runFor(6000);
    t.is(holds(s, node), held);
    t.deepEqual(s.changesOf('moveBegan'), []);
    t.deepEqual(s.changesOf('nodeChanged'), []);
  }),
);

test(
  'a node that is dead at a full cluster restart is detected and replaced by the new manager',
  clusterScenario({ founders: 5, shards: 4, management: { downAfterMs: 2000 } }, async (t, s) => {
    await s.start();
    await s.fill();
    const node = another(s);
    s.cluster.kill(node, true);
    for (const other of s.cluster.members) other.crash(true);
    await s.runFor(300);
    for (const other of s.cluster.members) other.start();
    await s.untilSettled(
      'all is replicated again',
      60_000,
      () => conditionOf(s, node) === 'down' && holds(s, node) === 0,
    );
    await s.expectFilled(t);
  }),
);

test(
  'the members of the system shard die one at a time, with pauses: the cluster keeps a manager throughout',
  clusterScenario({ founders: 6, shards: 3, management: { downAfterMs: 1500 } }, async (t, s) => {
    await s.start();
    await s.fill(20);
    for (let deaths = 0; deaths < 3; deaths++) {
      const node = s.node(replicaNodesOf(s.map.system)[deaths % 2] as string);
      s.cluster.kill(node, deaths % 2 === 0);
      await s.untilSettled(`death ${deaths + 1} is got over`, 60_000, () => holds(s, node) === 0);
    }
    t.is(s.cluster.deadNodes.size, 3);
    t.is(replicaNodesOf(s.map.system).length, 3);
    await s.expectFilled(t, 20);
  }),
);

test(
  'a partitioned manager is replaced, its commands are not applied, and the map has one history',
  clusterScenario({ founders: 4, shards: 4, management: { downAfterMs: 60_000 } }, async (t, s) => {
    await s.start();
    const old = s.cluster.manager;
    const before = s.map.epoch;
    s.isolate([old.id]);
    const order = s.cluster.nodes.find((node) => node !== old) as SimNode;
    await s.until(() => s.cluster.leaderOf(systemShardId) !== old, 10_000, 'another one leads');
    await s.manage({ op: 'setNode', node: order.id, weight: 2 });
    t.is(s.map.epoch, before + 1);
    s.healPartitions();
    await s.untilSettled('all have one map');
    t.is(old.host?.localMap.current.nodes.find(({ id }) => id === order.id)?.weight, 2);
  }),
);

test(
  'the manager takes one step at a time, however often it is woken',
  clusterScenario({ founders: 3, shards: 2 }, async (t, s) => {
    await s.start();
    const manager = s.cluster.manager.cluster?.['manager']?.['manager'] as Manager;
    const step = manager['reconcile'];
    let steps = 0;
    manager['reconcile'] = () => {
      steps++;
      return step.call(manager);
    };
    for (let n = 0; n < 100; n++) {
      // The step that the first command triggers waits for the next command, which wakes the manager again.
      for (const node of ['n1', 'n2', 'n3']) s.sendCommand({ op: 'setNode', node, weight: 1 + (n % 3) });
      await s.runFor(11);
    }
    await s.runFor(2000);
    steps = 0;
    await s.runFor(5000);
    t.true(steps >= 4 && steps <= 6, `${steps} steps in 5 s`);
  }),
);
