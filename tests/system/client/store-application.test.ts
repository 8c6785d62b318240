/**
 * Goal: a program can use the store with nothing but an application's configuration and permissions. Method: `kvctl
 * init --secure` writes the permissions, `kvctl up --secure` runs the cluster. An administrator's calls are tried for
 * comparison.
 */
import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual, promisify } from 'node:util';
import t from '#tap';
import { ConflictError, isRingraftError } from '../../../src/base/index.js';
import { connect, json, text } from '../../../src/client/sdk/index.js';
import { kvctlPath, runProgram } from '../../support/cluster.js';
import { kvctl } from '../../support/kvctl.js';
import { SecureCluster } from '../../support/real-cluster/secure-cluster.js';
import { until } from '../../support/until.js';

type User = { readonly name: string; readonly visits: number };

const apps = ['--app', 'shop:users', '--app', 'web:carts.web.>', '--app', 'till:stock,sales,carts.till.>'];
apps.push('--app', 'blog:posts.blog.>,tags.blog.>', '--bucket-kind', 'sales=ordered,tags=set');
const cluster = await SecureCluster.start(apps, ['--nodes', '1', '--shards', '4']);
t.teardown(() => cluster.stop());
const configOf = (user: string): string => cluster.configOf(user);

const openSnapshots = async (): Promise<number> =>
  Number(/^ringraft_scan_snapshots\b.* (\d+)$/m.exec(await cluster.output('metrics', 'n1'))?.[1]);

const failureOf = (work: () => unknown): Promise<unknown> =>
  Promise.resolve()
    .then(work)
    .then(
      () => undefined,
      (error: unknown) => error,
    );

t.test('an application with a bucket can do everything with its keys, and nothing else', async (t) => {
  const store = await connect({ config: configOf('app-shop') });
  const users = store.bucket('users', { codec: json<User>() });
  const { revision } = await users.put('anna', { name: 'Anna', visits: 0 }, { ttl: '1h' });
  const conflict = await failureOf(() => users.create('anna', { name: 'Anna', visits: 0 }));
  t.ok(conflict instanceof ConflictError && conflict.revision === revision);
  await users.update('anna', (user) => ({ ...user, visits: user.visits + 1 }));
  await users.putMany([
    ['andy', { name: 'Andy', visits: 5 }],
    ['bert', { name: 'Bert', visits: 7 }],
  ]);
  const visits: [string, number][] = [];
  for await (const { key, value } of users.scan({ prefix: 'an' })) visits.push([key, value.visits]);
  t.same(visits, [
    ['andy', 5],
    ['anna', 1],
  ]);
  t.match(await users.getdel('bert'), { value: { name: 'Bert' } });
  t.equal(await users.count(), 2);
  t.equal((await users.getMany(['bert', 'anna']))[1]?.value.name, 'Anna');

  t.ok(isRingraftError(await failureOf(() => store.bucket('carts').get('web.1')), 'DENIED'));
  t.ok(isRingraftError(await failureOf(() => store.admin), 'DENIED'));
  const overBuckets = store.transact(async (transaction) => {
    transaction.delete(users, 'users.1');
    transaction.delete(store.bucket('carts'), 'users.1');
  });
  await t.rejects(overBuckets, {
    code: 'DENIED',
    happened: 'no',
    message: /rights to each of the buckets carts, users.* --refresh/,
  });
  await store.close();
});

t.test('an application runs a transaction over its buckets and key prefixes, and over no others', async (t) => {
  const store = await connect({ config: configOf('app-till'), timeout: '60s' });
  t.teardown(() => store.close());
  const open = (name: string) => store.bucket(name, { codec: json<number>() });
  const [stock, sales, carts] = [open('stock'), open('sales'), open('carts')];
  await stock.put('lamp', 2);
  const sell = (cart: string | undefined, requestId?: string) =>
    store.transact(
      async (tx) => {
        const left = (await tx.get(stock, 'lamp')) ?? 0;
        if (left === 0) throw new Error('sold out');
        tx.put(stock, 'lamp', left - 1);
        tx.put(sales, `lamp.${left}`, 1);
        if (cart !== undefined) tx.put(carts, cart, 0);
        return left - 1;
      },
      { requestId },
    );
  t.equal(await sell(undefined), 1);
  for (const cart of ['web.1', 'till', 'tiller.1']) await t.rejects(sell(cart), { code: 'DENIED', happened: 'no' });
  t.equal(await sell('till.7.cart', 'last'), 0);
  t.equal(await sell('till.7.cart', 'last'), 0, 'a repeated call gets the result, although it ends at its first key');
  t.same([await sales.count(), await carts.count({ prefix: 'till.' })], [2, 1]);

  const sendRequest = async (user: string, subject: string, body: object) =>
    (await (await cluster.connectAs(user)).request(subject, JSON.stringify(body), { timeout: 60_000 })).json();
  const reading = (...buckets: string[]) => ({
    if: [{ bucket: 'stock', key: 'lamp', revision: 0 }],
    else: buckets.map((bucket) => ({ op: 'get', bucket, key: 'lamp.1' })),
  });
  t.match(await sendRequest('app-till', 'kv.txn.+.sales.stock', reading('sales')), { results: [{ value: '1' }] });
  t.match(await sendRequest('app-till', 'kv.txn.+.sales.stock', reading('users')), { error: { code: 'DENIED' } });
  await t.rejects(sendRequest('app-till', 'kv.txn.+.carts.stock', reading('carts')), { code: 'PERMISSIONS_VIOLATION' });
  await t.rejects(sendRequest('app-shop', 'kv.txn.+.stock.users', reading('users')), { code: 'PERMISSIONS_VIOLATION' });
});

t.test('an application with a key prefix reaches only those keys', async (t) => {
  const store = await connect({ config: configOf('app-web'), nkeySeedFile: undefined, tls: undefined });
  const carts = store.bucket('carts', { codec: text });
  await carts.put('web.7', 'a lamp');
  t.equal((await carts.get('web.7'))?.value, 'a lamp');
  t.ok((await failureOf(() => carts.create('web.7', 'a chair'))) instanceof ConflictError);
  await t.rejects(carts.put('web.7', '', { writeQuorum: 1 }), {
    code: 'BAD_REQUEST',
    fields: { option: 'writeQuorum' },
  });
  await carts.update('web.7', (cart) => `${cart}, a chair`);
  const name = `web.${'job'.repeat(400)}`;
  const takers = [() => carts.lock(name), () => carts.elect(name, 'me'), () => carts.semaphore(name, 1)];
  for (const take of takers) {
    const first = await take();
    const second = take();
    await until('the second client waits', async () => (await carts.count({ prefix: `{${name}}/tickets/` })) > 1);
    await first.release();
    t.ok((await second).fencing > first.fencing);
    await (await second).release();
  }
  await t.rejects(carts.lock('office.job'), { code: 'DENIED' });
  const listed: string[] = [];
  for await (const { key, value } of carts.scan({ prefix: 'web.' })) listed.push(`${key}: ${value}`);
  t.same(listed, ['web.7: a lamp, a chair']);
  const changes = carts.watch({ prefix: 'web.' });
  t.match((await changes.next()).value, { type: 'put', key: 'web.7', value: 'a lamp, a chair' });
  t.same((await changes.next()).value, { type: 'caughtUp' });
  const next = changes.next();
  await carts.put('web.8', 'a table');
  t.match((await next).value, { type: 'put', key: 'web.8', value: 'a table' });
  await carts.delete('web.8');
  t.match((await carts.watch({ key: 'web.7' }).next()).value, { key: 'web.7', value: 'a lamp, a chair' });
  t.ok(isRingraftError(await failureOf(() => carts.watch().next()), 'DENIED'));
  const argv = ['watch', 'web.', '-b', 'carts', '--config', configOf('app-web'), '--exec', 'cat; exit 9'];
  const told = await runProgram(kvctlPath, argv, { cwd: cluster.root });
  t.match({ code: told.code, out: told.stdout.toString() }, { code: 9, out: 'a lamp, a chair' });
  t.ok(isRingraftError(await failureOf(() => carts.get('shop.1')), 'DENIED'));
  await store.close();
});

t.test('an application with a key prefix scans a snapshot, which is released however the scan ends', async (t) => {
  const store = await connect({ config: configOf('app-web'), timeout: '60s' });
  t.teardown(() => store.close());
  const carts = store.bucket('carts', { codec: text });
  // Random bytes stay large when they are compressed, so they go to value files, and a page has only a few.
  const large = (): string => randomBytes(150_000).toString('hex');
  const keys = Array.from({ length: 12 }, (_, at) => `web.snapshot.${10 + at}`);
  const written = keys.map((key): [string, string] => [key, large()]);
  for (const [key, value] of written) await carts.put(key, value, { ttl: '1h' });
  const range = { prefix: 'web.snapshot.', snapshot: true };

  const pipeline = `"$0" "$@" | head -c 1`;
  const argv = [kvctlPath, 'scan', 'web.snapshot.', '--snapshot', '-o', 'raw', '-b', 'carts', '--timeout', '60s'];
  for (const user of ['admin', 'app-web']) {
    const piped = await promisify(execFile)('sh', ['-c', pipeline, process.execPath, ...argv, '-c', configOf(user)]);
    t.same(piped, { stdout: 'w', stderr: '' });
    t.equal(await openSnapshots(), 0, `kvctl releases the snapshot of ${user} when its output is closed`);
  }
  for await (const _ of carts.scan(range)) {
    t.ok((await openSnapshots()) > 0);
    break;
  }
  await until('the snapshot of a loop that was left is released', async () => (await openSnapshots()) === 0);

  const read: [string, string][] = [];
  for await (const { key, value, expiresAtMs } of carts.scan({ ...range, withExpiry: true })) {
    if (read.length === 0) await carts.deleteMany(keys);
    if (expiresAtMs !== undefined) read.push([key, value]);
  }
  t.ok(isDeepStrictEqual(read, written), 'keys that were deleted during the scan have their values and TTLs');
  t.equal(await carts.count(range), 0);
  await until('the snapshot of a whole scan is released', async () => (await openSnapshots()) === 0);
  await t.rejects(carts.count({ snapshot: true }), { code: 'DENIED' });
});

t.test('a client that is closed in the middle of a scan releases its snapshot', async (t) => {
  for (const [user, name] of Object.entries({ admin: 'users', 'app-shop': 'users', 'app-web': 'carts' })) {
    const store = await connect({ config: configOf(user), timeout: '60s' });
    const bucket = store.bucket(name, { codec: text });
    const keys = ['web.closed.1', 'web.closed.2'];
    for (const key of keys) await bucket.put(key, '1');
    await bucket.scan({ prefix: 'web.closed.', snapshot: true, limit: 1 }).next();
    await bucket.deleteMany(keys);
    t.ok((await openSnapshots()) > 0, user);
    await store.close();
    await until(`the snapshot of ${user} is released`, async () => (await openSnapshots()) === 0);
    t.match(await cluster.output('metrics', 'n1'), /^ringraft_scan_snapshots_expired\S* 0$/m, 'it has not expired');
  }
});

t.test('a page of a snapshot has a value that is too large as text in JSON, even if its key has changed', async (t) => {
  const store = await connect({ config: configOf('app-web'), timeout: '60s' });
  t.teardown(() => store.close());
  const carts = store.bucket('carts', { codec: text });
  // This user gets pages in JSON, where each of these characters takes six bytes.
  const large = '\u0001'.repeat(400_000);
  const written = Object.entries({ a: large, b: 'small', c: 'small', d: large }).map(
    ([name, value]): [string, string] => [`web.escaped.${name}`, value],
  );
  for (const [key, value] of written) await carts.put(key, value);
  const read = async (atFirst?: () => Promise<unknown>): Promise<[string, string][]> => {
    const items: [string, string][] = [];
    for await (const { key, value } of carts.scan({ prefix: 'web.escaped.', snapshot: true })) {
      if (items.push([key, value]) === 1) await atFirst?.();
    }
    return items;
  };
  t.ok(isDeepStrictEqual(await read(() => carts.put('web.escaped.e', 'later')), written));
  const withLater = [...written, ['web.escaped.e', 'later']];
  t.ok(isDeepStrictEqual(await read(() => carts.put('web.escaped.d', 'later')), withLater));
  await until('the snapshots are released', async () => (await openSnapshots()) === 0);
  await carts.deleteMany([...written.map(([key]) => key), 'web.escaped.e']);
});

t.test('an application with a key prefix queries an index by its whole prefix, or is refused', async (t) => {
  await cluster.output('bucket', 'index', 'carts', 'items', '$.items');
  const store = await connect({ config: configOf('app-web'), timeout: '60s' });
  t.teardown(() => store.close());
  const carts = store.bucket('carts', { codec: json<{ items: number }>() });
  for (const key of ['web.a1', 'web.b1', 'web.b2']) await carts.put(key, { items: 3 });
  const where = { items: 3 };
  const found: string[] = [];
  for await (const { key } of carts.find(where, { prefix: 'web.b' })) found.push(key);
  t.same(found, ['web.b1', 'web.b2']);
  t.equal(await carts.findCount(where, { prefix: 'web.' }), 3);
  t.equal(await carts.findCount(where, { prefix: 'web.nothing' }), 0);
  t.equal(await carts.findRank(where, 'web.b2', { prefix: 'web.b' }), 1);
  for (const prefix of ['web.a b', 'web..', 'web.>'])
    await t.rejects(carts.findCount(where, { prefix }), { code: 'DENIED', message: /prefix/ }, prefix);
});

t.test("kvctl's data commands print the same for an application with a key prefix and an administrator", async (t) => {
  const as = async (user: string, line: string, input = '') => {
    const { code, stdout, stderr } = await kvctl(['-c', configOf(user), '-t', '60s', ...line.split(' ')], { input });
    return { code, stdout: stdout.toString(), stderr };
  };
  const done = async (line: string, input?: string): Promise<string> => {
    const { code, stdout, stderr } = await as('app-blog', line, input);
    t.equal(code, 0, `${line} ${stderr}`);
    return stdout;
  };
  await done('put -b posts blog.1 one --ttl 1h');
  await done('lease grant -b posts blog.{2} 1h');
  await done('put -b posts blog.{2}.draft two --lease blog.{2}');
  await done('txn -b posts', 'value(blog.1) = one\n\nincr blog.count\n');
  await done('add -b tags blog.1 red --ttl 1h');
  await done('add -b tags blog.1 green');
  const reads = ['get blog.1', 'get blog.3', 'mget blog.1 blog.3', 'keys blog.', 'scan blog. -n 1', 'count blog.'];
  const exports = ['posts', 'tags'].flatMap((name) =>
    ['ndjson', 'csv'].map((as) => `export - blog. -b ${name} --format ${as}`),
  );
  for (const line of [...reads.map((read) => `${read} -b posts`), ...exports]) {
    t.same(await as('app-blog', line), await as('admin', line), line);
  }
  for (const line of ['scan blog.', 'keys blog. -n 1', 'count blog.', 'export - blog.']) {
    t.same(await as('app-blog', `${line} -b posts --snapshot`), await as('admin', `${line} -b posts`), line);
  }
  await until('the snapshots are released', async () => (await openSnapshots()) === 0);
  t.match(await as('app-blog', 'export - blog. -b tags --snapshot'), { stdout: /^$/, stderr: /is leaderless/ });
  t.match((await as('app-blog', 'export - blog. -b posts')).stderr, 'skipped 1 key attached to a lease');

  const exported = await done('export - blog. -b tags');
  t.match(exported, /"expiresAtMs":\[null,\d+\]/);
  await done('import -b tags', exported.replace('blog.1', 'blog.copy'));
  t.equal(await done('members -b tags blog.copy'), await done('members -b tags blog.1'));
  await as('admin', 'bucket config posts --ttl 1h');
  await done('import -b posts', '{"key":"blog.lasting","value":"v","ttlMs":-1}');
  t.match(JSON.parse(await done('export - blog.lasting -b posts')), { ttlMs: -1 });
  await as('admin', 'bucket config posts --ttl 0');
  const argv = ['lock', 'blog.job', '-b', 'posts', '-c', configOf('app-blog'), '--', 'sh', '-c', 'exit 9'];
  t.equal((await runProgram(kvctlPath, argv, { cwd: cluster.root })).code, 9);
  t.match(await as('app-blog', 'export - blog. -b posts --consistency one'), {
    code: 7,
    stderr: /an administrator's login/,
  });
});

t.test('kvctl describes a bucket to its application, and explains a bucket that is denied', async (t) => {
  const as = async (user: string, line: string) => {
    const { code, stdout, stderr } = await kvctl(['-c', configOf(user), '-t', '60s', ...line.split(' ')]);
    return { code, stdout: stdout.toString(), stderr };
  };
  await as('app-till', 'put -b stock chairs 12');
  t.match(await as('app-till', 'del stock chairs'), { code: 2, stderr: 'stock is a bucket' });
  const [own, whole] = await Promise.all(
    ['app-till', 'admin'].map(async (user) => JSON.parse((await as(user, 'bucket info stock -o json')).stdout)),
  );
  t.ok(own.size.keys > 0);
  t.same(own, { cluster: whole.cluster, bucket: whole.bucket, size: { ...whole.size, isCurrentOnly: true } });
  t.match(await as('app-till', 'bucket info sales'), { code: 0, stdout: /\nkeys +\d+\nsize .*current values/ });
  await as('admin', 'bucket index sales receipt $.receipt --unique');
  t.match(await as('app-till', 'bucket info sales'), { stdout: 'receipt over $.receipt, unique\n' });
  await as('admin', 'bucket index sales receipt --drop');
  t.match(await as('app-till', 'bucket info carts'), { code: 7, stderr: '`kvctl count -b carts PREFIX`' });
  for (const line of ['get k -b stok', 'put k v -b stok', 'keys -b stok', 'watch -b stok', 'bucket info stok']) {
    const stderr = 'DENIED: bucket "stok" does not exist, or this login has no rights to it';
    t.match(await as('app-till', line), { code: 7, stderr }, line);
  }
});

t.test('a bucket has the kind that was chosen, and the way to another kind is named', async (t) => {
  t.match(JSON.parse(await cluster.output('bucket', 'info', 'sales', '-o', 'json')), { bucket: { ordered: true } });
  for (const more of [[], ['--if-missing']]) {
    const refused = await cluster.kvctl('bucket', 'create', 'stock', '--kind', 'ordered', ...more);
    t.match(refused, { code: 4, stderr: /kvctl bucket rm.* --bucket-kind or --no-buckets/ });
  }
});

t.test('an administrator uses the same interface, and may do more', async (t) => {
  const store = await connect({ config: configOf('admin') });
  t.equal((await store.bucket('carts', { codec: text }).get('web.7'))?.value, 'a lamp, a chair');
  t.match(await store.admin.createBucket('more'), { name: 'more' });
  await store.close();
});

t.test('an application receives the announcements of its bucket', async (t) => {
  await cluster.output('bucket', 'config', 'users', '--announce', 'on');
  const shop = await cluster.connectAs('app-shop');
  const announcements = shop.subscribe('kv-changed.users.>', { max: 1 });
  const response = await shop.request('kv.put.users.dora', '{}', { timeout: 60_000 });
  const { value: received } = await announcements[Symbol.asyncIterator]().next();
  t.equal(received.subject, 'kv-changed.users.dora');
  t.match(received.json(), { op: 'put', key: 'dora', revision: Number(response.headers?.get('Kv-Revision')) });
  await shop.close();
});

t.test('an injected fault stops the application until it is healed', async (t) => {
  const store = await connect({ config: configOf('app-shop') });
  const users = store.bucket('users', { codec: json<User>() });
  await cluster.output('fault', 'pause', 'n1', '--detach');
  t.ok(isRingraftError(await failureOf(() => users.get('anna', { timeout: 300 })), 'TIMEOUT'));
  t.match(await cluster.output('fault', 'heal'), 'healed pause-1');
  t.equal((await users.get('anna', { timeout: '60s' }))?.value.name, 'Anna');
  await store.close();
});
