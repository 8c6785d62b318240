/**
 * Goal: dumps of real servers are imported with every key accounted for, and their append-only files never in part.
 * Method: the files in `tests/fixtures/redis-files`, against the commands that made them and the server's own list of keys.
 */
import { copyFileSync, cpSync, readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import test from '#ava';
import { packageRoot } from '../../../../../src/base/index.js';
import { Spool } from '../../../../../src/tools/import-export/files/read-twice.js';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../support/temporary-directory.js';

const root = join(packageRoot(), 'tests/fixtures/redis-files');
const withAppendOnlyDirectory = ['redis-8.8', 'valkey-9.1'];
const servers = [
  'redis-6.2',
  'redis-7.0',
  'redis-7.2',
  'redis-7.4',
  'redis-8.6',
  'valkey-8.0',
  ...withAppendOnlyDirectory,
];

const strings = {
  text: 'hello',
  empty: '',
  int8: '-7',
  int16: '12345',
  int32: '-2000000000',
  int64: '9007199254740993',
  lzf: 'ab'.repeat(100),
  binary: '\x00\xff\r\n',
  42: 'a number as key',
  expiring: 'soon',
};

async function imported(argv: readonly string[], ...input: Buffer[]) {
  const client = new FakeClient();
  const ran = await kvctl(['import', ...argv], { client, input });
  const stored = Object.fromEntries([...client.entries].map(([key, { value }]) => [key, value.toString('latin1')]));
  return { ...ran, client, stored };
}

const linesOf = (path: string): string[] => readFileSync(path, 'utf8').trimEnd().split('\n');

for (const server of servers) {
  test(`${server}: every key of a dump is stored, or named with the reason`, (t) =>
    inDirectory('redis', async (directory) => {
      const list = join(directory, 'left-out.ndjson');
      const { code, err, stored, client } = await imported([join(root, server, 'dump.rdb'), '--redis-left-out', list]);
      t.deepEqual([code, stored], [8, strings], err);
      const expiring = [...client.entries].filter(([, { expiresAtMs }]) => expiresAtMs !== undefined);
      const days = expiring.map(([key, { expiresAtMs = 0 }]) => [key, Math.round(expiresAtMs / 86_400_000)]);
      t.deepEqual(days, [['expiring', Date.UTC(2100, 0, 1) / 86_400_000]]);

      const names: Record<string, string> = { zset: 'sorted set', vectorset: 'module value' };
      const others = linesOf(join(root, server, 'keys.txt'))
        .map((line) => line.split(' '))
        .filter(([, type]) => type !== 'string')
        .map(([key, type = '']) => ({ key, database: 0, type: names[type] ?? type, reason: 'type' }));
      const expected = [...others, { key: 'elsewhere', database: 3, type: 'string', reason: 'database' }];
      t.deepEqual(linesOf(list).sort(), expected.map((one) => JSON.stringify(one)).sort());
      for (const { key } of expected) t.true(err.includes(`"${key}"`), `${key} in: ${err}`);
      t.is(err.includes("skipped the dump's function libraries (1)"), server !== 'redis-6.2', err);
    }));

  test(`${server}: the dump of a cluster node without checksum is imported`, async (t) => {
    const { code, err, stored } = await imported([join(root, server, 'cluster-lfu-unchecked.rdb')]);
    t.deepEqual([code, stored], [0, strings], err);
  });
}

test('what redis-cli writes into a pipe is imported, and so is a gzipped file', (t) =>
  inDirectory('redis', async (directory) => {
    for (const server of ['redis-6.2', ...withAppendOnlyDirectory]) {
      const bytes = readFileSync(join(root, server, 'piped.rdb'));
      const packed = join(directory, 'dump.rdb.gz');
      writeFileSync(packed, gzipSync(bytes));
      for (const { code, err, stored } of [await imported([], bytes), await imported([packed])]) {
        t.deepEqual([code, stored], [0, strings], err);
      }
    }
  }));

test('an append-only file is refused in each of its forms, before anything is stored', async (t) => {
  const ran = [];
  for (const preamble of ['aof-preamble-yes', 'aof-preamble-no']) {
    const single = join(root, 'redis-6.2', preamble, 'appendonly.aof');
    ran.push(await imported([single]), await imported([], readFileSync(single)), await imported(['--dry-run', single]));
    for (const server of withAppendOnlyDirectory) {
      const directory = join(root, server, preamble, 'appendonlydir');
      ran.push(await imported([directory]));
      for (const name of readdirSync(directory)) {
        const path = join(directory, name);
        ran.push(await imported([path]), await imported(['--format', 'redis', path]));
        if (!name.endsWith('.rdb')) ran.push(await imported([], readFileSync(path)));
      }
    }
  }
  t.is(ran.length, 44);
  for (const { code, err, stored } of ran) {
    t.deepEqual([code, stored], [2, {}], err);
    t.regex(err, /append-only file.*`redis-cli --rdb dump.rdb`/);
  }
});

test('a base file is imported if no later commands accompany it, and an empty incremental file is not', (t) =>
  inDirectory('redis', async (directory) => {
    cpSync(join(root, 'redis-8.8/aof-preamble-yes/appendonlydir'), directory, { recursive: true });
    const base = join(directory, 'appendonly.aof.2.base.rdb');
    const increment = join(directory, 'appendonly.aof.2.incr.aof');
    const upgraded = join(directory, 'appendonly.aof');
    copyFileSync(base, upgraded);
    t.regex((await imported([upgraded])).err, /appendonly.aof.2.incr.aof has later commands/);
    truncateSync(increment);
    const { code, err, stored } = await imported([base]);
    t.deepEqual([code, stored], [0, strings], err);
    t.regex(err, /base of an append-only file, so it lacks all writes since/);
    t.regex((await imported([increment])).err, /BAD_REQUEST: cannot import an incremental part/);
  }));

test('piped input beyond the limit in memory is kept in a file without a name', (t) =>
  inDirectory('spool', async (directory) => {
    const chunks = () => Readable.from(['abc', 'def', 'g', 'hij'].map((text) => Buffer.from(text)));
    const spool = new Spool(chunks(), 4, directory);
    t.is(String(await buffer(spool.first)), 'abcdefghij');
    t.deepEqual(readdirSync(directory), []);
    t.is(String(await buffer(spool.second)), 'abcdefghij');
    await spool.close();
    await t.throwsAsync(buffer(new Spool(chunks(), 4, join(directory, 'missing')).first), { message: /Set TMPDIR/ });
  }));
