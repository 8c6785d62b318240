/** Goal: an operator can rebuild a replica of a split shard at any moment. Method: a simulated scenario (`cluster-scenario.ts`). */
import test from '#ava';
import { shardId } from '../../../../src/base/index.js';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { retentionLimits, trimLimits } from '../../world/retention.js';
import { clusterScenario } from '../cluster-scenario.js';
import { rebuild } from '../disks/older-disk-scenarios.js';

const parent = shardId(1);

test(
  'a replica of a split shard is rebuilt while it installs a snapshot',
  clusterScenario(
    { shards: 1, limits: { ...retentionLimits(0), ...trimLimits(2000) }, management: { downAfterMs: 600_000 } },
    async (t, s) => {
      await s.start();
      const late = s.node(replicaNodesOf(s.cluster.shardOf(parent))[2]);
      late.crash(false);
      await s.manage({ op: 'split', shard: parent, at: 2 ** 31 });
      await s.until(() => s.changesOf('splitDone').length === 1, 10_000, 'the split is done');
      await s.fill(60, 2000);
      await s.runFor(2000);
      late.start();
      const replica = () => [...(late.host?.replicas() ?? [])].find((group) => group.shardId === parent);
      await s.until(() => replica()?.raft.isInstallingSnapshot === true, 10_000, 'the snapshot is accepted');
      const discardedId = replica()?.replicaId;
      rebuild(s, late, parent);
      await s.untilSettled('the replica is rebuilt');
      t.not(replica()?.replicaId ?? discardedId, discardedId);
      await s.expectFilled(t, 60, 2000);
    },
  ),
);
