/**
 * Goal: a backup restores exactly, into a cluster of another shape, and is a consistent snapshot although transactions
 * continue. Method: real nodes under kvctl, transfers between accounts in all shards during the backup, and a second
 * cluster.
 */
import { appendFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { connect } from '../../../src/client/sdk/index.js';
import { findChainAt } from '../../../src/tools/backup/index.js';
import { openStorage } from '../../../src/tools/backup-targets/index.js';
import { kvctlPath, readyCluster, runProgram, type TestCluster } from '../../support/cluster.js';
import { accounts, openAccounts, withTransfers } from '../../support/real-cluster/bank-workload.js';

const cluster = await readyCluster(t, { inProcess: true, shards: 4 });
const directory = join(cluster.directory, 'backups');
/** In JSON they are longer than a message. */
const zeros = Buffer.alloc(250_000);

const kvctl = (on: TestCluster, ...args: string[]): Promise<string> => on.output(...args);

type Shown = { readonly key: string; readonly value: string; readonly revision: number; readonly expiresAtMs?: number };
const scanned = async (on: TestCluster, bucket: string): Promise<readonly Shown[]> =>
  (await kvctl(on, 'export', '-b', bucket, '--revisions'))
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => {
      const { key, value, revision, expiresAtMs } = JSON.parse(line) as Shown;
      return { key, value, revision, ...(expiresAtMs === undefined ? {} : { expiresAtMs }) };
    });

/** As text, which tap compares much faster than objects. */
const scannedText = async (on: TestCluster, bucket: string): Promise<string> =>
  (await scanned(on, bucket)).map((shown) => JSON.stringify(shown)).join('\n');

t.test('a backup is taken while money moves', async (t) => {
  for (const args of [
    ['bank'],
    ['texts', '--history', '3'],
    ['users'],
    ['carts', '--mode', 'leaderless', '--merge', 'siblings'],
  ]) {
    await kvctl(cluster, 'bucket', 'create', ...args);
  }
  await kvctl(cluster, 'bucket', 'index', 'users', 'email', '$.email', '--unique');
  const store = await connect({ config: cluster.configPath, servers: [cluster.nats.url], timeout: '60s' });
  t.teardown(() => store.close());
  const client = await cluster.client();
  await openAccounts(client);
  await kvctl(cluster, 'cluster', 'set', 'maxMoves=7', 'leaderZones=elsewhere');
  const texts = store.bucket('texts');
  for (const value of ['one', 'two', 'three']) await texts.put('text', value);
  await texts.put('gone', 'x');
  await texts.delete('gone');
  await texts.put('soon', 'over', { ttl: '1h' });
  await store.bucket('users').put('anna', '{"email":"anna@example.com"}');
  await store.bucket('carts').put('cart', 'apples');
  await client.put('carts', 'zeros', zeros);
  await store.bucket('carts').putMany(
    Array.from({ length: 1100 }, (_, at): [string, string] => [`cart-${at}`, `${at}`]),
    { timeout: '60s' },
  );
  await store
    .bucket('default')
    .putMany(Array.from({ length: 1100 }, (_, at): [string, string] => [`key-${at}`, `v${at}`]));

  let id = '';
  const moved = await withTransfers(client, async () => {
    ({ id } = JSON.parse(await kvctl(cluster, 'backup', 'create', directory, '-o', 'json')) as { readonly id: string });
  });
  t.ok(moved > 0, `${moved} transfers`);
  t.match(await kvctl(cluster, 'backup', 'ls', directory), id);
  t.equal(statSync(directory).mode & 0o777, 0o700);
  const here = await runProgram(kvctlPath, ['backup', 'verify', '.'], { cwd: directory });
  t.match(here.stdout.toString(), id, 'also from within its directory');
  t.match(await kvctl(cluster, 'backup', 'verify', directory), /all as they were written/);
});

t.test('a backup restores into a cluster with a different number of nodes and shards', async (t) => {
  const other = await readyCluster(t, { inProcess: true, nodes: 1, shards: 3 });
  t.match(await kvctl(other, 'backup', 'restore', directory), /^settings: maxMoves=7$/m, 'not zones that it lacks');
  t.match(await kvctl(other, 'cluster', 'settings'), /maxMoves +7/);
  const bank = await scanned(other, 'bank');
  t.equal(bank.length, accounts.length);
  t.equal(
    bank.reduce((sum, { value }) => sum + Number(value), 0),
    1200,
    'nothing is lost or made',
  );
  t.equal(await scannedText(other, 'default'), await scannedText(cluster, 'default'), 'revisions included');
  t.same(await scanned(other, 'texts'), await scanned(cluster, 'texts'));
  for (const key of ['text', 'gone']) {
    const args = ['history', '-b', 'texts', key, '-o', 'json'];
    t.same(JSON.parse(await kvctl(other, ...args)), JSON.parse(await kvctl(cluster, ...args)));
  }
  t.equal(await kvctl(other, 'get', '-b', 'carts', 'cart'), 'apples');
  t.equal((await kvctl(other, 'count', '-b', 'carts')).trim(), '1102');
  t.ok((await other.kvctl(['get', '-b', 'carts', 'zeros'])).stdout.equals(zeros));
  const taken = await other.kvctl(['put', '-b', 'users', 'bert', '{"email":"anna@example.com"}']);
  t.match(taken.stderr, /NOT_UNIQUE/);
  const highest = Math.max(
    ...(await Promise.all(['bank', 'default'].map((name) => scanned(cluster, name))))
      .flat()
      .map(({ revision }) => revision),
  );
  await kvctl(other, 'put', 'new', '1');
  const [put] = (await scanned(other, 'default')).filter(({ key }) => key === 'new');
  t.ok((put?.revision ?? 0) > highest, 'later revisions are above all that were given out');
});

t.test('one bucket, or some of its keys, can be restored into a running cluster', async (t) => {
  const before = await scannedText(cluster, 'default');
  await kvctl(cluster, 'del', 'key-7', 'key-8');
  const refused = await cluster.kvctl(['backup', 'restore', directory, 'default']);
  t.equal(refused.code, 4, refused.stderr);
  const unlimited = await cluster.kvctl(['backup', 'restore', directory, '-b', 'default', '--replace']);
  t.match(unlimited, { code: 2, stderr: /--bucket does not select what is restored/ });
  const dryRun = ['backup', 'restore', directory, 'default', '--dry-run'];
  t.equal((await cluster.kvctl(dryRun)).code, 4, 'a dry run is refused as the restore is');
  const dry = await cluster.kvctl([...dryRun, '--replace', '-o', 'json']);
  t.match(dry.stderr, /^would restore backup \S+Z, as it was at \S+Z\n$/);
  t.same(JSON.parse(dry.stdout.toString()).buckets, [{ bucket: 'default', action: 'replace' }]);
  t.equal((await cluster.kvctl(['get', 'key-7'])).code, 3, 'and changes nothing');
  await kvctl(cluster, 'backup', 'restore', directory, 'default', '--as', 'then');
  t.equal(await scannedText(cluster, 'then'), before);
  await kvctl(cluster, 'backup', 'restore', directory, 'default', '--prefix', 'key-7');
  t.equal(await kvctl(cluster, 'get', 'key-7'), 'v7');
  t.equal((await cluster.kvctl(['get', 'key-8'])).code, 3);
  await kvctl(cluster, 'backup', 'restore', directory, 'default', '--replace');
  t.equal(await kvctl(cluster, 'get', 'key-8'), 'v8');
});

t.test('the keys with a prefix are restored as they were, or nothing is changed', async (t) => {
  const saved = join(cluster.directory, 'tenants');
  const client = await cluster.client();
  await kvctl(cluster, 'bucket', 'create', 'people', '--ttl', '1h');
  await kvctl(cluster, 'bucket', 'index', 'people', 'email', '$.email', '--unique');
  await kvctl(cluster, 'bucket', 'create', 'tags', '--mode', 'leaderless', '--merge', 'set');
  const put = (key: string, email: string) => client.put('people', key, JSON.stringify({ email }));
  const state = async () =>
    (await scanned(cluster, 'people')).map(({ key, value }) => `${key}=${JSON.parse(value).email}`);
  const restore = (...args: string[]) =>
    cluster.kvctl(['backup', 'restore', saved, 'people', '--prefix', 'eu.', ...args]);
  const checkRefused = async (message: RegExp, ...args: string[]): Promise<void> => {
    const before = await scannedText(cluster, 'people');
    for (const dryRun of [['--dry-run'], []]) t.match((await restore(...args, ...dryRun)).stderr, message);
    t.equal(await scannedText(cluster, 'people'), before);
  };
  for (const name of ['a', 'b', 'c', 'lasting']) await put(`eu.${name}`, name);
  await client.touch('people', 'eu.lasting', undefined);
  await client.add('tags', 'eu.a', 'old');
  await kvctl(cluster, 'bucket', 'config', 'tags', '--ttl', '1h');
  await kvctl(cluster, 'backup', 'create', saved);
  const original = await state();

  await client.delete('people', 'eu.lasting');
  await put('eu.newer', 'newer');
  for (const time of ['once', 'again']) t.match(await restore(), { code: 0, stdout: /^people: 4 keys\n/ }, time);
  t.same(await state(), [...original, 'eu.newer=newer']);
  t.equal((await client.get('people', 'eu.lasting'))?.expiresAtMs, undefined);

  await put('eu.a', 'x');
  await put('eu.b', 'a');
  await put('eu.a', 'b');
  await checkRefused(/CONFLICT: nothing was restored: .* 2 keys, .* --replace/);
  await put('eu.c', 'x');
  await put('us.c', 'c');
  await checkRefused(/NOT_UNIQUE: nothing was restored: key "us.c"/, '--replace');
  await put('us.c', 'us');
  await put('eu.newer', 'c');
  await client.delete('people', 'eu.lasting');
  await kvctl(cluster, 'bucket', 'config', 'people', '--max-value', '16');
  await checkRefused(/TOO_LARGE: nothing was restored/, '--replace');
  await kvctl(cluster, 'bucket', 'config', 'people', '--max-value', '0');
  await client.grant('people', 'eu.{session}', 3_600_000);
  await client.put('people', 'eu.{session}', '{}', { lease: 'eu.{session}' });
  t.match(await restore('--replace'), { code: 0, stdout: /^people: 4 keys; removed 1 newer key\n/ });
  t.same(await state(), [...original, 'us.c=us']);
  t.ok(await client.exists('people', 'eu.{session}'), 'a leased key stays with its holder');

  await kvctl(cluster, 'backup', 'restore', saved, 'tags', '--as', 'old-tags');
  t.equal((await (await cluster.client()).bucketNamed('old-tags')).ttlMs, 3_600_000);
  t.same(await client.get('old-tags', 'eu.a').then((set) => [`${set?.value}`, set?.expiresAtMs]), [
    '["old"]',
    undefined,
  ]);
  await kvctl(cluster, 'bucket', 'config', 'tags', '--ttl', '0');
  await client.add('tags', 'eu.a', 'new');
  await kvctl(cluster, 'backup', 'restore', saved, 'tags', '--prefix', 'eu.', '--replace');
  t.equal(await kvctl(cluster, 'get', '-b', 'tags', 'eu.a'), '["old"]');
});

t.test('the restore of a prefix tells large unique integers apart, and checks the quota first', async (t) => {
  const saved = join(cluster.directory, 'ids');
  const client = await cluster.client();
  await kvctl(cluster, 'bucket', 'create', 'ids');
  await kvctl(cluster, 'bucket', 'index', 'ids', 'id', '$.id', '--unique');
  // These integers round to one number.
  const put = (key: string, digit: number, pad = '') =>
    client.put('ids', key, `{"id":123456789012345678${digit},"pad":"${pad}"}`);
  await Promise.all([put('eu.a', 1), put('eu.b', 2, 'x'.repeat(5000)), put('us.a', 3)]);
  await kvctl(cluster, 'backup', 'create', saved);
  const state = async () => (await scanned(cluster, 'ids')).map(({ key, value }) => [key, value]);
  const original = await state();
  const restore = () => cluster.kvctl(['backup', 'restore', saved, 'ids', '--prefix', 'eu.', '--replace']);

  await client.deleteMany('ids', ['eu.a', 'eu.b']);
  await put('eu.newer', 4);
  const changed = await scannedText(cluster, 'ids');
  await kvctl(cluster, 'bucket', 'config', 'ids', '--max-bytes', '4000');
  t.match((await restore()).stderr, /BUCKET_FULL: nothing was restored/);
  t.equal(await scannedText(cluster, 'ids'), changed);

  await kvctl(cluster, 'bucket', 'config', 'ids', '--max-bytes', '0');
  t.match(await restore(), { code: 0, stdout: /^ids: 2 keys; removed 1 newer key\n/ });
  t.same(await state(), original);
});

t.test('a modified file is detected', async (t) => {
  const { newestLayer } = await findChainAt(openStorage(directory, { env: {} }));
  const { id, buckets, files } = newestLayer.manifest;
  const bank = buckets.find(({ name }) => name === 'bank')?.id as number;
  const name = files.find((file) => file.buckets.includes(bank))?.name as string;
  appendFileSync(join(directory, id, name), 'x');
  const { code, stdout, stderr } = await cluster.kvctl(['backup', 'verify', directory]);
  t.equal(code, 1);
  t.match(stdout.toString(), `${name} is changed`);
  t.match(stderr, /cannot be restored in full.* `kvctl backup create` with --full/);
  t.match((await cluster.kvctl(['backup', 'restore', directory, 'bank', '--as', 'other'])).stderr, /CORRUPT/);
});

t.test('a damaged backup is named, is not used as a base, and is not silently replaced by an older one', async (t) => {
  const take = async () => JSON.parse(await kvctl(cluster, 'backup', 'create', directory, '-o', 'json'));
  const sound = await take();
  t.match(sound, { isFull: true, fullBecause: /bytes instead of/ });
  await kvctl(cluster, 'put', 'key-1', 'backed up');
  const { id } = await take();
  truncateSync(join(directory, sound.id, 'manifest.json'), 100);
  t.match(await kvctl(cluster, 'backup', 'ls', directory), new RegExp(`${id} .* damaged: the manifest of ${sound.id}`));
  t.match(await cluster.kvctl(['backup', 'restore', directory, '--id', sound.id]), {
    code: 1,
    stderr: /CORRUPT: .*invalid JSON\)\..* `kvctl backup ls`/,
  });
  const whole = await take();
  await kvctl(cluster, 'put', 'key-1', 'newest');
  const newest = await take();
  const { files } = (await findChainAt(openStorage(directory, { env: {} }))).newestLayer.manifest;
  for (const { name } of files) writeFileSync(join(directory, newest.id, name), 'x');
  await kvctl(cluster, 'put', 'key-2', 'live');
  const { code, stderr } = await cluster.kvctl(['backup', 'restore', directory, 'default', '--prefix', 'key-']);
  t.equal(code, 1);
  t.match(stderr, new RegExp(`^restoring backup ${newest.id}.*Nothing was restored.* --id ${whole.id}`, 's'));
  t.equal(await kvctl(cluster, 'get', 'key-2'), 'live');
});

t.test('no kind of backup puts plain text beside an encrypted one unless requested', async (t) => {
  const [secret, keyFile] = ['secret', 'backup.key'].map((name) => join(cluster.directory, name)) as [string, string];
  writeFileSync(keyFile, 'k'.repeat(32));
  await kvctl(cluster, 'backup', 'create', secret, '--key-file', keyFile);
  for (const args of [['create'], ['create', '--full'], ['create', '--consistency', 'one'], ['archive']]) {
    t.match(await cluster.kvctl(['backup', ...args, secret]), { code: 2, stderr: /--plaintext/ }, args.join(' '));
  }
  await kvctl(cluster, 'backup', 'create', secret, '--plaintext');
  // Beside ordinary backups, --consistency one takes another ordinary one.
  const full = await cluster.kvctl(['backup', 'create', secret, '--plaintext', '--consistency', 'one', '-o', 'json']);
  t.match(full, { code: 0, stderr: /Taking a regular backup/ });
  t.notMatch(full.stdout, /consistency/);
  const { backups } = JSON.parse(await kvctl(cluster, 'backup', 'ls', secret, '--key-file', keyFile, '-o', 'json'));
  t.match(backups, [{ state: 'ok' }, { state: 'plaintext' }, { state: 'plaintext' }]);
});

t.test('the backup of a new, empty cluster does not hide that of the lost one', async (t) => {
  const shared = join(cluster.directory, 'shared');
  const fresh = await readyCluster(t, { inProcess: true, nodes: 1, shards: 1 });
  const backUp = async (on: TestCluster) => JSON.parse(await kvctl(on, 'backup', 'create', shared, '-o', 'json'));
  const [lost, empty] = [await backUp(cluster), await backUp(fresh)];
  const listing = new RegExp(`${lost.clusterId} .* [1-9][\\d,]* keys\\n.*${empty.clusterId} .* 0 keys`);
  t.match(await fresh.kvctl(['backup', 'restore', shared]), { code: 4, stderr: listing });
  t.match(await fresh.kvctl(['backup', 'verify', shared]), { code: 0, stderr: listing });
  t.match(await fresh.kvctl(['backup', 'prune', shared, '--keep', '1']), { code: 0, stderr: /--remove-cluster/ });
  t.match(await kvctl(fresh, 'backup', 'ls', shared), lost.clusterId);
  await kvctl(fresh, 'backup', 'restore', shared, 'bank', '--from-cluster', lost.clusterId);
  t.equal(await scannedText(fresh, 'bank'), await scannedText(cluster, 'bank'));
  t.equal(await kvctl(fresh, 'backup', 'prune', shared, '--remove-cluster', empty.clusterId), `${empty.id} is gone\n`);
});
