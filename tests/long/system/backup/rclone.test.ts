/** Goal: backups work with an independent S3 server. Method: rclone as that server, from the PATH or at RCLONE; skipped without it. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from '#tap';
import { openStorage } from '../../../../src/tools/backup-targets/index.js';
import { checkS3Backups } from '../../../support/backup/s3-backup-checks.js';
import { s3Env } from '../../../support/backup/s3-server.js';
import { freePort } from '../../../support/free-port.js';
import { until } from '../../../support/until.js';

const rclone = process.env.RCLONE ?? 'rclone';

function hasRclone(): boolean {
  try {
    return execFileSync(rclone, ['serve', 's3', '--help'], { encoding: 'utf8', stdio: 'pipe' }).includes('--auth-key');
  } catch {
    return false;
  }
}

type Running = { readonly url: string; stop(): Promise<void> };

async function startRclone(): Promise<Running> {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-s3-'));
  mkdirSync(join(directory, 'backups'));
  const url = `http://127.0.0.1:${await freePort()}`;
  const key = `${s3Env.AWS_ACCESS_KEY_ID},${s3Env.AWS_SECRET_ACCESS_KEY}`;
  const args = ['serve', 's3', '--auth-key', key, '--addr', url.slice('http://'.length), directory];
  const server: ChildProcess = spawn(rclone, args, {
    stdio: 'ignore',
    env: { ...process.env, RCLONE_CONFIG: '/dev/null' },
  });
  const ended = new Promise<void>((resolve) => server.on('close', () => resolve()));
  await until('rclone listens', () => fetch(url));
  return {
    url,
    async stop() {
      server.kill();
      await ended;
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

const skip = !hasRclone() && 'rclone 1.65 or later is not installed';

t.test('full, incremental and point-in-time backups are written to rclone and restored', { skip }, async (t) => {
  const server = await startRclone();
  t.teardown(() => server.stop());
  await checkS3Backups(t, server.url);
});

t.test('rclone takes folders of any name, and a file of the maximum size', { skip }, async (t) => {
  const server = await startRclone();
  t.teardown(() => server.stop());
  const env = { ...s3Env, AWS_ENDPOINT_URL: server.url };
  const bytes = Buffer.from('content');
  for (const folder of ['a b', 'a+b', '100%', '%20', 'a#b?c=d&e', 'día/備份', '.a/b..c.', 'x/./y/../z']) {
    const files = openStorage(`s3://backups/${folder}`, { env });
    await files.put('a/1', bytes);
    t.same([...(await files.sizes(''))], [['a/1', bytes.length]], folder);
    t.same(await files.get('a/1'), bytes);
    await files.delete('a/1');
    t.equal(await files.get('a/1'), undefined);
  }
  const files = openStorage('s3://backups', { env });
  const maxFileBytes = 64 * 1024 * 1024;
  const large = Buffer.alloc(maxFileBytes, 'large');
  await files.put('large', large);
  t.ok((await files.get('large'))?.equals(large));
});
