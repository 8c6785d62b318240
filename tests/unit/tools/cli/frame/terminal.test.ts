/**
 * Goal: a terminal obeys nothing that a key or a value contains, kvctl's own colours work, and a pipe gets the exact bytes.
 * Method: every command that prints users' text runs against a fake client, with and without colours.
 */
import { PassThrough } from 'node:stream';
import test from '#ava';
import { RingraftError } from '../../../../../src/base/index.js';
import { colorsFor, type Io, table, withGuardedTerminals } from '../../../../../src/tools/terminal/index.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../support/fakes/fake-client.js';

const hostile = 'a\x1b[8m\x1b[1m\x1b]0;t\x07\u009b2J\r\b\x7f\u202e\u2066z';
const obeyed = /[^\P{Cc}\n\t]|[\u202a-\u202e\u2066-\u2069]/u;
const [bold, boldEnd] = ['\x1b[1m', '\x1b[22m'];

async function hostileClient(): Promise<FakeClient> {
  const client = new FakeClient();
  await client.put('default', hostile, hostile);
  return client;
}

const lines = [
  ...[['scan'], ['keys'], ['find', 'age'], ['mget', hostile], ['get', hostile]].flatMap((line) =>
    ['table', 'raw', 'json'].map((output) => [...line, '-o', output]),
  ),
  ...['ndjson', 'csv', 'tsv'].map((format) => ['export', '--format', format]),
  ['get', `${hostile}?`],
  ['incr', 'n', hostile],
  ['del', '--prefix', hostile, '--dry-run'],
  ['find', 'age', '--rank', `${hostile}?`],
  ['elect', hostile],
  ['import', '-', '--dry-run'],
  [hostile],
];

test('no command lets a key or a value control the terminal', async (t) => {
  const input = [Buffer.from(JSON.stringify({ key: hostile, value: hostile }))];
  for (const line of lines) {
    for (const env of [fakeServerEnv, { ...fakeServerEnv, NO_COLOR: '1' }]) {
      const { out, err } = await kvctl(line, {
        client: await hostileClient(),
        isTTY: true,
        errIsTTY: true,
        env,
        input,
      });
      const shown = (out.toString() + err).replace(/\S*(KEY|REVISION|VALUE)\S*/g, '');
      t.regex(shown, /\\u202e\\u2066z/, JSON.stringify(line));
      t.notRegex(shown, obeyed, JSON.stringify(line));
    }
  }
});

test('neither the changes of a watch nor an error from a node can control the terminal', async (t) => {
  const change = {
    op: 'put',
    key: Buffer.from(hostile),
    value: Buffer.from(hostile),
    revision: 1,
    expiresAtMs: 0,
  } as const;
  async function* changes() {
    yield { changes: [change], since: 't', isCaughtUp: false, isReset: false };
    throw new RingraftError('BAD_REQUEST', hostile);
  }
  for (const output of ['table', 'raw', 'json']) {
    const { out, err } = await kvctl(['watch', '-o', output], { changes: changes(), isTTY: true, errIsTTY: true });
    for (const shown of [out.toString(), err]) {
      t.regex(shown, /\\u202e\\u2066z/, output);
      t.notRegex(shown, obeyed, output);
    }
  }
});

test('JSON on a terminal still has the exact value, and a pipe has the exact bytes', async (t) => {
  const client = await hostileClient();
  for (const line of [['export'], ['get', hostile, '-o', 'json']]) {
    t.like(JSON.parse((await kvctl(line, { client, isTTY: true })).out.toString()), { key: hostile, value: hostile });
  }
  const piped = async (...line: string[]): Promise<string> =>
    (await kvctl(line, { client, errIsTTY: true })).out.toString();
  t.is(await piped('scan', '-o', 'raw'), `${hostile}\t${hostile}\n`);
  t.is(await piped('get', hostile), hostile);
  t.true((await piped('export', '--format', 'csv')).includes(hostile));
  t.true((await piped('scan', '-o', 'json')).includes('\u202e'));
});

function terminal(): { readonly out: Io['out']; readonly shown: () => string } {
  const stream = Object.assign(new PassThrough(), { isTTY: true });
  const { out } = withGuardedTerminals({ out: stream, err: stream } as unknown as Io);
  return { out, shown: () => String(stream.read(stream.readableLength)) };
}

test("kvctl's own colours pass, nest, and take no width in a table", (t) => {
  const { out, shown } = terminal();
  const colors = colorsFor(out, {});
  const rows = [
    [colors.red('ab'), 1],
    ['\x1b[31m', 2],
  ];
  out.write(table([{ name: 'K' }, { name: 'N' }], rows, colors));
  t.deepEqual(shown().split('\n'), [
    `${bold}K${boldEnd}         ${bold}N${boldEnd}`,
    '\x1b[31mab\x1b[39m        1',
    '\\x1b[31m  2',
    '',
  ]);
  out.write(colors.red(`a${colors.green('b')}\x1b[39m`));
  t.is(shown(), '\x1b[31ma\x1b[32mb\x1b[39m\x1b[31m\\x1b[39m\x1b[39m');
});

test('a character that is split between two writes is judged whole', (t) => {
  const { out, shown } = terminal();
  for (const byte of Buffer.from('ü\u009b\u202e')) out.write(Buffer.of(byte));
  t.is(shown(), 'ü\\u009b\\u202e');
});
