/** Goal: a key of several columns is the same in every format, and rows with different cells never share one. */
import test from '#ava';
import { runImport } from '../../../support/fakes/fake-import.js';

const keysOf = async (text: string, ...args: string[]) => {
  const { code, err, stored } = await runImport(text, args);
  return { code, err, keys: Object.keys(stored) };
};

const films = [
  { year: 1933, title: 'King Kong' },
  { year: 2005, title: 'King Kong' },
];
const filmsCsv = 'year,title\n1933,King Kong\n2005,King Kong\n';
const filmKeys = ['1933/King Kong', '2005/King Kong'];
const ndjsonOf = (rows: readonly object[]): string => rows.map((row) => `${JSON.stringify(row)}\n`).join('');

for (const [name, text, ...args] of [
  ['CSV', filmsCsv, '--key', 'year,title'],
  ['names as people type them', filmsCsv, '--key', 'Year, Title'],
  ['TSV in another order', 'title\tyear\nKing Kong\t1933\nKing Kong\t2005\n', '--key', 'year,title'],
  ['a table below a title', `Films, by year\n\n${filmsCsv.replaceAll(',', ';')}`, '--key', 'year,title'],
  ['column numbers', filmsCsv, '--key', '1,2', '--header'],
  ['a table without a header', filmsCsv.replace(/.*\n/, ''), '--key', '1,2', '--no-header'],
  ['typed cells', filmsCsv, '--key', 'year,title', '--types', 'auto'],
  ['a name with a comma', filmsCsv.replace('title', '"title, short"'), '--key', 'year,title, short'],
  ['NDJSON', ndjsonOf(films), '--key', 'year,title'],
  ['a JSON list', JSON.stringify(films, null, 1), '--key', 'year,title'],
  ['a wrapped list', JSON.stringify({ year: 2027, films }), '--key', 'year,title'],
  ['a JSON map', JSON.stringify({ a: films[0], b: films[1] }), '--key', 'year,title'],
  ['nested fields', ndjsonOf(films.map((info) => ({ info }))), '--key', 'info.year,info.title'],
] as const) {
  test(`the key joins its columns: ${name}`, async (t) => {
    const { code, err, keys } = await keysOf(text, ...args);
    t.deepEqual([code, keys], [0, filmKeys], err);
    t.notRegex(err, /warning|more than once/);
  });
}

test('one column keeps its cells unchanged, even if its name has a comma', async (t) => {
  for (const [text, ...args] of [
    ['a,b,"a,b"\n1,2,x/5%\n', '--key', 'a,b'],
    ['n;"1,2"\n1;x/5%\n', '--key', '1,2'],
    ['{"a":1,"b":2,"a,b":"x/5%"}\n', '--key', 'a,b'],
    ['{"\\"a\\"":"x/5%"}\n', '--key', '"a"'],
    [',b\nx/5%,2\n', '--key', ''],
  ] as const)
    t.deepEqual((await keysOf(text, ...args)).keys, ['x/5%'], text);
});

test('cells that contain the separator or the escape give different keys, which can be decoded', async (t) => {
  const cells = ['', 'a', '/', 'a/', '/a', '%', '%2F', '%252F', 'é/'];
  const rows = cells.flatMap((a) => cells.map((b) => ({ a, b }))).slice(1);
  const { keys } = await keysOf(ndjsonOf(rows), '--key', 'a,b');
  t.deepEqual(keys.map((key) => key.split('/').map(decodeURIComponent)).sort(), rows.map(({ a, b }) => [a, b]).sort());
  t.deepEqual((await keysOf('a,b\n412f,42\n', '--key', 'a,b', '--key-encoding', 'hex')).keys, ['A%2F/B']);
});

test('an empty cell stays empty with one warning, and a row without any key cell is invalid', async (t) => {
  const { code, err, keys } = await keysOf('land,state,n\nUS,TX,1\nNO,,2\nSE,,3\n,,4\n', '--key', 'land,state');
  t.deepEqual([code, keys], [2, ['US/TX', 'NO/', 'SE/']]);
  t.deepEqual(err.match(/^warning: .*/gm), [
    'warning: "state" is empty in line 3, so the key is "NO/". Later rows may have empty parts too',
  ]);
  t.regex(err, /line 5: the key is empty/);
});

test('a null or missing part makes the row invalid', async (t) => {
  for (const text of ['{"a":1,"b":2}\n{"a":1,"b":null}\n', '{"a":1,"b":2}\n{"a":1}\n', 'a\tb\n1\t2\n1\t\\N\n'])
    t.like(await keysOf(text, '--key', 'a,b'), { code: 2, keys: ['1/2'] }, text);
});

test('column numbers do not decide whether the first line is a header', async (t) => {
  t.regex((await keysOf(filmsCsv, '--key', '1,2')).err, /may be a header or a row/);
  t.regex((await keysOf('1,2,x\n3,4,y\n', '--key', '1,2')).err, /may be a header or a row/);
});

test('a misspelt part is named, and no key of fewer columns is advised', async (t) => {
  for (const text of [
    'year,title\n1933,King Kong\n1942,Bambi\n',
    ndjsonOf([...films.slice(1), { year: 1, title: 'B' }]),
  ]) {
    const { code, err, keys } = await keysOf(text, '--key', 'year,titl');
    t.deepEqual([code, keys], [2, []]);
    t.regex(err, /unknown column "?titl"?; did you mean title\?/);
    t.notRegex(err, /kvctl import/);
  }
  const nested = ndjsonOf(films.map(({ year, title }) => ({ year, info: { title } })));
  t.regex((await keysOf(nested, '--key', 'year,title')).err, /kvctl import .*--key '?year,info\.title/);
});

test('two columns are advised if no single one is unique', async (t) => {
  const rows = [...films, { year: 2005, title: 'Capote' }];
  for (const text of [`${filmsCsv}2005,Capote\n`, ndjsonOf(rows)])
    t.regex((await keysOf(text)).err, /"year" and "title", which together are unique .*\n.* --key '?year,title/);
});

test('a --key that is not unique gets the advice to add a column', async (t) => {
  t.regex((await keysOf(filmsCsv, '--key', 'title')).err, /^--key is not unique\. .* --key title,COLUMN$/m);
  t.notRegex((await keysOf('key,value\na,1\na,2\n')).err, /--key/);
});
