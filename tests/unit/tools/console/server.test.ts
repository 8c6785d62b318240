/**
 * Goal: the console serves only its own pages, changes a key only at the revision that was shown, and removes nothing
 * unless its name was typed.
 */
import test from '#ava';
import { bucketId, nodeId } from '../../../../src/base/index.js';
import { normalizeBucket } from '../../../../src/protocol/wire/index.js';
import { startConsole } from '../../../../src/tools/console/index.js';
import type { KeyPage, KeyWithDisplayValues } from '../../../../src/tools/console/messages/keys.js';
import { aClusterMap } from '../../../support/builders/maps.js';
import { FakeClient } from '../../../support/fakes/fake-client.js';

const client = new FakeClient();
client.clusterMap = {
  map: aClusterMap([nodeId('n1')], [], { buckets: [normalizeBucket({ id: bucketId(1), name: 'default' })] }),
  leaders: [],
};

const clock = {
  nowMs: () => performance.now(),
  wallMs: () => 1000,
  after: () => ({ cancel() {} }),
  defer: setImmediate,
};
let console: Awaited<ReturnType<typeof startConsole>>;
test.before(async () => {
  console = await startConsole(
    {
      client,
      clock,
      timeoutMs: 1000,
      formatFinding: ({ type }) => type,
      changes: async function* () {},
      fetchHotKeys: async () => ({ keys: [], advice: [] }),
    },
    0,
  );
});
test.after.always(() => console.close());

const id = (key: string): string => Buffer.from(key).toString('base64url');
const get = (path: string): Promise<Response> => fetch(`${console.url}${path}`);
/** The JSON response to a GET request. */
const told = async <T>(path: string): Promise<T> => (await (await get(path)).json()) as T;
const errorOf = async (response: Response): Promise<{ readonly message: string }> =>
  ((await response.json()) as { readonly error: { readonly message: string } }).error;
const post = (path: string, fields: object, type = 'application/json'): Promise<Response> =>
  fetch(`${console.url}${path}`, {
    method: 'POST',
    headers: { 'content-type': type },
    body: JSON.stringify('node' in fields ? fields : { bucket: 'default', ...fields }),
  });

test.serial('pages come with a strict content security policy, and are not served without the token', async (t) => {
  const page = await get('');
  t.regex(await page.text(), /<title>Ringraft/);
  t.regex(page.headers.get('content-security-policy') ?? '', /default-src 'none'; script-src 'self';/);
  t.is(page.headers.get('referrer-policy'), 'no-referrer');
  t.is((await get('console.js')).headers.get('content-type'), 'text/javascript; charset=utf-8');
  t.is((await get('../')).status, 403);
  t.is((await fetch(console.url.slice(0, -1))).url, console.url);
  t.is((await get('toString')).status, 404);
  t.is((await fetch(console.url, { method: 'DELETE' })).status, 405);
});

test.serial('a write is conditional on the revision that was shown', async (t) => {
  const created = await (await post('put', { name: 'ü/1', text: '{"a":1}', revision: 0 })).json();
  t.deepEqual(created, { id: id('ü/1'), revision: 1 });
  t.is((await post('put', { name: 'ü/1', text: 'x', revision: 0 })).status, 409);
  t.is((await post('put', { key: id('ü/1'), text: 'x' })).status, 400);
  const late = await post('put', { key: id('ü/1'), text: 'x', revision: 7 });
  t.like(await errorOf(late), { code: 'CONFLICT', happened: 'no', fields: { revision: 1 } });
  t.is((await post('put', { key: id('ü/1'), base64: '/wA=', revision: 1, ttl: '1m' })).status, 200);
  t.like(client.calls.at(-1)?.options, { ifRevision: 1, ttlMs: 60_000 });
  await post('put', { key: id('ü/1'), text: 'y', revision: 2, expiresAtMs: 5000 });
  t.like(client.calls.at(-1)?.options, { ttlMs: 4000 });
});

test.serial('values are returned with their kind', async (t) => {
  const value = async (bytes: Uint8Array | string) => {
    await client.put('default', 'v', bytes);
    const { shown } = await told<KeyWithDisplayValues>(`value?bucket=default&key=${id('v')}`);
    return shown[0] as KeyWithDisplayValues['shown'][number];
  };
  t.deepEqual(await value('<b>'), { type: 'text', data: '<b>', bytes: 3, isCut: false });
  t.like(await value('[1]'), { type: 'json', data: '[1]' });
  t.like(await value(Buffer.of(0, 255)), { type: 'bytes', data: 'AP8=' });
  t.like(await value(Buffer.of(0, 1)), { type: 'bytes' });
  const long = await value('ü'.repeat(40_000));
  t.like(long, { type: 'text', bytes: 80_000, isCut: true });
  t.is(long.data, 'ü'.repeat(32_768));
  const file = await get(`file?bucket=default&key=${id('v')}`);
  t.is((await file.arrayBuffer()).byteLength, 80_000);
  t.is(file.headers.get('content-disposition'), 'attachment; filename="v"');
  t.is((await get(`value?bucket=default&key=${id('nowhere')}`)).status, 404);
});

test.serial('keys come a page at a time', async (t) => {
  for (let at = 0; at < 103; at++) await client.put('default', `page/${1000 + at}`, `${at}`);
  const first = await told<KeyPage>('keys?bucket=default&prefix=page/');
  t.is(first.rows.length, 100);
  t.true(first.more);
  t.like(first.rows[0], { name: 'page/1000', preview: '0', expiresAtMs: null, values: 1 });
  const next = await told<KeyPage>(`keys?bucket=default&prefix=page/&after=${first.rows.at(-1)?.id}`);
  t.deepEqual([next.rows.length, next.more], [3, false]);
});

test.serial('nothing is removed unless its name was typed', async (t) => {
  await client.put('default', 'gone', 'x');
  const { revision } = (await client.get('default', 'gone')) ?? { revision: 0 };
  const calls = client.calls.length;
  for (const [path, fields] of [
    ['delete', { key: id('gone'), revision, typed: 'gon' }],
    ['delete', { key: id('gone'), revision }],
    ['drain', { node: 'n1', typed: '' }],
    ['decommission', { node: 'n1' }],
    ['remove-bucket', { typed: 'other' }],
    ['merge', { key: id('gone'), op: 'drop' }],
    ['merge', { key: id('gone'), op: 'drop', field: '' }],
  ] as const) {
    const response = await post(path, fields);
    t.is(response.status, 400, path);
    t.regex((await errorOf(response)).message, /type "|typed is required|field is required|field must be/);
  }
  t.is(client.calls.length, calls);
  t.is((await post('delete', { key: id('gone'), revision, typed: 'gone' })).status, 200);
  t.is(client.valueOf('gone'), undefined);
});

test.serial('a request that a cross-site form could send is refused', async (t) => {
  const response = await post('put', { name: 'form', text: 'x', revision: 0 }, 'text/plain');
  t.is(response.status, 400);
  t.is(client.valueOf('form'), undefined);
});

test.serial('an unknown, repeated, mistyped or conflicting field of a body is refused by name', async (t) => {
  const put = '"bucket":"default","name":"k","revision":0';
  const merge = '"bucket":"default","name":"k"';
  const calls = client.calls.length;
  for (const [path, members, field, message] of [
    ['put', `${put},"text":"v","tll":"1m"`, 'tll', /tll.* ttl\?/],
    ['put', `${put},"text":"v","constructor":1`, 'constructor', /unknown field constructor/],
    ['put', `${put},"text":"v","__proto__":{}`, '__proto__', /unknown field __proto__/],
    ['put', `${put},"text":"\\":{","\\u0074ext":"w"`, 'text', /"text" is given twice/],
    ['put', `${put},"text":"v","base64":"dg=="`, 'base64', /text cannot be combined with base64/],
    ['put', `${put},"text":"v","key":"aw"`, 'name', /key cannot be combined with name/],
    ['put', `${put},"text":"v","ttl":"1m","expiresAtMs":5`, 'expiresAtMs', /cannot be combined with/],
    ['put', `${merge},"text":"v","revision":3,"context":"c"`, 'revision', /cannot be combined with/],
    ['put', `${put},"base64":"not base64!"`, 'base64', /base64 must be base64, not/],
    ['put', `${put},"text":"\\ud800"`, 'text', /text must be well-formed text/],
    ['put', put, 'text', /text or base64 is required/],
    ['put?ttl=1m', `${put},"text":"v"`, 'ttl', /"ttl" must be in the body/],
    ['delete', `${put},"typed":"k","purge":true`, 'purge', /unknown field purge/],
    // A page sends null for a count that is not a number.
    ['merge', `${merge},"op":"incr","by":null`, 'by', /by must be an integer, not null/],
    ['merge', `${merge},"op":"add","member":"m","by":2`, 'by', /unknown field by/],
    ['merge', `${merge},"op":"inc"`, 'op', /did you mean incr/],
    ['lead', '"shard":"1","to":"n1"', 'shard', /shard must be a non-negative integer/],
    ['create-bucket', '"bucket":"b","mode":"consistent","history":5', 'history', /unknown field history/],
  ] as const) {
    const headers = { 'content-type': 'application/json' };
    const response = await fetch(`${console.url}${path}`, { method: 'POST', headers, body: `{${members}}` });
    const error = await errorOf(response);
    t.like(error, { code: 'BAD_REQUEST', happened: 'no', fields: { field } }, members);
    t.regex(error.message, message);
  }
  t.is(client.calls.length, calls);
  const fromPage = { name: 'k', text: '"text":1,"text":😀', revision: 0, context: null, expiresAtMs: null, ttl: '' };
  t.is((await post('put', fromPage)).status, 200);
  t.is(String(client.valueOf('k')), fromPage.text);
});

test.serial('an invalid query parameter is refused by name, also for an event stream', async (t) => {
  await client.put('default', 'q', 'v');
  const key = `bucket=default&key=${id('q')}`;
  for (const [path, field] of [
    ['keys?bucket=default&prefx=a', 'prefx'],
    ['keys?bucket=default&prefix=a&prefix=b', 'prefix'],
    ['keys?bucket=default&after=a/b', 'after'],
    [`value?${key}&revision=`, 'revision'],
    [`versions?${key}&revision=1`, 'revision'],
    [`file?${key}&value=first`, 'value'],
    ['changes?prefix=a', 'bucket'],
    ['looks?node=n1', 'node'],
  ] as const) {
    const response = await get(path);
    t.is(response.status, 400, path);
    t.like(await errorOf(response), { fields: { field } }, path);
  }
  t.is(await (await get(`file?${key}&value=0`)).text(), 'v');
  t.is((await get(`file?${key}&value=1`)).status, 404, 'no other sibling is sent in its place');
});

test.serial('a body of more than 6 MiB is refused', async (t) => {
  const calls = client.calls.length;
  const refused = await post('put', { name: 'large', text: 'x'.repeat(6 * 2 ** 20), revision: 0 });
  t.like(await errorOf(refused), { code: 'TOO_LARGE', happened: 'no' });
  t.is(client.calls.length, calls);
});
