/** A cluster for tests of features, as opposed to tests of its startup or of timeouts. */
import { newestFeatureLevel } from '../../src/base/index.js';
import { allNew, TestCluster, type TestClusterOptions } from './cluster.js';

type Test = { teardown(end: () => Promise<void>): unknown };

/**
 * Starts a cluster that has reached its feature level and stops with the test. Its clients and kvctl wait long enough
 * for a busy machine.
 */
export async function readyCluster(t: Test, options: TestClusterOptions = {}): Promise<TestCluster> {
  // With more nodes than replicas, no node knows every leader.
  const isReady: typeof allNew = (options.nodes ?? 3) > 3 ? ({ map }) => map.level === newestFeatureLevel : allNew;
  const cluster = await TestCluster.start({ timeoutMs: 60_000, ...options }, isReady);
  t.teardown(() => cluster.stop());
  return cluster;
}
