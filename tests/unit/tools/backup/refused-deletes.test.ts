/** Goal: a storage that refuses deletes takes backups, and `prune` leaves it restorable. Method: real backups of a scripted cluster. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { pointsIn, pruneBackups } from '../../../../src/tools/backup/index.js';
import { MemoryStorage, openStorage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { errorDocument, S3Server, s3Env } from '../../../support/backup/s3-server.js';
import { kvctl } from '../../../support/kvctl.js';
import { ScriptedCluster } from './scripted-cluster.js';

class LockedStore extends MemoryStorage {
  isLocked = (_name: string): boolean => true;

  override async delete(name: string): Promise<void> {
    if (this.isLocked(name)) throw new RingraftError('DENIED', `${name} was not deleted`);
    await super.delete(name);
  }
}

test('backups are taken without the right to delete, also after an interrupted one', async (t) => {
  const [cluster, store] = [new ScriptedCluster(), new LockedStore(1_000_000)];
  cluster.write('a', '1');
  const full = await cluster.create(store);
  cluster.write('a', '2');
  const { onRead } = cluster;
  cluster.onRead = () => Promise.reject(new RingraftError('DENIED', 'interrupted'));
  await t.throwsAsync(cluster.create(store), { message: /interrupted/ });
  cluster.onRead = onRead;
  const next = await cluster.create(store, { isFull: true });
  const sound = (await listBackups(store)).filter(({ problem }) => problem === undefined);
  t.deepEqual(
    sound.map(({ id }) => id),
    [full.id, next.id],
  );
});

test('a point that cannot be deleted keeps those before it', async (t) => {
  const [cluster, store] = [new ScriptedCluster(), new LockedStore(1_000_000)];
  await cluster.archive(store, 3, (count) => cluster.write('a', `${count}`));
  const names = pointsIn(await store.list('')).map(({ name }) => name);
  store.isLocked = (name) => name === names[1];
  cluster.skip(2 * 3_600_000);
  const keeping = { newest: 1, daily: 0, weekly: 0, monthly: 0 };
  const { points, refusals } = await pruneBackups(store, keeping, {
    shouldDelete: true,
    clock: cluster.clock,
    pointRetentionMs: 1,
  });
  t.deepEqual([points, refusals.length], [1, 1]);
  t.deepEqual(
    pointsIn(await store.list('')).map(({ name }) => name),
    names.slice(0, 2),
  );
});

test('prune keeps a locked backup with its base, removes the other old ones, and fails', async (t) => {
  const server = await S3Server.start();
  t.teardown(() => server.stop());
  const env = { ...s3Env, AWS_ENDPOINT_URL: server.url };
  const [cluster, memory] = [new ScriptedCluster(), new MemoryStorage(1_000_000)];
  const ids: string[] = [];
  for (const isFull of [true, true, false, true]) {
    cluster.write('a', `${ids.length}`);
    ids.push((await cluster.create(memory, { isFull })).id);
  }
  for (const name of await memory.list('')) server.objects.set(`backups/${name}`, (await memory.get(name)) as Buffer);
  server.intercept = ({ method, url = '' }, response) => {
    if (method === 'DELETE' && url.includes(`/${ids[2]}/`)) response.writeHead(403).end(errorDocument('AccessDenied'));
    return response.writableEnded;
  };
  const { code, stdout, stderr } = await kvctl(['backup', 'prune', 's3://backups', '--keep', '1'], { env });
  t.deepEqual([code, stdout.toString()], [7, `${ids[0]} is gone\n`]);
  t.regex(stderr, new RegExp(`DENIED: .*${ids[2]}/manifest.json was not deleted: AccessDenied`, 's'));
  t.deepEqual(
    (await listBackups(openStorage('s3://backups', { env }))).map(({ id, problem }) => [id, problem]),
    ids.slice(1).map((id) => [id, undefined]),
  );
});
