/**
 * Goal: a refresh adds the permissions that a directory lacks, removes obsolete wildcards, and leaves
 * every other character of its nats-server.conf alone. Method: directories as this version writes them, with
 * permissions removed and typical manual edits added.
 */
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from '#ava';
import { createSecureDirectory } from '../../../../src/tools/security/directory.js';
import { parseApplications } from '../../../../src/tools/security/grants.js';
import { type RefreshResult, refreshSecureDirectory } from '../../../../src/tools/security/refresh.js';
import { parseServerConfig } from '../../../../src/tools/security/server-config-reader.js';
import { isCovered } from '../../../../src/tools/security/subject-matching.js';

const nowMs = Date.parse('2030-01-01');
const watchOfWeb = 'kv.watch.carts.web.>';

async function place(t: ExecutionContext, grants = ['shop:orders', 'web:carts.web.>']) {
  const root = mkdtempSync(join(tmpdir(), 'ringraft-refresh-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const directory = join(root, 'keys');
  const applications = parseApplications(grants);
  const state = { cluster: 'main', subjectPrefix: 'kv', hosts: [], port: 4222, applications };
  await createSecureDirectory(directory, state, { cluster: 'main' }, { nowMs, force: false });
  const path = join(directory, 'nats-server.conf');
  const text = (): string => readFileSync(path, 'utf8');
  const change = (from: string | RegExp, to: string): string => {
    const before = text();
    const after = before.replace(from, to);
    t.not(after, before, `${from} is there`);
    writeFileSync(path, after);
    return after;
  };
  const others = (): Readonly<Record<string, string>> =>
    Object.fromEntries(
      readdirSync(directory)
        .filter((name) => name !== 'nats-server.conf')
        .map((name) => [name, readFileSync(join(directory, name), 'utf8')]),
    );
  return { root, directory, path, text, change, others };
}

const addedTo = ({ users }: RefreshResult): Readonly<Record<string, readonly string[]>> =>
  Object.fromEntries(
    users.flatMap(({ name, added }) => {
      const all = [...added.publish, ...added.subscribe];
      return all.length === 0 ? [] : [[name, all]];
    }),
  );

const withoutWatch = /\n *"kv\.watch\.carts\.web\.>"/;

test('a directory that lacks nothing is not written', async (t) => {
  const { directory, path, text } = await place(t);
  const [before, { mtimeMs, ino }] = [text(), statSync(path)];
  const refreshed = refreshSecureDirectory(directory);
  t.deepEqual(refreshed.files, []);
  t.deepEqual(addedTo(refreshed), {});
  t.true(refreshed.users.every(({ problem }) => problem === undefined));
  t.is(text(), before);
  t.like(statSync(path), { mtimeMs, ino });
});

test('what was added by hand stays: users, settings, comments, rights, and every other file', async (t) => {
  const { directory, text, change, others } = await place(t);
  const whole = text();
  change(withoutWatch, '');
  change('tls {', 'max_payload: 2MB # ours\n// and this\ninclude ./more.conf\ntls {');
  change(
    '    users = [\n',
    `    users = [\n    { user: "ops", password: "a{b[c'#", permissions: { publish: "kv.get.>" } }\n`,
  );
  change('"kv.get.orders.>"', '"kv.get.orders.>" # the shop\n          "stock.>"');
  const [before, filesBefore] = [text(), others()];
  const refreshed = refreshSecureDirectory(directory);
  t.deepEqual(refreshed.files, ['nats-server.conf']);
  t.deepEqual(addedTo(refreshed), { 'app-web': [watchOfWeb] });
  t.is(text().replace(`          "${watchOfWeb}"\n`, ''), before, 'one line more');
  t.deepEqual(others(), filesBefore);
  t.is(whole.split(watchOfWeb).length, text().split(watchOfWeb).length);
  t.deepEqual(refreshSecureDirectory(directory).files, []);
});

test('lists are found in every form that nats-server takes', async (t) => {
  const { directory, path, text, change } = await place(t);
  const web = /(# app-web\n.*?nkey: \w+\n).*?subscribe/s;
  const expected: readonly (readonly [string, RegExp])[] = [
    ['permissions: { publish: ["a", "b"], subscribe', /publish: \["a", "b", "kv\.get\.carts\.web\.>", .*\], subscribe/],
    ['permissions: { publish: ["a",\n"b", ], subscribe', /"b", "kv\.get\.carts\.web\.>", .*\], subscribe/],
    ['permissions: { publish: [], subscribe', /publish: \["kv\.get\.carts\.web\.>", .*\], subscribe/],
    ['permissions: { publish: "a", subscribe', /publish: \["a", "kv\.get\.carts\.web\.>", .*\], subscribe/],
    ['permissions: { pub = a.b\n subscribe', /pub = \[a\.b, "kv\.get\.carts\.web\.>", .*\]\n subscribe/],
    [
      "Authorization { 'Publish' { deny: 'x', allow: [ a ] }, subscribe",
      /allow: \[ a , "kv\.get\.carts\.web\.>", .*\] \}, sub/,
    ],
  ];
  const whole = text();
  for (const [given, result] of expected) {
    writeFileSync(path, whole);
    change(web, `$1${given}`);
    const { users } = refreshSecureDirectory(directory);
    t.true(users.find(({ name }) => name === 'app-web')?.added.publish.includes(watchOfWeb), given);
    t.regex(text(), result, given);
    t.deepEqual(refreshSecureDirectory(directory).files, [], given);
  }
});

test('a permission that a wider one covers is not added, and an unrestricted user stays unrestricted', async (t) => {
  const { directory, text, change } = await place(t);
  change(withoutWatch, '');
  change('"kv.get.carts.web.>"', '"kv.*.carts.web.>"');
  t.deepEqual(addedTo(refreshSecureDirectory(directory)), {});
  change(/(# app-web\n.*?nkey: \w+\n).*?(\n {4}\})/s, '$1$2');
  const before = text();
  t.deepEqual(addedTo(refreshSecureDirectory(directory)), {});
  t.is(text(), before);
});

test('a user whose permissions cannot be found is named, and the other users get theirs', async (t) => {
  const { directory, change } = await place(t);
  change('"_kv.main.map"', '');
  change(/(# app-web\n.*?publish: )\[.*?\]/s, '$1$WEB');
  change(/(# app-shop\n.*?nkey: )\w+/s, '$1UOTHER');
  const { users } = refreshSecureDirectory(directory);
  const told = Object.fromEntries(users.map(({ name, problem }) => [name, problem]));
  t.is(told.node, undefined);
  t.is(told['app-shop'], 'nats-server.conf has no user with the key of app-shop.nk');
  t.regex(
    told['app-web'] as string,
    /publish permissions in nats-server\.conf are not a plain list\. Add these subjects yourself: kv\.get\.carts\.web\.> /,
  );
  t.deepEqual(addedTo({ users } as RefreshResult), { admin: ['_kv.main.map'] });
});

test('seeds that were handed out need not be there', async (t) => {
  const { directory, change } = await place(t);
  change(withoutWatch, '');
  rmSync(join(directory, 'app-web.nk'));
  t.deepEqual(addedTo(refreshSecureDirectory(directory)), { 'app-web': [watchOfWeb] });
});

test('the file stays where it is, with its mode', async (t) => {
  const { root, directory, path, change } = await place(t);
  change(withoutWatch, '');
  const elsewhere = join(root, 'etc.conf');
  renameSync(path, elsewhere);
  symlinkSync(elsewhere, path);
  chmodSync(elsewhere, 0o640);
  refreshSecureDirectory(directory);
  t.true(lstatSync(path).isSymbolicLink());
  t.is(statSync(elsewhere).mode & 0o777, 0o640);
  t.true(readFileSync(elsewhere, 'utf8').includes(watchOfWeb));
});

test('a directory that cannot be written or is half written says so, and stays as it is', async (t) => {
  const { directory, path, text, change } = await place(t);
  const refresh = () => refreshSecureDirectory(directory);
  change(withoutWatch, '');
  const before = text();
  // A directory at the path of the temporary file makes the write fail, even for root.
  mkdirSync(`${path}.new`);
  t.throws(refresh, { code: 'CONFIG', message: /cannot write .*nothing was changed, .* missing for app-web: / });
  t.is(text(), before);
  rmSync(`${path}.new`, { recursive: true });

  writeFileSync(path, before.slice(0, before.indexOf('# app-web')));
  t.throws(refresh, { code: 'CONFIG', message: /not a valid nats-server configuration: .* line \d+ is not closed/ });
  rmSync(path);
  t.throws(refresh, { code: 'CONFIG', message: /cannot read .*nats-server\.conf/ });
  t.false(existsSync(path));
  rmSync(join(directory, 'security.json'));
  t.throws(refresh, { code: 'CONFIG', message: /is not a secured directory/ });
});

test('a configuration is read as nats-server reads it', (t) => {
  const { entries } = parseServerConfig(
    '{ a = 1, b: "x\\"y\\x41" ; c [1 2, \'#\' # note ]\n//]\n k] d { e {f: $G} }\nblock (\n } \n)\nlast: on }',
    'x',
  );
  const plain = (value: (typeof entries)[number][1]): unknown => {
    if (value.type === 'text') return value.isVariable ? { variable: value.text } : value.text;
    if (value.type === 'list') return value.items.map(plain);
    return Object.fromEntries(value.entries.map(([name, each]) => [name, plain(each)]));
  };
  t.deepEqual(Object.fromEntries(entries.map(([name, value]) => [name, plain(value)])), {
    a: '1',
    b: 'x"yA',
    c: ['1', '2', '#', 'k'],
    d: { e: { f: { variable: '$G' } } },
    block: '\n } ',
    last: 'on',
  });
  for (const broken of ['a {', 'a: [ "b"', 'a: "b', "a: 'b", 'a: [ } ]', 'a:']) {
    t.throws(() => parseServerConfig(broken, 'x'), { code: 'CONFIG' }, broken);
  }
});

test('one permission can cover another', (t) => {
  const covered = ['a.b a.b', 'a.b a.*', 'a.b a.>', 'a.* a.*', 'a.* a.>', 'a.> a.>', 'a.b.> a.>', 'a.b.> *.b.>', 'a >'];
  const apart = [
    'a a.>',
    'a.b a',
    'a a.b',
    'a.> a.*',
    'a.* a.b',
    'a.> a.b',
    '> a.>',
    'a.b.c a.*',
    'a.> a.b.>',
    'a.> a.*.>',
  ];
  for (const pair of covered) t.true(isCovered(...(pair.split(' ') as [string, string])), pair);
  for (const pair of apart) t.false(isCovered(...(pair.split(' ') as [string, string])), pair);
});

test('a JetStream domain that was configured later gets its permissions', async (t) => {
  const { directory } = await place(t);
  const path = join(directory, 'cluster.config.json');
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), jetstreamDomain: 'd' }));
  const added = addedTo(refreshSecureDirectory(directory));
  t.deepEqual(added.node, ['$JS.d.API.INFO', '$JS.d.API.>']);
  t.true(added['app-web']?.includes('$JS.d.API.$KV.carts.web.>'));
  t.deepEqual(addedTo(refreshSecureDirectory(directory)), {});
  writeFileSync(path, 'no JSON');
  t.throws(() => refreshSecureDirectory(directory), { message: /cluster\.config\.json is not valid JSON/ });
});

test('obsolete wildcards are replaced, in every form of list', async (t) => {
  const { directory, path, text, change } = await place(t);
  const whole = text();
  const [bucket, keys, domain] = ['kv.*.orders', 'kv.*.orders.>', '$JS.former.API.*.*.KV_orders.>'];
  const expected: readonly (readonly [string, readonly string[], RegExp])[] = [
    [
      `[\n  "${bucket}"\n  "own"\n  "${keys}",\n  "${domain}"\n]`,
      [bucket, keys, domain],
      /: \[\n {2}"own"\n {2}"kv\.get\.orders"\n/,
    ],
    [`["${bucket}", "own", '${keys}']`, [bucket, keys], /: \["own", "kv\.get\.orders", /],
    [`[\n  "${bucket}" # the shop\n  "kv.*.stock"\n]`, [bucket], /: \[\n {2}# the shop\n {2}"kv\.\*\.stock"\n/],
    [`"${keys}"`, [keys], /: \["kv\.get\.orders", /],
    [`{ deny: ["${domain}"], allow: ["${keys}"] }`, [keys], /deny: \["\$JS[^"]+"\], allow: \["kv\.get\.orders", /],
  ];
  for (const [given, removed, result] of expected) {
    writeFileSync(path, whole);
    change(/(?<=# app-shop\n[^[]*publish: )\[.*?\]/s, given);
    const { users, unsafeSubjects } = refreshSecureDirectory(directory);
    const shop = users.find(({ name }) => name === 'app-shop');
    t.deepEqual(shop?.removed.publish, removed, given);
    t.true(shop?.added.publish.includes('kv.batch.orders'), given);
    t.regex(text(), result, given);
    t.notRegex(text(), /kv\.\*\.orders/, given);
    t.deepEqual(unsafeSubjects, [], given);
    t.deepEqual(refreshSecureDirectory(directory).files, [], given);
  }
});

test('a wildcard that reaches every bucket is reported where it cannot be replaced', async (t) => {
  const { directory, change } = await place(t);
  change('tls {', 'SHOP = ["$JS.d.API.*.*.KV_orders"]\ntls {');
  change(/(?<=# app-shop\n[^[]*publish: )\[.*?\]/s, '$SHOP');
  change(`"${watchOfWeb}"`, `"${watchOfWeb}", "$JS.d.API.*.*.KV_stock.>"`);
  t.deepEqual(refreshSecureDirectory(directory).unsafeSubjects, [
    '$JS.d.API.*.*.KV_orders',
    '$JS.d.API.*.*.KV_stock.>',
  ]);
});

test('a bucket that a deny list makes read-only does not become writable together with another', async (t) => {
  const { directory, change } = await place(t, ['shop:orders', 'prices', 'stock']);
  change(/\n *"kv\.txn\.\+[^"]*"/g, '');
  const deny = 'deny: ["kv.put.prices.>", "kv.txn.prices", "kv.txn.prices.>"]';
  change(/publish: (\[\s*"kv\.get\.orders"[^\]]*\])/, `publish: { allow: $1, ${deny} }`);
  const refreshed = refreshSecureDirectory(directory);
  t.deepEqual(addedTo(refreshed), { 'app-shop': ['kv.txn.+.orders.stock'] });
  t.regex(refreshed.users.at(-1)?.problem ?? '', /not granted, because they could bypass its deny list/);
});
