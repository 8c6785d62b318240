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

test('put takes every word as a key or a value, and so does set if the words are not options', async (t) => {
  const expected: Readonly<Record<string, string>> = {
    'put k v EX 60': 'k=v EX=60',
    'put k v NX XX': 'k=v NX=XX',
    'set a 1 b 2': 'a=1 b=2',
    'set EX 60': 'EX=60',
    'set k NX': 'k=NX',
    'set a EX b GET': 'a=EX b=GET',
    'set ny 1 nx 2 get 3': 'ny=1 nx=2 get=3',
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
    'set k v EX 60 b 2': /"b" is not an option/,
    'set k v b 2 EX 60': /EX is an option .* --ttl/,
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

test('a doubtful line does what it did in release 0.2, with a warning', async (t) => {
  for (const [line, expected, warning] of [
    ['set k v px 10 py 20', { code: 0, stored: 'a=old b=old k=v px=10 py=20' }, /px is stored as a key/],
    ['set k v NX 60', { code: 0, stored: 'a=old b=old k=v NX=60' }, /NX is stored as a key/],
    ['set k v EX Exeter', { code: 0, stored: 'a=old b=old k=v EX=Exeter' }, /EX is stored as a key/],
    ['del --prefix a -p b --yes', { code: 0, stored: 'a=old' }, /--prefix is given more than once/],
    ['del -yp a --prefix=b', { code: 0, stored: 'a=old' }, /--prefix is given more than once/],
    ['put k --from-file x --fromFile /dev/null', { code: 0, stored: 'a=old b=old k=' }, /--from-file is given more/],
    ['find age --count --rank a', { code: 0 }, /--rank has no effect/],
    ['elect primary --wait 5s', { code: 3 }, /--wait has no effect without a value/],
  ] as const) {
    const result = await ran(line, ['a', 'b']);
    t.like(result, expected, line);
    t.regex(result.err, warning, line);
  }
  const watched = await kvctl(['watch', '--key', 'a', '--key', 'b'], { signal: AbortSignal.abort() });
  t.regex(watched.err, /--key is given more than once: only the last/);
  t.regex((await ran('shard move 1 --cancel --wait')).err, /^kvctl: --cancel does not wait/);
  t.regex((await ran('backup restore nowhere orders --settings')).err, /--settings is ignored.*NOT_FOUND/s);
  t.regex(
    (await ran('init --secure nowhere --refresh --jetstream-domain d')).err,
    /--jetstream-domain has no effect.*nowhere/s,
  );
});

test('the last value of a repeated setting wins, and a line that loses no word is accepted', async (t) => {
  t.like((await ran('-b x put k v -b y --ttl 1h --ttl 1s')).calls[0], { bucket: 'y', options: { ttlMs: 1000 } });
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

test('a first argument that names a bucket is still a key, with a warning', async (t) => {
  const warning = 'kvctl: users is read as a key in bucket default. To use the bucket users, pass -b users\n';
  t.like(await ran('put users anna'), { code: 0, err: warning });
  t.like(await ran('put users anna -b default'), { code: 0, err: '' });
  const deleted = await ran('del users anna', ['anna']);
  t.is(deleted.code, 3);
  t.regex(deleted.err, new RegExp(`^kvctl: NOT_FOUND: .*: users\n${warning}deleted 1 key .*: anna\n$`));
  t.regex((await ran('del users')).err, /pass -b users/);
  t.regex((await ran('count users')).err, /pass -b users/);
});
