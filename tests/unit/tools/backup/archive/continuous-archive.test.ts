/** Goal: a restarted archive loses no write. Method: real archives of a scripted cluster. */
import test from '#ava';
import { findChainAt } from '../../../../../src/tools/backup/index.js';
import { useSyncGzip } from '../../../../support/backup/sync-gzip.js';
import { DamagedStore } from '../damaged-store.js';
import { restoredFrom, ScriptedCluster } from '../scripted-cluster.js';

test('an archive that is restarted during a new full backup keeps the writes of the points taken beside it', async (t) => {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  const store = new DamagedStore();
  // With this many increments, the next backup is copied from the nodes instead of merged from points.
  for (let increments = 0; increments <= 30; increments++) await cluster.create(store);

  cluster.write('a', 'before the interrupted backup');
  cluster.onRead = () => Promise.reject(new Error('interrupted'));
  await t.throwsAsync(cluster.create(store), { message: 'interrupted' });
  cluster.onRead = async () => {};
  cluster.write('b', 'only in a point beside that backup');
  await cluster.archive(store, 1);

  // The new backup is not finished before the restarted archive has taken a point.
  let onFirstPoint = (): void => {};
  const firstPoint = new Promise<void>((resolve) => {
    onFirstPoint = resolve;
  });
  const put = store.put.bind(store);
  store.put = async (name, ...rest) => {
    if (name.endsWith('/manifest.json')) await firstPoint;
    return put(name, ...rest);
  };
  cluster.write('c', 'after the restart');
  const { backups, troubles } = await cluster.archive(store, 2, onFirstPoint, { backupIntervalMs: 0 });

  t.deepEqual(troubles, []);
  t.is(backups[0]?.bases, undefined);
  t.deepEqual(await restoredFrom(await findChainAt(store, undefined)), cluster.pairs);
});
