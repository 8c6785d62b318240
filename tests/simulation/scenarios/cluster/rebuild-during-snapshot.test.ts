/** Goal: an operator can rebuild a replica that installs a snapshot. Method: simulated scenarios (`cluster-scenario.ts`). */
import test from '#ava';
import { assert, pause, shardId, systemShardId } from '../../../../src/base/index.js';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { setReadonly } from '../../../support/patching.js';
import { retentionLimits, trimLimits } from '../../world/retention.js';
import { clusterScenario } from '../cluster-scenario.js';
import { rebuild } from '../disks/older-disk-scenarios.js';

const first = shardId(1);
const options = {
  shards: 1,
  limits: { ...retentionLimits(0), ...trimLimits(2000) },
  management: { downAfterMs: 600_000 },
};

for (const isSplit of [false, true]) {
  test(
    `a replica of ${isSplit ? 'a split' : 'an unsplit'} shard is rebuilt only after its slow snapshot is installed`,
    clusterScenario(options, async (t, s) => {
      await s.start();
      const late = s.node(replicaNodesOf(s.cluster.shardOf(first))[2] as string);
      late.crash(false);
      if (isSplit) {
        await s.manage({ op: 'split', shard: first, at: 2 ** 31 });
        await s.until(() => s.changesOf('splitDone').length === 1, 10_000, 'the split is done');
      }
      await s.fill(60, 2000);
      await s.runFor(2000);
      late.start();
      await s.until(() => late.store !== undefined, 10_000, 'the state is open');
      const { store, process } = late;
      assert(store !== undefined && process !== undefined, 'the node runs');
      const install = store.installSnapshot.bind(store);
      let isHeld = true;
      setReadonly(store, 'installSnapshot', async (id, ...rest) => {
        while (isHeld && id !== systemShardId) await pause(process.clock, 10);
        return install(id, ...rest);
      });
      const replica = () => [...(late.host?.replicas() ?? [])].find((group) => group.shardId === first);
      await s.until(() => replica()?.isInstallingSnapshot === true, 10_000, 'the installation begins');
      const discardedId = replica()?.replicaId;
      rebuild(s, late, first);
      await s.runFor(3000);
      t.is(replica()?.replicaId, undefined, 'the installation would overwrite the state of a new replica');
      isHeld = false;
      await s.untilSettled('the replica is rebuilt');
      t.not(replica()?.replicaId ?? discardedId, discardedId);
      await s.expectFilled(t, 60, 2000);
    }),
  );
}
