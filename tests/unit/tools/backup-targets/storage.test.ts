/**
 * Goal: backup files are written atomically on every kind of storage, and an encrypted file is unreadable without its
 * key and its name.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { openStorage, parseEncryptionKey } from '../../../../src/tools/backup-targets/index.js';
import { S3Server, s3Env } from '../../../support/backup/s3-server.js';

const key = parseEncryptionKey(Buffer.from('0123456789abcdef0123456789abcdef\n'), 'key');
const inDirectory = () => mkdtempSync(join(tmpdir(), 'ringraft-storage-'));

async function withS3(folder = 'clusters/our own & more') {
  const server = await S3Server.start();
  const env = { ...s3Env, AWS_ENDPOINT_URL: `${server.url}/` };
  return { server, env, files: openStorage(`s3://backups/${folder}`, { env }) };
}

for (const place of ['directory', 'S3']) {
  for (const encryptionKey of [undefined, key]) {
    test(`what was put is there, replaced, listed and deleted (${place}${encryptionKey ? ', encrypted' : ''})`, async (t) => {
      const { server, env } = await withS3();
      t.teardown(() => server.stop());
      const at = place === 'S3' ? 's3://backups/clusters/our own & more' : join(inDirectory(), 'not there yet');
      const files = openStorage(at, { env, encryptionKey });
      t.deepEqual(await files.list(''), []);
      t.is(await files.get('a/manifest.json'), undefined);
      const bytes = Buffer.from(Array.from({ length: 100_000 }, (_, n) => n % 251));
      const names = ['a/manifest.json', 'a/s-1.kvb', 'a/s-2.kvb', 'b/manifest.json', 'b/s-1.kvb'];
      for (const name of names.toReversed()) await files.put(name, bytes);
      await files.put('a/s-1.kvb', Buffer.alloc(0));
      t.deepEqual(await files.get('a/s-2.kvb'), bytes);
      t.deepEqual(await files.get('a/s-1.kvb'), Buffer.alloc(0));
      t.deepEqual(await files.list(''), names);
      t.deepEqual(await files.list('a/'), names.slice(0, 3));
      t.deepEqual(
        [...(await files.sizes('a/'))],
        names.slice(0, 3).map((name, n) => [name, n === 1 ? 0 : bytes.length]),
      );
      await files.delete('a/s-1.kvb');
      await files.delete('a/s-1.kvb');
      t.is(await files.get('a/s-1.kvb'), undefined);
    });
  }
}

test('a file appears in a directory under its name only when it is complete', async (t) => {
  const root = inDirectory();
  const files = openStorage(root, { env: {} });
  writeFileSync(join(root, 'left.part'), 'half');
  await files.put('whole', Buffer.from('x'));
  t.deepEqual(readdirSync(root).sort(), ['left.part', 'whole']);
  t.deepEqual(await files.list(''), ['whole']);
  const both = ['1', '2'].map((one) => Buffer.alloc(100_000, one));
  await Promise.all(both.map((bytes) => files.put('both', bytes)));
  t.true(both.some((bytes) => bytes.equals(readFileSync(join(root, 'both')))));
  await files.delete('both');
  await t.throwsAsync(() => files.put('whole/below', Buffer.from('x')), { message: /whole\/below was not written/ });
  t.throws(() => parseEncryptionKey(Buffer.from('short'), 'k'), { message: /openssl/ });
  await t.throwsAsync(() => files.get('../elsewhere'), { message: /invalid file name/ });
});

test("a listing excludes nested backups and the file system's own entries", async (t) => {
  const { server, env } = await withS3();
  t.teardown(() => server.stop());
  const root = inDirectory();
  mkdirSync(join(root, 'lost+found'));
  writeFileSync(join(root, 'lost+found', 'manifest.json'), '');
  for (const place of [root, 's3://backups/all']) {
    const [outer, inner] = [openStorage(place, { env }), openStorage(`${place}/oslo`, { env })];
    await outer.put('a/manifest.json', Buffer.from('1'));
    await inner.put('b/manifest.json', Buffer.from('2'));
    t.deepEqual(await outer.list(''), ['a/manifest.json'], place);
    t.deepEqual(await inner.list(''), ['b/manifest.json'], place);
  }
});

test('deleting the last file removes its directory and the leftovers of interrupted writes', async (t) => {
  const root = inDirectory();
  const files = openStorage(root, { env: {} });
  for (const name of ['a/1', 'a/2']) await files.put(name, Buffer.from('x'));
  writeFileSync(join(root, 'a', '3.part'), 'half');
  await files.delete('a/1');
  t.deepEqual(readdirSync(join(root, 'a')).sort(), ['2', '3.part']);
  await files.delete('a/2');
  t.deepEqual(readdirSync(root), []);
});

test('a busy or disconnecting server is retried, and a permanent refusal is reported with its message', async (t) => {
  const { server, env, files } = await withS3();
  t.teardown(() => server.stop());
  server.pendingRefusals = 2;
  await files.put('a', Buffer.from('1'));
  server.pendingDisconnects = 1;
  t.is((await files.get('a'))?.toString(), '1');
  const stranger = openStorage('s3://backups', { env: { ...env, AWS_SECRET_ACCESS_KEY: 'another' } });
  await t.throwsAsync(() => stranger.put('a', Buffer.from('2')), { code: 'DENIED', message: /SignatureDoesNotMatch/ });
  const before = server.requestCount;
  await t.throwsAsync(() => openStorage('s3://others', { env }).get('a'), {
    code: 'NOT_FOUND',
    message: /NoSuchBucket/,
  });
  t.is(server.requestCount, before + 1, 'asked once');
  t.throws(() => openStorage('s3://', { env }), { code: 'CONFIG', message: /BUCKET/ });
});

test('an encrypted file reveals nothing, and opens only with its own name and key', async (t) => {
  const root = inDirectory();
  const files = openStorage(root, { env: {}, encryptionKey: key });
  await files.put('a', Buffer.from('secret secret secret'));
  const file = readFileSync(join(root, 'a'));
  t.false(file.includes('secret'));
  writeFileSync(join(root, 'b'), file);
  await t.throwsAsync(() => files.get('b'), { code: 'CORRUPT' });
  const other = openStorage(root, { env: {}, encryptionKey: Buffer.alloc(32, 'x') });
  await t.throwsAsync(() => other.get('a'), { code: 'CORRUPT', message: /another key/ });
  file[40] = (file[40] ?? 0) ^ 1;
  writeFileSync(join(root, 'a'), file);
  await t.throwsAsync(() => files.get('a'), { code: 'CORRUPT' });
  writeFileSync(join(root, 'plain'), 'not encrypted');
  await t.throwsAsync(() => files.get('plain'), { code: 'CORRUPT', message: /not encrypted/ });
});
