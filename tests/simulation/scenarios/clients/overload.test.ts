/**
 * Goal: at twice the capacity, over 80 % of the capacity is still served, at each door and in both modes. Throughput
 * never collapses on the way there, and the excess is refused with BUSY.
 * Method: nodes whose work takes simulated time, and callers that give up after their timeout.
 */
import test from '#ava';
import { logLines } from '../../../support/wordings.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { type Door, SlowCluster } from './overload.js';

const options = { shards: 1, seeds: [1], limits: { maxInflightOperations: 16_384 } };
const oneNode = { ...options, founders: 1, replication: 1 };

async function startSlowCluster(s: ClusterScenario, door: Door, bucket: string): Promise<SlowCluster> {
  await s.start();
  await s.manage({ op: 'createBucket', name: 'leaderless', mode: 'leaderless' });
  for (const { services } of s.cluster.founders)
    await s.wait(Promise.resolve(services?.start({ jetstreamDefault: true })));
  await s.runFor(2000);
  const cluster = new SlowCluster(s, 4);
  await cluster.addProgram(door, bucket);
  return cluster;
}

/** The shares of the capacity that are served in steps of 5 s. */
async function sharesServed(cluster: SlowCluster, capacity: number, factor: number, steps: number): Promise<number[]> {
  const shares: number[] = [];
  while (shares.length < steps) shares.push((await cluster.offer(factor * capacity, 5)) / capacity);
  return shares;
}

const keepsThroughput = (door: Door, bucket: string) =>
  clusterScenario(oneNode, async (t, s) => {
    const cluster = await startSlowCluster(s, door, bucket);
    const capacity = await cluster.measureCapacity();
    const shares = await sharesServed(cluster, capacity, 2, 3);
    t.true(Math.min(...shares) > 0.4 && (shares[2] as number) > 0.8, `throughput collapses: ${shares}`);
    await cluster.offer(capacity / 2, 5);
    const counts = { ...cluster.counts };
    t.true(counts.executed < 1.2 * counts.served && counts.refused < counts.served, JSON.stringify(counts));
    t.true(counts.busy > 0.9 * counts.failed, JSON.stringify(counts));
    await cluster.offer(capacity / 2, 1);
    t.is(cluster.counts.failed, counts.failed, 'nothing fails once the load has fallen');
  });

for (const door of ['plain', 'plain with timeout', 'jetstream', 'application', 'direct'] as const) {
  for (const bucket of door === 'jetstream' ? ['default'] : ['default', 'leaderless'])
    test(
      `${door} puts to the ${bucket} bucket keep their throughput at twice the capacity`,
      keepsThroughput(door, bucket),
    );
}

test.serial(
  'with the mutant overload-taken-for-burst, a node works for callers that have given up',
  findsMutant('overload-taken-for-burst', /^throughput collapses/, keepsThroughput('plain', 'default')),
);

test(
  'at five times the capacity, something is served in every 5 s, and the node reports the overload',
  clusterScenario(oneNode, async (t, s) => {
    const cluster = await startSlowCluster(s, 'plain', 'default');
    const isReported = () => s.cluster.founders[0]?.host?.counterSources.some(({ counters }) => counters.apiOverloaded);
    const capacity = await cluster.measureCapacity();
    t.false(isReported());
    const shares = await sharesServed(cluster, capacity, 5, 3);
    t.true(Math.min(...shares) > 0.02 && (shares[2] as number) > 0.2, `${shares}`);
    t.true(isReported());
    await cluster.offer(capacity / 10, 15);
    t.false(isReported());
  }),
);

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
