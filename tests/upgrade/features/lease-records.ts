/**
 * The lease records of release 0.2 are migrated: a leased key loses the expiry that its bucket gave it, and a key whose record a restored
 * copy overwrote is on its lease again. The records of later releases give the same results.
 */
import { join } from 'node:path';
import { until } from '../../support/until.js';
import { createBucket, type FeatureScenario } from './feature.js';

const [bucket, restoredBucket] = ['sessions', 'sessions-copy'];
const [lease, key] = ['{mail}/worker', '{mail}/address'];
const hourMs = 3_600_000;

export const leaseRecords: FeatureScenario = async (t, { cluster, released }) => {
  const directory = join(cluster.directory, 'lease-backups');
  await createBucket(released, bucket, { ttl: '1h' });
  await released.client.grant(bucket, lease, hourMs);
  const { revision } = await released.client.put(bucket, key, 'here', { lease });
  const hasExpiry = Boolean((await released.client.get(bucket, key))?.expiresAtMs);
  t.equal(hasExpiry, released.build.name === '0.2', "release 0.2 gives a leased key its bucket's TTL");
  await released.kvctl('backup', 'create', directory);
  await released.kvctl('backup', 'restore', directory, bucket, '--as', restoredBucket);

  return async (t, { client, kvctl }) => {
    await kvctl('backup', 'restore', directory, bucket, '--as', 'sessions-later');
    for (const name of [bucket, restoredBucket, 'sessions-later']) {
      await until(`the key in ${name} has no expiry`, async () => !(await client.get(name, key))?.expiresAtMs);
      t.equal((await client.get(name, key))?.revision, revision, `the key in ${name} has its revision`);
      await client.revoke(name, lease);
      t.equal(await client.get(name, key), undefined, 'and ends with its lease');
    }
  };
};
