/**
 * Goal: a node with a stale cluster map does no harm, whatever it leads.
 * Method: simulated scenarios (`cluster-scenario.ts`) in which map updates reach some nodes late.
 */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

/** Drops every message that would show these nodes a newer map: changes, whole maps and gossip. */
function keepOld(s: ClusterScenario, nodes: readonly SimNode[]): void {
  s.cluster.network.intercept = ({ to, message }) => {
    const isNews = message.subject.startsWith('_kv.sim.mapchange') || message.subject.startsWith('_kv.sim.gossip');
    return !isNews || nodes.every(({ id }) => id !== to);
  };
}

test(
  'a leader that missed a move does not undo it, even if the node that lost its replica has the old map too',
  clusterScenario({ founders: 4, shards: 4, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await s.start();
    await s.fill(20);
    const { manager } = s.cluster;
    const shard = s.map.shards.find((one) => !replicaNodesOf(one).includes(manager.id));
    if (shard === undefined) throw new Error('every shard has a replica beside the manager');
    const [first, second, third] = replicaNodesOf(shard).map((id) => s.node(id)) as [SimNode, SimNode, SimNode];
    // Wait until every node has finished fetching the map from the manager.
    await s.runFor(1000);
    keepOld(s, [second, third]);
    const { epoch } = s.map;
    s.cluster.wasShardMoved = true;
    await s.manage({ op: 'move', shard: shard.id, from: third.id, to: manager.id });
    await s.until(() => s.changesOf('moveDone').length === 1, 5000, 'the move is over');
    t.is(third.host?.localMap.current.epoch, epoch, 'it does not know');

    const group = [...(first.host?.replicas() ?? [])].find(({ shardId }) => shardId === shard.id);
    const successor = group?.voterOn(second.id);
    if (group === undefined || successor === undefined) throw new Error('no replica');
    first.process?.run(() => {
      group.raft.transferLeadership(successor, first.process?.clock.nowMs() ?? 0);
      first.host?.markGroupForTurn(group);
    });
    await s.until(() => s.cluster.leaderOf(shard.id) === second, 2000, 'the other one leads');
    first.crash(false);
    await s.runFor(3000);
    t.is(s.cluster.leaderOf(shard.id), second);
    const voters = s.cluster.checks.membership(shard.id)?.nodes ?? {};
    t.deepEqual(new Set(Object.values(voters)), new Set([first.id, second.id, manager.id]));
    s.cluster.network.intercept = () => true;
    await s.runFor(3000);
    first.start();
    await s.expectFilled(t, 20);
  }),
);
