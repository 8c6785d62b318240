/**
 * Goal: `kvctl watch` prints each change in the chosen format, and on exit the token file points at the last change
 * handled.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import type { ChangePage, WatchedChange } from '../../../../../../src/client/connection/index.js';
import { FakeClient, type FakeRunOptions, fakeServerEnv, kvctl } from '../../../../../support/fakes/fake-client.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft watch '));
test.after.always(() => rmSync(directory, { recursive: true, force: true }));

const put = (key: string, value: string | Buffer, revision: number): WatchedChange => ({
  op: 'put',
  key: Buffer.from(key),
  value: Buffer.from(value),
  revision,
  expiresAtMs: 0,
});
const gone = (op: 'del' | 'expire', key: string, revision: number): WatchedChange => ({
  op,
  key: Buffer.from(key),
  value: undefined,
  revision,
  expiresAtMs: 0,
});
const page = (since: string, changes: readonly WatchedChange[], more: Partial<ChangePage> = {}): ChangePage => ({
  changes,
  since,
  isCaughtUp: true,
  isReset: false,
  ...more,
});

const pages = [
  page('t1', [put('a', '1', 5)], { isCaughtUp: false }),
  page('t2', [put('b', 'x y\x1b[31m', 6)]),
  page('t3', [gone('del', 'a', 7), gone('expire', 'b\n', 8)]),
];

/** Sends Ctrl-C once all pages were consumed, or after a while at the latest. */
async function watched(argv: readonly string[], changes: readonly ChangePage[], options: FakeRunOptions = {}) {
  const control = new AbortController();
  const client = new FakeClient();
  const told = (async function* () {
    yield* changes;
    control.abort();
  })();
  const ran = await kvctl(['watch', ...argv], { client, changes: told, signal: control.signal, ...options });
  return { ...ran, out: ran.out.toString(), asked: client.calls[0]?.options as Record<string, unknown> };
}

test('every sibling of a key is printed', async (t) => {
  const siblings = [Buffer.from('pears'), Buffer.from('plums')];
  const changes = [page('t1', [{ ...put('cart', 'pears', 0), siblings }])];
  t.is((await watched(['-o', 'raw'], changes)).out, 'put\tcart\tpears\nput\tcart\tplums\n');
  t.regex((await watched([], changes)).out, /cart.*pears\n.*cart.*plums\n$/);
  const [line = ''] = (await watched(['-o', 'json'], changes)).out.split('\n');
  t.deepEqual(JSON.parse(line), { op: 'put', key: 'cart', value: 'pears', siblings: ['pears', 'plums'] });
});

test('text output is one line per change, without control sequences; Ctrl-C gives exit code 130', async (t) => {
  const { code, out, err } = await watched(['p/'], pages, { isTTY: true });
  t.is(code, 130);
  t.deepEqual(
    out.split('\n').map((line) => line.replace(/^\d\d:\d\d:\d\d/, 'T')),
    ['T  put     a  5  1', 'T  put     b  6  x y\\x1b[31m', 'T  del     a  7', 'T  expire  b\\n  8', ''],
  );
  t.is(err, 'kvctl: up to date; watching for changes until Ctrl-C\n');
});

test('raw output continues after bytes that are not UTF-8, and a warning names the key', async (t) => {
  const changes = [put('a', Buffer.of(0xff), 1), { ...put('', '2', 2), key: Buffer.of(0xfe) }, put('c', '3', 3)];
  const { out, err } = await watched(['-o', 'raw'], [page('t1', changes)]);
  t.is(out, 'put\ta\t\ufffd\nput\t\ufffd\t2\nput\tc\t3\n');
  t.regex(err, /^kvctl: the value of a is not UTF-8.*\nkvctl: key 0xfe is not UTF-8.*\nkvctl: up to date/);
});

test('JSON output is one object per line, including the markers', async (t) => {
  const anew = page('t4', [put('c', Buffer.from([0xff]), 9)], { isReset: true, resetReason: 'diverged' });
  const { out, err, asked } = await watched(['--key', 'k', '-o', 'json'], [...pages, anew]);
  t.deepEqual(
    out
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line)),
    [
      { op: 'put', key: 'a', value: '1', revision: 5 },
      { op: 'put', key: 'b', value: 'x y\x1b[31m', revision: 6 },
      { op: 'caughtUp' },
      { op: 'del', key: 'a', revision: 7 },
      { op: 'expire', key: 'b\n', revision: 8 },
      { op: 'reset', reason: 'diverged' },
      { op: 'put', key: 'c', valueB64: '/w==', revision: 9 },
      { op: 'caughtUp' },
    ],
  );
  t.is(err, '');
  t.like(asked, { bucket: 'default', isExact: true });
  t.is(String(asked.prefix), 'k');
  t.is((await watched(['-o', 'raw'], pages.slice(0, 1))).out, 'put\ta\t1\n');
});

test('--since-file resumes where the last watch ended', async (t) => {
  const file = join(directory, 'seen');
  const first = await watched(['--since-file', file], pages);
  t.is(first.asked.since, undefined);
  t.is(readFileSync(file, 'utf8'), 't3\n');
  const second = await watched(['--since-file', file], [page('t4', [])]);
  t.is(second.asked.since, 't3');
  t.is(readFileSync(file, 'utf8'), 't4\n');
  writeFileSync(file, '');
  t.is((await watched(['--since-file', file], [])).asked.since, undefined, 'as mktemp makes it');
  const nowhere = await watched(['--since-file', join(directory, 'no', 'file')], pages);
  t.regex(nowhere.err, /cannot write .*no.file/);
  t.is((await watched(['p/', '--key', 'k'], [])).code, 2);
});

test('--exec runs for each change, in order, and no user text is on its command line', async (t) => {
  const env = {
    ...fakeServerEnv,
    PATH: process.env.PATH as string,
    KV_KEY: 'of another watch',
    KV_RESET_REASON: 'its reason',
  };
  const key = '$(touch hurt); "`\'';
  const changes = [
    page('t1', [put(key, 'value\n', 5), put('with \0', 'z', 6), gone('del', 'a', 7)]),
    page('t2', [put('d', 'last\n', 8)], { isReset: true, resetReason: 'replaced' }),
  ];
  const script =
    'printf "%s|%s|%s|%s|%s|" "$KV_OP$KV_RESET_REASON" "$KV_KEY" "$KV_KEY_B64" "$KV_REVISION" "$KV_BUCKET"; cat; echo';
  const { out, code } = await watched(['-b', 'jobs', '--exec', script], changes, { env });
  t.deepEqual(
    out.split('\n').filter((line) => line !== ''),
    [
      `put|${key}||5|jobs|value`,
      `put||${Buffer.from('with \0').toString('base64')}|6|jobs|z`,
      'del|a||7|jobs|',
      'resetreplaced||||jobs|',
      'put|d||8|jobs|last',
    ],
  );
  t.is(code, 130);
  t.false(existsSync('hurt'));
});

test('a command that fails stops the watch with its exit code, and its change is delivered again', async (t) => {
  const file = join(directory, 'job');
  const env = { ...fakeServerEnv, PATH: process.env.PATH as string };
  const argv = ['--since-file', file, '--exec', 'echo "$KV_KEY"; test "$KV_KEY" != b || exit 7'];
  const { code, err, out } = await watched(argv, pages, { env });
  t.is(code, 7);
  t.is(out, 'a\nb\n');
  t.regex(err, /the --exec command exited with code 7 for put b/);
  t.is(readFileSync(file, 'utf8'), 't1\n');
  t.is((await watched(['--exec', 'kill -9 $$'], pages, { env })).code, 137);
});

test('after a run that ended within its first page, the next begins with a reset', async (t) => {
  const file = ['--since-file', join(directory, 'first page')];
  await watched([...file, '--exec', 'test $KV_KEY = a'], [page('t1', [put('a', '1', 1), put('b', '2', 2)])]);
  const { out, asked } = await watched([...file, '-o', 'json'], [page('t2', [])]);
  t.deepEqual([out, asked.since], ['{"op":"reset"}\n{"op":"caughtUp"}\n', undefined]);
});

test('a gap is reported with the next change, in every form', async (t) => {
  const changes = [
    page('t1', [], { gap: { fromRevision: 4, toRevision: 4 }, isCaughtUp: false }),
    page('t2', [put('a', '1', 7), put('b', '2', 8)], { gap: { fromRevision: 6, toRevision: 6 } }),
  ];
  const json = await watched(['-o', 'json'], changes);
  t.like(JSON.parse(json.out.split('\n')[0] ?? ''), { op: 'put', key: 'a', gap: { fromRevision: 4, toRevision: 6 } });
  t.like(await watched(['-o', 'raw'], changes), { out: 'put\ta\t1\nput\tb\t2\n' });
  t.regex((await watched([], changes)).err, /changes from revision 4 to 6 may be missing/);
  const env = { ...fakeServerEnv, PATH: process.env.PATH as string };
  const script = 'echo "$KV_OP $KV_KEY $KV_GAP"';
  t.is((await watched(['--exec', script], changes, { env })).out, 'put a 4-6\nput b \n');
});

test('the saved token does not pass a gap that no change has reported', async (t) => {
  const file = join(directory, 'gap');
  const emptyPage = page('t2', [], { gap: { fromRevision: 2, toRevision: 3 }, isCaughtUp: false });
  await watched(['--since-file', file], [page('t1', [put('a', '1', 1)]), emptyPage]);
  t.is(readFileSync(file, 'utf8'), 't1\n');
});
