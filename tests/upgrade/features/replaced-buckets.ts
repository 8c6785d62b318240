/** A bucket that the release replaced from a backup has the restored keys, and a lock from before the restore still excludes others. */
import { join } from 'node:path';
import { createBucket, type FeatureScenario, outcomeOf } from './feature.js';
import { holdAcrossUpgrade, lockOptions, releaseOnTeardown } from './locks.js';

const bucketName = 'replaced';

export const replacedBuckets: FeatureScenario = async (t, site) => {
  const { cluster, released } = site;
  const directory = join(cluster.directory, 'replaced-backups');
  await createBucket(released, bucketName);
  const { revision } = await released.client.put(bucketName, 'key', 'saved');
  await released.kvctl('backup', 'create', directory);
  await released.client.put(bucketName, 'key', 'overwritten');
  const heldLock = await holdAcrossUpgrade(t, site, { bucket: bucketName, name: 'report' });
  await released.kvctl('backup', 'restore', directory, bucketName, '--replace');

  return async (t, present) => {
    const { client, store } = present;
    const entry = await client.get(bucketName, 'key');
    t.strictSame([String(entry?.value), entry?.revision], ['saved', revision], 'the key is the restored one');
    const attempt = releaseOnTeardown(t, store.bucket(bucketName).lock('report', { ...lockOptions, wait: 0 }));
    t.equal(await outcomeOf(attempt), 'TIMEOUT', 'the lock is not granted');
    await heldLock.release(present);
    const nextLock = await store.bucket(bucketName).lock('report', lockOptions);
    t.ok(nextLock.fencing > heldLock.fencing, 'until its holder releases it');
    await nextLock.release();
  };
};
