/** Goal: an archive outlasts restarts and failures, and loses no write. Method: real archives of a scripted cluster. */
import test from '#ava';
import { bucketId, RingraftError } from '../../../../../src/base/index.js';
import { findChainAt, planRestore, type RestoreOptions } from '../../../../../src/tools/backup/index.js';
import { manifestPathOf } from '../../../../../src/tools/backup/manifest.js';
import { useSyncGzip } from '../../../../support/backup/sync-gzip.js';
import { aBucket } from '../../../../support/builders/maps.js';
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

test('an archive goes on if a new backup fails while it checks a restore point that is half an hour old', async (t) => {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  const store = new DamagedStore();
  await cluster.create(store);
  cluster.write('a', 'after the backup');

  // The new backup waits for its manifest, and fails during the archive's next listing.
  const [put, list] = [store.put.bind(store), store.list.bind(store)];
  let onTrouble = (): void => {};
  store.put = (name, bytes) => {
    if (!name.endsWith('/manifest.json')) return put(name, bytes);
    store.put = put;
    return new Promise((_, reject) => {
      store.list = async (prefix) => {
        store.list = list;
        cluster.skip(31 * 60_000);
        await new Promise<void>((resolve) => {
          onTrouble = resolve;
          reject(new RingraftError('UNREACHABLE', 'the storage is down'));
        });
        return list(prefix);
      };
    });
  };
  const troubles: string[] = [];
  const onRetryableError = ({ message }: Error): void => {
    troubles.push(message);
    onTrouble();
  };
  await cluster.archive(store, 10, (count) => cluster.write('b', `point ${count}`), {
    backupIntervalMs: 0,
    onRetryableError,
  });

  t.deepEqual(troubles, ['the storage is down']);
  t.deepEqual(await restoredFrom(await findChainAt(store, undefined)), cluster.pairs);
});

test('a backup that the archive must wait for is resumed after a failure, and no write is lost', async (t) => {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  const store = new DamagedStore();
  cluster.write('a', 'before the first backup');
  await cluster.create(store);
  cluster.recover(1, []);

  const put = store.put.bind(store);
  let pairsAtFailure: readonly string[] = [];
  store.put = async (name, bytes) => {
    if (!name.endsWith('/manifest.json')) return put(name, bytes);
    store.put = put;
    pairsAtFailure = cluster.pairs;
    cluster.write('b', 'after the cut of the interrupted backup');
    throw new RingraftError('UNREACHABLE', 'the storage is down');
  };
  const { backups, troubles } = await cluster.archive(store, 1);

  t.deepEqual(troubles, ['the storage is down']);
  t.deepEqual(
    backups.map((backup) => cluster.pairsAt(backup)),
    [pairsAtFailure],
  );
  t.deepEqual(await restoredFrom(await findChainAt(store, undefined)), cluster.pairs);
});

test('an archive loses no write if its storage fails during a long backup', async (t) => {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  const store = new DamagedStore();
  await cluster.create(store);

  let finishBackup = (): void => {};
  const backupMayFinish = new Promise<void>((resolve) => {
    finishBackup = resolve;
  });
  let outageEndMs = 0;
  const [put, get] = [store.put.bind(store), store.get.bind(store)];
  store.put = async (name, bytes) => {
    if (name.endsWith('/manifest.json')) await backupMayFinish;
    return put(name, bytes);
  };
  store.get = async (name) => {
    if (cluster.clock.wallMs() < outageEndMs) throw new RingraftError('UNREACHABLE', 'the storage is down');
    return get(name);
  };
  const afterPoint = (count: number): void => {
    cluster.write(`key ${count}`, 'written beside the new backup');
    if (count === 4) finishBackup();
    if (count !== 3) return;
    // After half an hour without a point, a failure makes the archive look for its last backup, which is unreadable.
    cluster.skip(31 * 60_000);
    outageEndMs = cluster.clock.wallMs() + 3500;
  };
  const options = { backupIntervalMs: 0, allowsPlaintext: true };
  const { backups, troubles } = await cluster.archive(store, 5, afterPoint, options);

  t.true(troubles.some((message) => message.includes('the storage is down')));
  t.true(backups.length > 0);
  t.deepEqual(await restoredFrom(await findChainAt(store, undefined)), cluster.pairs);
});

function clusterWithCarts(): ScriptedCluster {
  const cluster = new ScriptedCluster();
  const merging = { kind: 'set', writeQuorum: 1, readQuorum: 1, isStrict: false } as const;
  cluster.moreBuckets = [aBucket({ id: bucketId(2), name: 'carts', mode: 'leaderless', merging })];
  return cluster;
}

test('a restore point gives leaderless buckets only with consent, and then names their time', async (t) => {
  useSyncGzip(t);
  const [cluster, store] = [clusterWithCarts(), new DamagedStore()];
  const { id, takenAtMs } = await cluster.create(store);
  await cluster.archive(store, 1);
  const deps = { client: cluster.client, clock: cluster.clock, signal: new AbortController().signal };
  const options = { bucket: undefined, newBucketName: undefined, prefix: undefined, shouldReplace: true };
  const plan = async (more: Partial<RestoreOptions>) =>
    planRestore(deps, await findChainAt(store), { ...options, ...more });
  await t.throwsAsync(plan({}), { code: 'CONFLICT', message: new RegExp(`carts .* --older-leaderless .* --id ${id}`) });
  t.deepEqual(await plan({ bucket: 'default' }), [{ bucket: 'default', action: 'replace' }]);
  t.deepEqual(await plan({ allowsOlderLeaderless: true }), [
    { bucket: 'default', action: 'replace' },
    { bucket: 'carts', action: 'replace', takenAtMs },
  ]);
});

test("an archive that was stopped does not back up today's leaderless keys under an old time", async (t) => {
  useSyncGzip(t);
  const [cluster, store] = [clusterWithCarts(), new DamagedStore()];
  await cluster.archive(store, 1);
  cluster.skip(5 * 3_600_000);
  const restartedMs = cluster.clock.wallMs();
  const { backups } = await cluster.archive(store, 2, undefined, { backupIntervalMs: 3_600_000 });
  t.true((backups[0]?.takenAtMs ?? 0) >= restartedMs);
});

test('an archive without a key merges no points beside a backup that was encrypted meanwhile', async (t) => {
  useSyncGzip(t);
  const [cluster, store, encrypted] = [new ScriptedCluster(), new DamagedStore(), new DamagedStore()];
  await cluster.create(store);
  cluster.skip(1000);
  const { id } = await cluster.create(encrypted.withKey(1));
  const manifest = await encrypted.get(manifestPathOf(id));
  const afterPoint = (count: number): void => {
    if (count === 1) void store.put(manifestPathOf(id), manifest as Buffer);
    if (count === 2) cluster.skip(3_600_000);
  };
  await t.throwsAsync(cluster.archive(store, 10, afterPoint, { backupIntervalMs: 3_600_000 }), {
    code: 'CONFIG',
    message: /is encrypted: give --key-file, or --plaintext/,
  });
  t.is((await store.list('')).filter((name) => name.endsWith('/manifest.json')).length, 2);
});
