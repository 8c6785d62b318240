/** The kinds of data that releases after 0.1 added. */
import type { Test } from 'tap';
import type { TestCluster } from '../../support/cluster.js';
import { leafListen } from '../../support/nats/nats-server.js';
import { startRelease } from '../released-cluster.js';
import { type Build, isAtLeast, type Release } from '../releases.js';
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
 * Each has its title and the first release that has it. Written in this order, so that splits cut the data before them
 * and backups contain them. Checked in reverse order.
 */
const features: readonly (readonly [string, Release['version'], FeatureScenario])[] = [
  ['a replaced bucket', '0.3', replacedBuckets],
  ['leaderless buckets', '0.2', leaderless],
  ['history', '0.2', history],
  ['indexes and unique values', '0.2', indexes],
  ['value files', '0.2', valueFiles],
  ['caches', '0.2', caches],
  ['leases', '0.2', leases],
  ['lease records', '0.2', leaseRecords],
  ['locks', '0.2', locks],
  ['an ordered bucket', '0.3', orderedBuckets],
  ['a bucket of a JetStream client', '0.3', jetstream],
  ['values of 1 MiB', '0.3', largeValues],
  ['outcomes of requests', '0.3', requestOutcomes],
  ['digests of transactions', '0.4', branchDigests],
  ['sessions of applications', '0.5', sessions],
  ['lineage', '0.3', lineage],
  ['leaderless keys in split shards', '0.3', leaderlessSplits],
  ['split shards', '0.2', splits],
  ['a backup, an archive and an export', '0.2', backups],
  ['a watch token', '0.2', watchToken],
  ['mirrors', '0.2', mirrors],
];

/** Starts a cluster of the release that can store every kind of data, and that stops with the test. */
export function startReleasedCluster(t: Test, build: Build, { nodeArgs = {}, settings = {} } = {}) {
  const hasConsumers = isAtLeast(build, '0.3');
  return startRelease(t, build, {
    nodeArgs,
    shards: 3,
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
}

/** Returns the check to run after the upgrade, which adds a subtest for each feature. */
export async function storeFeatures(
  t: Test,
  cluster: TestCluster,
  build: Build,
  { isRolling }: { readonly isRolling: boolean },
): Promise<(present: Build) => Promise<void>> {
  if (build.name === '0.1') return async () => {};
  const released = await connectPrograms(t, cluster, build);
  const checks: [string, FeatureCheck][] = [];
  for (const [name, firstVersion, write] of features) {
    if (isAtLeast(build, firstVersion)) checks.unshift([name, await write(t, { cluster, released, isRolling })]);
  }
  if (!isRolling) await released.close();
  return async (presentBuild) => {
    const present = await connectPrograms(t, cluster, presentBuild);
    for (const [name, check] of checks) await t.test(name, (t) => check(t, present, isRolling ? released : present));
  };
}
