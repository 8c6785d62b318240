/**
 * Goal: the advice of an import works. Method: a shell splits the suggested command into words, and the test runs them.
 */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';
import { runImport } from '../../../support/fakes/fake-import.js';

const directory = mkdtempSync(join(tmpdir(), "ringraft it's $HOME "));
test.after.always(() => rmSync(directory, { recursive: true }));

const suggestedIn = (err: string): readonly (readonly string[])[] =>
  Array.from(err.matchAll(/^ {2}kvctl (import.*)$/gm), ([, command]) =>
    execFileSync('sh', ['-c', `printf '%s\\0' ${command}`], { encoding: 'utf8' })
      .split('\0')
      .slice(0, -1),
  );

const feature = (name: string): object => ({ type: 'Feature', properties: { kind: 'city', name }, geometry: null });
const geoJson = JSON.stringify(
  { type: 'FeatureCollection', name: 'cities', features: ['a', 'b'].map(feature) },
  null,
  1,
);
const rows = '[{"n":1,"id":"a"},{"n":2,"id":"b"}]';

for (const [name, text, ...args] of [
  ['products.csv', 'group,price,productID\nx,1,a\nx,2,b\n'],
  ['quoted.csv', "kind,the user's $name\nx,a\nx,b\n"],
  ['dash.csv', 'kind,-n\nx,a\nx,b\n'],
  ['title.csv', 'Report, Q4\n\nsku,name,n\na,x,1\nb,x,1\n'],
  ['padded title.csv', 'Report;;\nsku;name;n\na;x;1\nb;x;1\n'],
  ['commented.tsv', '# About\n#zone\tn\na\t1\nb\t1\n'],
  ['short first row.tsv', '#zone\tn\tnote\na\t1\nb\t1\tx\n'],
  ['told no header.csv', 'x,a,1\nx,b,1\n', '--no-header'],
  ['years.csv', 'land,2023,2024\na,1,2\nb,3,4\n'],
  ['key only.csv', 'key,name\na,x\nb,x\n'],
  ['more than key and value.csv', 'key,value,note\na,1,x\nb,1,x\n'],
  ['value only.csv', 'id,n\na,1\nb,2\n', '--value', 'n'],
  ['colons.txt', 'id:n\na:1\nb:2\n', '--delimiter', ':', '--types', 'auto', '--format', 'csv'],
  ['rows.ndjson', '{"n":1,"user":{"id":"a"}}\n{"n":2,"user":{"id":"b"}}\n'],
  ['list.json', rows],
  ['wrapped.json', `{"total":2,"result":{"items":${rows}}}`],
  ['named rows.json', `{"people":${rows}}`, '--rows', 'people'],
  ['two lists.json', `{"x":${rows},"y":[{"id":"c"}]}`, '--key', 'id'],
  ['cities.geojson', geoJson],
  ['nested key.geojson', geoJson.replace('"name": "cities",', ''), '--key', 'name'],
  ['outer key.geojson', geoJson, '--key', 'name'],
] as const) {
  test(`the first command that is suggested for ${name} imports its rows, with the user's other options`, async (t) => {
    const path = join(directory, name);
    writeFileSync(path, text);
    const { err } = await kvctl(['-b', 'shop', 'import', path, '--add-prefix', 'a b/', '--if-absent', ...args]);
    const client = new FakeClient();
    const ran = await kvctl(suggestedIn(err)[0] ?? [], { client });
    t.is(ran.code, 0, ran.err);
    t.deepEqual([...client.entries.keys()], ['a b/a', 'a b/b'], err);
    t.like(client.calls.at(-1), { bucket: 'shop', options: { ifAbsent: true } });
  });
}

for (const [name, text, condition] of [
  ['words', 'a,x\nb,y\nc,z\n', 'has no header'],
  ['a comment that names the columns', '# FROM\tTO\na\tx\nb\ty\nc\tz\n', 'has no header'],
  ['a list with bars', 'a,x,p|q|r|s\nb,y,p|q|r|t\nc,z,p\n', 'has no header'],
  ['a first row without bars', 'a,x,p\nb,y,p|q|r|s\nc,z,p|q|r|t\n', 'has no header'],
  ['as many bars in every row', 'a,p|q|r\nb,p|q|s\nc,p|q|t\n', 'has no header, and the delimiter ","'],
  ['decimal commas', 'x;a;1,5\nx;b;1,5\nx;c;1,5\n', 'has no header, and the delimiter ";"'],
  ['a blank line after the first row', 'a,x\n\nb,y\nc,z\n', 'has no header'],
  ['numbers as column names', 'id,1,2\na,x,x\nb,x,x\nc,x,x\n', 'has the header "id,1,2"'],
  ['bars in the header', 'id,p|q|r|s\na,1\nb,1\nc,1\n', 'has the header "id,p|q|r|s"'],
  ['a comment like a header', '#by Anna,today\nid,n\na,1\nb,1\nc,1\n', 'has the header "id,n"'],
] as const) {
  test(`a table with ${name} gets a choice of commands, and the one that fits imports every row`, async (t) => {
    const { code, err } = await runImport(text);
    const conditions = Array.from(err.matchAll(/^If the table (.*?): /gm), ([, offered]) => offered);
    t.true(code === 2 && conditions.length > 1, err);
    const client = new FakeClient();
    const command = suggestedIn(err)[conditions.indexOf(condition)] ?? [];
    t.is((await kvctl(command, { client, input: [Buffer.from(text)] })).code, 0, err);
    t.deepEqual([...client.entries.keys()], ['a', 'b', 'c']);
  });
}

test('no key is suggested that would lose rows, and no password is repeated', async (t) => {
  const { err } = await runImport('a,b\nx,y\nx,y\n', ['-s', 'nats://anna:secret@fake:1', '--cluster', 'c']);
  t.regex(err, /No column is filled and different in every row.*\n.* --key COLUMN/);
  t.notRegex(err, /secret/);
});

test('a short row is never suggested to be skipped as a title', async (t) => {
  t.notRegex((await runImport('a,x\nb,y,z\nc,y,z\nd,y,z\n')).err, /--skip-lines/);
});

test('GeoJSON is stored field by field only on request', async (t) => {
  t.like(await runImport(geoJson), { code: 2, stored: { type: undefined } });
  t.like(await runImport(geoJson, ['--format', 'map']), { code: 0, stored: { type: 'FeatureCollection' } });
});

const keysOf = async (text: string, args: string) => {
  const { code, err, stored } = await runImport(text, args.split(' '));
  return { code, err, keys: Object.keys(stored) };
};

test('a comment is skipped if it cannot be a row, and is otherwise named', async (t) => {
  const depots = '# Depots\nland\tdocks\tname\nNO\t4\tNorth\n# say "hi\n#@PE\tnext year\nIT\t2\tSouth\n';
  const byName = await keysOf(depots, '--key name');
  t.deepEqual(byName.keys, ['North', 'South']);
  t.regex(byName.err, /2 skipped \(comment\)/);
  const byLand = await keysOf(depots, '--key land');
  t.deepEqual(byLand.keys, ['NO', '#@PE', 'IT']);
  t.regex(byLand.err, /"#@PE\\tnext year" in line 5\. .* --comment '#'/);
  t.deepEqual((await keysOf(depots, '--key land --comment #')).keys, ['NO', 'IT']);
  const slashes = 'id,n\na,1\n// later\nb,2\n';
  t.regex((await keysOf(slashes, '--key id')).err, /line 3: .* If "\/\/ later" is a comment, add --comment \/\//);
  t.deepEqual((await keysOf(slashes, '--key id --comment //')).keys, ['a', 'b']);
  t.deepEqual((await keysOf('# A\nid,n\n# x,"y\na,1\nb,2"\n', '--key id --comment #')).keys, ['a', 'b']);
});

test('a footer is named, and --to-line skips it', async (t) => {
  for (const [footer, code] of [
    ['(2 rows)\n', 2],
    [',,3\n', 2],
    ['Total,z,3\n', 0],
    ['Total,,3\nPrinted today\n', 2],
    ['Total,,3\nPrinted today, by Anna\n', 0],
    ['\nAll figures are estimates,,\n', 0],
  ] as const) {
    const text = `id,name,n\na,x,1\nb,y,2\n${footer}`;
    const first = await keysOf(text, '--key id');
    t.is(first.code, code, first.err);
    const again = await keysOf(text, `--key id ${/is a footer, .*(--to-line \d+)/.exec(first.err)?.[1]}`);
    t.deepEqual([again.code, again.keys], [0, ['a', 'b']], first.err);
    t.regex(again.err, /\d skipped \(after --to-line\)/);
  }
  t.notRegex((await keysOf('id,n\nTotal,1\nb,2\n', '--key id')).err, /footer/);
});

test('a suggested command has no part of a login', async (t) => {
  for (const server of [
    'nats://u:se/cret@h:4222',
    'nats://se+/cret=@h',
    'nats://u:se,cret@h',
    'u:secret@a,u:secret@h',
  ]) {
    const { err } = await runImport('sku,name\n1,pen\n', ['--server', server, '--cluster', 'c']);
    t.regex(err, /kvctl import .*--server '(nats:\/\/)?\*\*\*@h/, server);
    t.notRegex(err, /cret|u:se/, server);
  }
});

test('a last row without a figure, or in a file of keys and values, is no total', async (t) => {
  const functions = 'name,text,since\nmin,smallest,1.0\nmax,largest,1.0\nsum,adds the values,\n';
  t.deepEqual((await keysOf(functions, '--key name')).keys, ['min', 'max', 'sum']);
  t.deepEqual((await keysOf('k,v,note\na,1,x\ntotal,42,\n', '--key k --value v')).keys, ['a', 'total']);
});
