/**
 * Goal: an incremental backup restores the same data as a full one.
 * Method: several backups are taken during transfers, while keys and buckets are created and removed. Each is restored
 * into another cluster and compared with the data at its point in time.
 */
import { join } from 'node:path';
import t from '#tap';
import { systemClock, systemRandom } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { Admin } from '../../../../src/protocol/calls/index.js';
import type { CheckpointFacts } from '../../../../src/protocol/wire/index.js';
import { createBackup, findBackup, type Manifest, pruneBackups } from '../../../../src/tools/backup/index.js';
import { openStorage } from '../../../../src/tools/backup-targets/index.js';
import { listBackups } from '../../../support/backup/list-backups.js';
import type { TestCluster } from '../../../support/cluster.js';
import { readyCluster } from '../../../support/cluster.js';
import { openAccounts, withTransfers } from '../../../support/real-cluster/bank-workload.js';

const cluster = await readyCluster(t, { shards: 5 });
const other = await readyCluster(t, { nodes: 1, shards: 3 });
const client = await cluster.client();
const directory = join(cluster.directory, 'backups');
const storage = openStorage(directory, { env: {} });

const kvctl = (on: TestCluster, ...args: string[]): Promise<string> => on.output(...args);

const exported = async (on: TestCluster, bucket: string): Promise<string> =>
  (await kvctl(on, 'export', '-b', bucket, '--revisions')).split('\n').sort().join('\n');

async function take(...args: string[]): Promise<Manifest> {
  const { id } = JSON.parse(await kvctl(cluster, 'backup', 'create', directory, '-o', 'json', ...args)) as Manifest;
  return findBackup(storage, id);
}

const prune = () =>
  pruneBackups(storage, { newest: 1, daily: 0, weekly: 0, monthly: 0 }, { shouldDelete: true, clock: systemClock });

async function total(on: TestCluster): Promise<number> {
  const lines = (await kvctl(on, 'export', '-b', 'bank')).split('\n').filter((line) => line !== '');
  return lines.reduce((sum, line) => sum + Number((JSON.parse(line) as { value: string }).value), 0);
}

t.test('a second backup is incremental, and both can be restored', async (t) => {
  for (const args of [['bank'], ['texts', '--history', '3'], ['short']]) {
    await kvctl(cluster, 'bucket', 'create', ...args);
  }
  await openAccounts(client);
  await client.putMany(
    'default',
    Array.from({ length: 3000 }, (_, at): [string, string] => [`key-${at}`, `v${at}`]),
  );
  for (const value of ['one', 'two']) await client.put('texts', 'text', value);
  await client.put('texts', 'gone', 'x');
  const first = await take();
  t.equal(first.bases, undefined);
  await client.deleteMany('default', ['key-7', 'key-8']);
  await client.put('default', 'key-9', 'another');
  await client.put('texts', 'text', 'three');
  await client.delete('texts', 'gone');
  await kvctl(cluster, 'bucket', 'rm', 'short', '--yes');
  await kvctl(cluster, 'bucket', 'create', 'later');
  await client.put('later', 'key', 'value');
  const second = await take();
  t.same(second.bases, [first.id]);
  t.same(second.whole?.arcs, [], 'every shard knows what has changed');
  const keys = second.files.filter(({ holds }) => holds === 'keys').reduce((sum, { records }) => sum + records, 0);
  t.equal(keys, 4, 'and nothing else is copied');
  t.match(await kvctl(cluster, 'backup', 'ls', directory), first.id);
  t.match(await kvctl(cluster, 'backup', 'verify', directory), /and the 1 before it that it builds on: .* all as/);
  await kvctl(other, 'backup', 'restore', directory);
  for (const bucket of ['default', 'texts', 'bank', 'later']) {
    t.equal(await exported(other, bucket), await exported(cluster, bucket), bucket);
  }
  for (const key of ['text', 'gone']) {
    const args = ['history', '-b', 'texts', key, '-o', 'json'];
    t.same(JSON.parse(await kvctl(other, ...args)), JSON.parse(await kvctl(cluster, ...args)));
  }
  t.notMatch(await kvctl(other, 'bucket', 'ls'), 'short');
  await kvctl(other, 'backup', 'restore', directory, '--id', first.id, 'default', '--as', 'then');
  t.equal((await other.kvctl(['get', '-b', 'then', 'key-7'])).stdout.toString(), 'v7');
  await kvctl(cluster, 'backup', 'restore', directory, 'default', '--prefix', 'key-');
  t.equal((await cluster.kvctl(['get', 'key-7'])).code, 3, 'what went before the backup stays away');
});

t.test('a chain of backups taken during transfers preserves the total balance', async (t) => {
  const moved = await withTransfers(client, async () => {
    for (let times = 0; times < 3; times++) t.ok((await take()).bases?.length, 'it builds on the one before');
  });
  t.ok(moved > 0, `${moved} transfers`);
  for (const { id } of (await listBackups(storage)).slice(-3)) {
    await kvctl(other, 'backup', 'restore', directory, '--id', id, 'bank', '--replace');
    t.equal(await total(other), 1200, id);
  }
});

t.test('a bucket that was restored meanwhile is copied as a whole, whatever its revisions are', async (t) => {
  await kvctl(cluster, 'backup', 'restore', directory, 'default', '--replace');
  await client.put('default', 'key-10', 'after the restore');
  await client.delete('default', 'key-11');
  const { bases, whole } = await take();
  t.ok(bases?.length);
  t.equal(whole?.buckets.length, 1);
  await kvctl(other, 'backup', 'restore', directory, '--replace');
  for (const bucket of ['default', 'texts']) t.equal(await exported(other, bucket), await exported(cluster, bucket));
});

t.test('a shard that has forgotten its removals is copied in full, and its older backups are not used', async (t) => {
  const asked: Admin['askForBackup'] = async (node, request, timeoutMs) => {
    const response = await client.admin.askForBackup(node, request, timeoutMs);
    if (!('copies' in response)) return response;
    const forget = ({ since: _, ...copy }: CheckpointFacts): CheckpointFacts => copy;
    return { copies: response.copies.map((copy) => (copy.shardId % 2 === 0 ? forget(copy) : copy)) };
  };
  const admin: Admin = Object.create(client.admin, { askForBackup: { value: asked } });
  const forgetful: DirectClient = Object.create(client, { admin: { value: admin } });
  await client.deleteMany(
    'default',
    Array.from({ length: 100 }, (_, at) => `key-${at * 3}`),
  );
  const { bases, whole } = await createBackup({
    client: forgetful,
    cluster: 'test',
    clock: systemClock,
    random: systemRandom,
    store: storage,
    signal: new AbortController().signal,
    onProgress: () => {},
  });
  t.ok(bases?.length);
  t.equal(whole?.arcs.length, 2);
  await kvctl(other, 'backup', 'restore', directory, 'default', '--replace');
  t.equal(await exported(other, 'default'), await exported(cluster, 'default'));
});

t.test('a different history is detected, and backups that others build on are kept', async (t) => {
  const before = (await listBackups(storage)).length;
  t.same((await prune()).backups, []);
  t.equal((await listBackups(storage)).length, before);
  const { code, stdout, stderr } = await other.kvctl(['backup', 'create', directory, '-o', 'json']);
  t.equal(code, 0);
  t.equal(JSON.parse(stdout.toString()).isFull, true, 'a restored cluster of the same name has another history');
  t.match(stderr, /belongs to another cluster of the same name/);
  t.same((await prune()).backups, [], 'the last chain of the first cluster stays');
  const [oldest] = await listBackups(storage);
  await kvctl(other, 'backup', 'prune', directory, '--remove-cluster', oldest?.manifest?.clusterId ?? '');
  t.equal((await listBackups(storage)).length, 1);
});
