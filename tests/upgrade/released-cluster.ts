/** Clusters of any release. Only the release's own client talks to them, since today's does not work with most. */
import type { Test } from 'tap';
import { TestCluster, type TestClusterOptions } from '../support/cluster.js';
import { until } from '../support/until.js';
import { connectTo } from './doors.js';
import type { Build } from './releases.js';

/** Waits until these nodes serve, every shard has a leader, and the map has the build's feature level. */
export async function untilReleaseServes(cluster: TestCluster, build: Build, ids = cluster.nodeIds): Promise<void> {
  for (const id of ids) {
    const node = cluster.nodeOf(id);
    await until(`${id} serves`, () => !node.isRunning || cluster.logOf(id).includes('"serving"'));
    if (!node.isRunning) throw new Error(`${id} has exited:\n${cluster.logOf(id)}`);
  }
  await until(`the cluster of release ${build.name} serves`, async () => {
    const client = await connectTo(cluster.nats.url, build);
    const { map, leaders } = await client.map(2000).finally(() => client.close());
    return (map.level ?? 1) === build.level && !leaders.includes(null);
  });
}

/** The cluster stops with the test. Its nodes run in this process once `cluster.kvd` is unset, unless the options differ. */
export async function startRelease(t: Test, build: Build, options: TestClusterOptions): Promise<TestCluster> {
  const cluster = await TestCluster.create({ kvd: build.kvd, inProcess: true, ...options });
  t.teardown(() => cluster.stop());
  for (const id of cluster.nodeIds) cluster.startNode(id);
  await untilReleaseServes(cluster, build);
  return cluster;
}

/** Starts today's build on the directories of these nodes, which are stopped. */
export function startPresent(cluster: TestCluster, ids = cluster.nodeIds): void {
  cluster.kvd = undefined;
  for (const id of ids) cluster.startNode(id);
}
