import { TestCluster, type TestClusterOptions } from '../cluster.js';

type Test = { teardown(end: () => Promise<void>): unknown };

/** Starts a cluster that stops with the test. */
export async function readyCluster(t: Test, options: TestClusterOptions = {}): Promise<TestCluster> {
  const cluster = await TestCluster.start(options);
  t.teardown(() => cluster.stop());
  return cluster;
}
