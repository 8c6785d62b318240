/** Goal: an import names what is doubtful in a file, and its advice is true and safe to paste. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from '#ava';
import { kvctl } from '../../../support/fakes/fake-client.js';
import { runImport } from '../../../support/fakes/fake-import.js';

const directory = mkdtempSync(join(tmpdir(), 'ringraft-doubtful-'));
test.after.always(() => rmSync(directory, { recursive: true }));
let files = 0;
const skipping = (): string => `--skip-errors ${join(directory, `rejects${files++}`)}`;

async function run(text: string, args: string) {
  const { code, err, stored } = await runImport(text, args.split(' ').filter(Boolean));
  return { code, err, stored, keys: Object.keys(stored) };
}

test('control characters of a file reach neither the terminal nor a command', async (t) => {
  const name = 'a\u0015echo X #\u001b[2K\u009b';
  const json = JSON.stringify(name);
  const strayFields = `{"key":"a","value":"1"}\n{${json}:1}\n{${json}:2}\n`;
  for (const [text, args, said] of [
    [`{"items":[{${json}:1},{${json}:2}]}`, '--dry-run', / --rows items --key FIELD\n/],
    [`{${json}:[{"id":1},{"id":"${'2'.repeat(99)}"}]}`, '--dry-run', / --rows FIELD --key id\n/],
    ['[{"a\\nb":1},{"a\\nb":2}]', '--dry-run', / --key FIELD\n/],
    [`n,${name}\nx,a\nx,b\n`, '--dry-run', / --header --dry-run --skip-lines 0 --key 2\n/],
    [`id,${name}\na,007\n`, '--key id --types auto', /add 2:number to --types/],
    [strayFields, '--dry-run', /2 records would be rejected/],
    [strayFields, skipping(), /2 records rejected/],
  ] as const) {
    const { out, err } = await kvctl(['import', ...args.split(' ')], { input: [Buffer.from(text)] });
    t.notRegex(`${out}${err}`, /[^\P{Cc}\n]/u);
    t.regex(err, said);
  }
  t.deepEqual((await run(`n,${name}\nx,a\nx,b\n`, '--header --skip-lines 0 --key 2')).keys, ['a', 'b']);
});

test('comments that are imported as rows are named, also in a file that begins with none', async (t) => {
  const { keys, err } = await run('id,n,m\na,1,3\n# old rows, kept for reference\nb,2,4\n// x, y\nc,1,1\n', '--key id');
  t.deepEqual(keys, ['a', '# old rows', 'b', '// x', 'c']);
  t.regex(err, /"# old rows, kept for reference" in line 3\. .* --comment '#'\n/);
  t.regex(err, /"\/\/ x, y" in line 5\. .* --comment \/\/\n/);
  t.regex(err, /2 rows .* fewer cells .* line 3\n/);
  t.notRegex(err, /footer/);
  t.notRegex((await run('id,n\n#fff,a\n//cdn/x,b\n', '--key id')).err, /comment/);
});

test('a footer of several lines is named', async (t) => {
  for (const [footer, args, keys, toLine] of [
    ['Total,3,7\nGenerated 2024-01-01, by x\n', '--value n', ['Total', 'Generated 2024-01-01'], 3],
    ['\nSource: SSB, 2024\nAll rights reserved, see terms, thanks\n', '', ['Source: SSB', 'All rights reserved'], 4],
    ['Total,3,7\nAverage,1,3\n', '', ['Total', 'Average'], 3],
    ['Generated 2024-01-01, by x\n', '', ['Generated 2024-01-01'], 3],
  ] as const) {
    const ran = await run(`id,n,m\na,1,3\nb,2,4\n${footer}`, `--key id ${args}`);
    t.deepEqual(ran.keys, ['a', 'b', ...keys]);
    t.regex(ran.err, new RegExp(`read "${keys[0]}.* is a footer, import with --to-line ${toLine}\n`));
  }
  t.notRegex((await run(`id,n\na,1\nTotal,1\n${'b,2\n'.repeat(9)}`, '--key id')).err, /footer/);
});

test('a comment with a quoted cell of several lines stops the import, because it may hide rows', async (t) => {
  const { code, keys, err } = await run('# c\nid,t\n1,a\n# x,"multi\n2,hidden\nend"\n3,c\n', '--key id');
  t.deepEqual([code, keys], [2, ['1']]);
  t.regex(err, /line 4: .* encloses 3 lines, .* --comment '#'/);
  for (const comment of ['# x,"open', '# x, "y" z']) {
    t.like(await run(`# c\nid,t\n1,a\n${comment}\n2,b\n3,c\n`, '--key id'), { code: 0, keys: ['1', '2', '3'] });
  }
});

test('a line that is both a comment like those above the table and a whole row is not dropped', async (t) => {
  for (const [text, key] of [
    ['# Survey\nid,n\na,1\n# of seats,12\n', '# of seats'],
    ['# Colours\nid\na\n#fff\n', '#fff'],
  ] as const) {
    const { code, err } = await run(text, '--key id');
    t.is(code, 2, err);
    t.regex(err, /line 4: .* may be a comment or a row\. .*--comment '#'.*--skip-lines 1/);
    t.like(await run(text, '--key id --comment #'), { code: 0, keys: ['a'] });
    t.like(await run(text, '--key id --skip-lines 1'), { code: 0, keys: ['a', key] });
    t.like(await run(text, `--key id ${skipping()}`), { code: 0, keys: ['a'] });
  }
  t.like(await run('# Hosts\nid\na\n#\n# Spare\nb\n', '--key id'), { code: 0, keys: ['a', 'b'] });
});

const rowsWithoutKey = Array.from({ length: 1200 }, (_, id) => `{"id":${id}}\n`).join('');
const filesWithoutKey = ['[{"id":1,"n":"x"},{"id":2,"n":"y"}]', '[{"id":1}]', rowsWithoutKey];

test('--skip-errors continues past any number of JSON rows without a key, and suggests --key', async (t) => {
  for (const text of filesWithoutKey) {
    const { code, err } = await run(text, skipping());
    t.deepEqual([code, err.match(/kvctl import .*--key id/g)?.length], [0, 1], err);
  }
  const { summary } = await runImport(`${rowsWithoutKey}{"key":"a","value":"1"}\n{"id":1}\n`, skipping().split(' '));
  t.like(summary, { read: 1202, stored: 1, putAside: 1201 });
});

test('JSON that needs --key stops with one command', async (t) => {
  for (const text of filesWithoutKey) {
    for (const args of ['', '--dry-run']) {
      const { code, err } = await run(text, args);
      t.deepEqual([code, err.match(/kvctl import .*--key id/g)?.length], [2, 1], err);
      t.notRegex(err, /use --skip-errors|rejected and written/);
    }
  }
  const firstIsBad = '{"id":1}\n{"key":"a","value":"1"}\n{"id":2}\n';
  t.like(await run(firstIsBad, skipping()), { code: 0, keys: ['a'] });
  t.is((await run(firstIsBad, '--dry-run')).err.match(/kvctl import /g)?.length, 1);
  t.is((await run('{"key":"a","value":"1","other":1}\n', skipping())).code, 0);
});

const column = (cells: string, args: string) =>
  run(`id\tn\n${cells.replace(/(\S+) ?/g, (_, cell, at) => `k${at}\t${cell}\n`)}`, `--key id ${args}`);

test('the type number is offered only if every cell can have it, and with what it loses', async (t) => {
  for (const cells of ['1.5 2,5', '1 1.', '007 8 x']) {
    const { err } = await column(cells, '--types auto');
    t.regex(err, /stored as text: column "n", because .* a number\n/);
  }
  t.regex((await column('007 8', '--types auto')).err, /add n:number to --types \(which drops leading zeros\)\n/);
  t.regex((await column('1e5 +1 01', '--types auto')).err, /\(which drops plus signs and leading zeros\)\n/);
});

test('a column with missing values gets its type if --types names it', async (t) => {
  t.regex((await column('31 NA 9', '--types auto')).err, /"NA" in line 3 is not a number.* add n:number to --types/);
  for (const [cells, options, first] of [
    ['31 NA 9', '--types auto,n:number', 31],
    ['1,5 NULL', '--types auto,n:number --decimal-comma', 1.5],
    ['true NA', '--types auto,n:boolean', true],
  ] as const)
    t.is(JSON.parse((await column(cells, options)).stored.k0 as string).n, first);
});
