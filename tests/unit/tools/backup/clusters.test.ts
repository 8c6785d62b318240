/**
 * Goal: the backups of a lost cluster are not hidden, removed or extended by a new cluster of the same name. Method:
 * real backups of a scripted cluster.
 */
import test, { type ExecutionContext } from '#ava';
import type { MapBucket } from '../../../../src/protocol/wire/index.js';
import { copyPointsToBackup } from '../../../../src/tools/backup/archive/move-points.js';
import { findChainAt, pointsIn, pruneBackups, removeCluster } from '../../../../src/tools/backup/index.js';
import { encodeJson, manifestPathOf } from '../../../../src/tools/backup/manifest.js';
import { type ClusterQuery, chooseCluster } from '../../../../src/tools/backup/restore/choose-cluster.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { useSyncGzip } from '../../../support/backup/sync-gzip.js';
import { DamagedStore } from './damaged-store.js';
import { restoredFrom, ScriptedCluster } from './scripted-cluster.js';

const dayMs = 86_400_000;
const restoredRevision = 2_000_000;

function setUp(t: ExecutionContext, clusterId: string | undefined) {
  useSyncGzip(t);
  const cluster = new ScriptedCluster();
  cluster.clusterId = clusterId;
  const files = new DamagedStore();
  const store = files.withKey(1);
  const write = (keys: string): void => {
    for (const key of keys) cluster.write(key, '');
  };
  return {
    cluster,
    files,
    store,
    write,
    backUp(keys: string, name = 'test') {
      write(keys);
      return cluster.create(store, { isFull: true, cluster: name });
    },
    /** Returns the keys that a restore would write or, if it would refuse, the key count of each cluster. */
    async restore(query: ClusterQuery = {}, from = store) {
      const { isAmbiguous, candidates, excludedIds } = await chooseCluster(from, { targetCluster: 'test', ...query });
      if (isAmbiguous) return candidates.map(({ summary }) => summary?.keys);
      return (await restoredFrom(await findChainAt(from, query.atMs, excludedIds))).join('').replaceAll('=', '');
    },
    async prune() {
      cluster.skip(3 * dayMs);
      const options = { shouldDelete: true, clock: cluster.clock, pointRetentionMs: dayMs };
      return (await pruneBackups(store, { newest: 1, daily: 0, weekly: 0, monthly: 0 }, options)).backups;
    },
  };
}

for (const [oldId, newId] of [
  ['old', 'new'],
  [undefined, 'new'],
  [undefined, undefined],
]) {
  test(`a new cluster neither hides nor prunes the archive of a lost one (ids ${oldId}, ${newId})`, async (t) => {
    const { cluster, store, write, backUp, restore, prune } = setUp(t, oldId);
    const steps = [() => write('abcd'), () => write('a'), () => cluster.write('d'), () => cluster.replace(newId)];
    const { backups, troubles } = await cluster.archive(store, 5, (count) => steps[count - 1]?.());
    t.deepEqual(
      backups.map(({ clusterId }) => clusterId),
      [oldId, newId],
    );
    if (oldId !== undefined) t.regex(troubles.join(), /cluster id has changed from old to new/);
    t.deepEqual(await restore(), [3, 0]);
    t.deepEqual(await restore({ bucket: 'default' }), [3, 0]);
    t.is(await restore({ atMs: (backups[1]?.takenAtMs ?? 0) - 1 }), 'abc');
    await backUp('qrstuvwxyz');
    await prune();
    await prune();
    t.deepEqual(await restore(), [3, 10]);
    t.is(await restore({ selector: oldId ?? backups[0]?.id }), 'abc');
  });
}

test('a backup without an id does not belong to a cluster that was bootstrapped later', async (t) => {
  const { cluster, backUp, restore, prune } = setUp(t, undefined);
  cluster.foundedAtMs = (await backUp('a')).takenAtMs + 1;
  cluster.replace('new');
  const { id } = await backUp('xy');
  await backUp('z');
  t.deepEqual(await prune(), [id]);
  t.deepEqual(await restore(), [1, 3]);
});

test('a later backup without an id does not displace the last one with an id', async (t) => {
  const { cluster, backUp, prune } = setUp(t, 'old');
  await backUp('a');
  cluster.replace(undefined);
  await backUp('xy');
  t.deepEqual(await prune(), []);
});

test('overwrites in a chain that is too large to count do not pass for restored keys', async (t) => {
  const { cluster, store, write, backUp, restore } = setUp(t, 'old');
  await backUp('ab');
  cluster.replace('new', restoredRevision);
  await backUp('a');
  write('a');
  const last = await cluster.create(store);
  const files = last.files.map((file) => ({ ...file, bytes: 2 ** 30 }));
  await store.put(manifestPathOf(last.id), encodeJson({ ...last, files }));
  t.deepEqual(await restore(), [2, 2]);
});

test('an upgrade, a backup without an id and a forced recovery make no second cluster', async (t) => {
  const { cluster, backUp, restore, prune } = setUp(t, undefined);
  const ids = [];
  for (const clusterId of [undefined, 'one', undefined, 'one']) {
    cluster.clusterId = clusterId;
    ids.push((await backUp('a')).id);
  }
  cluster.generation = 1;
  await backUp('b');
  t.is(await restore(), 'ab');
  t.deepEqual(await prune(), ids);
});

test('a completely restored cluster needs no flag, unless the old one has returned', async (t) => {
  const { cluster, backUp, restore } = setUp(t, 'old');
  await backUp('abc');
  cluster.replace('new', restoredRevision);
  await backUp('a');
  t.deepEqual(await restore(), [3, 1]);
  await backUp('bcd');
  t.is(await restore(), 'abcd');
  cluster.replace('old');
  await backUp('abc');
  t.deepEqual(await restore(), [4, 3]);
  cluster.replace('new', restoredRevision);
  await backUp('abcd');
  t.deepEqual(await restore(), [3, 4]);
});

test('an older cluster that is empty or has another name raises no doubt, but a newer one does', async (t) => {
  const { cluster, backUp, restore } = setUp(t, 'empty');
  await backUp('');
  cluster.replace('other');
  await backUp('x', 'paris');
  cluster.replace('own');
  await backUp('ab');
  t.is(await restore(), 'ab');
  t.deepEqual(await restore({ targetCluster: 'paris' }), [0, 1, 2]);
});

test('an empty backup does not hide backups under another key', async (t) => {
  const { cluster, files, backUp, restore } = setUp(t, 'old');
  await backUp('abc');
  cluster.replace('new');
  await cluster.create(files.withKey(2));
  t.deepEqual(await restore({}, files.withKey(2)), [0]);
  t.is(await restore({ selector: 'new' }, files.withKey(2)), '');
});

test('a cluster is removed on request, but not the last one', async (t) => {
  const { cluster, store, backUp, restore, prune } = setUp(t, 'old');
  const { id } = await backUp('abc');
  cluster.replace('new');
  const empty = await backUp('');
  await t.throwsAsync(removeCluster(store, 'old', true), { code: 'CONFLICT' });
  await backUp('x');
  t.deepEqual(await prune(), [empty.id]);
  await t.throwsAsync(restore({ selector: 'new', backupId: id }), { code: 'BAD_REQUEST' });
  await t.throwsAsync(removeCluster(store, 'odd', true), { code: 'NOT_FOUND', message: /old, new/ });
  for (const isReal of [false, true]) t.deepEqual((await removeCluster(store, 'old', isReal)).backups, [id]);
  await t.throwsAsync(removeCluster(store, 'new', true), { code: 'CONFLICT' });
  t.is(await restore(), 'x');
});

test('a backup is not completed with the leaderless keys of another cluster', async (t) => {
  const { cluster, store, backUp } = setUp(t, 'old');
  cluster.moreBuckets = [{ id: 2, name: 'carts', mode: 'leaderless' } as MapBucket];
  cluster.onRead = async () => cluster.replace('new');
  await t.throwsAsync(backUp('abc'), { code: 'CONFLICT', message: /from old to new/ });
  await backUp('');
  t.deepEqual(
    (await listBackups(store)).map(({ manifest }) => manifest?.clusterId),
    [undefined, 'new'],
  );
});

test('restore points are not moved onto the backup of another cluster', async (t) => {
  const { cluster, store, backUp } = setUp(t, 'old');
  await cluster.archive(store, 1);
  const { manifest } = (await findChainAt(store)).newestLayer;
  const taken = pointsIn(await store.list('')).map(({ name }) => ({ name, manifest, copies: [] }));
  cluster.replace('new');
  t.is(await copyPointsToBackup(store, await backUp(''), undefined, taken), undefined);
});
