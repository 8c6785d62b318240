/**
 * Goal: point-in-time recovery restores any point of an archive, despite failures of nodes and of the archiver.
 * Method: transfers run constantly, keys change in stages, a node dies, and the archiver restarts. Each stage is
 * restored by its time into another cluster.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t from '#tap';
import { type RingraftError, systemClock, systemRandom } from '../../../../src/base/index.js';
import { type ArchivedPoint, ContinuousArchive, pointsIn } from '../../../../src/tools/backup/index.js';
import { filePathOf, type Manifest } from '../../../../src/tools/backup/manifest.js';
import { openStorage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import { kvctlPath, readyCluster, type TestCluster } from '../../../support/cluster.js';
import { openAccounts, withTransfers } from '../../../support/real-cluster/bank-workload.js';
import { until } from '../../../support/until.js';

const cluster = await readyCluster(t, { shards: 5 });
const other = await readyCluster(t, { nodes: 1, shards: 3 });
const client = await cluster.client();
const directory = join(cluster.directory, 'archive');

const kvctl = (on: TestCluster, ...args: string[]): Promise<string> => on.output(...args);

const exported = async (on: TestCluster, bucket: string): Promise<string> =>
  (await kvctl(on, 'export', '-b', bucket, '--revisions')).split('\n').sort().join('\n');

type Shown = { readonly points?: number; readonly isFull: boolean; readonly fullBecause?: string };

const points: ArchivedPoint[] = [];
const troubles: RingraftError[] = [];
let backups = 0;

function startArchive(): { stop(): Promise<void> } {
  const ending = new AbortController();
  const archive = new ContinuousArchive({
    client,
    cluster: 'test',
    clock: systemClock,
    random: systemRandom,
    signal: ending.signal,
    intervalMs: 300,
    backupIntervalMs: 3000,
    store: openStorage(directory, { env: {} }),
    onPoint: (point) => void points.push(point),
    onBackup: () => void backups++,
    onRetryableError: (error) => void troubles.push(error),
  });
  const running = archive.run();
  return {
    async stop() {
      ending.abort();
      await running;
    },
  };
}

/** Waits for a recovery point that includes every write so far. */
async function nextPoint(): Promise<number> {
  const nowMs = Date.now();
  const point = await until('the archive has a later point', () => points.find(({ takenAtMs }) => takenAtMs > nowMs));
  return point.takenAtMs;
}

t.test('every stage is restored by its time', async (t) => {
  await kvctl(cluster, 'bucket', 'create', 'bank');
  await openAccounts(client);
  const stages: { readonly atMs: number; readonly held: string }[] = [];
  let archive = startArchive();
  const takeStages = async (): Promise<void> => {
    for (let stage = 0; stage < 5; stage++) {
      await client.putMany(
        'default',
        Array.from({ length: 50 }, (_, at): [string, string] => [`key-${(at * 7 + stage * 13) % 90}`, `${stage}`]),
      );
      await client.deleteMany(
        'default',
        Array.from({ length: 10 }, (_, at) => `key-${at * (stage + 1)}`),
      );
      if (stage === 1) await cluster.signal('n2', 'SIGKILL');
      if (stage === 2) {
        cluster.startNode('n2');
        await cluster.untilLed();
      }
      if (stage === 3) {
        await until('points have become a backup', () => backups > 1);
        await archive.stop();
        archive = startArchive();
      }
      const atMs = await nextPoint();
      stages.push({ atMs, held: await exported(cluster, 'default') });
    }
    await archive.stop();
  };
  await withTransfers(client, takeStages, 1);
  t.comment(`${points.length} points, ${backups} backups, ${troubles.map(({ message }) => message).join('; ')}`);
  t.ok(backups > 1, 'points have become backups');
  t.match(await kvctl(cluster, 'backup', 'verify', directory), /all as/);
  const shown = JSON.parse(await kvctl(cluster, 'backup', 'ls', directory, '-o', 'json')).backups as readonly Shown[];
  const count = shown.reduce((sum, backup) => sum + (backup.points ?? 0), 0);
  t.ok(count >= points.length, 'some stand on two backups');
  const fullReasons = shown.filter(({ isFull }) => isFull).map(({ fullBecause }) => fullBecause ?? 'first');
  t.same(fullReasons, ['first'], 'a restarted archiver continues the chain');
  for (const { atMs, held } of stages) {
    const at = new Date(atMs).toISOString();
    const { code, stderr } = await other.kvctl(['backup', 'restore', directory, '--at', at, '--replace']);
    t.equal(code, 0, stderr);
    t.match(stderr, `was at ${at}`);
    t.equal(await exported(other, 'default'), held, at);
    const bank = (await kvctl(other, 'export', '-b', 'bank')).split('\n').filter((line) => line !== '');
    t.equal(
      bank.reduce((sum, line) => sum + Number((JSON.parse(line) as { value: string }).value), 0),
      1200,
      'money is neither lost nor made',
    );
  }
});

t.test('recovery points continue during a new full backup, and then build on it', async (t) => {
  const storage = openStorage(directory, { env: {} });
  const known = await listBackups(storage);
  const archive = startArchive();
  await nextPoint();
  // Damage that keeps the file size is found when the archive renews its backup, while points continue.
  const [{ id, files }] = known.map(({ manifest }) => manifest) as [Manifest];
  for (const { name, bytes } of files) await storage.put(filePathOf(id, name), Buffer.alloc(bytes));
  const stages: { readonly atMs: number; readonly held: string }[] = [];
  const newest = async () =>
    (await listBackups(storage))
      .slice(known.length)
      .findLast(({ manifest }) => manifest !== undefined && manifest.bases === undefined);
  for (let more = 3, stage = 0; more > 0; stage++) {
    await client.putMany('default', [
      ['key-1', `${stage}`],
      [`new-${stage}`, 'value'],
    ]);
    await client.delete('default', `new-${stage - 2}`);
    stages.push({ atMs: await nextPoint(), held: await exported(cluster, 'default') });
    if ((await newest())?.manifest !== undefined) more--;
  }
  await archive.stop();
  const full = (await newest())?.manifest;
  const on = pointsIn(await storage.list(`${full?.id}/`));
  t.comment(`${stages.length} stages, ${on.length} points on ${full?.id}`);
  for (const { atMs, held } of stages.filter((stage) => stage.atMs > (full?.takenAtMs ?? 0))) {
    const at = new Date(atMs).toISOString();
    await kvctl(other, 'backup', 'restore', directory, 'default', '--at', at, '--replace');
    t.equal(await exported(other, 'default'), held, at);
  }
});

t.test('kvctl prints each point, and exits with 130', async (t) => {
  const to = ['--config', cluster.configPath, '--server', cluster.nats.url, '-o', 'json'];
  const args = [kvctlPath, ...to, 'backup', 'archive', join(cluster.directory, 'by hand'), '--every', '1s'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  t.teardown(() => child.kill('SIGKILL'));
  const ended = once(child, 'exit');
  const said: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    said.push(Object.keys(JSON.parse(line) as object).join());
    if (said.length === 3) child.kill('SIGINT');
  }
  t.same(said.slice(0, 3), ['backup', 'point', 'point']);
  t.same(await ended, [130, null]);
});
