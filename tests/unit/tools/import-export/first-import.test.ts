/** Goal: a first import of an everyday file, with titles, comments, totals or an API's wrapper, ends with the right keys. */
import test from '#ava';
import { FakeClient, kvctl } from '../../../support/fakes/fake-client.js';
import { runImport } from '../../../support/fakes/fake-import.js';

const products = `Product catalogue, December 2026
# exported from the ERP
# prices in EUR
sku,id,name,price,in_stock
007,9007199254740993123,"Martini glass, tall",19.99,true
# discontinued below
010,9007199254740993125,Teapot,20,TRUE
Total,,,39.99,
`;

async function run(text: string, args = '') {
  const result = await runImport(text, args.split(' ').filter(Boolean));
  return { ...result, keys: Object.keys(result.stored) };
}

test('a suggested command has only the options that the file needs, and imports all of it', async (t) => {
  for (const [text, options, keys] of [
    [products, '--key sku', ['007', '010']],
    ['land,2023,2024\na,1,2\nb,3,4\n', '--key land', ['a', 'b']],
    ['Zones\n#zone\tn\na\t1\nb\t1\n', "--key '#zone'", ['a', 'b']],
    [`${'Title\n'.repeat(11)}# c\nid,n\n# d\n${'a,1\n'.repeat(12)}`, '--header --skip-lines 12 --key COLUMN', ['a']],
  ] as const) {
    t.is(/kvctl import --output json (.*)/.exec((await run(text)).err)?.[1], options);
    t.like(await run(text, options.replaceAll("'", '').replace('COLUMN', 'id')), { keys });
  }
});

test('with --skip-lines, comments are skipped if they cannot be rows', async (t) => {
  const text = '# c\nid,n\na,1\n# one\n# a, b, c\n# x,"open\n# b,2\n';
  t.like(await run(text, '--key id --skip-lines 1'), {
    keys: ['a', '# b'],
    summary: { leftOut: { comment: 3 } },
  });
});

const table = 'id,name,n\na,x,1\nb,y,2\n';

test('totals that leave a column empty are skipped, unless --to-line includes them', async (t) => {
  for (const [footer, rows] of [
    ['Total,,3', 1],
    ['\n,Sum:,3\n\n,,\n', 1],
    ['Subtotal,,3\nGrand total,,3\n', 2],
  ] as const) {
    for (const args of ['', '--types auto', '--dry-run']) {
      const { summary } = await run(`${table}${footer}`, `--key id ${args}`);
      t.like(summary, { read: 2 + rows, stored: 2, leftOut: { footer: rows } }, `${footer} ${args}`);
    }
  }
  const text = `${table}Total,,3\n`;
  t.regex(
    (await run(text, '--key id')).err,
    /^skipped "Total,,3" in line 4 as a footer\. To import it, add --to-line 4$/m,
  );
  t.deepEqual((await run(text, '--key id --to-line 4')).keys, ['a', 'b', 'Total']);
});

test('a last row is skipped only if each of its figures is the sum of its column', async (t) => {
  for (const [cells, total, isSkipped] of [
    ['0.1|0.2', '0.3', true],
    ['"$1,200.50"|$(200)', '"$1,000.50"', true],
    ['"1.200,50 €"|"-0,25 €"', '"1 200,25 €"', true],
    ['4|n/a|', '4', true],
    ['1|2', '2', false],
    ['0.1|0.2', '0.31', false],
    ['x|y', '0', false],
    ['2026-01-01|2026-01-02', '2026-01-03', false],
  ] as const) {
    const rows = cells.split('|').map((cell, at) => `k${at},x,1,${cell}\n`);
    const text = `id,name,n,amount\n${rows.join('')}Total,,${rows.length},${total}\n`;
    const { code, keys, err } = await run(text, '--key id');
    t.deepEqual([code, !keys.includes('Total'), !/^warning: read "Total/m.test(err)], [0, isSkipped, isSkipped], text);
  }
});

test('rows before --from-line count towards the totals', async (t) => {
  t.deepEqual((await run(`${table}Total,,3\n`, '--key id --from-line 3')).keys, ['b']);
});

test('whether a total is skipped does not depend on where a chunk of the input ends', async (t) => {
  const top = `id,name,n\n${'a,x,1\n'.repeat(20_000)}Total,,20000\n`;
  for (const [rest, keys] of [
    ['\n', ['a']],
    ['b,y,2\n', ['a', 'Total', 'b']],
  ] as const) {
    const client = new FakeClient();
    await kvctl(['import', '--key', 'id'], { client, input: [Buffer.from(top), Buffer.from(rest)] });
    t.deepEqual([...client.entries.keys()], [...keys]);
  }
});

test('a total that may be data is imported with a warning', async (t) => {
  for (const text of [
    `${table}total,z,3\n`,
    `${table}c,,1\ntotal,,3\n`,
    `${table}total,,3\nc,,1\n`,
    `${table}total,,\n`,
  ]) {
    const { keys, err } = await run(text, '--key id');
    t.true(keys.includes('total'), text);
    t.regex(err, /^warning: read "total,.* as data\. If that is a footer/m);
  }
  t.deepEqual((await run('key,value,ttl\na,1,1h\ntotal,3,\n')).keys, ['a', 'total']);
});

test('an API response is refused with a command for its rows, and one for its fields', async (t) => {
  const text = '{"status":"ok","data":[{"id":1},{"id":2}]}';
  const { code, err, keys } = await run(text);
  t.deepEqual([code, keys], [2, []]);
  const offers = Array.from(err.matchAll(/^ {2}kvctl import (.*)$/gm), ([, options]) => run(text, options));
  t.like(await Promise.all(offers), [
    { code: 0, keys: ['1', '2'] },
    { code: 0, keys: ['status', 'data'] },
  ]);
});

test('the preview of a dry run shows the types in a row', async (t) => {
  const preview = async (...args: string[]) =>
    (await kvctl(['import', '--key', 'sku', '--dry-run', ...args], { input: [Buffer.from(products)] })).out.toString();
  const start = '  "007" = {"sku":"007","id":"9007199254740993123","name":"Martini glass, tall",';
  t.is((await preview()).split('\n')[1], `${start}"price":"19.99","in_stock":"true"}`);
  t.is((await preview('--types', 'auto')).split('\n')[1], `${start}"price":19.99,"in_stock":true}`);
});
