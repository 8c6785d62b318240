/** The kinds of data that releases after 0.1 added. */
import type { Test } from 'tap';
import { type Feature as GatedFeature, supports } from '../../../src/base/index.js';
import { TestCluster } from '../../support/cluster.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { untilLevel } from '../feature-level.js';
import type { Build } from '../releases.js';
import { bootstrapBuckets } from '../stored-data.js';
import { backups } from './backups.js';
import { branchDigests } from './branch-digests.js';
import { caches } from './caches.js';
import { connectPrograms, type FeatureCheck, type FeatureScenario } from './feature.js';
import { history } from './history.js';
import { indexes } from './indexes.js';
import { jetstream, jetstreamDomain } from './jetstream.js';
import { largePayloadConfig, largeValues } from './large-values.js';
import { leaderless } from './leaderless.js';
import { leaderlessSplits } from './leaderless-splits.js';
import { leaseRecords } from './lease-records.js';
import { leases } from './leases.js';
import { lineage } from './lineage.js';
import { locks } from './locks.js';
import { mirrors } from './mirrors.js';
import { orderedBuckets } from './ordered-buckets.js';
import { replacedBuckets } from './replaced-buckets.js';
import { requestOutcomes } from './request-outcomes.js';
import { sessions } from './sessions.js';
import { splits } from './splits.js';
import { valueFiles } from './value-files.js';
import { watchToken } from './watch-token.js';

/**
 * Each has its title and the feature that a release needs for it. Written in this order, so that splits cut the data before them
 * and backups contain them. Checked in reverse order.
 */
const features: readonly (readonly [string, GatedFeature, FeatureScenario])[] = [
  ['a replaced bucket', 'orphanedLeases', replacedBuckets],
  ['leaderless buckets', 'leaderlessBuckets', leaderless],
  ['history', 'history', history],
  ['indexes and unique values', 'uniqueIndexes', indexes],
  ['value files', 'valueFiles', valueFiles],
  ['caches', 'caches', caches],
  ['leases', 'leases', leases],
  ['lease records', 'backups', leaseRecords],
  ['locks', 'leases', locks],
  ['an ordered bucket', 'orderedBuckets', orderedBuckets],
  ['a bucket of a JetStream client', 'orderedBuckets', jetstream],
  ['values of 1 MiB', 'largeValues', largeValues],
  ['outcomes of requests', 'requestKinds', requestOutcomes],
  ['digests of transactions', 'branchDigests', branchDigests],
  ['sessions of applications', 'applicationSessions', sessions],
  ['lineage', 'lineage', lineage],
  ['leaderless keys in split shards', 'leaderlessSplits', leaderlessSplits],
  ['split shards', 'splits', splits],
  ['a backup, an archive and an export', 'incrementalBackups', backups],
  ['a watch token', 'watches', watchToken],
  ['mirrors', 'sharedBuckets', mirrors],
];

/** Starts a cluster of the release that can store every kind of data, and that stops with the test. */
export async function startReleasedCluster(t: Test, { kvd, level }: Build, { nodeArgs = {}, settings = {} } = {}) {
  const hasConsumers = supports(level, 'orderedBuckets');
  const cluster = await TestCluster.start({
    kvd,
    nodeArgs,
    shards: 3,
    // This applies to the nodes that start after `cluster.kvd` is unset.
    inProcess: true,
    natsConfig: hasConsumers ? `${largePayloadConfig}\nleafnodes { ${leafListen} }` : '',
    settings: (nats) => ({
      ...settings,
      buckets: bootstrapBuckets,
      engine: { type: 'rocksdb' },
      // With the minimum size, logs are trimmed and replicas can be made from snapshots alone.
      wal: { segmentBytes: 65_536 },
      ...(hasConsumers && {
        jetstreamDomain,
        jetstreamManagesBuckets: true,
        jetstreamLeafServers: [`nats://${nats.leafAddress}`],
      }),
    }),
  });
  t.teardown(() => cluster.stop());
  return cluster;
}

/** Returns the check to run after the upgrade, which adds a subtest for each feature. */
export async function storeFeatures(
  t: Test,
  cluster: TestCluster,
  build: Build,
): Promise<(present: Build) => Promise<void>> {
  if (build.name === '0.1') return async () => {};
  const released = await connectPrograms(t, cluster, build);
  await untilLevel(cluster, released.client, build.level);
  const checks: [string, FeatureCheck][] = [];
  for (const [name, requiredFeature, write] of features) {
    if (supports(build.level, requiredFeature)) checks.unshift([name, await write(t, { cluster, released })]);
  }
  return async (presentBuild) => {
    const present = await connectPrograms(t, cluster, presentBuild);
    for (const [name, check] of checks) await t.test(name, (t) => check(t, present));
  };
}
