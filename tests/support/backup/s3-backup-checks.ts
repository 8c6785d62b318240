/** What must hold for backups in any server that speaks S3: full, incremental and point-in-time, all encrypted. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { systemClock, systemRandom } from '../../../src/base/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { ContinuousArchive } from '../../../src/tools/backup/index.js';
import { openStorage, parseEncryptionKey, type Storage } from '../../../src/tools/backup-targets/index.js';
import { readyCluster } from '../cluster.js';
import { until } from '../until.js';
import { s3Env } from './s3-server.js';

const keyCount = 2000;

/** Returns the time of a recovery point at which a key has this value. */
async function archivePointWith(client: DirectClient, store: Storage, value: string): Promise<number> {
  const abortController = new AbortController();
  const pointTimesMs: number[] = [];
  const archive = new ContinuousArchive({
    client,
    cluster: 'test',
    clock: systemClock,
    random: systemRandom,
    signal: abortController.signal,
    intervalMs: 100,
    store,
    onPoint: ({ takenAtMs }) => void pointTimesMs.push(takenAtMs),
    onBackup: () => {},
    onRetryableError(error) {
      throw error;
    },
  });
  const running = archive.run();
  await client.put('default', 'key-7', value);
  const fromMs = Date.now();
  await until('the archive has a later point', () => pointTimesMs.some((atMs) => atMs > fromMs));
  abortController.abort();
  await running;
  return pointTimesMs.at(-1) as number;
}

/** The server at `url` has an empty bucket `backups`, and accepts the key of `s3Env`. */
export async function checkS3Backups(t: Test, url: string): Promise<void> {
  const cluster = await readyCluster(t, { nodes: 1, shards: 2 });
  const client = await cluster.client();
  await client.putMany(
    'default',
    Array.from({ length: keyCount }, (_, at): [string, string] => [`key-${at}`, `value ${at}`]),
  );
  const keyFile = join(cluster.directory, 'backup.key');
  writeFileSync(keyFile, `${'0123456789abcdef'.repeat(4)}\n`);
  const env = { ...s3Env, AWS_ENDPOINT_URL: url };
  const kvctl = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.kvctl(['backup', ...args, '--key-file', keyFile], { env });
    t.equal(code, 0, `${args[0]}: ${stderr}`);
    return stdout.toString();
  };
  const location = 's3://backups/every night';
  const { id, records } = JSON.parse(await kvctl('create', location, '-o', 'json'));
  t.equal(records, keyCount);
  t.match(await kvctl('ls', location), id);
  t.match(await kvctl('verify', location), /all as/);
  const keylessRun = await cluster.kvctl(['backup', 'verify', location], { env });
  t.match(keylessRun.stderr, /--key-file/);
  const restoredBucket = 'copy';
  await kvctl('restore', location, 'default', '--as', restoredBucket);
  t.equal(await client.count(restoredBucket), keyCount);
  t.equal((await client.get(restoredBucket, 'key-7'))?.value.toString(), 'value 7');
  t.equal((await cluster.kvctl(['bucket', 'rm', restoredBucket, '--yes'])).code, 0);
  await client.put('default', 'key-7', 'another');
  t.match(await kvctl('create', location), `1 key changed since ${id}`);
  await kvctl('restore', location, 'default', '--as', restoredBucket);
  t.equal(await client.count(restoredBucket), keyCount, 'an incremental backup restores the unchanged keys');
  t.equal((await client.get(restoredBucket, 'key-7'))?.value.toString(), 'another', 'and the changed one');
  await cluster.output('bucket', 'rm', restoredBucket, '--yes');
  t.equal(await kvctl('prune', location, '--keep', '1'), 'nothing to delete\n', 'the last one builds on it');
  await kvctl('create', location, '--full');
  const store = openStorage(location, { env, encryptionKey: parseEncryptionKey(readFileSync(keyFile), keyFile) });
  const atMs = await archivePointWith(client, store, 'of a point');
  await client.put('default', 'key-7', 'later');
  const pointInTimeBucket = `${restoredBucket}-then`;
  await kvctl('restore', location, 'default', '--as', pointInTimeBucket, '--at', new Date(atMs).toISOString());
  t.equal((await client.get(pointInTimeBucket, 'key-7'))?.value.toString(), 'of a point');
  t.equal((await cluster.kvctl(['bucket', 'rm', pointInTimeBucket, '--yes'])).code, 0);
  t.match(await kvctl('prune', location, '--keep', '1'), `${id} is gone`);
  t.notMatch(await kvctl('ls', location), id);
}
