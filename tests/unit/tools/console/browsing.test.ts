/** Goal: the tree and the searches find every key exactly once, with a bounded amount of work per request. */
import test from '#ava';
import type { ScanOptions } from '../../../../src/protocol/calls/index.js';
import type { SearchResultPage, TreeEntry, TreePage } from '../../../../src/tools/console/messages/keys.js';
import { aBucket } from '../../../support/builders/maps.js';
import type { FakeClient } from '../../../support/fakes/fake-client.js';
import { idOf, served } from './served.js';

const bucket = 'default';

function fill(client: FakeClient, keys: readonly string[], value = Buffer.from('v')): void {
  for (const key of keys) client.entries.set(Buffer.from(key).toString('latin1'), { value, revision: 1 });
}

const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => prefix + String(at).padStart(5, '0'));

const described = (entry: TreeEntry): string =>
  entry.type === 'key' ? entry.label : `${entry.label} ${entry.keys}${entry.hasMore ? '+' : ''}`;

const scansOf = ({ calls }: FakeClient) =>
  calls.filter(({ method }) => method === 'scan').map(({ options }) => options as ScanOptions);

test('keys are grouped at the separators, and a folder of one key is that key', async (t) => {
  const { client, get } = await served(t);
  fill(client, ['a', 'a.x', 'a.y', 'a/', 'a//b', 'a//c', 'a/anna@example.org', 'a0', 'a:1', 'a:2', 'ü/<b>', 'ü/1']);
  const level = async (query = {}) => (await get<TreePage>('tree', { bucket, ...query })).entries.map(described);
  t.deepEqual(await level(), ['a', 'a. 2', 'a/ 4', 'a0', 'a: 2', 'ü/ 2']);
  t.deepEqual(await level({ folder: idOf('a/') }), ['a/', '/ 2', 'anna@example.org']);
  t.deepEqual(await level({ folder: idOf('ü/') }), ['1', '<b>']);
  t.deepEqual(await level({ prefix: 'a/' }), ['a/', 'a// 2', 'a/anna@example.org']);
  t.deepEqual(await level({ prefix: 'a', separators: '/' }), ['a', 'a.x', 'a.y', 'a/ 4', 'a0', 'a:1', 'a:2']);
  await t.throwsAsync(level({ separators: '-' }), { message: /separators must be one or more of/ });
  await t.throwsAsync(level({ prefix: 'a', folder: idOf('a/') }), { message: /combined/ });
});

test('a large folder costs one short scan without values', async (t) => {
  const { client, get } = await served(t);
  fill(client, [...numbered('a/', 5000), ...numbered('b/', 5000), 'c']);
  const { entries, next } = await get<TreePage>('tree', { bucket });
  t.deepEqual([entries.map(described), next], [['a/ 100+', 'b/ 100+', 'c'], null]);
  t.deepEqual(
    scansOf(client).map(({ limit, keysOnly }) => [limit, keysOnly]),
    Array(3).fill([256, true]),
  );
});

test('the pages of a level have each entry once, wherever a scan ends', async (t) => {
  const { client, get } = await served(t);
  const sizes = [
    ...Array(55).fill(256),
    ...Array.from({ length: 150 }, (_, at) => [1, 2, 99, 100, 101, 55, 1][at % 7]),
  ];
  const expected = numbered('f', sizes.length).map((name, at) => {
    fill(client, numbered(`${name}/`, sizes[at]));
    return sizes[at] === 1 ? `${name}/00000` : `${name}/ ${sizes[at] > 100 ? '100+' : sizes[at]}`;
  });
  const pages: string[][] = [];
  let from: string | null = null;
  do {
    const page: TreePage = await get('tree', { bucket, from });
    pages.push(page.entries.map(described));
    from = page.next;
  } while (from !== null);
  t.deepEqual(pages.flat(), expected);
  t.deepEqual(
    pages.map(({ length }) => length),
    [50, 100, 55],
    'a page ends after 50 scans or 100 entries',
  );
});

test('a substring search examines 20,000 keys in a request, and says where to continue', async (t) => {
  const { client, get } = await served(t);
  fill(client, [...numbered('k', 20_001), 'z/NÄDEL']);
  const first = await get<SearchResultPage>('search', { bucket, text: 'näd' });
  t.deepEqual(first, { rows: [], next: idOf('k19999'), searched: { keys: 20_000, until: 'k19999' } });
  t.true(scansOf(client).every(({ keysOnly }) => keysOnly));
  const second = await get<SearchResultPage>('search', { bucket, text: 'näd', after: first.next });
  t.like(second, { rows: [{ name: 'z/NÄDEL', preview: 'v' }], next: null, searched: { keys: 2 } });
  t.like(await get('search', { bucket, text: '.*', after: first.next }), { next: null, rows: { length: 0 } });
});

for (const [what, count, value, lengths] of [
  ['100 matches', 230, Buffer.from('x1'), [100, 100, 30]],
  ['4 MiB of values', 25, Buffer.alloc(450_000, 'x1'), [10, 10, 5]],
] as const) {
  test(`a search of keys or values ends its page at ${what}, and loses none`, async (t) => {
    const { client, get } = await served(t);
    const keys = numbered('x1-', count);
    fill(client, keys, value);
    fill(client, ['other']);
    for (const where of ['keys', 'values']) {
      const pages: SearchResultPage[] = [];
      do pages.push(await get('search', { bucket, text: 'X1', in: where, after: pages.at(-1)?.next ?? null }));
      while (pages.at(-1)?.next !== null);
      t.deepEqual(
        pages.flatMap(({ rows }) => rows.map(({ name }) => name)),
        keys,
      );
      t.deepEqual(
        pages.map(({ rows }) => rows.length),
        [...lengths],
      );
      t.is(
        pages.reduce((sum, { searched }) => sum + (searched?.keys ?? 0), 0),
        count + 1,
      );
    }
  });
}

test('an index is queried with the conditions of kvctl find, a page at a time', async (t) => {
  const { client, get } = await served(t);
  fill(client, numbered('k', 101));
  for (const [where, age] of [
    ['', {}],
    ['18', { eq: 18 }],
    ['"18"', { eq: '18' }],
    ['a=b', { eq: 'a=b' }],
    ['>= 18', { gte: 18 }],
    ['18..30', { gte: 18, lte: 30 }],
    ['an*', { prefix: 'an' }],
  ] as const) {
    const { rows, next } = await get<SearchResultPage>('find', { bucket, index: 'age', where, after: 'AA' });
    t.deepEqual([rows.length, next], [100, 'next']);
    t.deepEqual(client.calls.findLast(({ method }) => method === 'find')?.options, {
      where: { age },
      after: 'AA',
      timeoutMs: 1000,
    });
  }
  await t.throwsAsync(get('find', { bucket, index: 'age', where: '>=' }), { code: 'BAD_REQUEST' });
});

test('an index search with a number is refused if it would miss numbers that are stored as text', async (t) => {
  for (const [ages, isRefused] of [
    [['31', '9'], true],
    [['31 years'], true],
    [['2024-01-31'], true],
    [[31, '$1,200.50'], true],
    [[31, '18-25', '2024-01-31'], false],
    [['unknown'], false],
  ] as const) {
    const { client, get } = await served(t, [{ ...aBucket(), indexes: [{ id: 1, name: 'age', on: '$.age' }] }]);
    for (const age of ages) fill(client, [`k${age}`], Buffer.from(JSON.stringify({ age })));
    const search = (where: string) => get<SearchResultPage>('find', { bucket, index: 'age', where });
    if (isRefused) await t.throwsAsync(search('>=18'), { code: 'BAD_REQUEST', message: /as text.* such as "18"$/ });
    else await t.notThrowsAsync(search('>=18'));
    for (const where of ['', '"31"', '3*']) await t.notThrowsAsync(search(where));
  }
});

test('the results of an index search have the indexed values, also from beyond the preview', async (t) => {
  const paths = { age: '$.age', tags: '$.tags', region: 'key:2', bio: '$.bio' };
  const indexes = Object.entries(paths).map(([name, on], id) => ({ id, name, on }));
  const { client, get } = await served(t, [{ ...aBucket(), indexes }]);
  fill(client, ['user/eu/anna'], Buffer.from(JSON.stringify({ bio: 'x'.repeat(1000), age: 31, tags: ['a', '7', 7] })));
  const shown = async (index: string) => (await get<SearchResultPage>('find', { bucket, index })).rows[0]?.indexed;
  t.is(await shown('age'), 'age: 31');
  t.is(await shown('tags'), 'tags: "a", "7", 7');
  t.is(await shown('region'), 'region: "eu"');
  t.is(await shown('bio'), `bio: "${'x'.repeat(159)}`);
});
