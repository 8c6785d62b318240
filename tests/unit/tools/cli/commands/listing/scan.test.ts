/** Goal: `kvctl scan` works in its three output formats, for any number of keys, and page by page. */
import { execFileSync } from 'node:child_process';
import test from '#ava';
import { RingraftError } from '../../../../../../src/base/index.js';
import type { ScanItem } from '../../../../../../src/protocol/calls/index.js';
import { FakeClient, fakeServerEnv, kvctl } from '../../../../../support/fakes/fake-client.js';
import { fc } from '../../../../../support/fast-check.js';

async function filled(): Promise<FakeClient> {
  const client = new FakeClient();
  for (const [key, value] of [
    ['a/1', 'one'],
    ['a/2', 'two\nlines'],
    ['b', 'x'.repeat(80)],
  ] as const) {
    await client.put('default', key, value);
  }
  await client.put('default', Buffer.from([0xff]), Buffer.from([0xfe]));
  return client;
}

const scan = async (...argv: string[]): Promise<string> =>
  (await kvctl(['scan', ...argv], { client: await filled() })).out.toString();

test('at a terminal the table has a heading, aligned columns and values cut to one line', async (t) => {
  const options = { client: await filled(), isTTY: true, env: { ...fakeServerEnv, NO_COLOR: '1' } };
  const lines = (await kvctl(['scan'], options)).out.toString().split('\n');
  t.regex(lines[0] ?? '', /^KEY +REVISION +VALUE$/);
  t.regex(lines[1] ?? '', /^a\/1 +1 +one$/);
  t.regex(lines[2] ?? '', /^a\/2 +2 +two lines$/);
  t.regex(lines[3] ?? '', /^b +3 +x{59}…$/);
  t.regex(lines[4] ?? '', /^0xff +4 +0xfe$/);
  t.is(lines.length, 6);
});

test('prefix, limit, reverse and keys-only apply in every format', async (t) => {
  t.is(await scan('-p', 'a/', '-k', '-o', 'raw'), 'a/1\na/2\n');
  t.is(await scan('-n', '1', '-o', 'raw'), 'a/1\tone\n');
  t.is(await scan('-r', '-n', '1', '-k', '-o', 'raw', '--key-encoding', 'hex'), 'ff\n');
  t.deepEqual(JSON.parse(await scan('-p', 'a/1', '-o', 'json')), [{ key: 'a/1', value: 'one', revision: 1 }]);
  t.deepEqual(JSON.parse(await scan('-r', '-n', '1', '-o', 'json')), [
    { keyB64: '/w==', valueB64: '/g==', revision: 4 },
  ]);
  t.deepEqual(JSON.parse(await scan('-k', '-n', '1', '-o', 'json')), [{ key: 'a/1', revision: 1 }]);
});

test('an empty result is an empty list as JSON, and a note on standard error as a table', async (t) => {
  t.deepEqual(JSON.parse(await scan('-p', 'zz', '-o', 'json')), []);
  const empty = await kvctl(['ls']);
  t.is(empty.code, 0);
  t.is(empty.out.length, 0);
  t.is(empty.err, 'no keys\n');
});

test('a long read that has begun may stall for 30 s, or for the given timeout', async (t) => {
  for (const command of ['scan', 'count', 'export']) {
    const client = await filled();
    await kvctl([command], { client });
    t.like(client.calls.at(-1)?.options, { timeoutMs: 5000, stallTimeoutMs: 30_000 }, command);
    await kvctl([command, '-t', '2s'], { client });
    t.like(client.calls.at(-1)?.options, { timeoutMs: 2000, stallTimeoutMs: 2000 }, command);
  }
});

/** More items than a function call can take as arguments. */
const manyItems = 130_000;

test('the first rows are printed while the scan continues, and any number of rows is printed', async (t) => {
  for (const output of ['table', 'json', 'raw']) {
    const client = new FakeClient();
    let given = 0;
    client.scan = async function* (): AsyncGenerator<ScanItem> {
      for (; given < manyItems; given++) {
        // Yield, so that the reader of the output can see the first rows.
        if (given % 10_000 === 0) await new Promise((resolve) => setImmediate(resolve));
        yield { key: Buffer.from(`key${given}`), value: Buffer.from('v'), revision: given };
      }
    };
    let givenAtFirst: number | undefined;
    const onOutput = (): void => {
      givenAtFirst ??= given;
    };
    const { code, out, err } = await kvctl(['scan', '-o', output], { client, onOutput });
    t.is(code, 0, err);
    t.true((givenAtFirst ?? manyItems) <= 10_000, `${output}: the first rows came after ${givenAtFirst}`);
    const lines = out.toString().trimEnd().split('\n');
    if (output === 'json') t.is((JSON.parse(out.toString()) as object[]).length, manyItems);
    else t.is(lines.length, manyItems + (output === 'table' ? 1 : 0));
  }
});

test('a cell that is longer than those of the first rows moves its own line only', async (t) => {
  const client = new FakeClient();
  for (let at = 100; at < 200; at++) await client.put('default', `k${at}`, 'v');
  await client.put('default', 'k198-and-more', 'v');
  await client.put('default', 'k199-and-so-much-more-that-it-needs-room', 'v');
  const lines = (await kvctl(['scan'], { client })).out.toString().split('\n');
  t.is(lines[0], 'KEY   REVISION  VALUE');
  t.is(lines[99], 'k198        99  v');
  t.is(lines[100], 'k198-and-more  101  v');
  t.is(lines[102], 'k199-and-so-much-more-that-it-needs-room  102  v');
});

test('start is inclusive, end is exclusive, and both use the encoding of the other keys', async (t) => {
  t.is(await scan('--start', 'a/2', '--end', 'b', '-k', '-o', 'raw'), 'a/2\n');
  t.is(await scan('--start', 'a/2', '-k', '-o', 'raw', '--key-encoding', 'hex', '--start', '62'), '62\nff\n');
  t.is(await scan('--end', 'a/2', '--start', '', '-k', '-o', 'raw'), 'a/1\n');
  t.is(await scan('--after', 'a/1', '--end', 'b', '-k', '-o', 'raw'), 'a/2\n');
  t.is(await scan('--after', 'b', '--start', 'a/2', '-r', '-k', '-o', 'raw'), 'a/2\n');
  const counted = await kvctl(['count', '--start', 'a/2'], { client: await filled() });
  t.is(counted.out.toString(), '3\n');
});

test('a page says how to continue when there is more, and only then', async (t) => {
  const page = await kvctl(['scan', '-n', '1', '-k', '-o', 'raw'], { client: await filled() });
  t.is(page.out.toString(), 'a/1\n');
  t.is(page.err, 'there are more keys: --after a/1\n');
  t.is((await kvctl(['scan', '-n', '4', '-k'], { client: await filled() })).err, '');
});

/** Splits the options into words as a shell does. */
const wordsOf = (options: string): string[] =>
  execFileSync('sh', ['-c', `printf '%s\\0' ${options}`])
    .toString()
    .split('\0')
    .slice(0, -1);

test('paging visits every key, whatever bytes it has', async (t) => {
  const special = [
    '-n',
    "it's",
    '"quoted"',
    ' blank ',
    'a  b',
    '$HOME `x` \\',
    'ü☃',
    '\u001b[31m',
    'a\nb',
    '~',
    '=x',
    '!!',
    '\u202e',
  ];
  const keys = fc.uniqueArray(fc.uint8Array({ minLength: 1, maxLength: 6 }), { maxLength: 8, selector: String });
  await fc.assert(
    fc.property(keys, fc.boolean(), fc.constantFrom('utf8', 'hex', 'base64'), async (random, reverse, encoding) => {
      const client = new FakeClient();
      for (const key of [...special.map((text) => Buffer.from(text)), ...random]) await client.put('default', key, '');
      const argv = ['scan', '-k', '-n', '5', '-o', 'json', '--key-encoding', encoding, ...(reverse ? ['-r'] : [])];
      const seen: Buffer[] = [];
      for (let after: string[] | undefined = []; after !== undefined;) {
        const { code, out, err } = await kvctl([...argv, ...after], { client });
        t.is(code, 0, err);
        for (const { key, keyB64 } of JSON.parse(out.toString()) as { key?: string; keyB64?: string }[]) {
          seen.push(key === undefined ? Buffer.from(keyB64 ?? '', 'base64') : Buffer.from(key));
        }
        const hint = /more keys: (.*)\n$/.exec(err)?.[1];
        after = hint === undefined ? undefined : wordsOf(hint);
      }
      const all = [...client.entries.keys()].map((name) => Buffer.from(name, 'latin1')).sort(Buffer.compare);
      t.deepEqual(seen, reverse ? all.reverse() : all);
    }),
    { numRuns: 5 },
  );
});

test('a scan that fails has printed what it read, and says where to resume', async (t) => {
  for (const output of ['table', 'json', 'raw']) {
    const client = new FakeClient();
    client.scan = async function* (): AsyncGenerator<ScanItem> {
      yield { key: Buffer.from('a'), value: Buffer.from('v'), revision: 1 };
      throw new RingraftError('TIMEOUT', 'no page');
    };
    const { code, out, err } = await kvctl(['scan', '-o', output], { client });
    t.is(code, 6);
    t.regex(err, /^.* more keys: --after a\n/);
    t.regex(out.toString(), /a/);
    if (output === 'json')
      t.throws(() => JSON.parse(out.toString()), undefined, 'half a list is not taken for a whole one');
  }
});

test('keys and values cannot send control sequences to a terminal', async (t) => {
  const client = new FakeClient();
  await client.put('default', 'a\u001b[2J', 'v\u001b]0;title\u0007\u009b31m');
  for (const argv of [
    ['scan'],
    ['scan', '-o', 'raw'],
    ['scan', '-o', 'json'],
    ['get', 'a\u001b[2J'],
    ['mget', 'a\u001b[2J'],
  ]) {
    const { out } = await kvctl(argv, { client, isTTY: true, env: { NATS_URL: 'nats://fake:1', NO_COLOR: '1' } });
    t.regex(out.toString(), /v(\\x1b|\\u001b)\]0;title/, argv.join(' '));
    t.notRegex(out.toString(), /[^\P{Cc}\n\t]/u, argv.join(' '));
  }
  const { out } = await kvctl(['get', 'a\u001b[2J'], { client });
  t.is(out.toString(), 'v\u001b]0;title\u0007\u009b31m', 'a pipe gets every byte');
});
