/** A bucket that the release replaced from a backup has the restored keys, and a lock from before the restore still excludes others. */
import { join } from 'node:path';
import { createBucket, type Feature, outcomeOf } from './feature.js';
import { lockOptions, releasedAtEnd } from './locks.js';

const name = 'replaced';

export const replacedBuckets: Feature = async (t, { cluster, released }) => {
  const directory = join(cluster.directory, 'replaced-backups');
  await createBucket(released, name);
  const { revision } = await released.client.put(name, 'key', 'saved');
  await released.kvctl('backup', 'create', directory);
  await released.client.put(name, 'key', 'overwritten');
  const held = await releasedAtEnd(t, released.store.bucket(name).lock('report', lockOptions));
  await released.kvctl('backup', 'restore', directory, name, '--replace');

  return async (t, { client, store }) => {
    const entry = await client.get(name, 'key');
    t.strictSame([String(entry?.value), entry?.revision], ['saved', revision], 'the key is the restored one');
    const attempt = releasedAtEnd(t, store.bucket(name).lock('report', { ...lockOptions, wait: 0 }));
    t.equal(await outcomeOf(attempt), 'TIMEOUT', 'the lock is not granted');
    await held.release();
    const next = await store.bucket(name).lock('report', lockOptions);
    t.ok(next.fencing > held.fencing, 'until its holder releases it');
    await next.release();
  };
};
