/**
 * Goal: at twice the capacity, over 80 % of the capacity is still served, at each door and in both modes.
 * Method: nodes whose work takes simulated time. Throughput is measured once the backlog is as old as the timeout.
 */
import test from '#ava';
import { logLines } from '../../../support/wordings.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';
import { type Door, SlowCluster } from './overload.js';

const options = { shards: 1, seeds: [1], limits: { maxInflightOperations: 16_384 } };

async function startSlowCluster(s: ClusterScenario, door: Door, bucket: string): Promise<SlowCluster> {
  await s.start();
  await s.manage({ op: 'createBucket', name: 'leaderless', mode: 'leaderless' });
  for (const node of s.cluster.founders) await startNodeServices(s, node);
  const cluster = new SlowCluster(s, 4);
  await cluster.addProgram(door, bucket);
  return cluster;
}

for (const door of ['plain', 'application', 'direct'] as const) {
  for (const bucket of ['default', 'leaderless']) {
    test(
      `${door} puts to the ${bucket} bucket keep their throughput at twice the capacity`,
      clusterScenario({ ...options, founders: 1, replication: 1 }, async (t, s) => {
        const cluster = await startSlowCluster(s, door, bucket);
        const capacity = await cluster.measureCapacity();
        await cluster.offer(2 * capacity, 10);
        const served = await cluster.offer(2 * capacity, 4);
        const { counts } = cluster;
        t.true(served > 0.8 * capacity, `${served} of ${capacity}`);
        t.true(counts.executed < 1.2 * counts.served && counts.refused < counts.served, JSON.stringify(counts));
      }),
    );
  }
}

test(
  'a leader with seconds of work waiting keeps leading, and serves it all',
  clusterScenario(options, async (t, s) => {
    const cluster = await startSlowCluster(s, 'direct', 'default');
    const elections = s.logCount(logLines.becameLeader);
    await cluster.offer(2500, 0.3);
    await s.runFor(4000);
    t.is(s.logCount(logLines.becameLeader), elections);
    t.like(cluster.counts, { served: 750, failed: 0 });
    t.true(cluster.counts.executed < 1.2 * 750, JSON.stringify(cluster.counts));
  }),
);
