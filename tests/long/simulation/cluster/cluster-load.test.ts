/** Goal: a leader that the manager chooses by load is elected, and keeps leading under the next manager. */
import test from '#ava';
import { leaderOf } from '../../../../src/node/cluster/leaders/leader-choice.js';
import { reportIntervalMs } from '../../../../src/node/cluster/load-reporter.js';
import { managerSubject } from '../../../../src/protocol/wire/index.js';
import { clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';

test(
  'a node with all the load hands a shard over, and a new manager does not take it back',
  clusterScenario({ shards: 6, seeds: [1], management: { downAfterMs: 60_000 } }, async (t, s) => {
    await s.start();
    await s.fill(10);
    s.cluster.wasShardMoved = true;
    // Simulating this many operations would be slow, so the test reports them on the node's behalf.
    const busy = s.map.shards.filter((shard) => leaderOf(shard) === 'n1');
    const shards = busy.map(({ id }) => ({
      shardId: id,
      reads: 0,
      writes: 8000,
      hottestPosition: 0,
      hottestOperations: 0,
    }));
    const chosen = () => s.map.shards.find(({ evenLeader }) => evenLeader !== undefined);
    while (chosen() === undefined && s.world.nowMs < 400_000) {
      const report = JSON.stringify({
        op: 'load',
        node: 'n1',
        periodMs: reportIntervalMs,
        operations: 16_000,
        processorMs: 0,
        shards,
        sizes: [],
      });
      s.node('n1').cluster?.bus.publish('client', managerSubject('sim'), Buffer.from(report));
      await s.runFor(reportIntervalMs);
    }
    const shard = chosen();
    if (shard === undefined) return t.fail('no leader was chosen by load');
    await s.untilSettled('the chosen node leads');
    t.not(s.cluster.leaderOf(shard.id)?.id, s.node('n1').id);
    const { manager } = s.cluster;
    manager.crash(false);
    await s.runFor(5000);
    manager.start();
    await s.untilSettled('another manager has begun');
    t.deepEqual(chosen(), shard);
    t.is(s.cluster.leaderOf(shard.id)?.id, leaderOf(shard));
  }),
);
