/** The kinds of data that release 0.2 added. */
import type { Test } from 'tap';
import type { TestCluster } from '../../support/cluster.js';
import { untilLevel } from '../feature-level.js';
import type { Build } from '../releases.js';
import { backups } from './backups.js';
import { caches } from './caches.js';
import { type Check, connectPrograms, type Feature } from './feature.js';
import { history } from './history.js';
import { indexes } from './indexes.js';
import { leaderless } from './leaderless.js';
import { leaseRecords } from './lease-records.js';
import { leases } from './leases.js';
import { locks } from './locks.js';
import { mirrors } from './mirrors.js';
import { splits } from './splits.js';
import { valueFiles } from './value-files.js';
import { watchToken } from './watch-token.js';

/** Written in this order, so that splits cut the data before them and backups contain them. Checked in reverse order. */
const features: Readonly<Record<string, Feature>> = {
  'leaderless buckets': leaderless,
  history,
  'indexes and unique values': indexes,
  'value files': valueFiles,
  caches,
  leases,
  'lease records': leaseRecords,
  locks,
  'split shards': splits,
  'a backup, an archive and an export': backups,
  'a watch token': watchToken,
  mirrors,
};

/** Returns the check to run after the upgrade, which adds a subtest for each feature. */
export async function storeFeatures(
  t: Test,
  cluster: TestCluster,
  build: Build,
): Promise<(present: Build) => Promise<void>> {
  if (build.name === '0.1') return async () => {};
  const released = await connectPrograms(t, cluster, build);
  await untilLevel(cluster, released.client, build.level);
  const checks: [string, Check][] = [];
  for (const [name, write] of Object.entries(features)) checks.unshift([name, await write(t, { cluster, released })]);
  return async (presentBuild) => {
    const present = await connectPrograms(t, cluster, presentBuild);
    for (const [name, check] of checks) await t.test(name, (t) => check(t, present));
  };
}
