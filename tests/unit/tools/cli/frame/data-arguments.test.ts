/**
 * Goal: kvctl never takes data for an option or a request for help and exits with 0, and says so when it acts on other data
 * than the user may have meant. Method: run() over an in-memory client.
 */
import test from '#ava';
import { RingraftError } from '../../../../../src/base/index.js';
import { FakeClient, kvctl } from '../../../../support/fakes/fake-client.js';
import { fc } from '../../../../support/fast-check.js';

const texts = [
  'help',
  '- the first thing',
  '---',
  '--- \na: 1',
  '-----BEGIN KEY-----',
  '-5s',
  '-1.5e3',
  '-5',
  '-> there',
  '-- a comment',
  '-é',
  '007',
  '1e3',
  'true',
  'a=b',
  '"quoted"',
];

test('text that cannot be an option is a key or a value', async (t) => {
  for (const text of texts) {
    const client = new FakeClient();
    t.is((await kvctl(['put', text, text], { client })).code, 0, text);
    t.is(client.valueOf(text)?.toString(), text);
    t.is(String((await kvctl(['get', text], { client })).out), text);
    t.is(String((await kvctl(['count', '--prefix', text], { client })).out), '1\n');
    t.is((await kvctl(['del', '-b', 'default', text], { client })).code, 0, text);
    t.is(client.entries.size, 0, text);
  }
});

test('every word after -- is data', async (t) => {
  for (const text of [...texts, '--', '-h', '--ttl', '---ttl', '--get-yargs-completions']) {
    const client = new FakeClient();
    t.is((await kvctl(['put', '--', text, text], { client })).code, 0, text);
    t.is(client.valueOf(text)?.toString(), text);
  }
});

test('a put stores its value, fails, or says that the value is empty', async (t) => {
  const piece = fc.constantFrom(
    '-',
    '--',
    'h',
    'help',
    'version',
    't',
    'b',
    'W',
    'x',
    '5',
    '=',
    ' ',
    '.',
    'strict',
    'no-',
    'true',
  );
  const value = fc.tuple(fc.constantFrom('-', '--', ''), fc.array(piece, { minLength: 1, maxLength: 3 }));
  await fc.assert(
    fc.property(value, async ([dashes, chunks]) => {
      const [client, text] = [new FakeClient(), dashes + chunks.join('')];
      const { code, err } = await kvctl(['put', 'k', text], { client });
      t.true(code !== 0 || client.valueOf('k')?.toString() === text || /value is empty/.test(err), text);
    }),
    { numRuns: 500 },
  );
});

test('a line that may mean something else fails, and says what to type', async (t) => {
  for (const [line, message] of [
    ['-h localhost -p 6379 set k v', /^kvctl: -h shows the help .* --server nats:/],
    ['get k -h localhost', /--server nats:/],
    ['-p 6379 get k', /unknown option -p\. To name a server/],
    ['put k --help', /nothing was done, because --help was read as an option/],
    ['put k --version', /nothing was done, because --version/],
    ['del help', /nothing was done, because help was read as a request/],
    ['-b default del help', /nothing was done, because help was read as a request/],
    ['del a ---purge', /unknown option ---purge\. Did you mean --purge\?/],
    ['del a -py', /unknown option -py\./],
    ['del --prefix a -y5', /unknown option -y5\./],
    ['put k --get-yargs-completions', /unknown option --get-yargs-completions\./],
    ['put k --value', /^kvctl: --value requires a value\n$/],
    ['put k v --key-encoding', /^kvctl: --key-encoding requires a value\n$/],
    ['bucket create help', /nothing was done/],
    ['get k --version', /nothing was done, because --version/],
    ['exporter --port 9100', /unknown option --port\. (Did you mean|See kvctl exporter)/],
    ['del a -h', /nothing was done, because -h/],
    ['put k -hello', /unknown option -hello\. If it is an argument, put it after --/],
    ['put k -Xmx512m', /unknown option -Xmx512m\. If it is an argument, put it after --/],
    ['put k v -ttl 5s', /unknown option -ttl\. Did you mean --ttl\?/],
    ['-help get k', /unknown option -help\. Did you mean --help\?/],
    ['-yes del k', /unknown option -yes\. Did you mean --yes\?/],
    ['lock job ls -l', /unknown option -l\. Put the command after --/],
    ['lock job df -h', /nothing was done, because -h/],
    ['nonsense --help', /unknown command "nonsense"/],
    ['put k v --ttl', /^kvctl: --ttl requires a value\n$/],
    ['touch k --ttl 1h --forever', /^kvctl: --ttl cannot be combined with --forever\n$/],
    ['get k -o -', /^kvctl: invalid --output "-": /],
    ['revert users anna 7', /unexpected argument: 7\. .* -b BUCKET/],
    ['add cfg --history 5', /kvctl bucket create NAME/],
    ['scan 0 MATCH user:*', /no cursor or MATCH/],
  ] as const) {
    const client = new FakeClient();
    const { code, err } = await kvctl(line.split(' '), { client });
    t.regex(err, message, line);
    t.deepEqual([code, client.calls], [2, []], line);
  }
});

test('one word with an option and a space is refused', async (t) => {
  for (const argv of [
    ['del', 'k', '--bucket users'],
    ['del', 'k', '--dry-run --yes'],
    ['del', 'k', '-h is short'],
    ['put', 'k', '-t 5s'],
    ['put', 'k', '-hello world'],
    ['put', 'k', '-Xmx512m -Dhost=a'],
  ]) {
    const client = new FakeClient();
    const { code, err } = await kvctl(argv, { client });
    t.deepEqual([code, client.calls], [2, []], err);
    t.regex(err, /put it after --|Did you mean --/);
  }
});

test('a request for help that cannot be data exits with 0', async (t) => {
  for (const line of [
    'put --help',
    '-h put',
    'help put',
    'get k --help',
    'bucket create b -h',
    'node drain n1 --help',
  ]) {
    const { code, out } = await kvctl(line.split(' '));
    t.is(code, 0, line);
    t.regex(String(out), /Global Options:/, line);
  }
});

test('a read that is a habit of another tool is refused', async (t) => {
  for (const [line, reason] of [
    ['-p 6379 keys', /-p is read as --prefix, not as a port/],
    ['-n 1 keys', /-n is read as --limit, not as a database/],
    ['scan --reverse true', /"true" is read as the value of --reverse/],
  ] as const) {
    const { code, err } = await kvctl(line.split(' '));
    t.is(code, 2, line);
    t.regex(err, reason, line);
  }
  t.regex(
    (await kvctl(['lock', 'job', './backup', '-t', 'soon'])).err,
    /-t is read as an option of kvctl, and is not passed to \.\/backup/,
  );
});

test('del names the keys that it deleted if others were missing', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'cfg', 'v');
  t.regex(
    (await kvctl(['del', 'cfg', 'colour'], { client })).err,
    /^kvctl: NOT_FOUND: .*: colour\ndeleted 1 key of bucket default: cfg\n$/,
  );
});

test('a write that finds no leader says what to check', async (t) => {
  const client = new FakeClient();
  client.failure = new RingraftError('NO_LEADER', 'no leader');
  for (const line of ['put k v', 'del k', 'cas k a b', 'incr k', 'append k v', 'touch k --forever']) {
    t.regex((await kvctl(line.split(' '), { client })).err, /no leader; .*`kvctl status`/, line);
  }
});

test('at a terminal, del names the keys that it deleted', async (t) => {
  const options = { client: new FakeClient(), errIsTTY: true };
  await kvctl(['mset', 'greeting', 'hello', 'big', 'world'], options);
  t.is((await kvctl(['del', 'big', 'greeting'], options)).err, 'deleted 2 keys of bucket default: big, greeting\n');
});
