/**
 * Goal: an option in a header counts in every form of a request, or the request is refused and changes nothing.
 * Method: requests to a real service with fake nodes. A header beside a body must send the nodes the same operations as
 * the field in the body does.
 */
import test from '#ava';
import { type BucketId, newestFeatureLevel } from '../../../../../src/base/index.js';
import { findBucketIn } from '../../../../../src/gateway/api/requests/request.js';
import type { WatchQuery } from '../../../../../src/node/watch/index.js';
import { headersByField } from '../../../../../src/protocol/operations/index.js';
import {
  callOrderHeader,
  decodePublicResponse,
  encodePublicRequest,
  encodeRawBatch,
  maxTtlMs,
  rawBatchHeader,
} from '../../../../../src/protocol/wire/index.js';
import { aBucket } from '../../../../support/builders/maps.js';
import { FakeLeaderless } from '../../../../support/fakes/fake-leaderless.js';
import { type ServiceResponse, startServiceFixture } from '../../../../support/fakes/service-fixture.js';

type Headers = Record<string, string>;

const protobuf = { 'Content-Type': 'application/protobuf' };
const put = { key: 'seat 1', value: 'Anna' };
const refused = { code: 'BAD_REQUEST', happened: 'no' };
const errorOf = ({ body, headers }: ServiceResponse) =>
  headers['Nats-Service-Error'] === undefined ? undefined : JSON.parse(body).error;

async function startAtNewestLevel() {
  const fixture = await startServiceFixture({ hasMap: true });
  const { cluster, client, clock } = fixture;
  const buckets = [
    aBucket(),
    aBucket({ id: 2 as BucketId, name: 'sessions', ttlMs: 1000, history: 5, defaultLevel: 'one' }),
  ];
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel, buckets };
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
    ['renew', { key: 'k' }, 'Kv-Ttl', '1000'],
    ['put', put, 'Nats-TTL', 'soon'],
    ['get', { key: 'k' }, 'Kv-Expected-Revision', '4'],
    ['scan', { limit: 1 }, 'Kv-Limit', '2'],
    ['scan', { consistency: 'one' }, 'Kv-Max-Staleness', '500'],
    ['scan', { available: true }, 'Kv-Read-Quorum', '2'],
    ['watch', { since: 'a' }, 'Kv-Since', 'b'],
    ['txn', { ...transaction, requestId: 'a' }, 'Kv-Request-Id', 'b'],
    ['txn', transaction, 'Kv-Expected-Revision', '4'],
    ['txn', transaction, 'Kv-Ttl', '1000'],
    ['txn', transaction, 'Nats-TTL', '5s'],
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
    ['touch', { key: put.key }, { 'Kv-Ttl': '0', 'Kv-Keep-Ttl': 'false' }],
    ['put', put, { 'Kv-Consistency': 'one', 'Kv-Available': 'true', 'Kv-Node': 'n1' }],
    ['get', { key: put.key }, { 'Kv-Request-Id': 'a', 'Kv-Write-Quorum': '2' }],
    ['scan', {}, { 'Kv-Consistency': 'lease', 'Kv-Request-Id': 'a' }],
    ['get', { key: put.key, consistency: 'one' }, { 'Kv-Read-Quorum': '1', 'Kv-Expected-Revision': '0' }],
    ['put', put, { 'Kv-Limit': '100', 'Kv-Reverse': 'true', 'Kv-By': '0' }],
    ['get', { key: put.key }, { 'Kv-Ttl': '1000', 'Kv-Tenant': 'a' }],
    ['scan', {}, { 'Kv-Max-Staleness': '500', 'Kv-Read-Quorum': '2', 'Kv-Tenant': 'a' }],
    ['count', { consistency: 'linearizable' }, { 'Kv-Max-Staleness': '500' }],
    ['batch', { ops: [{ op: 'put', ...put }], timeoutMs: 1000 }, { 'Kv-Timeout': '2000' }],
    ['del', { key: put.key, timeoutMs: 1000 }, { 'Kv-Ttl': '1000', 'Kv-Timeout': '2000' }],
  ] as const;
  for (const [op, body, headers] of rows)
    t.is(errorOf(await request(`kv.${op}.default`, body, headers)), undefined, op);
});

const bodiesByOperation = {
  get: { key: 'k' },
  put,
  cas: { ...put, expectedRevision: 3 },
  del: { key: 'k' },
  incr: { key: 'n' },
  touch: { key: 'k' },
  grant: { key: '{a}', ttlMs: 1000 },
  batch: { ops: [{ op: 'put', ...put }] },
  txn: { else: [{ op: 'put', ...put }] },
  scan: { prefix: 'a' },
  count: { prefix: 'a' },
};
const allWith = (text: string, names: readonly string[]): Headers =>
  Object.fromEntries(names.map((name) => [name.startsWith('Kv-') ? name : `Kv-${name}`, text]));

test('beside a body, headers that ask for nothing change nothing', async (t) => {
  const neverIgnored = ['Kv-Lt', 'Kv-After', 'Kv-Filter', 'Kv-Expected-Revision'];
  const options = [...headersByField.values()].filter((name) => !neverIgnored.includes(name));
  const rows: Headers[] = [
    allWith('', [...options, 'Expected-Revison']),
    allWith('0', ['Ttl', 'Timeout', 'Limit', 'At-Revision', 'Lease-Revision', 'Read-Quorum', 'Write-Quorum']),
    allWith('false', ['Keep-Ttl', 'Purge', 'Strict', 'Reverse', 'Keys-Only', 'Exact', 'Fresh', 'Snapshot', 'Count']),
    { 'Kv-Strict': 'true', 'Kv-Write-Quorum': '2', 'Kv-Read-Quorum': '2', 'Kv-Max-Staleness': '0', 'kv-ttl': '0' },
    { 'kv-keep-ttl': 'false' },
    allWith('7', ['Tenant', 'Trace-Id', 'Client-Version', 'Version', 'Session-Id', 'Region', 'User-Agent', 'Source']),
  ];
  const outcomeOf = async (op: string, body: object, headers?: Headers) => {
    const { request, cluster } = await startAtNewestLevel();
    const response = await request(`kv.${op}.default`, body, headers);
    return { body: response.body, operations: cluster.batches.flatMap(({ batch }) => batch.operations) };
  };
  for (const [op, body] of Object.entries(bodiesByOperation)) {
    const expected = await outcomeOf(op, body);
    t.true(expected.operations.length > 0 || !expected.body.includes('error'), expected.body);
    for (const headers of rows)
      t.deepEqual(await outcomeOf(op, body, headers), expected, `${op} ${JSON.stringify(headers)}`);
  }
});

test('a field counts beside a header that asks for nothing', async (t) => {
  const body = { ...put, ttlMs: 5000, expectedRevision: 3 };
  t.deepEqual(
    await operationsFor('kv.put.default', body, { 'Kv-Ttl': '0', 'Kv-Request-Id': '' }),
    await operationsFor('kv.put.default', body),
  );
  t.deepEqual(
    await operationsFor('kv.grant.default', bodiesByOperation.grant, { 'Kv-Expected-Revision': '0' }),
    await operationsFor('kv.grant.default', bodiesByOperation.grant),
  );
  const read = encodePublicRequest('KvRequest', { key: Buffer.from('k'), consistency: 'lease' });
  t.deepEqual(
    await operationsFor('kv.get.default', read, { ...protobuf, 'Kv-Max-Staleness': '500' }),
    await operationsFor('kv.get.default', read, protobuf),
  );
  const { request } = await startServiceFixture();
  for (const key of ['a', 'b']) await request(`kv.put.default.${key}`, 'v');
  const countOf = async (fields: object) =>
    JSON.parse((await request('kv.count.default', fields, { 'Kv-Lt': '' })).body);
  t.like([await countOf({ lt: 'b' }), await countOf({})], [{ count: 1 }, { count: 0 }]);
});

test('beside a body, no header hides a condition', async (t) => {
  const { request, cluster } = await startAtNewestLevel();
  const misspelt = ['Expected-Revison', 'Expcted-Rev', 'ExpectedRevision', 'Expected-Value', 'Expected-Version'];
  const invented = ['Revision', 'If-Match', 'IfAbsent', 'If-Not-Exists', 'Ttl-Ms', 'Tll', 'Expires-At', 'Requestid'];
  const rows = [
    ...[...misspelt, ...invented, 'Leese', 'Context', 'Lt'].map((name) => ['put', put, `Kv-${name}`, '0'] as const),
    ['put', put, 'kv-expected-revision', '0'],
    ['put', put, 'Kv-Overwrite', 'false'],
    ['put', put, 'kv-keep-ttl', 'true'],
    ['put', { ...put, keepTtl: true }, 'kv-keep-ttl', 'false'],
    ['incr', { key: 'n' }, 'kv-once', 'n1/a/1 _INBOX.a'],
    ['put', put, 'Kv-Sesion', `${'a'.repeat(22)} 1 1`],
    ['put', put, 'Kv-Write-Quorum', '3'],
    ['put', { ...put, expectedRevision: 3 }, 'Kv-Expected-Revision', '0'],
    ['del', { key: 'k', purge: true }, 'Kv-Purge', 'false'],
    ['incr', { key: 'n', by: 5 }, 'Kv-By', '0'],
    ['txn', bodiesByOperation.txn, 'Kv-Expected-Revision', '0'],
    ['get', { key: 'k', consistency: 'one' }, 'Kv-Max-Staleness', '0'],
    ['get', { key: 'k', available: true }, 'Kv-Max-Staleness', '0'],
  ] as const;
  for (const [op, body, header, text] of rows)
    t.like(errorOf(await request(`kv.${op}.default`, body, { [header]: text })), refused, `${op} ${header}`);
  t.deepEqual(cluster.batches, []);
});

test("finding a request's bucket does not go through the shards", async (t) => {
  const { map } = (await startAtNewestLevel()).cluster;
  const unreadableShards = { get: () => t.fail('the shards were read') };
  t.like(findBucketIn(Object.defineProperty({ ...map }, 'shards', unreadableShards), 'sessions'), { ttlMs: 1000 });
});

test('a leaderless bucket accepts a flag that is false, and refuses one that is true', async (t) => {
  const { request, cluster, client, clock } = await startServiceFixture({ hasMap: true });
  new FakeLeaderless(cluster);
  for (const isSet of [false, true]) {
    const codes = [
      await request('kv.put.siblings', { ...put, keepTtl: isSet }),
      await request('kv.put.siblings', { ...put, ifAbsent: isSet }),
      await request('kv.put.siblings.k', 'v', { 'Kv-Keep-Ttl': String(isSet) }),
      await request('kv.del.siblings.k', '', { 'Kv-Purge': String(isSet) }),
    ].map((response) => errorOf(response)?.code);
    const write = client.put('siblings', 'k', 'v', { keepTtl: isSet, ifAbsent: isSet });
    codes.push(await clock.until(write.then(() => undefined).catch(({ code }) => code)));
    t.deepEqual(codes, new Array(5).fill(isSet ? 'BAD_REQUEST' : undefined));
  }
});

test('a limit on staleness is refused by a scan that its bucket serves at level one', async (t) => {
  const { request } = await startAtNewestLevel();
  const headers = { 'Kv-Max-Staleness': '500' };
  t.like(errorOf(await request('kv.scan.sessions', {}, headers)), refused);
  t.like(errorOf(await request('kv.scan.default', {}, { ...headers, 'Kv-Consistency': 'one' })), refused);
  t.is(errorOf(await request('kv.scan.sessions', { consistency: 'linearizable' }, headers)), undefined);
});

test('renewing and releasing a snapshot ignore the read options beside a body', async (t) => {
  const { request } = await startAtNewestLevel();
  for (const notice of ['renew', 'release']) {
    const body = { [notice]: true, snapshotId: 'unknown' };
    t.deepEqual(
      errorOf(await request('kv.scan.default', body, { 'Kv-Consistency': 'linearizable', 'Kv-Available': 'false' })),
      errorOf(await request('kv.scan.default', body)),
    );
  }
});

test('beside a body, a leaderless bucket accepts a request id only for a write that may be repeated', async (t) => {
  const { request, cluster } = await startServiceFixture({ hasMap: true });
  new FakeLeaderless(cluster);
  const headers = { 'Kv-Request-Id': 'a' };
  t.is(errorOf(await request('kv.put.siblings', put, headers)), undefined);
  t.is(errorOf(await request('kv.del.siblings', { key: put.key }, { ...headers, 'Kv-Purge': 'true' })), undefined);
  t.like(errorOf(await request('kv.put.siblings.k', 'v', headers)), refused);
  const ops = [
    { op: 'incr', key: 'n' },
    { op: 'del', key: 'm' },
  ];
  const { body } = await request('kv.batch.counter', { ops }, headers);
  t.like(JSON.parse(body).results, [{ error: refused }, { error: undefined }]);
});

test('each operation of a batch takes the headers as it would alone', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const ops = [
    { op: 'put', key: 'a', value: 'v', timeoutMs: 900 },
    { op: 'put', key: 'b', value: 'v', ttlMs: 5 },
    { op: 'del', key: 'c' },
    { op: 'exists', key: 'd' },
  ];
  const { body } = await request('kv.batch.default', { ops }, { 'Kv-Ttl': '60000', 'Kv-Timeout': '4000' });
  t.like(JSON.parse(body).results, [{ error: undefined }, { error: refused }, { found: false }, { found: false }]);
  t.deepEqual(
    cluster.batches.flatMap(({ batch }) => batch.operations.map(({ ttlMs }) => ttlMs)).sort(),
    [0, 0, 60_000],
  );
});

test('the request id of a batch tells its writes of one key apart, and is the same in a retry', async (t) => {
  const incr = { op: 'incr', key: 'n' };
  const idsOf = async (id: string) =>
    (await operationsFor('kv.batch.default', { ops: [incr, incr, incr] }, { 'Kv-Request-Id': id })).map(
      ({ clientId }) => clientId.toString('hex'),
    );
  const ids = await idsOf('a'.repeat(256));
  t.deepEqual(await idsOf('a'.repeat(256)), ids);
  t.is(new Set([...ids, ...(await idsOf('b'))]).size, 6);
});

test("an operation's own request id wins over that of its batch", async (t) => {
  const incr = { op: 'incr', key: 'n', requestId: 'own' };
  const headers = { 'Kv-Request-Id': 'shared' };
  const expected = await operationsFor('kv.batch.default', { ops: [incr] });
  t.deepEqual(await operationsFor('kv.batch.default', { ops: [incr] }, headers), expected);
  const encoded = encodePublicRequest('KvBatchRequest', { ops: [{ ...incr, key: Buffer.from(incr.key) }] });
  t.deepEqual(await operationsFor('kv.batch.default', encoded, { ...protobuf, ...headers }), expected);
});

test('a batch of transactions takes a timeout from a header, and no request id', async (t) => {
  const { request } = await startServiceFixture();
  const batch = [{ else: [{ op: 'get', key: Buffer.from('k') }] }];
  for (const header of ['Kv-Request-Id', 'Kv-Timeout']) {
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
    ...['Rollup', 'Incr', 'Batch-Id', 'Schedule', 'Schedule-Target'].map((name) => `Nats-${name}`),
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
  for (const headers of [republished, { 'Nats-Request-Info': '{}', 'Nats-TTL': '' }, { 'Nats-Msg-Id': '1' }])
    t.deepEqual(await operationsFor('kv.put.default.k', 'v', headers), plainPut);
  t.deepEqual(await operationsFor('kv.put.default', { key: 'k', value: 'v' }, { 'Nats-Msg-Id': '1' }), plainPut);
  t.is((await operationsFor('kv.get.default.k', '', { 'Nats-TTL': '5s', 'Nats-Msg-Id': '1' })).length, 1);
});

test('Nats-TTL is the TTL of a write that has no other', async (t) => {
  const ttlsOf = async (subject: string, body: string | object, headers: Headers) =>
    (await operationsFor(subject, body, headers)).map(({ ttlMs }) => ttlMs);
  const rows = [
    ['kv.put.default.k', 'v', { 'Nats-Stream': 'S', 'Nats-TTL': '1m30s' }, 90_000],
    ['kv.put.default', put, { 'Nats-Ttl': '5' }, 5000],
    ['kv.batch.default', { ops: [{ op: 'put', ...put }] }, { 'Nats-TTL': '5s' }, 5000],
    ['kv.put.default.k', 'v', { 'Nats-TTL': '5s', 'Kv-Ttl': '700' }, 700],
    ['kv.put.default', { ...put, ttlMs: 700 }, { 'Nats-TTL': '5s' }, 700],
    ['kv.del.default.k', '', { 'Nats-TTL': '5s' }, 0],
    ['kv.put.default.k', 'v', { 'Nats-TTL': 'never' }, 0],
    ['kv.put.default.k', 'v', { 'Nats-TTL': '0' }, 0],
    ['kv.put.sessions.k', 'v', { 'Nats-TTL': 'never' }, maxTtlMs],
  ] as const;
  for (const [subject, body, headers, ttlMs] of rows)
    t.deepEqual(await ttlsOf(subject, body, headers), [ttlMs], `${subject} ${JSON.stringify(headers)}`);
  const { request } = await startAtNewestLevel();
  t.like(errorOf(await request('kv.put.sessions.k', 'v', { 'Nats-TTL': '0' })), refused);
});

test('a rollup of the key is accepted only if the bucket keeps no history', async (t) => {
  const { request } = await startAtNewestLevel();
  t.is(errorOf(await request('kv.put.default.k', 'v', { 'Nats-Rollup': 'sub' })), undefined);
  t.like(errorOf(await request('kv.put.default.k', 'v', { 'Nats-Rollup': 'all' })), refused);
  t.like(errorOf(await request('kv.put.sessions.k', 'v', { 'Nats-Rollup': 'sub' })), refused);
});

test('a condition or a selection that is null or an empty header is refused', async (t) => {
  const { request, cluster, client, clock } = await startServiceFixture({ hasMap: true });
  new FakeLeaderless(cluster);
  await clock.until(client.put('siblings', 'k', 'v'));
  const rows: readonly (readonly [string, object | string, Headers?])[] = [
    ...['expectedRevision', 'expectedValue', 'expectedValueB64', 'ifAbsent'].flatMap((name) => [
      ['kv.put.default', { ...put, [name]: null }] as const,
      ['kv.txn.default', { ['then' as string]: [{ op: 'put', ...put, [name]: null }] }] as const,
    ]),
    ...['prefix', 'prefixB64', 'filter', 'gte', 'lt'].map((name) => ['kv.scan.default', { [name]: null }] as const),
    ['kv.count.default', { gte: null, lt: null }],
    ['kv.del.siblings', { key: 'k', field: null }],
    ['kv.del.siblings', { key: 'k', field: '' }],
    ['kv.put.siblings', { ...put, context: null }],
    ['kv.put.default', put, { 'Kv-Expected-Revision': '' }],
    ['kv.put.default.k', 'v', { 'Kv-Expected-Revision': '' }],
    ['kv.scan.default', {}, { 'Kv-Filter': '' }],
    ['kv.del.siblings', { key: 'k' }, { 'Kv-Field': '' }],
    ['kv.del.siblings.k', '', { 'Kv-Field': '' }],
  ];
  for (const [subject, body, headers] of rows)
    t.like(errorOf(await request(subject, body, headers)), refused, JSON.stringify([subject, body, headers]));
  t.is(errorOf(await request('kv.put.default', { ...put, expectedRevision: null, ifAbsent: true })), undefined);
  t.is(errorOf(await request('kv.scan.default', { prefix: 'a', prefixB64: null })), undefined);
});

test('any other null in JSON means that the field is absent', async (t) => {
  const nulls = { ttlMs: null, requestId: null };
  const withNulls = { ...put, ...nulls, keyB64: null, by: null };
  const expected = await operationsFor('kv.put.default', put);
  t.deepEqual(await operationsFor('kv.put.default', withNulls), expected);
  t.deepEqual(
    await operationsFor('kv.batch.default', { ops: [{ op: 'put', ...withNulls }], timeoutMs: null }),
    expected,
  );
  const { request } = await startServiceFixture();
  t.is(errorOf(await request('kv.scan.default', { gte: 'a', lt: null, after: null, limit: null })), undefined);
  t.is(errorOf(await request('kv.put.default', { ...put, ttlMs: null }, { 'Kv-Ttl': '1000' })), undefined);
  t.like(errorOf(await request('kv.put.default', { key: 'k', value: null })), refused);
  t.like(errorOf(await request('kv.cas.default', withNulls)), refused);
  const rawBatch = `[{"op":"del","headers":{"${callOrderHeader}":"7 1"},"bytes":null}]\n`;
  t.is(errorOf(await request('kv.del.default.k', rawBatch, { [rawBatchHeader]: 'true' })), undefined);
});
