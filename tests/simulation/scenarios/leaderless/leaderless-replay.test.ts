/**
 * Goal: replaying the log of a leaderless replica restores every write that its node clock covers.
 * Method: a node clock is logged in the same turn as a write, and the node is killed.
 */
import test from '#ava';
import type { StoredReplica } from '../../../../src/node/leaderless/replicas/stored-replica.js';
import type { SimNode } from '../../world/sim-node.js';
import { clusterScenario } from '../cluster-scenario.js';
import { shard1 } from '../disks/older-disk-scenarios.js';

const copyOn = ({ host }: SimNode): StoredReplica => host?.['leaderless']?.localReplicas.get(shard1) as StoredReplica;

const waysToLogClock = {
  'a rollback is found': (copy: StoredReplica) => copy.setComplete(false),
  'the copy adopts a clock': (copy: StoredReplica) => copy.adoptClock(copy.state.clock, true),
};

for (const [when, logClock] of Object.entries(waysToLogClock)) {
  test(
    `a write survives a crash if ${when} in the same turn`,
    clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
      await s.start();
      await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless', merge: 'newest' });
      await s.untilSettled('the bucket is there');
      await s.runFor(1500);
      const writes: [SimNode, Parameters<StoredReplica['readObject']>[0]][] = [];
      for (const node of s.cluster.founders) {
        const copy = copyOn(node);
        const noteLeaving = copy.queueOutgoing.bind(copy);
        copy.queueOutgoing = (key, ...rest) => {
          noteLeaving(key, ...rest);
          if (writes.push([node, key]) === 1) logClock(copy);
        };
      }
      await s.wait(s.client.raw.put('carts', 'key', 'value'));
      const [node, key] = writes[0] as (typeof writes)[number];
      node.crash(false);
      node.start();
      await s.until(() => node.isServing, 10_000, 'the node runs again');
      const entries = new Promise<number>((resolve) => {
        node.process?.run(() => copyOn(node).readObject(key, (object) => resolve(object.entries.length)));
      });
      t.is(await s.wait(entries), 1);
    }),
  );
}
