/**
 * Goal: kvctl honours or refuses by name what users of redis-cli, etcdctl and `nats kv` type, and drops no word of a
 * command line. Method: command lines against a fake client; a refusal must leave the store unchanged.
 */
import test from '#ava';
import type { ClusterMapAnswer } from '../../../../../src/protocol/wire/index.js';
import { FakeClient, fakeServerEnv, fastForwardClock, kvctl } from '../../../../support/fakes/fake-client.js';

const nowMs = fastForwardClock().wallMs();

async function ran(line: string, keys: readonly string[] = [], env: Record<string, string> = {}) {
  const client = new FakeClient();
  for (const key of keys) await client.put('default', key, 'old');
  client.clusterMap = { map: { buckets: [{ name: 'users' }] } } as unknown as ClusterMapAnswer;
  client.calls.length = 0;
  const result = await kvctl(line.split(' '), { client, clock: fastForwardClock(), env: { ...fakeServerEnv, ...env } });
  const stored = [...client.entries].map(([key, { value }]) => `${key}=${value}`).join(' ');
  return { ...result, out: result.out.toString(), stored, calls: client.calls };
}

test("set honours the TTL options and NX of Redis' SET, in any case and order", async (t) => {
  const expected: Readonly<Record<string, object>> = {
    'EX 60': { ttlMs: 60_000 },
    'ex 60': { ttlMs: 60_000 },
    'Px 1500': { ttlMs: 1500 },
    [`EXAT ${nowMs / 1000 + 90}`]: { ttlMs: 90_000 },
    [`pxat ${nowMs + 250}`]: { ttlMs: 250 },
    nx: { ifAbsent: true },
    'nx ex 5': { ifAbsent: true, ttlMs: 5000 },
    'PX 7 NX --request-id r': { ifAbsent: true, ttlMs: 7, requestId: 'r' },
    'NX --ttl 1m': { ifAbsent: true, ttlMs: 60_000 },
  };
  for (const [words, options] of Object.entries(expected)) {
    const { code, stored, calls } = await ran(`-b default set k v ${words}`);
    t.deepEqual([code, stored, calls[0]?.options], [0, 'k=v', { timeoutMs: 5000, ...options }], words);
  }
  t.like(await ran('set k v NX', ['k']), { code: 4, stored: 'k=old' });
  t.like((await ran('set k v EX 60', [], { KVCTL_TTL: '1h' })).calls[0]?.options, { ttlMs: 60_000 });
});

test('several pairs need mset, and the key and value of set are never options', async (t) => {
  const expected: Readonly<Record<string, string>> = {
    'mset k v EX 60': 'k=v EX=60',
    'set EX 60': 'EX=60',
    'set k NX': 'k=NX',
  };
  for (const [line, stored] of Object.entries(expected)) t.like(await ran(line), { code: 0, stored }, line);
});

test('a line with a word that would be lost or misread is refused by its name, and changes nothing', async (t) => {
  const expected: Readonly<Record<string, RegExp>> = {
    'set k v XX': /XX .* not supported: .*--revision/,
    'set k v nx get': /GET .* not supported/,
    'set k v xx keepttl': /XX .* not supported/,
    'set k v EX 60 KEEPTTL': /KEEPTTL .*--ttl/,
    'set k v IFEQ old': /kvctl cas KEY OLD NEW/,
    'set k v EX': /EX requires a positive integer number of seconds; .* --ttl/,
    'set k v NX EX': /EX requires/,
    'set k v EX NX': /EX requires/,
    'set k v EX ': /EX requires/,
    'set k v EX 0': /EX requires/,
    'set k v EX -1': /EX requires/,
    'set k v ex 1h': /EX requires/,
    'set k v PX 99999999999999999': /PX requires/,
    'set k v EXAT 60': /EXAT 60 is in the past/,
    'set k v EX 1 PX 2': /PX sets a second TTL/,
    'set k v EX 1 --ttl 2': /EX sets a second TTL/,
    'set k v EX 60 b 2': /unexpected "b" after the value/,
    'set k v a 2': /unexpected "a"/,
    'put k v EX 60': /unexpected "EX" .* --ttl/,
    'put motd shop a closed': /unexpected "a" .* Quote .* `kvctl mset`/,
    'put a': /standard input is empty.* `kvctl put a ''`/,
    'del --prefix a -p b --yes': /--prefix is given more than once/,
    'del -yp a --prefix=b': /--prefix is given more than once/,
    '-b users del a -b default': /--bucket is given more than once/,
    'put a --from-file x --fromFile /dev/null': /--from-file is given more/,
    'backup prune d --remove-cluster x --remove-cluster y': /--remove-cluster is given more/,
    'del a --purge true': /"true" is read as the value of --purge/,
    '-p 6379 del --yes': /-p is read as --prefix/,
    'lock job true -t 5': /-t is read as an option of kvctl/,
    'backup restore d -b users': /--bucket does not select/,
    'del --yes --prefix ': /--prefix must not be empty. To delete all keys, .*`kvctl bucket rm BUCKET`/,
    'del a -b ': /--bucket must not be empty/,
    'del a --config ': /--config must not be empty/,
    'del a --state-dir ': /--state-dir must not be empty/,
    'backup prune --dry-run --keep 1 ': /the directory must not be empty. Give a value\n/,
    'keys --filter a --filter b': /--filter can be given only once/,
    'del a --keys b': /unknown option --keys\b/,
    'put a v --value w': /unknown option --value\b/,
    'incr n 1 --by 5': /unknown option --by\b/,
    'keys --no-prefix': /unknown option --no-prefix\b/,
    'put a v --no-request-id': /unknown option --no-request-id\b/,
    'keys --no-after': /unknown option --no-after\b/,
    'get a --no-timeout': /unknown option --no-timeout\b/,
    'put a v --bucket.x 5': /unknown option --bucket\.x/,
    'del --prefix a --field f --yes': /--field cannot be combined with --prefix/,
    'del --prefix a --context c --yes': /--context cannot be combined with --prefix/,
  };
  for (const [line, message] of Object.entries(expected)) {
    const result = await ran(line, ['a', 'b.1']);
    t.like(result, { code: 2, out: '', stored: 'a=old b.1=old' }, line);
    t.regex(result.err, message, line);
  }
});

test('a read with a repeated selector is refused, and an option without effect is only a warning', async (t) => {
  for (const [line, expected, warning] of [
    ['keys -p a -p b', { code: 2, out: '' }, /--prefix is given more than once/],
    ['-b users get a -b default', { code: 2, out: '' }, /--bucket is given more than once/],
    ['find age --count --rank a', { code: 0 }, /--rank has no effect/],
    ['elect primary --wait 5s', { code: 3 }, /--wait has no effect without a value/],
  ] as const) {
    const result = await ran(line, ['a', 'b']);
    t.like(result, expected, line);
    t.regex(result.err, warning, line);
  }
  const watched = await kvctl(['watch', '--key', 'a', '--key', 'b']);
  t.regex(watched.err, /--key is given more than once/);
  t.regex((await ran('shard move 1 --cancel --wait')).err, /^kvctl: --cancel does not wait/);
  t.regex((await ran('backup restore nowhere orders --settings')).err, /--settings is ignored.*NOT_FOUND/s);
  t.regex(
    (await ran('init --secure nowhere --refresh --jetstream-domain d')).err,
    /--jetstream-domain has no effect.*nowhere/s,
  );
});

test('the last value of a repeated setting wins, and a line that loses no word is accepted', async (t) => {
  t.like((await ran('-b y put k v -b y --ttl 1h --ttl 1s')).calls[0], { bucket: 'y', options: { ttlMs: 1000 } });
  t.is((await ran('put k --value v')).stored, 'k=v');
  t.is((await ran('put k -- --key')).stored, 'k=--key');
  t.is((await ran('keys -p a --prefix a', ['a', 'b'])).out, 'a\n');
  t.is((await ran('keys -p a', ['a', 'b'], { KVCTL_PREFIX: 'b' })).out, 'a\n');
  t.false(
    'limit' in ((await ran('find age --count', ['a'], { KVCTL_LIMIT: '5' })).calls.at(-1)?.options ?? { limit: 0 }),
  );
});

test('del --prefix writes with the quorum that it is given', async (t) => {
  const { calls } = await ran('del --prefix a --yes -W 3 --strict', ['a']);
  t.like(calls.at(-1), { method: 'delete', options: { writeQuorum: 3, strict: true } });
});

test('a wildcard is an ordinary character, and an empty result says so', async (t) => {
  t.like(await ran('keys a*', ['a*1', 'a1']), { code: 0, out: 'a*1\n' });
  t.like(await ran('count --prefix a*', ['a1']), { code: 0, out: '0\n' });
  const advice = { 'keys *': /Leave it out/, 'scan a*': /Use a instead/, 'count b.>': /Use b\. instead/ };
  for (const [line, message] of Object.entries(advice)) {
    const { code, err } = await ran(line, ['a', 'b.1']);
    t.is(code, 0);
    t.regex(err, message, line);
  }
});

test('an argument that had no effect is explained on standard error', async (t) => {
  const listed = await ran('keys users');
  t.is(listed.code, 0);
  t.regex(listed.err, /^kvctl: users .* a prefix .* -b users\n$/);
  t.like(await ran('keys others'), { code: 0, err: '' });
  t.regex((await ran('scan 0', ['a'])).err, /not as a cursor/);
  t.regex((await kvctl(['hot', '-b', 'users'])).err, /--bucket has no effect/);
  t.regex((await kvctl(['watch', 'a.>'], { signal: AbortSignal.abort() })).err, /pattern\. Use a\. instead/);
});

test('a write whose first key is the name of a bucket is refused, unless the line removes the doubt', async (t) => {
  const writes = ['del users anna', 'del users', 'put users anna', 'mset users 1 anna 2', 'cas users old new'];
  writes.push('incr users', 'append users anna', 'touch users --ttl 1', 'revert users 1', 'getdel users');
  writes.push('add users anna red', 'remove users anna red', 'edit users []', 'enable users', 'disable users');
  for (const line of writes) {
    const result = await ran(line, ['users', 'anna']);
    t.like(result, { code: 2, stored: 'users=old anna=old' }, line);
    t.deepEqual(result.calls, [], line);
    t.regex(result.err, /users is a bucket.* write -b users;.* add -b default\n$/, line);
  }
  for (const line of ['del users anna -b default', 'del -- users anna', 'del anna users'])
    t.like(await ran(line, ['users', 'anna']), { code: 0, err: '', stored: '' }, line);
  t.like(await ran('get users', ['users']), { code: 0, out: 'old' });
});

test('input that Ctrl-C may have cut short is not written', async (t) => {
  for (const line of ['put a', 'append a', 'txn']) {
    const client = new FakeClient();
    const input = [Buffer.from('del a')];
    t.is((await kvctl(line.split(' '), { client, input, signal: AbortSignal.abort() })).code, 130, line);
    t.deepEqual(client.calls, [], line);
  }
});

test('a write is not sent if the signal comes after the end of the input, while kvctl connects', async (t) => {
  for (const line of ['put a', 'append a', 'txn', 'del a', 'mset a 1 b 2']) {
    const client = new FakeClient();
    const interrupt = new AbortController();
    const options = { client, input: [Buffer.from('del a')], signal: interrupt.signal };
    const { code } = await kvctl(line.split(' '), { ...options, onConnect: () => interrupt.abort() });
    t.deepEqual([code, client.calls], [130, []], line);
  }
});
