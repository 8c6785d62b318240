/** Goal: `--types` stores numbers and booleans as such, one type per column, and never changes a code. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import test from '#ava';
import { runImport } from '../../../../support/fakes/fake-import.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-types-'));
test.after.always(() => rmSync(directory, { recursive: true }));

/** Imports a column `n` with these cells, and returns the JSON of each. */
async function column(cells: readonly string[], args: string, { name = 'n', delimiter = '\t' } = {}) {
  const text = [['id', name], ...cells.map((cell, at) => [`k${at}`, cell])]
    .map((row) => row.join(delimiter))
    .join('\n');
  const ran = await runImport(text, ['--key', 'id', ...args.split(' ').filter(Boolean)]);
  return { ...ran, json: Object.values(ran.stored).map((row) => row.replace(/^\{"id":"k\d+","\w+":|\}$/g, '')) };
}

test('columns of numbers or booleans are detected, and numbers keep their digits', async (t) => {
  for (const [cells, json] of [
    [
      ['31', '-4', '0', '', ' 7 '],
      ['31', '-4', '0', 'null', '7'],
    ],
    [
      ['9.90', '12.50', '3'],
      ['9.90', '12.50', '3'],
    ],
    [
      ['5.0', '4.25', '0.30000000000000004'],
      ['5.0', '4.25', '0.30000000000000004'],
    ],
    [
      ['true', 'FALSE', ''],
      ['true', 'false', 'null'],
    ],
  ] as const) {
    t.deepEqual((await column(cells, '--types auto')).json, json);
  }
});

test('one cell that may be a code keeps its whole column text, and the note names it', async (t) => {
  for (const [cell, reason] of [
    ['007', 'has a leading zero'],
    ['+4712345678', 'begins with +'],
    ['1e5', 'may be a code'],
    ['9007199254740993', 'has more digits than an index compares'],
    ['1.10', 'may be a version'],
    ['NA', 'is not a number'],
    ['true', 'is not a number'],
  ] as const) {
    const { json, err } = await column(['90210', '1.9', '', cell], '--types auto');
    t.deepEqual(json, ['"90210"', '"1.9"', '""', `"${cell}"`]);
    const fix = cell === 'true' ? '\n' : '. To store numbers, add n:number';
    t.true(err.includes(`stored as text: column "n", because "${cell}" in line 5 ${reason}${fix}`), err);
  }
  t.deepEqual((await column(['1.10', '1.11'], '--types auto', { name: 'version' })).json, ['"1.10"', '"1.11"']);
});

test('the last row decides too, in a pipe, a file and a compressed file', async (t) => {
  const rows = Array.from({ length: 12_000 }, (_, at) => `k${at},${at},${at}\n`);
  const text = `id,zip,n\n${rows.join('')}last,01234,5\n`;
  writeFileSync(join(directory, 'long.csv'), text);
  writeFileSync(join(directory, 'long.csv.gz'), gzipSync(text));
  for (const file of ['-', join(directory, 'long.csv'), join(directory, 'long.csv.gz')]) {
    const { stored, summary } = await runImport(text, [file, '--key', 'id', '--types', 'auto']);
    t.like(summary, { read: 12_001, stored: 12_001 });
    t.like(stored, { k7: '{"id":"k7","zip":"7","n":7}', last: '{"id":"last","zip":"01234","n":5}' });
  }
});

test('decimal commas need their option, and a point that may separate thousands is no decimal point', async (t) => {
  const semicolons = { delimiter: ';' };
  const plain = await column(['1,5', '2'], '--types auto', semicolons);
  t.deepEqual(plain.json, ['"1,5"', '"2"']);
  t.regex(plain.err, /add --decimal-comma/);
  t.deepEqual((await column(['1,5', '2'], '--types auto --decimal-comma', semicolons)).json, ['1.5', '2']);
  t.deepEqual((await column(['1.234', '2'], '--types auto --decimal-comma', semicolons)).json, ['"1.234"', '"2"']);
  t.regex((await column(['1.234', '2'], '--types auto', semicolons)).err, /may have a thousands separator/);
  t.deepEqual((await column(['1.234', '0.5'], '--types auto', semicolons)).json, ['1.234', '0.5']);
});

test('a type that is named applies to every cell, or makes the row invalid', async (t) => {
  const numbers = await column(['007', '+1.10', '1e5', '.5', 'NA', '12345678901234567890'], '--types n:number');
  t.deepEqual(numbers.json, ['7', '1.10', '1e5', '0.5', 'null', '12345678901234567890']);
  t.deepEqual((await column(['yes', '0', 't'], '--types 2:boolean')).json, ['true', 'false', 'true']);
  t.deepEqual((await column(['1'], '--types auto,N:string')).json, ['"1"']);
  for (const [args, said] of [
    ['--types n:number', /line 2, key "k0": "many" in column "n" is not a number/],
    ['--types m:number', /--types: unknown column m/],
    ['--types n:int', /invalid --types "n:int"/],
    ['--types auto --value n', /cannot be combined with --value/],
    ['--decimal-comma', /--decimal-comma requires --types/],
  ] as const) {
    const { code, err, json } = await column(['many'], args);
    t.deepEqual([code, json], [2, []]);
    t.regex(err, said);
  }
  t.regex(
    (await runImport('{"id":1}', ['--key', 'id', '--types', 'auto'])).err,
    /--types applies only to tables, not to JSON/,
  );
});

test('rejected rows are imported again with the types of the whole file', async (t) => {
  const path = join(directory, 'rejected.csv');
  const { err } = await runImport('id,zip,n\na,01234,1\n,90210,2\n', [
    '--key',
    'id',
    '--types',
    'auto',
    '--skip-errors',
    path,
  ]);
  t.regex(err, /\(import it with --types n:number\)/);
  t.is(readFileSync(path, 'utf8'), 'id,zip,n\n,90210,2\n');
});

test('a row without a key does not affect the types, and is rejected for its key', async (t) => {
  const { err, stored } = await runImport('id,n\na,1\n,kg\n', ['--key', 'id', '--types', 'auto']);
  t.deepEqual(stored, { a: '{"id":"a","n":1}' });
  t.regex(err, /line 3: .* empty/);
});

test('without --types all cells are text, and a note says so', async (t) => {
  const { json, err } = await column(['31', '9'], '');
  t.deepEqual(json, ['"31"', '"9"']);
  t.regex(err, /every cell is read as text.* import with --types auto\n/);
  t.notRegex((await column(['31'], '--value n')).err, /as text/);
});
