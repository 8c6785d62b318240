/** What must hold for backups in any server that speaks S3: full, incremental and point-in-time, all encrypted. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { systemClock, systemRandom } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { Archive } from '../../src/tools/backup/index.js';
import { openStorage, type Storage, sealKeyIn } from '../../src/tools/backup-targets/index.js';
import { readyCluster } from './ready-cluster.js';
import { s3Env } from './s3-server.js';
import { until } from './until.js';

const count = 2000;

/** Returns the time of a recovery point at which a key has this value. */
async function archiveWith(client: RingraftClient, store: Storage, value: string): Promise<number> {
  const ending = new AbortController();
  const taken: number[] = [];
  const archive = new Archive({
    client,
    cluster: 'test',
    clock: systemClock,
    random: systemRandom,
    signal: ending.signal,
    everyMs: 100,
    store,
    onPoint: ({ takenAtMs }) => void taken.push(takenAtMs),
    onBackup: () => {},
    onTrouble(error) {
      throw error;
    },
  });
  const running = archive.run();
  await client.put('default', 'key-7', value);
  const fromMs = Date.now();
  await until('the archive has a later point', () => taken.some((atMs) => atMs > fromMs));
  ending.abort();
  await running;
  return taken.at(-1) as number;
}

/** The server at `url` has an empty bucket `backups`, and accepts the key of `s3Env`. */
export async function checkS3Backups(t: Test, url: string): Promise<void> {
  const cluster = await readyCluster(t, { nodes: 1, shards: 2 });
  const client = await cluster.client();
  await client.putMany(
    'default',
    Array.from({ length: count }, (_, at): [string, string] => [`key-${at}`, `value ${at}`]),
  );
  const keyFile = join(cluster.directory, 'backup.key');
  writeFileSync(keyFile, `${'0123456789abcdef'.repeat(4)}\n`);
  const env = { ...s3Env, AWS_ENDPOINT_URL: url };
  const kvctl = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.kvctl(['backup', ...args, '--key-file', keyFile], { env });
    t.equal(code, 0, `${args[0]}: ${stderr}`);
    return stdout.toString();
  };
  const place = 's3://backups/every night';
  const { id, records } = JSON.parse(await kvctl('create', place, '-o', 'json'));
  t.equal(records, count);
  t.match(await kvctl('ls', place), id);
  t.match(await kvctl('verify', place), /all as/);
  const open = await cluster.kvctl(['backup', 'verify', place], { env });
  t.match(open.stderr, /--key-file/);
  const copy = 'copy';
  await kvctl('restore', place, 'default', '--as', copy);
  t.equal(await client.count(copy), count);
  t.equal((await client.get(copy, 'key-7'))?.value.toString(), 'value 7');
  t.equal((await cluster.kvctl(['bucket', 'rm', copy, '--yes'])).code, 0);
  await client.put('default', 'key-7', 'another');
  t.match(await kvctl('create', place), `1 key changed since ${id}`);
  await kvctl('restore', place, 'default', '--as', copy);
  t.equal(await client.count(copy), count, 'an incremental backup restores the unchanged keys');
  t.equal((await client.get(copy, 'key-7'))?.value.toString(), 'another', 'and the changed one');
  await cluster.output('bucket', 'rm', copy, '--yes');
  t.equal(await kvctl('prune', place, '--keep', '1'), 'nothing to delete\n', 'the last one builds on it');
  await kvctl('create', place, '--full');
  const store = openStorage(place, { env, sealKey: sealKeyIn(readFileSync(keyFile), keyFile) });
  const atMs = await archiveWith(client, store, 'of a point');
  await client.put('default', 'key-7', 'later');
  const then = `${copy}-then`;
  await kvctl('restore', place, 'default', '--as', then, '--at', new Date(atMs).toISOString());
  t.equal((await client.get(then, 'key-7'))?.value.toString(), 'of a point');
  t.equal((await cluster.kvctl(['bucket', 'rm', then, '--yes'])).code, 0);
  t.match(await kvctl('prune', place, '--keep', '1'), `${id} is gone`);
  t.notMatch(await kvctl('ls', place), id);
}
