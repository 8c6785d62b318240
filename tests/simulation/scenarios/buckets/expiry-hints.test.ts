/** Goal: no replica keeps an expiry hint for ever. Method: a scripted scenario in which the new leader began from a snapshot. */
import test from '#ava';
import type { MapShard } from '../../../../src/protocol/wire/index.js';
import { createBucket, quotaScenario } from '../../workloads/quota-load.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'followers remove the hints of a removed bucket that their leader never had, and keep those of other keys',
  clusterScenario({ ...quotaScenario, shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const { raw } = s.client;
    await createBucket(s, 'removed', {});
    await s.wait(raw.put('removed', 'deleted', 'v', { ttlMs: 15_000 }));
    await s.manage({ op: 'removeBucket', name: 'removed' });
    await s.wait(raw.put('default', 'lasting', 'v', { ttlMs: 3_600_000 }));
    await s.fill(60, 1000);
    s.node('n4').start();
    await s.until(() => s.map.nodes.length === 4, 10_000, 'n4 joins');
    await s.untilSettled('the cluster rests');
    const { id: shard, replicas } = s.map.shards[0] as MapShard;
    s.cluster.wasShardMoved = true;
    await s.manage({ op: 'move', shard, from: replicas[0]?.nodeId as string, to: 'n4' });
    await s.untilSettled('the shard has moved');
    await s.wait(raw.admin.transferLeader(shard, 'n4'));
    await s.runFor(500);
    const hints = (): readonly string[] =>
      (s.map.shards[0] as MapShard).replicas.map(({ nodeId }) => {
        const records = s.node(nodeId).machine.engine.dump();
        return records.flatMap(([key]) => (key[0] === 0x78 ? [key.subarray(14).toString()] : [])).join();
      });
    t.deepEqual(hints().toSorted(), ['deleted,lasting', 'deleted,lasting', 'lasting']);
    await s.runFor(28_000);
    t.deepEqual(hints(), ['lasting', 'lasting', 'lasting']);
  }),
);
