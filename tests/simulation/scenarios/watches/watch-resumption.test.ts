/**
 * Goal: in every kind of bucket, a watch that resumes from the middle of a page misses no delete, and a replica is not
 * current while a shard is silent. Method: a store on a simulated cluster.
 */
import test from '#ava';
import { startNodeServices } from '../scenario-service.js';
import { bucketKinds, storeScenario } from '../store-scenario.js';

test.serial(
  'a watch that stopped in its first page learns of a delete',
  storeScenario({}, async (t, s, { store }) => {
    const starts = [['ordered', 0] as const, ...bucketKinds.map((name) => [name, undefined] as const)];
    for (const [name, afterRevision] of starts) {
      const bucket = store.bucket(name);
      for (const key of 'ab') await s.wait(bucket.put(key, 'v'));
      const first = bucket.watch({ afterRevision });
      t.like((await s.wait(first.next())).value, { key: 'a' });
      await s.wait(bucket.delete('a'));
      t.deepEqual((await s.wait(bucket.watch({ since: first.since }).next())).value, { type: 'reset' }, name);
    }
  }),
);

test.serial(
  'a replica is not current while a shard is silent',
  storeScenario({ founders: 2, shards: 4, management: { downAfterMs: 600_000 } }, async (t, s, { store }) => {
    const replicas = bucketKinds.map((name) => store.bucket(name).replica());
    const outages = bucketKinds.map(() => 0);
    for (const node of s.cluster.founders) {
      await s.until(() => replicas.every(({ isCurrent }) => isCurrent), 20_000, 'the replicas are current');
      node.crash(false);
      await s.runFor(3000);
      const current = new Set<number>();
      for (let look = 0; look < 200; look++) {
        for (const [at, { isCurrent }] of replicas.entries()) if (isCurrent) current.add(at);
        await s.runFor(25);
      }
      for (const [at, count] of outages.entries()) if (!current.has(at)) outages[at] = count + 1;
      node.start();
      await s.untilSettled('the node is back');
      await startNodeServices(s, node);
    }
    t.deepEqual(outages, [2, 1, 2], 'an ordered bucket is in one shard');
  }),
);
