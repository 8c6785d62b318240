/**
 * Goal: `kvctl init` writes files that a cluster can start from, keeps secrets readable by their owner only, and
 * changes only what was requested. Method: the command in this process, real files, and certificates checked with
 * Node's own parser.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { loadClientConfig, loadConfig } from '../../../../../../src/protocol/config/index.js';
import { isOverlapping } from '../../../../../../src/tools/security/subject-matching.js';
import { type FakeRunResult, fastForwardClock, kvctl } from '../../../../../support/fakes/fake-client.js';

type Told = {
  readonly next: readonly string[];
  readonly notes: readonly string[];
  readonly needsRestart: boolean;
  readonly files: readonly string[];
  readonly users: readonly { readonly name: string; readonly publicKey: string; readonly publish: readonly string[] }[];
};

function place(t: ExecutionContext) {
  const root = mkdtempSync(join(tmpdir(), 'ringraft-init-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const directory = join(root, 'secure');
  const config = join(root, 'cluster.config.json');
  writeFileSync(config, JSON.stringify({ cluster: 'main', nodes: [{ id: 'n1' }, { id: 'n2' }, { id: 'n3' }] }));
  const path = (name: string): string => join(directory, name);
  const read = (name: string): string => readFileSync(path(name), 'utf8');
  const run = (...argv: string[]): Promise<FakeRunResult> =>
    kvctl(['init', '-c', config, '--secure', directory, ...argv, '-o', 'json'], { clock: fastForwardClock() });
  const init = async (...argv: string[]): Promise<Told> => {
    const { code, err, out } = await run(...argv);
    t.is(code, 0, err);
    return JSON.parse(out.toString()) as Told;
  };
  return { root, config, directory, path, read, run, init };
}

const usersIn = (told: Told): Readonly<Record<string, string>> =>
  Object.fromEntries(told.users.map(({ name, publicKey }) => [name, publicKey]));

test('one line names the files and logins', async (t) => {
  const { config, directory } = place(t);
  const { out } = await kvctl(['init', '-c', config, '--secure', directory]);
  t.regex(out.toString(), /^wrote 10 files in .*, with the logins node, admin\nnext, /);
});

const existingNats = ['--account', 'SHOP', '--server', 'nats://a,nats://[::1]:4333'];

test('--account names the commands that start the nodes, in comments', async (t) => {
  const { config, directory, path } = place(t);
  const { out } = await kvctl(['init', '-c', config, '--secure', directory, ...existingNats]);
  t.deepEqual(
    out.toString().match(/^.*kvd --config.*$/gm),
    ['n1', 'n2', 'n3'].map(
      (id) => `#   kvd --config ${path('cluster.config.json')} --node ${id} --data /var/lib/ringraft/${id}`,
    ),
  );
  t.true(out.includes(`#   kvctl -c ${path('admin.config.json')} status --verbose\n`));
});

test('--account derives the leafnode ports, and uses TLS only if a URL or --ca asks for it', async (t) => {
  const [plain, withTls] = [place(t), place(t)];
  await plain.init(...existingNats);
  const { nats, jetstreamLeafServers } = loadConfig(plain.path('cluster.config.json'));
  t.deepEqual(
    [nats.servers, nats.tls, jetstreamLeafServers],
    [['nats://a:4222', 'nats://[::1]:4333'], undefined, ['nats://a:7422', 'nats://[::1]:7533']],
  );
  await withTls.init('--account', 'SHOP', '--server', 'tls://a', '--leaf-port', '7000');
  const secured = loadConfig(withTls.path('cluster.config.json'));
  t.deepEqual([secured.nats.tls, secured.jetstreamLeafServers], [{}, ['tls://a:7000']]);
});

test('--account writes nothing for invalid options, and never replaces a key', async (t) => {
  const { directory, config, read, run, init } = place(t);
  for (const argv of [
    ['--account', 'SHOP'],
    ['--account', '$G', '--server', 'a'],
    ['--account', 'SHOP', '--server', 'nats://user:hidden@a'],
    ['--account', 'SHOP', '--server', 'ws://a'],
    [...existingNats, '--ca', config],
    [...existingNats, '--host', 'a'],
    ['--leaf-port', '7000'],
  ]) {
    const { code, err } = await run(...argv);
    t.deepEqual([code, err.includes('hidden'), existsSync(directory)], [2, false, false], argv.join(' '));
  }
  await init(...existingNats);
  const seed = read('node.nk');
  for (const argv of [existingNats, [...existingNats, '--force'], ['--renew-certificate']])
    t.not((await run(...argv)).code, 0, argv.join(' '));
  t.is(read('node.nk'), seed);
});

test('a directory for an account is not replaced by one for a whole server, even with --force', async (t) => {
  const { read, run, init } = place(t);
  const { files } = await init(...existingNats);
  const contents = files.map(read);
  for (const argv of [[], ['--force']]) {
    const { err } = await run(...argv);
    t.regex(err, /CONFLICT.*account SHOP.*--add-app/s);
    t.notRegex(err, /--force|--renew-certificate/);
  }
  t.deepEqual(files.map(read), contents);
});

test('the logins of clusters in one account have no inbox in common', async (t) => {
  const inboxes: string[] = [];
  for (const cluster of ['prod', 'prod-web', 'web', 'app']) {
    const { path, read, init } = place(t);
    const { files } = await init(...existingNats, '--cluster', cluster, '--app', 'web:orders', '--app', 'prod:orders');
    for (const name of files.filter((file) => file.endsWith('.config.json'))) {
      const inbox = `${JSON.parse(read(name)).nats.inboxPrefix}.>`;
      t.true(read('ringraft-users.conf').includes(`"${inbox}"`), inbox);
      t.false(
        inboxes.some((other) => isOverlapping(inbox, other)),
        inbox,
      );
      inboxes.push(inbox);
    }
    rmSync(path('app-web.nk'));
    t.deepEqual((await init('--refresh')).files, [], 'a login without its seed file is found by its inbox');
  }
  t.is(inboxes.length, 16);
});

test('--account names the connection settings that it does not copy, without their values', async (t) => {
  const warningFor = async (settings: object): Promise<string | undefined> => {
    const { config, run } = place(t);
    writeFileSync(config, JSON.stringify({ ...JSON.parse(readFileSync(config, 'utf8')), ...settings }));
    const { code, err } = await run(...existingNats);
    t.deepEqual([code, err.includes('hidden')], [0, false], err);
    return /not copied from \S+: (.*?)\. /.exec(err)?.[1];
  };
  const tls = { caFile: 'ca.pem', certFile: 'node.pem', keyFile: 'node.key', handshakeFirst: true };
  t.is(
    await warningFor({ nats: { tls }, jetstreamLeafServers: ['tls://leaf:hidden@a:7422'] }),
    'nats.tls.caFile, nats.tls.certFile, nats.tls.keyFile, nats.tls.handshakeFirst, jetstreamLeafServers',
  );
  t.is(await warningFor({ nats: { tls: {} } }), 'nats.tls');
  t.is(await warningFor({ jetstreamLeafServers: ['nats://a:7422', 'nats://[::1]:7533'] }), undefined);
});

test('--force records that the old leaf connections outlast a reload, in the format of release 0.5', async (t) => {
  const { read, init } = place(t);
  await init('--force');
  t.is(JSON.parse(read('security.json')).leafLoginChangedMs, undefined);
  await init('--force');
  const { formatVersion, leafLoginChangedMs } = JSON.parse(read('security.json'));
  t.deepEqual([formatVersion, typeof leafLoginChangedMs], [1, 'number']);
});

test("changes for an existing NATS keep the other keys and the operator's edits", async (t) => {
  const { path, read, init } = place(t);
  const keys = usersIn(await init(...existingNats, '--app', 'web:orders'));
  const nodeConfig = JSON.parse(read('cluster.config.json'));
  const nats = { ...nodeConfig.nats, servers: ['tls://user:hidden@b:4222'], tls: { keyFile: 'node.key' } };
  const editedText = JSON.stringify({ ...nodeConfig, nats, jetstreamDomain: 'store' });
  writeFileSync(path('cluster.config.json'), editedText);
  t.deepEqual((await init('--refresh')).files, ['ringraft-users.conf']);
  t.true(read('ringraft-users.conf').includes('"$JS.store.API.$KV.orders.>"'));
  t.like(usersIn(await init('--add-app', 'late:orders')), keys);
  t.is(read('cluster.config.json'), editedText);
  t.deepEqual(JSON.parse(read('app-late.config.json')), {
    cluster: 'main',
    jetstreamDomain: 'store',
    nats: { servers: ['tls://b:4222'], nkeySeedFile: 'app-late.nk', inboxPrefix: '_INBOX.app.late.main', tls: {} },
  });
  t.false((await init('--remove-app', 'web')).needsRestart);
  t.deepEqual([existsSync(path('app-web.nk')), read('ringraft-users.conf').includes('app-web')], [false, false]);
  t.true((await init('--rotate-key', 'node')).needsRestart);
});

test('init writes ping settings and max_payload for nats-server, and keeps an existing server configuration', async (t) => {
  const { root, config, read, init } = place(t);
  const pings = /^max_payload: 2MB\n\n#.*\nping_interval: "2s"\nping_max: 4$/m;
  await init();
  t.regex(read('nats-server.conf'), pings);
  const server = join(root, 'nats-server.conf');
  const { out } = await kvctl(['init', '-c', config, '--force']);
  t.is(out.toString(), `wrote ${config}; kvctl up starts the cluster on this machine\n`, 'as in release 0.2');
  t.regex(readFileSync(server, 'utf8'), pings);
  writeFileSync(server, 'port: 1\n');
  const { code, err } = await kvctl(['init', '-c', config, '--force']);
  t.deepEqual([code, err.split('\n')[0]], [0, `${server} already exists, and was not changed`]);
  t.is(readFileSync(server, 'utf8'), 'port: 1\n');
});

test('a nats-server without logins listens only on loopback, unless --host names another address', async (t) => {
  for (const [options, address] of [
    [[], '127.0.0.1'],
    [['--host', 'localhost'], '127.0.0.1'],
    [['--host', 'ring-1'], '0.0.0.0'],
  ] as const) {
    const { config, read } = place(t);
    await kvctl(['init', '-c', config, '--force', '--jetstream-default', ...options]);
    t.deepEqual(read('../nats-server.conf').match(/\b(listen|port): .*/g), [
      `listen: "${address}:4222"`,
      `listen: "${address}:7422"`,
    ]);
  }
});

test('init says if JetStream KV clients are not served, and what serves them', async (t) => {
  const { root, run } = place(t);
  const plain = async (...argv: string[]) => (await kvctl(['init', '-c', join(root, 'plain.json'), ...argv])).err;
  t.regex(await plain(), /nodes that you start yourself do not.*--force and --jetstream-default/);
  const again = await plain('--force', '--jetstream-default');
  t.regex(
    again,
    /^.* already exists, .*\nnote: .* only if it has these settings:\nleafnodes \{\n {2}listen: .*:7422"\n/,
  );
  t.notRegex(again, /do not/);
  t.regex((await run()).err, /JetStream KV clients are not served.*"jetstreamDefault": true.*--refresh/);
  t.notRegex((await run('--force', '--jetstream-domain', 'store')).err, /not served/);
  t.regex(
    (await run('--force', '--jetstream-domain', 'store', '--app', 'a:new')).err,
    /the kind ordered behaves as JetStream/,
  );
});

test('securing a cluster keeps the default JetStream subjects, but does not let applications manage buckets', async (t) => {
  const { config, path, read, run, init } = place(t);
  await kvctl(['init', '-c', config, '--force', '--jetstream-default', '--port', '5222']);
  const leaf = ['nats://127.0.0.1:8422'];
  t.like(loadConfig(config), { jetstreamDefault: true, jetstreamManagesBuckets: true, jetstreamLeafServers: leaf });
  t.regex((await run()).err, /jetstreamManagesBuckets is left out/);
  t.like(loadConfig(path('cluster.config.json')), { jetstreamDefault: true, jetstreamManagesBuckets: undefined });
  await init('--add-app', 'a:b');
  t.true(read('../nats-server.conf').includes('default_js_domain: { "$G": "" }'));
  t.true(read('nats-server.conf').includes('default_js_domain: { "RINGRAFT": "" }'));
});

test('a change adds no leafnode port or setting to a directory until its state names a port', async (t) => {
  const { path, read, init } = place(t);
  const edit = (name: string, fields: object) =>
    writeFileSync(path(name), JSON.stringify({ ...JSON.parse(read(name)), ...fields }));
  const leafServers = () => loadConfig(path('cluster.config.json')).jetstreamLeafServers;
  await init();
  t.deepEqual(leafServers(), ['tls://127.0.0.1:7422']);
  t.notRegex(read('admin.config.json'), /leaf/i);

  // A port without the account for anonymous leaf nodes. A reload must not change it.
  writeFileSync(path('nats-server.conf'), read('nats-server.conf').replaceAll(/\n.*ANONYMOUS.*/g, ''));
  edit('cluster.config.json', { jetstreamLeafServers: undefined });
  t.like(await init('--add-app', 'a:b'), { needsRestart: false });
  t.notRegex(read('nats-server.conf'), /ANONYMOUS/);
  t.deepEqual(leafServers(), ['tls://127.0.0.1:7422']);

  edit('security.json', { leafPort: undefined });
  edit('cluster.config.json', { jetstreamLeafServers: undefined });
  await init('--remove-app', 'a');
  t.notRegex(read('nats-server.conf'), /leafnodes/);
  t.is(leafServers(), undefined);

  edit('security.json', { leafPort: 7500 });
  t.like(await init('--renew-certificate'), { needsRestart: true });
  t.regex(read('nats-server.conf'), /listen: "127.0.0.1:7500"\s+authorization \{ account: ANONYMOUS \}/);
  t.deepEqual(leafServers(), ['tls://127.0.0.1:7500']);
});

test('every user has its own seed, a configuration that loads, and its public key in the server configuration', async (t) => {
  const { directory, path, read, init } = place(t);
  const { files, users } = await init('--app', 'shop:orders,carts', '--app', 'web:carts.web.>');
  t.deepEqual(readdirSync(directory).sort(), ['.gitignore', ...files].sort());
  t.deepEqual(
    users.map(({ name }) => name),
    ['node', 'admin', 'app-shop', 'app-web'],
  );
  t.is(new Set(users.map(({ publicKey }) => publicKey)).size, 4);
  const server = read('nats-server.conf');
  for (const { name, publicKey } of users) {
    t.true(server.includes(`nkey: ${publicKey}\n`), name);
    t.regex(read(`${name}.nk`), /^SU[A-Z2-7]{56}\n$/, name);
    const file = name === 'node' ? 'cluster.config.json' : `${name}.config.json`;
    const { nats, cluster } = loadClientConfig(path(file));
    t.is(cluster, 'main');
    if (!name.startsWith('app-')) t.is(loadConfig(path(file)).nodes.length, 3);
    t.deepEqual(nats.servers, ['tls://127.0.0.1:4222']);
    t.is(nats.nkeySeedFile, path(`${name}.nk`));
    t.is(nats.tls?.caFile, path('ca.pem'));
    t.is(nats.inboxPrefix, `_INBOX.${name.replace('app-', 'app.')}`);
  }
  const buckets = loadConfig(path('cluster.config.json')).buckets.map(({ name }) => name);
  t.deepEqual(buckets, ['default', 'orders', 'carts']);
  t.notRegex(read('app-shop.config.json'), /carts/, 'no other buckets');
});

test('the kind of a bucket is chosen with --bucket-kind, or left open with --no-buckets', async (t) => {
  const { path, read, run, init } = place(t);
  const app = ['--app', 'shop:orders,likes,carts'];
  const kinds = (): unknown => JSON.parse(read('cluster.config.json')).buckets.slice(1);
  for (const [kind, message] of [
    ['orders', /expected BUCKET=KIND, not \\"orders\\"/],
    ['orders=sorted', /unknown kind.*siblings/],
    ['order=ordered', /\\"order\\" must also be granted with --app/],
    ['default=ordered', /the bucket default is already in the configuration file/],
    ['orders=ordered,orders=set', /named twice/],
  ] as const) {
    const { code, err } = await run(...app, '--bucket-kind', kind);
    t.is(code, 2);
    t.regex(err, message);
  }
  const { err } = await run(...app, '--bucket-kind', 'orders=ordered', '--bucket-kind', 'likes=counter');
  t.regex(err, /as sharded buckets: carts\. /);
  t.deepEqual(kinds(), [
    { name: 'orders', id: 2, ordered: true },
    { name: 'likes', id: 3, mode: 'leaderless', merge: 'counter' },
    { name: 'carts', id: 4 },
  ]);
  t.is((await run('--add-app', 'web:pages', '--bucket-kind', 'pages=ordered')).code, 2);
  const { users } = await init(...app, '--force', '--no-buckets', '--bucket-kind', 'carts=leaderless');
  t.deepEqual(kinds(), [{ name: 'carts', id: 2, mode: 'leaderless' }]);
  t.true(users.at(-1)?.publish.includes('kv.put.orders'));
  t.is(loadConfig(path('cluster.config.json')).buckets.length, 2);
});

test('init says when an application cannot use all its buckets in one transaction', async (t) => {
  const { err } = await place(t).run('--app', `wide:${[...'abcdefghijk']}`, '--app', 'narrow:a,b');
  t.deepEqual(err.match(/a transaction of .*?;/g), ['a transaction of app-wide can use at most 4 of its 11 buckets;']);
});

test('only the owner can read keys and seeds', async (t) => {
  const { directory, path, init } = place(t);
  const { files } = await init('--app', 'shop:orders');
  const mode = (file: string): number => statSync(file).mode & 0o777;
  t.is(mode(directory), 0o700);
  for (const name of files) t.is(mode(path(name)), /\.nk$|-key\.pem$/.test(name) ? 0o600 : 0o644, name);
});

test('only the owner can read a configuration with the logins of other clusters', async (t) => {
  const { config, path, read, init } = place(t);
  const remotes = { east: { servers: ['nats://east'], user: 'mirror', password: 'of-the-east' } };
  writeFileSync(config, JSON.stringify({ cluster: 'main', nodes: [{ id: 'n1' }], replication: 1, remotes }));
  const { files } = await init('--app', 'shop:orders');
  const withPassword = files.filter((name) => read(name).includes('of-the-east'));
  t.deepEqual(withPassword.toSorted(), ['admin.config.json', 'cluster.config.json']);
  for (const name of withPassword) t.is(statSync(path(name)).mode & 0o777, 0o600, name);
});

test('the certificate is signed by the CA, and covers all hosts and this machine', async (t) => {
  const { read, init } = place(t);
  await init('--host', 'nats.example.org', '--host', '10.0.0.7', '--host', '::1', '--port', '4333');
  const authority = new X509Certificate(read('ca.pem'));
  const certificate = new X509Certificate(read('server.pem'));
  t.true(certificate.checkIssued(authority));
  t.true(certificate.verify(authority.publicKey));
  t.true(authority.ca);
  t.false(certificate.ca);
  for (const host of ['nats.example.org', 'localhost']) t.is(certificate.checkHost(host), host);
  for (const address of ['10.0.0.7', '127.0.0.1', '::1']) t.is(certificate.checkIP(address), address);
  t.is(certificate.checkHost('example.org'), undefined);
  t.regex(read('nats-server.conf'), /^listen: "0\.0\.0\.0:4333"$/m);
  t.deepEqual(JSON.parse(read('admin.config.json')).nats.servers, [
    'tls://nats.example.org:4333',
    'tls://10.0.0.7:4333',
    'tls://[::1]:4333',
  ]);
  const yearsOf = ({ validFrom, validTo }: X509Certificate): number =>
    Math.round((Date.parse(validTo) - Date.parse(validFrom)) / 31_557_600_000);
  t.is(yearsOf(authority), 10);
  t.is(yearsOf(certificate), 2);
});

test('a non-empty directory is left alone without --force, and with it every key is regenerated', async (t) => {
  const { path, read, run, init } = place(t);
  const before = usersIn(await init('--app', 'shop:orders'));
  const authority = read('ca.pem');
  const { code, err } = await run('--app', 'web:orders');
  t.is(code, 4);
  t.regex(
    err,
    /is already secured\. Change it with --add-app, .*--renew-certificate, or replace all keys with --force/,
  );
  t.is(read('ca.pem'), authority);
  const after = usersIn(await init('--app', 'web:orders', '--force'));
  t.not(read('ca.pem'), authority);
  t.not(after.node, before.node);
  t.false(existsSync(path('app-shop.nk')));
});

test('a change keeps the keys it does not name', async (t) => {
  const { path, read, run, init } = place(t);
  const first = usersIn(await init('--app', 'shop:orders', '--app', 'old:orders'));
  const certificate = read('server.pem');
  const added = await init('--add-app', 'web:carts.web.>', '--remove-app', 'old');
  const { 'app-old': _, ...kept } = first;
  const { 'app-web': web, ...rest } = usersIn(added);
  t.deepEqual(rest, kept);
  t.true(read('nats-server.conf').includes(web as string));
  t.false(read('nats-server.conf').includes(first['app-old'] as string));
  t.false(existsSync(path('app-old.nk')) || existsSync(path('app-old.config.json')));

  const other = await init('--add-app', 'shop:carts');
  t.is(usersIn(other)['app-shop'], first['app-shop'], 'other buckets, the same key');
  t.true(other.users.find(({ name }) => name === 'app-shop')?.publish.includes('kv.get.carts'));
  t.false(other.users.find(({ name }) => name === 'app-shop')?.publish.includes('kv.*.orders'));

  const rotated = usersIn(await init('--rotate-key', 'shop', '--rotate-key', 'admin'));
  t.not(rotated['app-shop'], first['app-shop']);
  t.not(rotated.admin, first.admin);
  t.is(rotated.node, first.node);
  t.is(read('server.pem'), certificate);

  await init('--renew-certificate', '--host', 'nats.example.org');
  t.is(new X509Certificate(read('server.pem')).checkHost('nats.example.org'), 'nats.example.org');
  t.true(new X509Certificate(read('server.pem')).checkIssued(new X509Certificate(read('ca.pem'))));
  const files = ['nats-server.conf', 'security.json', 'admin.config.json', 'server.pem', 'admin.nk'];
  const all = (): string[] => files.map(read);
  const unchanged = all();
  for (const wrong of [
    ['--remove-app', 'nobody'],
    ['--rotate-key', 'nobody'],
    ['--add-app', 'web:carts', '--port', '4333'],
    ['--add-app', 'web:carts', '--app', 'x:y'],
    ['--add-app', 'web'],
  ]) {
    t.not((await run(...wrong)).code, 0, wrong.join(' '));
    t.deepEqual(all(), unchanged, wrong.join(' '));
  }
});

test('a change that needs a restart of nats-server says so, and later changes remember it', async (t) => {
  const { directory, config, init } = place(t);
  const change = async (...argv: string[]): Promise<string> => {
    const { code, out, err } = await kvctl(['init', '-c', config, '--secure', directory, ...argv], {
      clock: fastForwardClock(),
    });
    t.is(code, 0, err);
    return out.toString();
  };
  await init('--app', 'shop:orders', '--app', 'web:orders');
  const reload = await change('--renew-certificate');
  t.regex(reload, /nats-server --signal reload\n.*"Failed to reload"/);
  t.notRegex(reload, /restart/);
  const moved = await change('--renew-certificate', '--host', 'kv.example.org');
  t.regex(
    moved,
    /restart nats-server, because .* rejects every reload until it is restarted:\n {2}nats-server --signal quit\n {2}nats-server -c /,
  );
  t.notRegex(moved, /--signal reload/);
  t.regex(await change('--remove-app', 'web'), /--signal reload\n.*\n.*was changed at 20.*restart it instead/);
  t.notRegex(
    await change('--renew-certificate', '--host', 'other.example.org'),
    /restart nats-server/,
    'the same address',
  );
});

test('withdrawing a login that may have leaf connections needs a restart, and later changes remember it', async (t) => {
  const { path, read, init } = place(t);
  await init('--app', 'a:orders', '--app', 'b:orders', '--app', 'c:orders');
  const reload = { needsRestart: false, next: ['nats-server --signal reload'] };
  t.like(await init('--rotate-key', 'admin', '--rotate-key', 'a', '--remove-app', 'b'), reload);
  const rotated = await init('--rotate-key', 'node');
  t.like(rotated, { needsRestart: true, next: ['nats-server --signal quit'] });
  t.regex(rotated.notes.join(), /server-key\.pem.*route.*--force/);
  const later = await init('--add-app', 'd:orders');
  t.like(later, reload);
  t.regex(later.notes.join(), /leaf connections.*restart it instead/);

  const connectionTypes = new Set(read('nats-server.conf').match(/(?<=allowed_connection_types: ).*/g));
  t.deepEqual([...connectionTypes], ['["STANDARD", "WEBSOCKET"]']);
  writeFileSync(path('nats-server.conf'), read('nats-server.conf').replaceAll(', "WEBSOCKET"', ''));
  t.like(await init('--rotate-key', 'a'), reload, 'a file without WEBSOCKET also refuses leaf connections');

  // Without `allowed_connection_types`, every user may connect as a leaf node.
  const unrestricted = read('nats-server.conf').replaceAll(/\n.*allowed_connection_types:.*/g, '');
  for (const [option, value, needsRestart] of [
    ['--add-app', 'a:orders,carts', false],
    ['--add-app', 'a:carts', true],
    ['--rotate-key', 'admin', true],
    ['--remove-app', 'c', true],
  ] as const) {
    writeFileSync(path('nats-server.conf'), unrestricted);
    t.like(await init(option, value), { needsRestart }, `${option} ${value}`);
  }
});

test('without a leafnode port, a reload withdraws the key of the nodes', async (t) => {
  const { path, read, init } = place(t);
  await init();
  for (const name of ['security.json', 'cluster.config.json']) {
    const { leafPort, jetstreamLeafServers, ...fields } = JSON.parse(read(name));
    writeFileSync(path(name), JSON.stringify(fields));
  }
  t.true((await init('--rotate-key', 'node')).needsRestart, 'the server still has the port');
  const rotated = await init('--rotate-key', 'node');
  t.false(rotated.needsRestart);
  t.regex(rotated.notes.join(), /leafnode port of your own/);
});

test('an application cannot pull in a bucket of which it has lost some keys', async (t) => {
  const { init } = place(t);
  await init('--app', 'shop:orders.eu.de.>', '--jetstream-domain', 'ringraft');
  const canPull = ({ users }: Told): boolean | undefined =>
    users
      .find(({ name }) => name === 'app-shop')
      ?.publish.some((subject) => subject.includes('CONSUMER.MSG.NEXT.KV_orders.'));
  for (const [grants, expected] of [
    ['orders.eu.>', true],
    ['orders,carts', true],
    ['orders,carts.web.>', true],
    ['orders.eu.>', false],
    ['orders.eu.>,carts', false],
    ['orders', true],
    ['carts', false],
    ['orders.eu.>', false],
  ] as const) {
    const told = await init('--add-app', `shop:${grants}`);
    t.deepEqual([canPull(told), told.needsRestart], [expected, false], grants);
    if (grants === 'orders.eu.>') t.is(/keys of orders.*under a new name/.test(told.notes.join()), !expected, grants);
  }
  t.false(canPull(await init('--add-app', 'web:carts')), 'a later change keeps that');
});

test('--add-app names the grants that an application loses, and the option that keeps them', async (t) => {
  const { run, init } = place(t);
  await init('--app', 'web:orders,users.eu.>');
  t.regex(
    (await run('--add-app', 'web:carts')).err,
    /web loses its grants orders, users\.eu\.>, .* --add-app 'web:orders,users\.eu\.>,carts'\n$/,
  );
  t.regex((await run('--add-app', 'web:carts.eu.>')).err, /loses its grant carts, .* --add-app '?web:carts'?\n$/);
  t.notRegex((await run('--add-app', 'web:carts,orders', '--add-app', 'shop:users')).err, /loses/);
});

test('a change says which old key or certificate stays valid', async (t) => {
  const { run, init } = place(t);
  await init('--app', 'shop:orders');
  t.regex((await init('--renew-certificate')).notes.join(), /old certificate.*--force/);
  t.regex((await run('--remove-app', 'shop', '--add-app', 'shop:orders')).err, /keeps its key.*--rotate-key shop/);
  t.notRegex((await run('--remove-app', 'shop', '--add-app', 'shop:orders', '--rotate-key', 'shop')).err, /keeps/);
});

test('securing an existing configuration keeps its names, settings and data', async (t) => {
  const { root, config, path, init } = place(t);
  const known = {
    cluster: 'demo',
    subjectPrefix: 'store',
    shards: 4,
    replication: 1,
    nodes: [{ id: 'a' }],
    buckets: [{ name: 'orders', id: 9 }],
    nats: { servers: ['nats://elsewhere:4222'] },
    dataDirectory: 'data',
  };
  writeFileSync(config, JSON.stringify(known));
  const { users } = await init('--app', 'shop:orders,carts');
  t.true(users.some(({ publish }) => publish.includes('store.get.carts')));
  const secured = loadConfig(path('cluster.config.json'));
  t.like(secured, { cluster: 'demo', subjectPrefix: 'store', shards: 4, dataDirectory: join(root, 'data') });
  t.deepEqual(
    secured.buckets.map(({ name, id }) => ({ name, id })),
    [
      { name: 'orders', id: 9 },
      { name: 'carts', id: 10 },
    ],
  );
});

test('without --secure init writes one plain file, and does not overwrite it', async (t) => {
  const { root } = place(t);
  const path = join(root, 'plain.config.json');
  const init = (...argv: string[]): Promise<FakeRunResult> => kvctl(['init', '-c', path, ...argv]);
  t.is((await init('--nodes', '5', '--cluster', 'demo')).code, 0);
  t.like(loadConfig(path), { cluster: 'demo', replication: 3, nats: { servers: ['nats://127.0.0.1:4222'] } });
  t.is(loadConfig(path).nodes.length, 5);
  t.is((await init()).code, 4);
  t.is((await init('--nodes', '2', '--nodes', '4', '--force')).code, 0);
  t.is(loadConfig(path).nodes.length, 4);
  t.is((await init('--nodes', 'a,b', '--nodes=c', '--force')).code, 0);
  t.deepEqual(
    loadConfig(path).nodes.map(({ id }) => id),
    ['a', 'b', 'c'],
  );
});

test('invalid input is reported before anything is written', async (t) => {
  const { directory, run } = place(t);
  for (const argv of [
    ['--app', 'shop'],
    ['--app', 'shop:*'],
    ['--host', 'a b'],
    ['--port', '0'],
    ['--port', '70000'],
    ['--nodes', 'N1'],
    ['--cluster', 'Main'],
    ['--add-app', 'shop:orders'],
    ['--secure'],
  ]) {
    t.is((await run(...argv)).code, 2, argv.join(' '));
    t.false(existsSync(directory), argv.join(' '));
  }
  t.is((await kvctl(['init', '--app', 'shop:orders'])).code, 2);
});
