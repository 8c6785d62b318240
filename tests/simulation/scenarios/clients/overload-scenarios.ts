/** A slow cluster under more than its capacity. */
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { type Door, SlowCluster } from './overload.js';

export const options = { shards: 1, seeds: [1], limits: { maxInflightOperations: 16_384 } };
export const oneNode = { ...options, founders: 1, replication: 1 };

export async function startSlowCluster(s: ClusterScenario, door: Door, bucket: string): Promise<SlowCluster> {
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
export async function sharesServed(
  cluster: SlowCluster,
  capacity: number,
  factor: number,
  steps: number,
): Promise<number[]> {
  const shares: number[] = [];
  while (shares.length < steps) shares.push((await cluster.offer(factor * capacity, 5)) / capacity);
  return shares;
}

export const keepsThroughput = (door: Door, bucket: string, checksRefusals = true) =>
  clusterScenario(oneNode, async (t, s) => {
    const cluster = await startSlowCluster(s, door, bucket);
    const capacity = await cluster.measureCapacity();
    const shares = await sharesServed(cluster, capacity, 2, 3);
    t.true(Math.min(...shares) > 0.4 && (shares[2] as number) > 0.8, `throughput collapses: ${shares}`);
    await cluster.offer(capacity / 2, 5);
    const counts = { ...cluster.counts };
    t.true(counts.executed < 1.2 * counts.served && counts.refused < counts.served, JSON.stringify(counts));
    if (checksRefusals) t.true(counts.busy > 0.9 * counts.failed, `too few get BUSY: ${JSON.stringify(counts)}`);
    await cluster.offer(capacity / 2, 1);
    t.is(cluster.counts.failed, counts.failed, 'nothing fails once the load has fallen');
  });
