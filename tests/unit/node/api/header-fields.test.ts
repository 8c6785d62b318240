/**
 * Goal: an option in a header counts in every form of a request, or the request is refused and changes nothing.
 * Method: requests to a real service with fake nodes. A header beside a body must send the nodes the same operations as
 * the field in the body does.
 */
import test from '#ava';
import { newestFeatureLevel } from '../../../../src/base/index.js';
import type { WatchQuery } from '../../../../src/node/watch/index.js';
import {
  callOrderHeader,
  decodePublicResponse,
  encodePublicRequest,
  encodeRawBatch,
  rawBatchHeader,
} from '../../../../src/protocol/wire/index.js';
import { type ServiceResponse, startServiceFixture } from '../../../support/fakes/service-fixture.js';

type Headers = Record<string, string>;

const protobuf = { 'Content-Type': 'application/protobuf' };
const put = { key: 'seat 1', value: 'Anna' };
const refused = { code: 'BAD_REQUEST', happened: 'no' };
const errorOf = ({ body, headers }: ServiceResponse) =>
  headers['Nats-Service-Error'] === undefined ? undefined : JSON.parse(body).error;

async function startAtNewestLevel() {
  const fixture = await startServiceFixture({ hasMap: true });
  const { cluster, client, clock } = fixture;
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel };
  await clock.until(client.map());
  return fixture;
}

/** The operations that a new cluster gets for one request. */
async function operationsFor(subject: string, body: string | Buffer | object, headers?: Headers) {
  const { request, cluster } = await startAtNewestLevel();
  await request(subject, body, headers);
  return cluster.batches.flatMap(({ batch }) => batch.operations);
}

test('a header beside a body does what the field does', async (t) => {
  const key = Buffer.from(put.key);
  const value = Buffer.from(put.value);
  const rows = [
    ['put', { key, value }, { expectedRevision: 0 }, { 'Kv-Expected-Revision': '0' }],
    ['cas', { key, value }, { expectedRevision: 7 }, { 'Kv-Expected-Revision': '7' }],
    ['del', { key }, { expectedRevision: 999 }, { 'Kv-Expected-Revision': '999' }],
    ['grant', { key }, { ttlMs: 60_000 }, { 'Kv-Ttl': '60000' }],
    ['incr', { key }, { by: 10, requestId: 'order-17' }, { 'Kv-By': '10', 'Kv-Request-Id': 'order-17' }],
    ['put', { key, value }, { ttlMs: 60_000 }, { 'Kv-Ttl': '60000' }],
  ] as const;
  for (const [op, required, options, headers] of rows) {
    const subject = `kv.${op}.default`;
    const json = Object.fromEntries(Object.entries(required).map(([name, bytes]) => [name, String(bytes)]));
    const expected = await operationsFor(subject, { ...json, ...options });
    t.notDeepEqual(await operationsFor(subject, json), expected, op);
    t.deepEqual(await operationsFor(subject, json, headers), expected, op);
    t.deepEqual(await operationsFor(subject, { ...json, ...options }, headers), expected, op);
    const encoded = encodePublicRequest('KvRequest', required);
    t.deepEqual(await operationsFor(subject, encoded, { ...protobuf, ...headers }), expected, op);
    t.deepEqual(await operationsFor('kv.batch.default', { ops: [{ op, ...json }] }, headers), expected, op);
  }
});

test('scans, counts and watches take headers beside a body, and beside an empty one', async (t) => {
  const queries: WatchQuery[] = [];
  const { request } = await startServiceFixture({ onWatch: (query) => queries.push(query) });
  for (const key of ['a1', 'a2', 'a3', 'b1']) await request(`kv.put.default.${key}`, 'v');
  const page = await request('kv.scan.default', { prefix: 'a' }, { 'Kv-Limit': '1', 'Kv-After-B64': btoa('a1') });
  t.like(JSON.parse(page.body), { more: true, resumeAfter: 'a2' });
  t.like(JSON.parse((await request('kv.count.default', '', { 'Kv-Gte': 'a3' })).body), { count: 2 });
  const headers = { 'Kv-Exact': 'true', 'Kv-Since': 'token', 'Kv-Timeout': '700' };
  await request('kv.watch.default', { prefix: 'a 1' }, headers);
  await request('kv.watch-at.default', { prefix: 'a 1' }, { ...headers, 'Kv-Node': 'n1' });
  const query = { selection: { isExact: true }, since: 'token', timeoutMs: 700 };
  t.like(queries, [query, query]);
});

test('a request that names its node keeps its headers', async (t) => {
  const { request, bus } = await startAtNewestLevel();
  await request('kv.put.default', put);
  const { offer } = JSON.parse((await request('$SRV.PING.ringraft', 'pass')).body);
  const headers = { 'Kv-Once': `${offer.pass} ${bus.newInbox()}`, 'Kv-Expected-Revision': '0' };
  t.like(errorOf(await request('kv.put.default', put, headers)), { code: 'CONFLICT', happened: 'no' });
});

test('a header that contradicts the body, is misspelt or does not apply is refused by name', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const transaction = JSON.parse('{"then":[{"op":"del","key":"k"}]}');
  const rows = [
    ['put', { ...put, expectedRevision: 3 }, 'Kv-Expected-Revision', '4'],
    ['put', { ...put, ttlMs: 1000 }, 'Kv-Ttl', '2000'],
    ['put', { ...put, keepTtl: false }, 'Kv-Keep-Ttl', 'true'],
    ['put', { ...put, lease: 'a' }, 'Kv-Lease', 'b'],
    ['put', put, 'Kv-Ttl', 'soon'],
    ['put', put, 'Kv-Expected-Revison', '0'],
    ['put', put, 'kv-ttl', '1000'],
    ['putIfAbsent', put, 'Kv-Expected-Revision', '4'],
    ['del', { key: 'k' }, 'Kv-Ttl', '1000'],
    ['get', { key: 'k' }, 'Kv-Expected-Revision', '4'],
    ['scan', { limit: 1 }, 'Kv-Limit', '2'],
    ['scan', { consistency: 'one' }, 'Kv-Max-Staleness', '500'],
    ['watch', { since: 'a' }, 'Kv-Since', 'b'],
    ['batch', { ops: [{ op: 'put', ...put }], timeoutMs: 1000 }, 'Kv-Timeout', '2000'],
    ['txn', { ...transaction, requestId: 'a' }, 'Kv-Request-Id', 'b'],
    ['txn', transaction, 'Kv-Expected-Revision', '4'],
    ['txn', transaction, 'Kv-Ttl', '1000'],
  ] as const;
  for (const [op, body, header, text] of rows) {
    const error = errorOf(await request(`kv.${op}.default`, body, { [header]: text }));
    t.like(error, refused, `${op} ${header}`);
    t.true(error?.message.includes(header), error?.message);
  }
  t.like(
    errorOf(await request('kv.put.default', { ...put, ifAbsent: true }, { 'Kv-Expected-Revision': '4' })),
    refused,
  );
  t.deepEqual(cluster.batches, []);
});

test('beside a body, a header that cannot change the result is accepted, as in every release', async (t) => {
  const { request } = await startServiceFixture();
  const rows = [
    ['put', { ...put, ifAbsent: true }, { 'Kv-Expected-Revision': '0' }],
    ['putIfAbsent', { ...put, key: 'new' }, { 'Kv-Expected-Revision': '0' }],
    ['put', put, { 'Kv-Consistency': 'one', 'Kv-Available': 'true', 'Kv-Node': 'n1' }],
    ['get', { key: put.key }, { 'Kv-Request-Id': 'a', 'Kv-Write-Quorum': '2' }],
    ['scan', {}, { 'Kv-Consistency': 'lease', 'Kv-Request-Id': 'a' }],
  ] as const;
  for (const [op, body, headers] of rows)
    t.is(errorOf(await request(`kv.${op}.default`, body, headers)), undefined, op);
});

test('each operation of a batch takes the headers as it would alone', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const ops = [
    { op: 'put', key: 'a', value: 'v', timeoutMs: 900 },
    { op: 'put', key: 'b', value: 'v', ttlMs: 5 },
    { op: 'del', key: 'c' },
  ];
  const { body } = await request('kv.batch.default', { ops }, { 'Kv-Ttl': '60000', 'Kv-Timeout': '4000' });
  t.like(JSON.parse(body).results, [{ revision: 1 }, { error: refused }, { error: refused }]);
  t.deepEqual(
    cluster.batches.flatMap(({ batch }) => batch.operations.map(({ ttlMs }) => ttlMs)),
    [60_000],
  );
});

test('the request id of a batch tells its writes of one key apart, and is the same in a retry', async (t) => {
  const incr = { op: 'incr', key: 'n' };
  for (const header of ['Kv-Request-Id', 'Nats-Msg-Id']) {
    const idsOf = async (id: string) =>
      (await operationsFor('kv.batch.default', { ops: [incr, incr, incr] }, { [header]: id })).map(({ clientId }) =>
        clientId.toString('hex'),
      );
    const ids = await idsOf('a'.repeat(256));
    t.deepEqual(await idsOf('a'.repeat(256)), ids);
    t.is(new Set([...ids, ...(await idsOf('b'))]).size, 6);
  }
});

test('a batch of transactions takes a timeout from a header, and no request id', async (t) => {
  const { request } = await startServiceFixture();
  const batch = [{ else: [{ op: 'get', key: Buffer.from('k') }] }];
  for (const header of ['Kv-Request-Id', 'Nats-Msg-Id', 'Kv-Timeout']) {
    const headers = { ...protobuf, [callOrderHeader]: '7 1', [header]: '700' };
    const { message } = await request(
      'kv.txn.default',
      encodePublicRequest('KvTransactionRequest', { batch }),
      headers,
    );
    const { error } = decodePublicResponse('KvTransactionAnswer', message.payload);
    t.is(error?.code, header === 'Kv-Timeout' ? undefined : 'BAD_REQUEST', header);
  }
});

test('a write refuses the headers with which JetStream would store it differently', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const names = [
    ...['Stream', 'Last-Sequence', 'Last-Subject-Sequence', 'Last-Subject-Sequence-Subject', 'Last-Msg-Id'].map(
      (name) => `Nats-Expected-${name}`,
    ),
    ...['TTL', 'Ttl', 'Rollup', 'Incr', 'Batch-Id', 'Schedule', 'Schedule-Target'].map((name) => `Nats-${name}`),
    'KV-Operation',
  ];
  const write = { op: 'put', headers: { [callOrderHeader]: '7 1' }, payload: Buffer.from('v') } as const;
  for (const name of names) {
    const headers = { [name]: '1' };
    const errors = [
      errorOf(await request('kv.put.default.k', 'v', headers)),
      errorOf(await request('kv.put.default', put, headers)),
      errorOf(await request('kv.txn.default', { else: [{ op: 'put', ...put }] }, headers)),
      errorOf(await request('kv.put.default.k', encodeRawBatch([write]), { ...headers, [rawBatchHeader]: 'true' })),
      JSON.parse((await request('kv.batch.default', { ops: [{ op: 'put', ...put }] }, headers)).body).results[0].error,
    ];
    for (const error of errors) {
      t.like(error, refused, name);
      t.true(error?.message.includes(name), error?.message);
    }
  }
  t.deepEqual(cluster.batches, []);
});

test('headers of NATS that ask nothing of the store are ignored', async (t) => {
  const plainPut = await operationsFor('kv.put.default.k', 'v');
  // A stream has acted on the headers of a message that it republishes.
  const republished = { 'Nats-Stream': 'S', 'Nats-Expected-Stream': 'S', 'Nats-Rollup': 'sub', 'Nats-Msg-Id': '1' };
  for (const headers of [republished, { 'Nats-Request-Info': '{}', 'Nats-TTL': '', 'Nats-Msg-Id': '' }])
    t.deepEqual(await operationsFor('kv.put.default.k', 'v', headers), plainPut);
  t.deepEqual(await operationsFor('kv.put.default.k', 'v', { ...republished, 'Nats-TTL': '5s' }), []);
  t.is((await operationsFor('kv.get.default.k', '', { 'Nats-TTL': '5s', 'Nats-Msg-Id': '1' })).length, 1);
});

test('Nats-Msg-Id is the request id of a write that has no other', async (t) => {
  const expected = await operationsFor('kv.incr.default', { key: 'n', requestId: 'a' });
  t.deepEqual(await operationsFor('kv.incr.default.n', '', { 'Nats-Msg-Id': 'a' }), expected);
  t.deepEqual(await operationsFor('kv.incr.default', { key: 'n' }, { 'Nats-Msg-Id': 'a' }), expected);
  t.deepEqual(await operationsFor('kv.incr.default', { key: 'n', requestId: 'a' }, { 'Nats-Msg-Id': 'b' }), expected);
  t.is((await operationsFor('kv.incr.default.n', '', { 'Nats-Msg-Id': 'a'.repeat(300) })).length, 1);
});

test('null in JSON means that the field is absent', async (t) => {
  const nulls = { ttlMs: null, expectedRevision: null, expectedValue: null, ifAbsent: null, requestId: null };
  const withNulls = { ...put, ...nulls, keyB64: null, by: null };
  const expected = await operationsFor('kv.put.default', put);
  t.deepEqual(await operationsFor('kv.put.default', withNulls), expected);
  t.deepEqual(
    await operationsFor('kv.batch.default', { ops: [{ op: 'put', ...withNulls }], timeoutMs: null }),
    expected,
  );
  const { request } = await startServiceFixture();
  t.is(errorOf(await request('kv.scan.default', { prefix: null, after: null, limit: null })), undefined);
  t.is(errorOf(await request('kv.put.default', { ...put, ttlMs: null }, { 'Kv-Ttl': '1000' })), undefined);
  t.like(errorOf(await request('kv.put.default', { key: 'k', value: null })), refused);
  t.like(errorOf(await request('kv.cas.default', withNulls)), refused);
  const rawBatch = `[{"op":"del","headers":{"${callOrderHeader}":"7 1"},"bytes":null}]\n`;
  t.is(errorOf(await request('kv.del.default.k', rawBatch, { [rawBatchHeader]: 'true' })), undefined);
});
