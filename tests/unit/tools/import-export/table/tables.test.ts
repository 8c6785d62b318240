/** Goal: a table gives the rows that its writer meant, or a message with the line and the option that decides. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stringify } from 'csv-stringify/sync';
import test from '#ava';
import { recordText } from '../../../../../src/tools/import-export/export-text.js';
import { parseRowAt } from '../../../../../src/tools/import-export/table/table-rows.js';
import { runImport } from '../../../../support/fakes/fake-import.js';
import { fc } from '../../../../support/fast-check.js';

type Case = readonly [
  name: string,
  text: string,
  args: string,
  stored: Readonly<Record<string, string>>,
  said?: RegExp,
];

const argsOf = (text: string): readonly string[] => text.split(' ').filter((word) => word !== '');
const two = { a: '1', b: '2' };
const tabs = (...rows: string[]): string => `key\tvalue\n${rows.join('\n')}\n`;
const byNumbers = '--header --key 1 --value 2';
const named = '--key id --value name';

const readable: readonly Case[] = [
  ['tabs: inches and JSON', tabs('a\t27" wide', 'b\t{"n":"x"}'), '', { a: '27" wide', b: '{"n":"x"}' }],
  ['tabs: a quotation that begins a cell', tabs('a\t"No," he said', 'b\t"'), '', { a: '"No," he said', b: '"' }],
  ['tabs: a title in quotation marks', tabs('a\t"Title"', 'b\t2'), '', { a: '"Title"', b: '2' }, /--quoting csv/],
  ['tabs: marks in two rows', tabs('a\t"x', 'b\t2', 'c\t7"'), '', { a: '"x', b: '2', c: '7"' }],
  ['tabs: doubled marks beside bare ones', tabs('a\t"x""y"', 'b\t7"'), '', { a: '"x""y"', b: '7"' }, /--quoting csv/],
  ['tabs: doubled marks', tabs('a\t"x"', 'b\t"{""n"":1}"'), '', { a: 'x', b: '{"n":1}' }],
  ['tabs: a quoted line break', tabs('a\t"x\ny"', 'b\t2'), '', { a: 'x\ny', b: '2' }],
  ['tabs: commas as Excel saves them', 'key\tvalue\r\na\t"x, y"\r\nb\t2\r\n', '', { a: 'x, y', b: '2' }],
  ['tabs: commas of Excel in a last line without end', 'key\tvalue\r\nb\t2\r\na\t"x, y"', '', { a: 'x, y', b: '2' }],
  [
    'tabs: CRLF and a bare comma',
    'key\tvalue\r\nb\t1,2\r\na\t"x, y"\r\n',
    '',
    { a: '"x, y"', b: '1,2' },
    /--quoting csv/,
  ],
  ['tabs: CRLF and a title without comma', 'key\tvalue\r\na\t"x, y"\r\nb\t"z"\r\n', '', { a: '"x, y"', b: '"z"' }],
  ['tabs: CRLF and marks in two rows', 'key\tvalue\r\na\t"x, y\r\nb\t7"\r\n', '', { a: '"x, y', b: '7"' }],
  ['tabs: all text quoted', 'id\tname\tn\n"a"\t"1"\t-1.5\n"b"\t"2"\t\n', named, two],
  [
    'tabs: one pair of quoted sentences',
    tabs('Go.\tVa.', '"Hi."\t"Salut."'),
    '',
    { 'Go.': 'Va.', '"Hi."': '"Salut."' },
  ],
  ['tabs: marks in two rows, one of them short', 'id\tname\tn\na\t"x\t1\nb\t7"\n', named, { a: '"x', b: '7"' }],
  ['tabs: a quoted cell with indented lines', tabs('a\t"{\n\tx\n}"'), '', { a: '{\n\tx\n}' }],
  ['tabs: a quoted sentence', tabs('a\t"x, y"'), '', { a: '"x, y"' }],
  ['tabs: a quoted tab', tabs('a\t"x\ty"'), '', { a: 'x\ty' }],
  ['tabs: a quoted heading', '"key"\t"value"\na\t"1"\nb\t2\n', '', two],
  ['tabs: all cells quoted', tabs('"a"\t"1"', '"b"\t"2"'), '', two],
  ['tabs: told to be quoted', tabs('a\t"1"', 'b\t2'), '--quoting csv', two],
  ['tabs: told to be literal', tabs('a\t"x""y"', '\\N\t2'), '--quoting none', { a: '"x""y"', '\\N': '2' }],
  [
    'tabs: an export whose value looks like two rows',
    'key\tvalue\tencoding\texpiresAtMs\texport\na\t"x\t\t\t\nb\ty"\tutf8\t\t\n',
    '',
    { a: 'x\t\t\t\nb\ty' },
  ],
  ['tabs: a carriage return in a cell', tabs('a\tx\ry', 'b\t2\r'), '', { a: 'x\ry', b: '2' }],
  ['tabs: carriage returns as line ends', 'key\tvalue\ra\t1\rb\t2\n', '', two],
  ['tabs: CRLF in a cell of MySQL', tabs('a\tx\r\\\ny'), '--quoting backslash', { a: 'x\r\ny' }],
  ['tabs: backslashes are text', tabs('a\tC:\\new', 'b\t\\N'), '', { a: 'C:\\new', b: '\\N' }, /--quoting backslash/],
  [
    'tabs: the escapes of PostgreSQL and MySQL',
    'a\tx\\ty\\n\\\\N\t\\N\nb\t"x\\\ty\\\nz\\0\t\n',
    '--quoting backslash --columns id,text,more --key id',
    { a: '{"id":"a","text":"x\\ty\\n\\\\N","more":null}', b: '{"id":"b","text":"\\"x\\ty\\nz\\u0000","more":""}' },
  ],
  ['a quotation mark inside a cell of CSV', 'key,value\na,27" wide\nb,2\n', '', { a: '27" wide', b: '2' }],
  ['a colon', 'key:value\na:1\nb:2\n', '--delimiter :', two],
  ['two colons', 'a::1\nb::2\n', '--delimiter :: --no-header', two],
  ['a tab by its name', 'a\t1,2,3\n', '--delimiter tab --no-header', { a: '1,2,3' }],
  ['a space after each comma', 'key, value\na, 1\nb, "x, y"\nc,3\nd, \n', '', { a: '1', b: 'x, y', c: '3', d: '' }],
  ['spaces that are told to be data', 'key, value\na, 1\n', '--delimiter ,', { a: ' 1' }],
  ['a space before one value', 'key,value\na, 1\n', '', { a: ' 1' }],
  ['a comma at the end of each line', 'id,n,\na,1,\n', '--key id', { a: '{"id":"a","n":"1"}' }],
  ['blank columns on both sides', ',id,n,,\n,a,1,,\n', '--key id --types auto', { a: '{"id":"a","n":1}' }],
  ['more commas than semicolons in the heading', 'id;name;x, y, z, w\na;1;\nb;2;\n', named, two],
  ['no heading', 'a,1\nb,2\n', '--no-header', two],
  ['no heading, by numbers', 'x\t1\ta\tp,q,r,s,t\ny\t2\tb\t\n', '--no-header --key 3 --value 2', two],
  ['no heading, and decimal commas', 'a;1,5;2,5\nb;2;3\n', '--no-header --key 1 --value 2', { a: '1,5', b: '2' }],
  ['no heading, with names', 'a,1\n', '--columns id,n --key id', { a: '{"id":"a","n":"1"}' }],
  ['no heading, below comments', '# Source: a, b\n#\na,1\nb,2\n', '--no-header', two, /2 title or comment lines/],
  ['no heading, and keys that look like comments', '#f00,red\nb,2\n', '--no-header', { '#f00': 'red', b: '2' }],
  ['a heading, by numbers', 'id,name\na,1\nb,2\n', '--header --key 1 --value 2', two],
  ['a heading by numbers, below a title', 'Report\n\nid;name\na;1,5,0\nb;2\n', byNumbers, { a: '1,5,0', b: '2' }],
  ['a heading by numbers that is a comment', '# About\n#id,name\na,1\nb,2\n', `${byNumbers} --skip-lines 1`, two],
  ['no heading, and a comma in one name', 'Smith, John;12\nb;2\n', '--no-header', { 'Smith, John': '12', b: '2' }],
  [
    'the CSV of mongoexport',
    '_id,name\nObjectId(65f1a2b3c4d5e6f708192a3b),x\n7,y\n',
    '--value name',
    { '65f1a2b3c4d5e6f708192a3b': 'x', 7: 'y' },
    /the keys come from column _id/,
  ],
  ['a heading with a name twice', 'n,n\na,1\nb,2\n', '--header --columns key,value', two],
  ['a title', 'Sales, March;\n;\nid;name\na;1\nb;2\n', named, two, /1 title or comment line above line 3/],
  ['comments', '# "id,name\n# Columns: x,id,name\nid,name\na,1\nb,2\n', named, two],
  ['comments among the rows', '# A\nkey,value\n# x,y,z\n#\n#f00,red\n', '', { '#f00': 'red' }, /2 skipped \(comment\)/],
  ['a space inside the quotation marks of a name', 'key," value"\na, 1\n', '', { a: ' 1' }],
  ['keys like comments', 'key,value\n# x,y\n', '', { '# x': 'y' }],
  ["no heading, by the option's other name", 'a,1\nb,2\n', '--no-heading', two],
  ['details of the export', 'Exported:,today\nReport, second try\nkey,value\na,1\nb,2\n', '', two],
  [
    'pairs above a wider table',
    '"Source","WDI",\n\n"Updated","2024",\n\n"id","name","n",\n"a","1","",\n"b","2","",\n',
    named,
    two,
    /2 title or comment lines above line 5/,
  ],
  ['a title like the column', 'Id\nid,n\na,1\n', '--key id', { a: '{"id":"a","n":"1"}' }],
  ['a row like the column', ',id\n0,id\n1,a\n', '--key id --value id', { id: 'id', a: 'a' }],
  ['a row like the column, below #', '#,id\n1,id\n2,a\n', '--key id --value id', { id: 'id', a: 'a' }],
  ['a word like its heading', 'word\na\nword\n', '--key word --value word', { a: 'a', word: 'word' }],
  [
    'a page as the key of an export',
    'key,value,encoding,expiresAtMs,export\n<html><body>,1,utf8,,\n',
    '',
    { '<html><body>': '1' },
  ],
  ['tags as keys', 'key,value\n<html>,1\n<!DOCTYPE html>,2\n', '', { '<html>': '1', '<!DOCTYPE html>': '2' }],
  ['a heading that is a comment', '# About\n#id\tname\na\t1\nb\t2\n', named, two],
  ['lines that are told to be skipped', 'x,y\nkey,value\na,1\nb,2\n', '--skip-lines 1', two],
  ['two files joined', 'key,value\na,1\n\ufeffkey,value\nb,2\n', '', two, /1 skipped \(repeated header\)/],
  [
    'a short row',
    'id,name,more\na,1\n',
    '--key id',
    { a: '{"id":"a","name":"1"}' },
    /1 row had fewer cells than the table has columns, starting in line \d/,
  ],
  ['columns without a name', ',id,,\n0,a,x,\n', '--key id', { a: '{"":"0","id":"a","column 3":"x"}' }],
  ['rows of empty cells', 'key,value\na,1\n,\n\n"",\nb,2\n', '', two, /skipped 2 lines of empty cells/],
  ['a column called like a number', 'n,x,1\n2,y,a\n', '--key 1 --value 1', { a: 'a' }, /named 1 .*--no-header/],
  ['below a rule', 'key|value\n---|---\na|1\nb|2\n', '--from-line 3', two],
  ['dashes in a later row', 'key,value\na,1\n--,--\n', '', { a: '1', '--': '--' }],
  ['a blank line after every row', 'id,name\n\na,1\n\nb,2\n', byNumbers, two],
  ['no heading, below one that is a comment', '# id,n\na,1\nb,2\n', '--no-header', two],
  ['a heading in angle brackets', '<A>,<B>\na,1\nb,2\n', '--key <A> --value <B>', two],
];

for (const [name, text, args, stored, said] of readable) {
  test(`${name}: read as meant`, async (t) => {
    const ran = await runImport(text, argsOf(args));
    t.is(ran.code, 0, ran.err);
    t.deepEqual(ran.stored, stored);
    if (said !== undefined) t.regex(ran.err, said);
  });
}

test('ambiguous or non-tabular input is refused with its line and a remedy, and nothing is stored', async (t) => {
  const wrong: readonly (readonly [text: string, args: string, said: RegExp])[] = [
    ['a,1\nb,2\n', '', /If the table has no header.*\n.* --no-header --key 1$/m],
    ['a,1\n', '', /--key is required\. Choose the command/],
    ['key:value\na:1\n', '', /--delimiter/],
    ['a,1\nb,2\n', '--key 1 --value 2', /line 1: "a,1" may be a header or a row\. Add --header or --no-header/],
    ['1,Anna\n2,Bert\n', '--key 1', /line 1: "1,Anna" may be a header or a row/],
    ['a,1\nkey,value\nb,2\n', '', /line 1: "a,1" may be a row.*line 2\. Use --skip-lines 1/],
    ['a,"x, y"\nkey,value\nb,2\n', '', /line 1: .* may be a row/],
    [`${'a;1\n'.repeat(11)}key,value\nb,2\n`, '', /line 11: "a;1" may be a row/],
    ['// today\n{"key":"a","value":1}\n', '', /line 2: JSON seems to begin here/],
    [
      '# About\n#code,zone\na,1\n',
      '--no-header',
      /line 2: "#code,zone" may be a comment or a row\. Use --skip-lines 2/,
    ],
    [
      'Report, Q4\n\nsku,name\nA1,x\n',
      byNumbers,
      /line 1: cannot tell which line is the header.* --skip-lines 2 for "sku,name"/,
    ],
    ['Report, Q4\nsku,name\nA1,x\n', byNumbers, /--skip-lines 1 for "sku,name"/],
    ['Report,Q4\n\nsku,name\nA1,x\n', '--header --columns key,value', /--skip-lines 2 for "sku,name"/],
    ['Report,Q4,\nsku,name,n\nA1,x,1\n', byNumbers, /--skip-lines 1 for "sku,name,n"/],
    ['Words\n\nword\na\n', '--header --key 1', /--skip-lines 2 for "word"/],
    ['Source,WDI,\n\nUpdated,2024,\n\nid,name,n\na,1,\n', byNumbers, /--skip-lines 4 for "id,name,n"/],
    ['word\na\nb,c\n', '--header --key 1', /cannot tell which line is the header\. Use --skip-lines 0 for "word"/],
    ['% of total,12.5\nb,2\n', '--no-header', /line 1: "% of total,12.5" may be a comment or a row/],
    ['| id | name |\n|:---|---|\n| a | 1 |\n', named, /line 2: .* underlines the header.*--from-line 3/],
    ['id,name\n--,----\na,1\n', named, /line 2: .* underlines the header/],
    ['id,name,n\nid,name\n', named, /line 2: a second table begins here/],
    ['Report,Q4\nid,name\na,1\n', '--key id --value 2', /if it is a title, use --skip-lines/],
    ['#id,name\na,1\nb,2\n', byNumbers, /--skip-lines 0 for "#id,name"/],
    [',name\n0,a\n1,b\n', byNumbers, /--skip-lines 0 for ",name"/],
    ['Report, Q4\n\na,1\nb,2\n', '--no-header', /line 1: "Report, Q4" may be a title or a row\. Use --skip-lines 2/],
    ['Smith, John;12\n', '--no-header', /line 1: the delimiter in .* may be "," or ";"/],
    ['a;1,5\nb;2,5\n', '--no-header', /line 1: the delimiter in .* may be "," or ";"\. Choose one with --delimiter/],
    ['key,value\n<html><body>502, Bad Gateway</body></html>\n', '', /line 2: an HTML page begins here/],
    ['a,1,x\n', '--no-header', /has the columns 1, 2, 3\. .*\n.* --no-header --key 1/],
    ['id,more,name\na,1\n', named, /line 2, key "a": the row has no cell for column name/],
    ['name,more,id\na,1\n', named, /line 2: the row has no cell for column id/],
    ['key,value,\na,1,x\n', '', /line 2: unknown field .*column 3/],
    ['key,value,encoding,expiresAtMs,export\na,PTE\n', '', /line 2: the row has 2 cells/],
    ['key,value\na, "1"\n', '', /line 2: invalid CSV: cell 2 has a space before/],
    ['id,name\nname,id\n', named, /line 2: a second table begins here/],
    [tabs('\\N\t1'), '', /line 2: the field "key" .* is missing/],
    [tabs('a\tC:\\data'), '--quoting backslash', /line 2: invalid escape sequence \\d/],
    ['id\tname\na\t\\N\n', `${named} --quoting backslash`, /line 2, key "a": column name is NULL/],
    ['<!DOCTYPE html><html><body>Not found</body></html>', '', /the file is an HTML page/],
    ['\n<html>\n<p>a,b</p>\n</html>\n', '--no-header --format csv', /the file is an HTML page/],
    ['404: Not Found', named, /unknown column id/],
    ['key,value\n', '--skip-lines 5', /--skip-lines 5 is too high: the file has 1 line/],
    ['key,value\n', '--delimiter "', /invalid --delimiter .* one or more characters/],
    ['{"key":"a","value":"1"}', '--format ndjson --no-header', /--no-header applies only to tables/],
    ['key,value\na,1\n', '--rows data', /--rows applies only to JSON/],
  ];
  for (const [text, args, said] of wrong) {
    const { code, err, stored } = await runImport(text, argsOf(args));
    t.is(code, 2, `${text}: ${err}`);
    t.regex(err, said);
    t.deepEqual(stored, {}, text);
  }
});

test('a binary file is named as such, whatever its first bytes and the options', async (t) => {
  for (const hex of ['0000000000000000eddad00c', '89504e470d0a1a0a0000000d', '0100020000000000', '7f454c4602010100']) {
    for (const args of [[], ['--no-header'], ['--format', 'ndjson']]) {
      const { code, err } = await runImport(Buffer.from(hex, 'hex'), args);
      t.is(code, 2);
      t.regex(err, /the file is binary/);
    }
  }
  t.like(await runImport('key,value\na,x\0y\n'), { code: 0, stored: { a: 'x\0y' } });
});

const filler = Array.from({ length: 3000 }, (_, at) => `k${at}\t${'v'.repeat(100)}`);

test('tabs: quoting that first shows far down the file is read', async (t) => {
  const { code, err, stored } = await runImport(tabs(...filler, 'a\t"x\ny"'));
  t.is(code, 0, err);
  t.is(stored.a, 'x\ny');
});

test('tabs: quoting that shows after quotation marks were stored as text stops the import', async (t) => {
  const { code, err } = await runImport(tabs('a\t"x"', ...filler, 'b\t"x""y"'));
  t.is(code, 2);
  t.regex(err, /line 3003: quotation marks enclose cells here.*line 2.*--quoting csv/);
});

test('tabs: in a file, quoting that shows late applies from the first row', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-tables-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const path = join(directory, 'late.tsv');
  for (const [last, stored] of [
    ['"x""y"', { a: 'x', b: 'x"y' }],
    ['7"', { a: '"x"', b: '7"' }],
  ] as const) {
    writeFileSync(path, tabs('a\t"x"', ...filler, `b\t${last}`));
    t.like(await runImport('', [path]), { code: 0, stored, summary: { read: filler.length + 2 } });
  }
});

test('what a CSV library writes is split into the same cells, wherever the text is cut', async (t) => {
  const cell = fc.string({ unit: fc.constantFrom('a', '"', ',', '\n', '\r\n', ' ', '\t'), maxLength: 5 });
  await fc.assert(
    fc.property(fc.array(cell, { minLength: 2, maxLength: 4 }), fc.constantFrom(',', '\t'), (cells, delimiter) => {
      const text = `${stringify([cells], { delimiter, quoted_match: /[\r\n]/, eof: false })}\r\n`;
      const dialect = { delimiter, quoting: 'csv' } as const;
      const row = parseRowAt({ text, isLast: false }, 0, dialect);
      t.deepEqual([row?.cells, row?.next, row?.lines], [cells, text.length, text.split('\n').length - 1]);
      for (let cut = 0; cut < text.length; cut++) {
        t.is(parseRowAt({ text: text.slice(0, cut), isLast: false }, 0, dialect), undefined);
      }
    }),
  );
});

test('an export quotes as other writers of CSV and JSON do', async (t) => {
  const text = fc.string({ unit: fc.constantFrom(...'a ,;\t"\\\r\n\0\x7f\u00e9\ufffd\ufeff') });
  const options = {
    withRevisions: false,
    withSiblings: false,
    isBare: true,
    ...({ keyEncoding: 'utf8', valueEncoding: 'utf8' } as const),
  };
  await fc.assert(
    fc.property(text, text, (key, value) => {
      const record = { key: Buffer.from(key), value: Buffer.from(value), revision: 1 };
      const as = (format: 'csv' | 'tsv' | 'ndjson') =>
        recordText(record, { isFirst: true, total: 1 }, { ...options, format });
      const cells = [key, value, 'utf8', '', 'begin, end 1'];
      t.is(as('csv'), stringify([cells]));
      t.is(as('tsv'), stringify([cells], { delimiter: '\t' }));
      t.is(as('ndjson'), `${JSON.stringify({ key, value, export: 'begin, end 1' })}\n`);
    }),
  );
});
