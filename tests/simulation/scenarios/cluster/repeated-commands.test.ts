/**
 * Goal: bucket commands are idempotent: a retry gets the first response, even from the next manager.
 * Method: a simulated cluster in which the manager's responses do not reach the client for a while.
 */
import test from '#ava';
import { systemShardId } from '../../../../src/base/index.js';
import type { BucketAdminCommand } from '../../../../src/protocol/wire/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';

const orders: readonly BucketAdminCommand[] = [
  { op: 'createBucket', name: 'users' },
  { op: 'createIndex', name: 'users', index: 'email', on: '$.email' },
  { op: 'dropIndex', name: 'users', index: 'email' },
  { op: 'renameBucket', name: 'users', to: 'people' },
  { op: 'removeBucket', name: 'people' },
];

for (const [what, isKilled] of [
  ['the same manager', false],
  ['the next manager', true],
] as const) {
  test(
    `${what} repeats the first response to an admin command whose response was lost`,
    clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
      await s.start();
      for (const order of orders) {
        const manager = s.cluster.leaderOf(systemShardId) as SimNode;
        const changes = s.cluster.clusterChecks.changes;
        const before = changes.length;
        const made = () => changes.slice(before).filter(({ buckets }) => buckets !== undefined);
        s.cluster.network.cutLink(manager.id, s.client.name, Number.POSITIVE_INFINITY);
        const response = s.client.raw.admin.manage(order, 20_000);
        await s.until(() => made().length > 0, 5000, 'the order is carried out');
        await s.runFor(100);
        if (isKilled) manager.crash(false);
        s.healPartitions();
        t.deepEqual(await s.wait(response), { done: true, epoch: made()[0]?.epoch, bucket: made()[0]?.buckets?.[0] });
        t.is(made().length, 1);
        manager.start();
        await s.untilSettled('the cluster is at rest');
      }
    }),
  );
}
