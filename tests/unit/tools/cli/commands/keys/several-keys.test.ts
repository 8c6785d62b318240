/**
 * Goal: a command on several keys, or on a prefix, reports the outcome for each key and touches no other. Method: run()
 * over an in-memory client.
 */
import { Readable } from 'node:stream';
import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import { run } from '../../../../../../src/tools/cli/index.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../../support/fakes/fake-client.js';

async function filled(...keys: string[]): Promise<FakeClient> {
  const client = new FakeClient();
  for (const key of keys) await client.put('default', key, 'v');
  client.calls.length = 0;
  return client;
}

const keysOf = (client: FakeClient): string[] => [...client.entries.keys()].sort();

test('set is put, rm and delete are del, ls is scan', async (t) => {
  const client = new FakeClient();
  t.is((await kvctl(['set', 'k', 'v'], { client })).code, 0);
  t.is(client.valueOf('k')?.toString(), 'v');
  t.is((await kvctl(['ls', '-o', 'raw'], { client })).out.toString(), 'k\tv\n');
  for (const word of ['rm', 'delete']) {
    await client.put('default', 'k', 'v');
    t.is((await kvctl([word, 'k'], { client })).code, 0, word);
    t.deepEqual(keysOf(client), []);
  }
});

test('mset stores several pairs in one request, with the same TTL', async (t) => {
  const client = new FakeClient();
  const { code, out, err } = await kvctl(['mset', 'a', '1', 'b', '', '--ttl', '5m', '--', '-c', '-3'], { client });
  t.deepEqual([code, out.toString(), err], [0, '', '']);
  t.deepEqual(client.calls, [{ method: 'putMany', bucket: 'default', options: { timeoutMs: 5000, ttlMs: 300_000 } }]);
  t.deepEqual(
    ['a', 'b', '-c'].map((key) => client.valueOf(key)?.toString()),
    ['1', '', '-3'],
  );
});

test('mset reports each pair that failed, stores the rest, and exits with the code of the worst failure', async (t) => {
  const long = 'x'.repeat(101);
  const client = new FakeClient();
  const some = await kvctl(['mset', long, '1', 'b', '2', '', '3'], { client });
  t.is(some.code, 2);
  t.is(some.err, `kvctl: TOO_LARGE: ${long}: key too long\nkvctl: BAD_REQUEST: '': the key is empty\n`);
  t.deepEqual(keysOf(client), ['b']);
  const json = await kvctl(['mset', long, '1', 'b', '2', '-o', 'json'], { client });
  t.is(json.code, 1);
  t.is(json.err, '');
  t.deepEqual(JSON.parse(json.out.toString()), [
    { key: long, error: { code: 'TOO_LARGE', message: 'key too long', happened: 'no' } },
    { key: 'b', revision: 2 },
  ]);
  client.putMany = async () => [
    { ok: true, result: { revision: 1 } },
    { ok: false, error: new RingraftError('TIMEOUT', 'no answer', { happened: 'unknown' }) },
  ];
  const late = await kvctl(['mset', 'a', '1', 'b', '2'], { client });
  t.is(late.code, 6);
  t.regex(late.err, /^kvctl: TIMEOUT: outcome unknown \(.*\): b: no answer\n$/);
});

test('invalid pairs are refused before anything is sent', async (t) => {
  for (const [argv, reason] of [
    [['a', '1', 'b'], /"b" has no value/],
    [['a', '1', 'a', '2'], /"a" is given more than once/],
    [['a', '1', 'b', '2', '--from-file', 'f'], /unknown option --from-file/],
    [['a', '1', 'b', '2', '--request-id', 'x'], /unknown option --request-id/],
  ] as const) {
    const { code, err, requests } = await kvctl(['mset', ...argv], { input: [Buffer.from('input')] });
    t.is(code, 2, argv.join(' '));
    t.regex(err, reason);
    t.is(requests.length, 0);
  }
});

test('del removes several keys in one request, and names those that were not there', async (t) => {
  const client = await filled('a', 'b', '-c', 'd');
  const { code, out, err } = await kvctl(['del', 'a', 'none', '--', '-c'], { client });
  t.deepEqual([code, out.toString()], [3, '']);
  t.regex(err, /^kvctl: NOT_FOUND: .*: none\ndeleted 2 keys of bucket default: a, -c\n$/);
  t.deepEqual(keysOf(client), ['b', 'd']);
  const json = await kvctl(['del', 'b', 'none', '-o', 'json'], { client });
  t.is(json.code, 3);
  t.like(JSON.parse(json.out.toString()), [
    { key: 'b', found: true },
    { key: 'none', found: false },
  ]);
  t.is((await kvctl(['del', 'd', 'd', '--revision', '4'], { client })).code, 2);
  t.is((await kvctl(['del', 'd', 'e', '--request-id', 'x'], { client })).code, 2);
  t.deepEqual(keysOf(client), ['d']);
});

test('del --prefix removes the matching keys after confirmation', async (t) => {
  const client = await filled('a/1', 'a/2', 'b/1');
  const unasked = await kvctl(['del', '--prefix', 'a/'], { client });
  t.is(unasked.code, 2);
  t.regex(unasked.err, /this would permanently remove 2 keys with prefix a\/ from bucket default\. .* --yes/);
  const dry = await kvctl(['del', '--prefix', 'a/', '--yes', '--dry-run'], { client });
  t.deepEqual([dry.code, dry.out.toString()], [0, '2 keys with prefix a/\n']);
  t.is(keysOf(client).length, 3);
  const done = await kvctl(['del', '-p', 'a/', '-y'], { client });
  t.deepEqual([done.code, done.out.toString(), done.err], [0, 'removed 2 keys\n', '']);
  t.deepEqual(keysOf(client), ['b/1']);
  const json = await kvctl(['del', '-p', 'b/', '-y', '-o', 'json'], { client });
  t.deepEqual(JSON.parse(json.out.toString()), { prefix: 'b/', found: 1, removed: 1 });
  t.is((await kvctl(['del', '-p', 'b/'], { client })).out.toString(), 'removed 0 keys\n', 'nothing to ask about');
});

test('del --prefix prompts on a terminal, and takes anything but yes for no', async (t) => {
  for (const [response, left] of [
    ['y\n', 0],
    ['\n', 1],
    ['no\n', 1],
  ] as const) {
    const client = await filled('a/1');
    const input = Object.assign(Readable.from([Buffer.from(response)]), { isTTY: true });
    const sink = { write: () => true, once: () => {}, on: () => {} } as unknown as NodeJS.WritableStream;
    const io = { out: sink, err: sink, in: input, env: fakeServerEnv, signal: new AbortController().signal };
    const code = await run(['del', '--prefix', 'a/'], io, {
      version: '0',
      connect: async () => client,
      openJetStream: () => Promise.reject(new Error('not used')),
      readChanges: async function* () {},
    });
    t.is(code, left);
    t.is(client.entries.size, left, JSON.stringify(response));
  }
});

test('an empty selector, as from an unset variable, is refused', async (t) => {
  const client = await filled('a', 'b');
  for (const argv of [
    ['scan', '--prefix', ''],
    ['scan', '--prefix='],
    ['scan', ''],
    ['scan', '--start', '', '--end', ''],
    ['count', '-p', ''],
    ['count', '--filter', ''],
    ['export', '--prefix', ''],
    ['watch', '--prefix', ''],
    ['find', 'age>='],
    ['del', 'a', '--field', ''],
  ]) {
    t.is((await kvctl(argv, { client })).code, 2, argv.join(' '));
  }
  t.is((await kvctl(['scan', '--start', '', '--end', 'b', '--after', ''], { client })).code, 0);
});

test('del removes nothing that was not named', async (t) => {
  const client = await filled('a', 'b');
  for (const argv of [
    [],
    ['--yes'],
    ['a', '--prefix', 'b'],
    ['--prefix', '', '--yes'],
    ['--prefix', 'a', '--yes', '--revision', '1'],
    ['--prefix', 'a', '--yes', '--request-id', 'x'],
    ['a', '--dry-run'],
    ['a', 'b', '--dry-run'],
  ]) {
    t.is((await kvctl(['del', ...argv], { client })).code, 2, argv.join(' '));
  }
  const env = { ...fakeServerEnv, KVCTL_PREFIX: 'b', KVCTL_YES: 'true', KVCTL_DRY_RUN: 'true' };
  t.is((await kvctl(['del'], { client, env })).code, 2);
  t.deepEqual(keysOf(client), ['a', 'b']);
  t.is((await kvctl(['del', 'a'], { client, env })).code, 0, 'variables for other commands change nothing');
  t.deepEqual(keysOf(client), ['b']);
});

test('more keys than fit in a request are removed, and a failure says how far it got', async (t) => {
  const many = Array.from({ length: 2500 }, (_, at) => `k${at}`);
  const client = await filled(...many);
  t.is((await kvctl(['del', '-p', 'k', '-y'], { client })).out.toString(), 'removed 2,500 keys\n');
  t.is(client.entries.size, 0);
  const failing = await filled(...many);
  const deleteMany = failing.deleteMany.bind(failing);
  let batches = 0;
  failing.deleteMany = async (bucket, keys, options) =>
    ++batches === 1
      ? deleteMany(bucket, keys, options)
      : keys.map(() => ({ ok: false as const, error: new RingraftError('NO_LEADER', 'no leader') }) as never);
  const { code, out, err } = await kvctl(['del', '-p', 'k', '-y'], { client: failing });
  t.deepEqual([code, out.toString()], [5, '']);
  t.regex(
    err,
    /removed 1,000 keys before the error; run the command again to remove the rest\nkvctl: NO_LEADER: outcome unknown \(.*\): some keys were removed; then: no leader; run `kvctl status` .* repair the network\n$/,
  );
});

test('keys prints only keys, one per line, with the options of scan', async (t) => {
  const client = await filled('a/1', 'a/2', 'b');
  const keys = async (...argv: string[]): Promise<string> =>
    (await kvctl(['keys', ...argv], { client })).out.toString();
  t.is(await keys(), 'a/1\na/2\nb\n');
  t.is(await keys('a/'), 'a/1\na/2\n');
  t.is(await keys('a/', '-r', '-n', '1'), 'a/2\n');
  t.deepEqual(JSON.parse(await keys('b', '-o', 'json')), [{ key: 'b', revision: 3 }]);
  const none = await kvctl(['keys', 'zz'], { client });
  t.deepEqual([none.code, none.out.length, none.err], [0, 0, '']);
});

test('a prefix is an argument or --prefix; two different ones are refused', async (t) => {
  const client = await filled('a/1', 'a/2', 'b');
  for (const [command, all, some] of [
    [['scan', '-k', '-o', 'raw'], 'a/1\na/2\nb\n', 'a/1\na/2\n'],
    [['keys'], 'a/1\na/2\nb\n', 'a/1\na/2\n'],
    [['count'], '3\n', '2\n'],
  ] as const) {
    const printed = async (...argv: string[]): Promise<string> =>
      (await kvctl([...command, ...argv], { client })).out.toString();
    t.is(await printed(), all);
    for (const argv of [['a/'], ['--prefix', 'a/'], ['-p', 'a/'], ['a/', '--prefix', 'a/']]) {
      t.is(await printed(...argv), some, [...command, ...argv].join(' '));
    }
    const both = await kvctl([...command, 'a/', '--prefix', 'b'], { client });
    t.is(both.code, 2);
    t.regex(both.err, /two prefixes are given, "a\/" and --prefix "b"/);
  }
  const exported = await kvctl(['export', '-', 'b'], { client });
  t.is(exported.out.toString().trim().split('\n').length, 1);
  t.is((await kvctl(['export', '-', 'b', '-p', 'a/'], { client })).code, 2);
  const env = { ...fakeServerEnv, KVCTL_PREFIX: 'a/' };
  t.is((await kvctl(['keys'], { client, env })).out.toString(), 'a/1\na/2\n');
  t.is((await kvctl(['keys', 'b'], { client, env })).out.toString(), 'b\n', 'what is typed goes before');
  t.is((await kvctl(['count'], { client, env })).out.toString(), '3\n');
});
