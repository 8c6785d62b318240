/**
 * Goal: the format of backups stays readable, checked without building a release. Method: `tests/backups/first` has a full and an incremental
 * backup in the format of release 0.2. `tests/backups/expected` has what the buckets held, as `export` and `history` printed it.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { packageRoot } from '../../src/base/index.js';
import { TestCluster } from '../support/cluster.js';

const backups = join(packageRoot(), 'tests', 'backups');
const expected = (name: string): string => readFileSync(join(backups, 'expected', name), 'utf8');

t.test('a stored backup in the format of release 0.2 is restored whole', async (t) => {
  const cluster = await TestCluster.start({ nodes: 1, shards: 3, inProcess: true });
  t.teardown(() => cluster.stop());
  const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);
  const first = join(backups, 'first');
  t.match(await kvctl('backup', 'verify', first), /all as they were written/);
  await kvctl('backup', 'restore', first);
  for (const bucket of ['default', 'texts', 'users']) {
    const lines = (await kvctl('export', '-b', bucket, '--revisions')).trimEnd().split('\n').sort();
    t.same(lines, expected(`${bucket}.ndjson`).trimEnd().split('\n').sort(), bucket);
  }
  t.same(JSON.parse(await kvctl('history', '-b', 'texts', 'text', '-o', 'json')), JSON.parse(expected('history.json')));
  t.equal(await kvctl('get', '-b', 'carts', 'cart'), 'pears');
  t.match((await cluster.kvctl(['put', '-b', 'users', 'bert', '{"email":"anna@example.com"}'])).stderr, /NOT_UNIQUE/);
  const [id = ''] = (await kvctl('backup', 'ls', first)).split('\n').flatMap((line) => /^2\S+/.exec(line) ?? []);
  await kvctl('backup', 'restore', first, 'default', '--id', id, '--as', 'before');
  t.equal(await kvctl('get', '-b', 'before', 'key-7'), 'value 7');
});
