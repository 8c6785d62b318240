/**
 * Goal: the console serves only its own pages, refuses invalid requests, and removes nothing
 * unless its name was typed.
 */
import test from '#ava';
import { bucketId, nodeId } from '../../../../src/base/index.js';
import { normalizeBucket } from '../../../../src/protocol/wire/index.js';
import { startConsole } from '../../../../src/tools/console/index.js';
import type { KeyPage, KeyState } from '../../../../src/tools/console/messages/keys.js';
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
    new Map([['', { type: 'text/html', bytes: Buffer.from('<title>Ringraft</title>') }]]),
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

const newKey = (name: string, base64: string) => ({
  key: id(name),
  op: 'put',
  base64,
  version: 'no-key',
  requestId: name,
});

test.serial('pages come with a strict content security policy, and are not served without the token', async (t) => {
  const page = await get('');
  t.regex(await page.text(), /<title>Ringraft/);
  t.regex(page.headers.get('content-security-policy') ?? '', /default-src 'none'; script-src 'self';/);
  t.is(page.headers.get('referrer-policy'), 'no-referrer');
  t.is(page.headers.get('content-type'), 'text/html');
  t.is((await get('../')).status, 403);
  t.is((await fetch(console.url.slice(0, -1))).url, console.url);
  t.is((await get('toString')).status, 404);
  t.is((await fetch(console.url, { method: 'DELETE' })).status, 405);
});

test.serial('values are returned with their kind', async (t) => {
  const value = async (bytes: Uint8Array | string) => {
    await client.put('default', 'v', bytes);
    const { shown } = await told<KeyState>(`value?bucket=default&key=${id('v')}`);
    return shown[0] as KeyState['shown'][number];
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
  t.like(await told(`value?bucket=default&key=${id('nowhere')}`), { name: 'nowhere', shown: { length: 0 } });
  t.is((await get(`file?bucket=default&key=${id('nowhere')}`)).status, 404);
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
  const { version } = await told<KeyState>(`value?bucket=default&key=${id('gone')}`);
  const gone = { key: id('gone'), version, requestId: 'gone' };
  const calls = client.calls.length;
  for (const [path, fields] of [
    ['write', { ...gone, op: 'delete', typed: 'gon' }],
    ['write', { ...gone, op: 'delete' }],
    ['drain', { node: 'n1', typed: '' }],
    ['decommission', { node: 'n1' }],
    ['remove-bucket', { typed: 'other' }],
    ['write', { ...gone, op: 'drop' }],
    ['write', { ...gone, op: 'drop', field: '' }],
  ] as const) {
    const response = await post(path, fields);
    t.is(response.status, 400, path);
    t.regex((await errorOf(response)).message, /type "|typed is required|field is required|field must be/);
  }
  t.is(client.calls.length, calls);
  t.is((await post('write', { ...gone, op: 'delete', typed: 'gone' })).status, 200);
  t.is(client.valueOf('gone'), undefined);
});

test.serial('a request that a cross-site form could send is refused', async (t) => {
  const response = await post('write', newKey('form', 'eA=='), 'text/plain');
  t.is(response.status, 400);
  t.is(client.valueOf('form'), undefined);
});

test.serial('an unknown, repeated, mistyped or missing field of a body is refused by name', async (t) => {
  const write = '"bucket":"default","key":"aw","version":"no-key","requestId":"k"';
  const put = `${write},"op":"put","base64":"dg=="`;
  const calls = client.calls.length;
  for (const [path, members, field, message] of [
    ['write', `${put},"tll":"1m"`, 'tll', /tll.* ttl\?/],
    ['write', `${put},"constructor":1`, 'constructor', /unknown field constructor/],
    ['write', `${put},"__proto__":{}`, '__proto__', /unknown field __proto__/],
    ['write', `${put},"ttl":"\\":{","\\u0074tl":"w"`, 'ttl', /"ttl" is given twice/],
    ['write', `${write},"op":"put","base64":"not base64!"`, 'base64', /base64 must be base64, not/],
    ['write', `${put},"ttl":"\\ud800"`, 'ttl', /ttl must be well-formed text/],
    ['write', `${write},"op":"put"`, 'base64', /base64 is required/],
    ['write', '"bucket":"default","key":"aw","requestId":"k","op":"enable"', 'version', /version is required/],
    ['write?ttl=1m', put, 'ttl', /"ttl" must be in the body/],
    ['write', `${write},"op":"delete","typed":"k","purge":true`, 'purge', /unknown field purge/],
    ['write', `${write},"op":"incr","by":null`, 'by', /by must be an integer, not null/],
    ['write', `${write},"op":"add","base64":"dg==","by":2`, 'by', /unknown field by/],
    ['write', `${write},"op":"inc"`, 'op', /did you mean incr/],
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
  const looksRepeated = { ...newKey('k', 'dg=='), requestId: '"op":1,"op":😀' };
  t.is((await post('write', looksRepeated)).status, 200);
  t.is(String(client.valueOf('k')), 'v');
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
  const refused = await post('write', newKey('large', 'x'.repeat(6 * 2 ** 20)));
  t.like(await errorOf(refused), { code: 'TOO_LARGE', happened: 'no' });
  t.is(client.calls.length, calls);
});
