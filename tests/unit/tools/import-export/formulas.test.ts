/** Goal: an exported table has no cell that a spreadsheet would run, whichever delimiter the spreadsheet expects, and loses nothing. */
import { join } from 'node:path';
import { parse } from 'csv-parse/sync';
import test from '#ava';
import { recordText } from '../../../../src/tools/import-export/export-text.js';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';
import { runImport } from '../../../support/fakes/fake-import.js';
import { inDirectory } from '../../../support/temporary-directory.js';

const formulas = [
  '=1+1',
  '@SUM(A1)',
  '+49301234',
  '-2+3',
  '-',
  ' =1',
  '\t=1',
  '\r=1',
  '\uff1d1',
  'a;=1',
  'a\n-b',
  'a\t@b',
  'a,=1',
];
const harmless = ['-5', '-12.50', '-1e-7', '007', "'=1", 'a - b', 'anna@example.org', '[1,-2]', '{"a":1,"@id":"-"}'];
const plusInBase64 = Buffer.from([0xf8, 0, 1]);

async function filled(): Promise<FakeClient> {
  const client = new FakeClient();
  for (const [at, text] of [...formulas, ...harmless].entries()) {
    await client.put('default', `value${at}`, text);
    await client.put('default', text, '-1');
  }
  await client.put('default', plusInBase64, plusInBase64);
  return client;
}

for (const [format, delimiter] of [
  ['csv', ','],
  ['tsv', '\t'],
] as const) {
  test(`${format}: formulas are encoded, other text stays bare, and an import gives all of it back`, async (t) => {
    const source = await filled();
    const { out, err } = await kvctl(['export', '--format', format], { client: source });
    const rows = parse(out, { delimiter }) as string[][];
    for (const text of formulas) t.false(rows.flat().includes(text), JSON.stringify(text));
    for (const text of harmless) t.is(rows.flat().filter((cell) => cell === text).length, 2, text);
    t.is(rows.filter(([, value]) => value === '-1').length, formulas.length + harmless.length);
    const signed = out
      .toString()
      .split(/[,;\t\r\n]/)
      .filter((piece) => /^"?\s*[=+@-]/.test(piece) && !/^-[\d.e-]+(\]"?)?$/.test(piece));
    t.deepEqual(signed, []);
    t.regex(err, new RegExp(`encoded ${2 * formulas.length + 2} cells .* --bare`));
    const target = new FakeClient();
    t.is((await kvctl(['import'], { client: target, input: [out] })).code, 0);
    t.is(target.entries.size, source.entries.size);
    for (const [key, { value }] of source.entries) t.deepEqual(target.entries.get(key)?.value, value);
  });

  test(`${format}: --bare writes every text as it is`, async (t) => {
    const { out, err } = await kvctl(['export', '--format', format, '--bare'], { client: await filled() });
    const cells = (parse(out, { delimiter }) as string[][]).flat();
    for (const text of formulas) t.is(cells.filter((cell) => cell === text).length, 2, JSON.stringify(text));
    t.notRegex(err, /encoded/);
  });
}

test('a formula among siblings is encoded', (t) => {
  const siblings = [Buffer.from('a'), Buffer.from('b;=1')];
  const record = { key: Buffer.from('k'), value: Buffer.from('a'), revision: 1, siblings };
  const options = { withRevisions: false, withSiblings: true, keyEncoding: 'utf8', valueEncoding: 'utf8' } as const;
  const row = recordText(record, { isFirst: false, total: undefined }, { format: 'tsv', ...options });
  t.is(row, 'k\ta\tutf8\t"[""a"",{""base64"":""Yjs9MQ==""}]"\t\t\n');
});

for (const format of ['csv', 'tsv', 'ndjson']) {
  test(`${format}: an export keeps its encodings with --key key --value value`, async (t) => {
    const source = await filled();
    await source.put('default', 'session', '+49 30 1234');
    const { out } = await kvctl(['export', '--format', format], { client: source });
    const named = new FakeClient();
    t.is((await runImport(out, ['--key', 'key', '--value', 'value'], { client: named })).code, 0);
    t.is(named.entries.size, source.entries.size);
    for (const [key, { value }] of source.entries) t.deepEqual(named.entries.get(key)?.value, value);
  });
}

test('an export keeps its TTLs with --key key --value value', async (t) => {
  for (const text of [
    'key,value,encoding,expiresAtMs,export\na,1,utf8,1000,"begin, end 1"\n',
    '{"key":"a","value":"1","expiresAtMs":1000,"export":"begin, end 1"}\n',
  ]) {
    t.like((await runImport(text, ['--key', 'key', '--value', 'value'])).summary, { stored: 0, expired: 1 });
  }
});

test('other columns of an export are read as --bare writes them', async (t) => {
  const client = new FakeClient();
  await client.put('default', '@anna', '+49 30 1234');
  const exported = async (...args: string[]) => (await kvctl(['export', '--format', 'csv', ...args], { client })).out;
  const [encoded, bare] = [await exported(), await exported('--bare')];
  t.deepEqual((await runImport(encoded, ['--key', 'value', '--value', 'key'])).stored, { '+49 30 1234': '@anna' });
  t.deepEqual((await runImport(encoded, ['--key', 'key'])).stored, (await runImport(bare, ['--key', 'key'])).stored);
});

test('an export says so when the name of its file promises another format', (t) =>
  inDirectory('export', async (directory) => {
    const said = async (name: string) =>
      (await kvctl(['export', join(directory, name)], { client: await filled() })).err;
    t.regex(await said('out.xlsx'), /out\.xlsx was written as NDJSON/);
    for (const name of ['out', 'out.gz', 'out.csv.gz', 'out.2026'])
      t.notRegex(await said(name), /was written as NDJSON/);
  }));
