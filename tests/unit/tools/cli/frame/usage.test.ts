/** Goal: a usage error gives one line on standard error and the right exit code, before anything is sent. */
import test from '#ava';
import { type ErrorCode, notInClusterError, RingraftError } from '../../../../../src/base/index.js';
import { requestOptions } from '../../../../../src/protocol/operations/index.js';
import { discoverySubject } from '../../../../../src/protocol/wire/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

test('a command line that is wrong ends with exit code 2, and no command runs', async (t) => {
  for (const argv of [
    [],
    ['gett', 'k'],
    ['get'],
    ['get', 'k', 'too-many'],
    ['get', 'k', '--nonsense'],
    ['get', 'k', '--output', 'xml'],
    ['get', 'k', '--consistency', 'sometimes'],
    ['get', 'k', '--key-encoding', 'rot13'],
    ['get', 'k', '--timeout', 'soon'],
    ['get', 'k', '--timeout', '0'],
    ['put'],
    ['put', 'k', 'v', '--ttl', '0'],
    ['put', 'k', 'v', '--from-file'],
    ['put', 'k', 'v', '--ttl', 'never'],
    ['scan', '--limit', '0'],
    ['scan', '--limit', 'ten'],
    ['import', '--format', 'xml'],
    ['shard'],
    ['shard', 'transfer-leader', 'seven', 'n2'],
    ['shard', 'transfer-leader', '7'],
    ['shard', 'transfer-leader', '7', 'n2', '--to', 'n3'],
    ['shard', 'transfer-leader', '-1', '--to', 'n2'],
    ['shard', 'ls', '7'],
    ['shard', 'ls', '--node'],
    ['shard', 'info'],
    ['shard', 'info', 'seven'],
    ['node'],
    ['node', 'ls', 'n1'],
    ['shard', 'rebuild', '7'],
    ['shard', 'rebuild', '--node', 'n2'],
    ['shard', 'rebuild', 'seven', '--node', 'n2'],
    ['shard', 'rebuild', '0', '--node', 'n2'],
    ['shard', 'rebuild', '7', '--node'],
    ['shard', 'rebuild', '7', '--node', 'n2', '--wait', '-t', 'soon'],
    ['ring', 'extra'],
    ['ring', 'plan', '--add', 'n4'],
  ]) {
    const client = new FakeClient();
    const { code, err, out } = await kvctl(argv, { client });
    t.is(code, 2, `kvctl ${argv.join(' ')}: ${err}`);
    t.regex(err, /^kvctl: .+\n/);
    t.is(out.length, 0);
    t.deepEqual(client.calls, [], argv.join(' '));
  }
});

test('a mistyped command gets a suggestion', async (t) => {
  t.regex((await kvctl(['imprt', 'f'])).err, /import/);
});

test('every error code maps to its exit code', async (t) => {
  const expected: Partial<Record<ErrorCode, number>> = {
    CORRUPT: 1,
    UNREACHABLE: 1,
    BUSY: 1,
    TOO_LARGE: 1,
    CLOSED: 1,
    BAD_REQUEST: 2,
    CONFIG: 2,
    NOT_FOUND: 3,
    CONFLICT: 4,
    NO_LEADER: 5,
    NOT_LEADER: 5,
    NO_QUORUM: 5,
    TIMEOUT: 6,
    DENIED: 7,
  };
  for (const [code, exit] of Object.entries(expected) as [ErrorCode, number][]) {
    const client = new FakeClient();
    client.failure = new RingraftError(code, 'the reason');
    const ran = await kvctl(['get', 'k'], { client });
    t.is(ran.code, exit, code);
    const advice = ['NO_LEADER', 'NO_QUORUM', 'TIMEOUT'].includes(code) ? '; .*`kvctl status`.*' : '';
    t.regex(ran.err, new RegExp(`^kvctl: ${code}: the reason${advice}\n$`));
    t.is(client.closeCount, 1, 'the client is closed');
  }
});

test('a not-found error suggests the command that lists what exists', async (t) => {
  const client = new FakeClient();
  for (const [code, missing, command] of [
    ['NOT_FOUND', 'bucket "card"', 'bucket ls'],
    ['NOT_FOUND', 'node "n9"', 'node ls'],
    ['WRONG_SHARD', 'shard 99', 'shard ls'],
  ] as const) {
    client.failure = new RingraftError(code, `cluster demo has no ${missing}`, {
      fields: { missing: missing.split(' ')[0] as string },
    });
    const { err } = await kvctl(['get', 'k'], { client });
    t.is(
      err,
      `kvctl: ${code}: cluster demo has no ${missing}; \`kvctl ${command}\` lists the ${missing.split(' ')[0]}s\n`,
    );
  }
  client.failure = new RingraftError('NOT_FOUND', 'any text', { fields: { missing: 'bucket' } });
  t.regex((await kvctl(['get', 'k'], { client })).err, /any text; `kvctl bucket ls`/);
});

test('if no node listens, the message says what to check', async (t) => {
  const client = new FakeClient();
  const cause = new RingraftError('UNREACHABLE', 'no responders', { fields: { noResponders: true } });
  const errorOutputFor = async (subject: string) => {
    client.failure = new RingraftError('UNREACHABLE', 'any text', { cause, fields: { subject } });
    return (await kvctl(['get', 'k'], { client })).err;
  };
  t.regex(await errorOutputFor('_kv.test.map'), /any text\. Check that kvd is running.*founding nodes/);
  t.regex(await errorOutputFor(discoverySubject), /any text\. A new cluster .*founding nodes/);
  t.notRegex(await errorOutputFor('_kv.test.admin.map'), /Check/);
});

test('a mistyped bucket gets a suggestion', async (t) => {
  const client = new FakeClient();
  client.clusterMap = { map: aClusterMap([], [], { buckets: [aBucket({ name: 'users' })] }), leaders: [] };
  client.failure = notInClusterError('demo', 'bucket', 'user');
  const { code, err } = await kvctl(['get', 'k', '-b', 'user'], { client });
  t.is(code, 3);
  t.regex(err, /has no bucket "user" \(did you mean users\?\); `kvctl bucket ls`/);
});

test('a file that cannot be used is named, with the reason in words', async (t) => {
  const { code, err } = await kvctl(['init', '-c', '/dev/null/a.json']);
  t.is(code, 1);
  t.is(err, 'kvctl: cannot open /dev/null/a.json: a part of the path is not a directory (ENOTDIR)\n');
});

test('a missing argument shows the usage', async (t) => {
  t.is((await kvctl(['get'])).err, 'kvctl: missing argument. Usage: kvctl get <key>\n');
  t.is(
    (await kvctl(['get', '--availble', 'paris'])).err,
    'kvctl: unknown option --availble. Did you mean --available?\n',
  );
});

test('an error cannot send control sequences to the terminal', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('BAD_REQUEST', 'not \u001b[2Jthis\nnor that');
  t.is((await kvctl(['get', 'k'], { client })).err, 'kvctl: BAD_REQUEST: not \\x1b[2Jthis\nnor that\n');
  t.regex((await kvctl(['get', 'k', '--\u001b[2J'])).err, /^kvctl: unexpected argument: --\\x1b\[2J\. [ -~]*\n$/);
});

test('success is 0 and a missing key is 3', async (t) => {
  t.is((await kvctl(['put', 'k', 'v'])).code, 0);
  const missing = await kvctl(['get', 'k']);
  t.is(missing.code, 3);
  t.is(missing.err, 'kvctl: NOT_FOUND: no such key: k\n');
});

test('a write whose outcome is unknown says so', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('TIMEOUT', 'no answer', { happened: 'unknown' });
  t.regex(
    (await kvctl(['put', 'k', 'v'], { client })).err,
    /^kvctl: TIMEOUT: outcome unknown \(it may have taken effect, or may still do so\): no answer; /,
  );
});

test('what a leaderless bucket refuses is named as it was typed', async (t) => {
  const client = new FakeClient();
  const refusalOf = async (line: string, option: 'ifValue' | 'requestId') => {
    client.failure = new RingraftError(
      'BAD_REQUEST',
      `${option} ${requestOptions.find(({ name }) => name === option)?.leaderlessRefusal}`,
    );
    return (await kvctl(line.split(' '), { client })).err;
  };
  t.regex(
    await refusalOf('cas k a b', 'ifValue'),
    /^kvctl: BAD_REQUEST: a leaderless bucket cannot check .* --context`\n$/,
  );
  t.regex(
    await refusalOf('put k v --request-id 7', 'requestId'),
    /^kvctl: BAD_REQUEST: --request-id is not for a leaderless bucket: it keeps no request ids/,
  );
});

test('with -o json errors are JSON on standard error', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('TIMEOUT', 'no answer', { happened: 'unknown' });
  const { code, err, out } = await kvctl(['put', 'k', 'v', '-o', 'json'], { client });
  t.is(code, 6);
  t.deepEqual(JSON.parse(err), {
    error: {
      code: 'TIMEOUT',
      message:
        'no answer; run `kvctl status` to see which nodes are down or cut off, and start them or repair the network',
      happened: 'unknown',
    },
  });
  t.is(out.length, 0);
});

test('an unexpected error is printed as it is, with exit code 1', async (t) => {
  const client = new FakeClient();
  client.failure = new TypeError('a bug');
  const { code, err } = await kvctl(['get', 'k'], { client });
  t.is(code, 1);
  t.regex(err, /probably a bug: TypeError: a bug/);
});

test('options come from KVCTL_ variables, and flags take precedence', async (t) => {
  const client = new FakeClient();
  const env = { ...fakeServerEnv, KVCTL_BUCKET: 'cities', KVCTL_TIMEOUT: '7s', KVCTL_KEY_ENCODING: 'hex' };
  await kvctl(['get', '00ff'], { client, env });
  t.deepEqual(client.calls.at(-1), { method: 'get', bucket: 'cities', options: { timeoutMs: 7000 } });
  await kvctl(['get', '00ff', '-b', 'other'], { client, env });
  t.is(client.calls.at(-1)?.bucket, 'other');
  const flagged = await kvctl(['get', 'k'], { client, env: { ...fakeServerEnv, KVCTL_AVAILABLE: 'true' } });
  t.is(flagged.code, 3, flagged.err);
  t.like(client.calls.at(-1)?.options, { available: true });
  t.is((await kvctl(['get', 'k'], { client, env: { ...fakeServerEnv, KVCTL_OUTPUT: 'xml' } })).code, 2);
});

// Serial, because environment variables are shared by the whole process.
test.serial('variables that only look like options break no command', async (t) => {
  const others = {
    KVCTL: '/usr/local/bin/kvctl',
    KVCTL_: 'x',
    KVCTLX: 'x',
    KVCTL_HOME: '/opt',
    KVCTL_VERSION: '1.2',
    KVCTL_HELP: 'true',

    KVCTL_SERVICE_HOST: '10.0.0.1',
    KVCTL_PORT: 'tcp://10.0.0.1:80',
    KVCTL_KEY: 'other',
    KVCTL_TTL: '1h',
    KVCTL__: 'x',
  };
  Object.assign(process.env, others);
  try {
    const client = new FakeClient();
    await client.put('default', 'k', 'v');
    for (const argv of [['get', 'k'], ['shard', 'info', 'seven'], ['--version']]) {
      const plain = await kvctl(argv, { client });
      const { code, out, err } = await kvctl(argv, { client, env: { ...fakeServerEnv, ...others } });
      t.deepEqual([code, out.toString(), err], [plain.code, plain.out.toString(), plain.err]);
    }
    t.is((await kvctl(['get', 'k'], { client, env: { ...fakeServerEnv, ...others } })).out.toString(), 'v');
  } finally {
    for (const name of Object.keys(others)) delete process.env[name];
  }
});

test('servers come from --server, then NATS_URL', async (t) => {
  const env = { NATS_URL: 'nats://a:1,nats://b:2' };
  const fromEnv = await kvctl(['get', 'k', '--cluster', 'c'], { env });
  t.deepEqual(fromEnv.requests[0]?.servers, ['nats://a:1', 'nats://b:2']);
  t.is(fromEnv.requests[0]?.cluster, 'c');
  const fromFlag = await kvctl(['get', 'k', '--cluster', 'c', '-s', 'nats://d:3'], { env });
  t.deepEqual(fromFlag.requests[0]?.servers, ['nats://d:3']);
});

test('help and version go to standard output with exit code 0', async (t) => {
  const help = await kvctl(['help', 'all']);
  t.is(help.code, 0);
  for (const command of [
    'get',
    'put',
    'del',
    'cas',
    'incr',
    'append',
    'exists',
    'touch',
    'ttl',
    'mget',
    'scan',
    'count',
    'import',
    'export',
    'status',
    'bench',
    'metrics',
    'ring',
    'cluster',
    'node',
    'shard',
  ]) {
    t.regex(help.out.toString(), new RegExp(`kvctl ${command}\\b`), command);
  }
  const version = await kvctl(['--version']);
  t.is(version.out.toString(), '9.9.9\n');
  const one = await kvctl(['put', '--help']);
  t.regex(one.out.toString(), /--ttl/);
});

test('help has one line per command, with its aliases, and full details for a named command', async (t) => {
  const [, grouped = ''] = /\nKeys:\n(.*)\n\nGlobal Options:/s.exec(String((await kvctl(['help', 'all'])).out)) ?? [];
  for (const line of grouped.split(/\n\n[A-Z].*:\n|\n/)) t.regex(line, /^ {2}kvctl /);
  for (const words of [['cluster'], ['node'], ['shard'], ['bucket'], ['backup'], ['fault']]) {
    const help = (await kvctl([...words, '--help'])).out.toString();
    const [, list = ''] = help.split('\nCommands:\n');
    for (const line of list.split('\n\n', 1)[0]?.split('\n') ?? []) t.regex(line, /^ {2}kvctl /, words.join(' '));
  }
  t.regex(
    (await kvctl(['help', 'all'])).out.toString(),
    /^ {2}kvctl del \[keys\.\.\] +Delete keys +\[aliases: rm, delete\]$/m,
  );
  for (const word of ['del', 'rm']) {
    t.regex((await kvctl([word, '--help'])).out.toString(), /^Delete keys: by name, or all keys with a prefix/m);
  }
  t.regex((await kvctl(['node', 'drain', '-h'])).out.toString(), /^Move all replicas .* off a node; it can then be/m);
});

test('metrics reach the client', async (t) => {
  t.is((await kvctl(['metrics', 'n1'])).out.toString(), 'ringraft_up 1\n');
});

test('shell completion knows the commands below cluster, shard and node', async (t) => {
  const complete = async (...words: string[]): Promise<string[]> =>
    (await kvctl(['--get-yargs-completions', 'kvctl', ...words])).out.toString().split('\n');
  for (const [group, commands] of Object.entries({
    cluster: ['status', 'advice', 'history', 'settings', 'set', 'grow-shards', 'rolling-restart', 'recover'],
    shard: ['ls', 'info', 'check', 'moves', 'move', 'split', 'transfer-leader', 'rebuild'],
    node: ['ls', 'ready', 'drain', 'recommission', 'decommission', 'set', 'add', 'start', 'stop', 'restart'],
  })) {
    const known = await complete(group, '');
    for (const command of commands) t.true(known.includes(command), `${group} ${command}`);
    const { code, err } = await kvctl([group]);
    t.is(code, 2);
    t.is(err, `kvctl: ${group} requires a command: ${commands.join(', ')}\n`);
  }
});

test.serial('help and errors are in one language, whatever the environment asks for', async (t) => {
  const english = await kvctl(['get', '--help']);
  const { LC_ALL } = process.env;
  process.env.LC_ALL = 'de_DE.UTF-8';
  t.teardown(() => {
    if (LC_ALL === undefined) delete process.env.LC_ALL;
    else process.env.LC_ALL = LC_ALL;
  });
  t.is((await kvctl(['get', '--help'])).out.toString(), english.out.toString());
  t.regex((await kvctl(['get', 'k', '--output', 'xml'])).err, /invalid --output "xml": must be one of /);
  t.regex((await kvctl(['get', 'k', '--nonsense'])).err, /unknown option --nonsense/);
});
