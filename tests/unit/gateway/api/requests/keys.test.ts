/**
 * Goal: every key works in every request form, except that the subject form refuses a key that fits no subject.
 * Method: known awkward keys, and keys from fast-check. Headers lose the characters that NATS and its clients drop.
 */
import test from '#ava';
import { messages } from '../../../../../src/protocol/proto/index.js';
import { type ServiceFixture, startServiceFixture } from '../../../../support/fakes/service-fixture.js';
import { fc } from '../../../../support/fast-check.js';

const { KvRequest, KvScanRequest, KvAnswer, KvScanAnswer } = messages;

const oddKeys = [
  ' a',
  'a ',
  'a  ',
  ' ',
  'a b',
  '\u00a0a',
  'a\u2028',
  '\ufeffa',
  'a\ufeff',
  'a..b',
  '.a',
  'a.',
  '.',
  'a.*',
  'a.>',
  '*',
  '>',
  'a.*.b',
  'a\nb',
  'a\r\nKv-Limit: 7',
  '\t',
  'a\0',
  '\u0001'.repeat(3000),
  'a\u007f',
  'a\ufffd',
  'x'.repeat(4096),
  'é',
  '😀',
  '"',
  '\\',
  'Kv-After',
  '{}',
  '__proto__',
  '=',
  'YQ==',
].map((text) => Buffer.from(text));
const odderKeys = [
  Buffer.of(0xff),
  Buffer.of(0xff, 0xff),
  Buffer.of(0x61, 0xc3),
  Buffer.of(0),
  Buffer.of(0xed, 0xa0, 0x80),
];
const allKeys = [...oddKeys, ...odderKeys];

const base64 = (key: Buffer): string => key.toString('base64');
const inOrder = (keys: readonly Buffer[]): string[] => [...keys].sort(Buffer.compare).map(base64);
const protobuf = { 'Content-Type': 'application/protobuf' };

async function store({ client, clock }: ServiceFixture, keys: readonly Buffer[]): Promise<void> {
  const settled = await clock.until(
    client.putMany(
      'cities',
      keys.map((key) => [key, key] as const),
    ),
  );
  if (settled.some(({ ok }) => !ok)) throw new Error('a key was not stored');
}

type Page = { readonly keys: readonly string[]; readonly next: object | undefined };
type JsonField = { readonly [name: string]: string | undefined };

/** Reads a field of a response as a client should: the bytes if they are given, or else the text. */
const bytesIn = (fields: JsonField, name: string): string =>
  fields[`${name}B64`] ?? base64(Buffer.from(fields[name] as string));

function jsonPage(body: string, next: (response: JsonField) => object): Page {
  const response = JSON.parse(body);
  if (response.error !== undefined) throw new Error(response.error.message);
  const keys = response.items.map((item: JsonField) => bytesIn(item, 'key'));
  return { keys, next: response.more ? next(response) : undefined };
}

const given = (response: JsonField, name: string, text: string, bytes: string): object =>
  response[`${name}B64`] === undefined ? { [text]: response[name] } : { [bytes]: response[`${name}B64`] };

/** How a client requests a page, in each form. `next` of one page goes into the request for the next. */
const forms: Record<string, (fixture: ServiceFixture, limit: number, next: object) => Promise<Page>> = {
  subject: async ({ request }, limit, next) => {
    // Alter the headers as clients and servers do.
    const sent = Object.entries({ 'Kv-Limit': String(limit), ...next }).map(([name, value]) => {
      if (/[\r\n]/.test(value)) throw new Error('no client sends this header');
      return [name, value.trim()];
    });
    const { body } = await request('kv.scan.cities.>', '', Object.fromEntries(sent));
    return jsonPage(body, (response) => given(response, 'resumeAfter', 'Kv-After', 'Kv-After-B64'));
  },
  JSON: async ({ request }, limit, next) => {
    const { body } = await request('kv.scan.cities', { limit, keysOnly: true, ...next });
    return jsonPage(body, (response) => given(response, 'resumeAfter', 'after', 'afterB64'));
  },
  protobuf: async ({ request: sendRequest }, limit, next) => {
    const request = Buffer.from(KvScanRequest.encode({ limit, ...next }).finish());
    const { error, items, more, resumeAfter } = KvScanAnswer.decode(
      (await sendRequest('kv.scan.cities', request, protobuf)).message.payload,
    );
    if (error) throw new Error(error.message ?? '');
    const keys = (items ?? []).map(({ key }) => base64(Buffer.from(key as Uint8Array)));
    return { keys, next: more ? { after: resumeAfter } : undefined };
  },
};

async function pageThrough(fixture: ServiceFixture, form: string, limit: number, max: number): Promise<string[]> {
  const keys: string[] = [];
  let next: object | undefined = {};
  for (let page = 0; next !== undefined; page++) {
    if (page > max) throw new Error('no end');
    const response: Page = await (forms[form] as (typeof forms)[string])(fixture, limit, next);
    keys.push(...response.keys);
    ({ next } = response);
  }
  return keys;
}

for (const form of Object.keys(forms)) {
  test(`paging with the ${form} form ends, and gives each key once`, async (t) => {
    const fixture = await startServiceFixture();
    await store(fixture, allKeys);
    for (const limit of [1, 3]) {
      t.deepEqual(await pageThrough(fixture, form, limit, allKeys.length), inOrder(allKeys));
    }
  });

  test(`paging ends and gives each key once, for any keys: ${form}`, async (t) => {
    const part = fc.constantFrom('a', ' ', '.', '\t', '\n', '*', '>', '\u00a0', '\ufeff', 'é', '\0', '"');
    const key = fc.array(part, { minLength: 1, maxLength: 4 }).map((parts) => Buffer.from(parts.join('')));
    const keys = fc.uniqueArray(key, { minLength: 1, maxLength: 12, selector: base64 });
    await fc.assert(
      fc.property(keys, async (some) => {
        const fixture = await startServiceFixture();
        await store(fixture, some);
        return (await pageThrough(fixture, form, 1, some.length)).join() === inOrder(some).join();
      }),
      { numRuns: 30 },
    );
    t.pass();
  });
}

test('every key is written, read and deleted through a body', async (t) => {
  const { request: sendRequest } = await startServiceFixture();
  for (const key of allKeys) {
    const keyB64 = base64(key);
    t.is(JSON.parse((await sendRequest('kv.put.default', { keyB64, value: 'x' })).body).error, undefined, keyB64);
    t.is(JSON.parse((await sendRequest('kv.get.default', { keyB64 })).body).value, 'x', keyB64);
    const request = Buffer.from(KvRequest.encode({ key }).finish());
    const { value } = KvAnswer.decode((await sendRequest('kv.get.default', request, protobuf)).message.payload);
    t.is(Buffer.from(value as Uint8Array).toString(), 'x');
    const batch = await sendRequest('kv.batch.default', { ops: [{ op: 'del', keyB64 }] });
    t.true(JSON.parse(batch.body).results[0].found, keyB64);
  }
});

test('the subject form refuses a key that fits no subject, and names the other form', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const refused: [key: string, why: RegExp][] = [
    ['a..b', /an empty token/],
    ['.a', /an empty token/],
    ['a.', /an empty token/],
    ['a b', /whitespace/],
    ['a ', /whitespace/],
    ['a\ufffd', /not UTF-8/],
  ];
  for (const [key, why] of refused) {
    for (const operation of ['get', 'put', 'del', 'incr']) {
      const { error } = JSON.parse((await request(`kv.${operation}.default.${key}`)).body);
      t.is(error.code, 'BAD_REQUEST');
      t.regex(error.message, why);
      t.regex(error.message, new RegExp(`send it in the body of a request to kv\\.${operation}\\.default`));
    }
  }
  t.is(cluster.batches.length, 0);
  for (const key of ['a.*', 'a.>', '*.a', 'a\u0001', 'a*b', '*a', 'a>', 'a.b', 'é', '$a', 'a\u00a0']) {
    t.is((await request(`kv.put.default.${key}`, 'x')).headers['Nats-Service-Error'], undefined, key);
  }
});

test('a prefix of whole tokens ends with >, in scans and counts', async (t) => {
  const fixture = await startServiceFixture();
  const { request } = fixture;
  await store(
    fixture,
    ['web', 'web.', 'web.1', 'web.2.3', 'webshop.1', 'wea'].map((key) => Buffer.from(key)),
  );
  const list = async (subject: string, headers = {}): Promise<string[]> =>
    JSON.parse((await request(subject, '', headers)).body).items.map(({ key }: { key: string }) => key);
  t.deepEqual(await list('kv.scan.cities.web.>'), ['web.', 'web.1', 'web.2.3']);
  t.deepEqual(await list('kv.scan.cities.web.2.>'), ['web.2.3']);
  t.deepEqual(await list('kv.scan.cities.>', { 'Kv-Reverse': 'true', 'Kv-Limit': '2' }), ['webshop.1', 'web.2.3']);
  t.is((await list('kv.scan.cities.web')).length, 5, 'any bytes may follow');
  t.is((await request('kv.count.cities.web.>')).body, '3');
  // No bound widens the prefix.
  t.deepEqual(
    await list('kv.scan.cities.web.>', { 'Kv-Gte': 'a', 'Kv-Lt': 'z', 'Kv-After': 'a' }),
    await list('kv.scan.cities.web.>'),
  );
  t.deepEqual(await list('kv.scan.cities.web.>', { 'Kv-Reverse': 'true', 'Kv-After': 'z' }), [
    'web.2.3',
    'web.1',
    'web.',
  ]);
  for (const wrong of ['web..>', '.>']) {
    t.is((await request(`kv.scan.cities.${wrong}`)).headers['Nats-Service-Error-Code'], '400', wrong);
  }
});
