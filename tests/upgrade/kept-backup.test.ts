/**
 * Goal: the format of backups stays readable, checked without building a release.
 * Method: `tests/fixtures/backups/first` has a full and an incremental backup in the format of release 0.2. Release 0.4 restored them, added an
 * ordered bucket, and wrote those of `second`. `expected` has what the buckets held, as `export` and `history` printed it.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from '#tap';
import { packageRoot } from '../../src/base/index.js';
import { TestCluster } from '../support/cluster.js';

const backups = join(packageRoot(), 'tests', 'fixtures', 'backups');
const expected = (name: string): string => readFileSync(join(backups, 'expected', name), 'utf8');

/** Restores the directory into a new cluster, and checks what all kept backups have in common. */
async function restoreAndCheck(t: Test, directory: string, moreBuckets: readonly string[] = []) {
  const cluster = await TestCluster.start({ nodes: 1, shards: 3, inProcess: true });
  t.teardown(() => cluster.stop());
  const kvctl = (...args: string[]): Promise<string> => cluster.output(...args);
  t.match(await kvctl('backup', 'verify', directory), /all as they were written/);
  await kvctl('backup', 'restore', directory);
  for (const bucket of ['default', 'texts', 'users', ...moreBuckets]) {
    const lines = (await kvctl('export', '-b', bucket, '--revisions')).trimEnd().split('\n').sort();
    t.same(lines, expected(`${bucket}.ndjson`).trimEnd().split('\n').sort(), bucket);
  }
  t.same(JSON.parse(await kvctl('history', '-b', 'texts', 'text', '-o', 'json')), JSON.parse(expected('history.json')));
  t.equal(await kvctl('get', '-b', 'carts', 'cart'), 'pears');
  t.match((await cluster.kvctl(['put', '-b', 'users', 'bert', '{"email":"anna@example.com"}'])).stderr, /NOT_UNIQUE/);
  const [firstId = ''] = (await kvctl('backup', 'ls', directory))
    .split('\n')
    .flatMap((line) => /^2\S+/.exec(line) ?? []);
  return { kvctl, firstId };
}

t.test('a stored backup in the format of release 0.2 is restored whole', async (t) => {
  const first = join(backups, 'first');
  const { kvctl, firstId } = await restoreAndCheck(t, first);
  await kvctl('backup', 'restore', first, 'default', '--id', firstId, '--as', 'before');
  t.equal(await kvctl('get', '-b', 'before', 'key-7'), 'value 7');
});

t.test('a stored backup of release 0.4 is restored whole', async (t) => {
  const second = join(backups, 'second');
  const { kvctl, firstId } = await restoreAndCheck(t, second, ['Steps']);
  const history = JSON.parse(await kvctl('history', '-b', 'Steps', 'a', '-o', 'json'));
  t.same(history, JSON.parse(expected('steps-history.json')));
  t.match(await kvctl('bucket', 'info', 'Steps'), 'steps of orders');
  await kvctl('backup', 'restore', second, 'Steps', '--id', firstId, '--as', 'before');
  t.equal(await kvctl('get', '-b', 'before', 'b'), 'ordered');
});
