/**
 * Goal: the operations on one key of a batch keep their order, and a key's batch does only what its subject permits.
 * Method: requests to a real service with fake nodes.
 */
import test from '#ava';
import { newestFeatureLevel } from '../../../../../src/base/index.js';
import {
  callOrderHeader,
  decodePublicResponse,
  encodePublicRequest,
  formatCallOrder,
  keyBatchHeader,
  OperationKind,
  OrderRefusal,
  type PublicSingleKeyRequest,
  parseCallOrder,
} from '../../../../../src/protocol/wire/index.js';
import { refusal, result } from '../../../../support/fakes/fake-cluster.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';

const key = Buffer.from('k');
const put = { op: 'put', key, value: Buffer.from('v') };
const get = { op: 'get', key };

test('a key’s batch is refused whole if its subject does not permit an operation', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const send = async (subject: string, ops: readonly PublicSingleKeyRequest[], headers = {}) => {
    const body = encodePublicRequest('KvKeyBatchRequest', { ops: [...ops] });
    const { message } = await request(subject, body, { [keyBatchHeader]: 'true', ...headers });
    return decodePublicResponse('KvBatchAnswer', message.payload);
  };
  const refused = [
    ['kv.get.default.k', [get, put], 'DENIED'],
    ['kv.put.default', [put, get], 'DENIED'],
    ['kv.putIfAbsent.default.k', [put], 'DENIED'],
    ['kv.put.default.other', [put], 'DENIED'],
    ['kv.put.default.k', [{ ...put, expectedValue: key }], 'DENIED'],
    ['kv.txn.default.k', [put, { op: 'history', key }], 'DENIED'],
    ['kv.txn.default.k', [put, { ...get, atRevision: 1 }], 'DENIED'],
    ['kv.txn.default.k', [put, { op: 'del', key, purge: true }], 'DENIED'],
    ['kv.txn.default.k', [{ ...put, lease: key }], 'DENIED'],
    ['kv.batch.default', [put, { ...put, key: Buffer.from('other') }], 'BAD_REQUEST'],
    ['kv.scan.default.k', [put], 'BAD_REQUEST'],
    ['kv.put.missing.k', [put], 'NOT_FOUND'],
  ] as const;
  for (const [subject, ops, code] of refused)
    t.like((await send(subject, ops)).error, { code, happened: 'no' }, subject);
  for (const headers of [{ 'Kv-Ttl': '5' }, { [callOrderHeader]: '7 1' }])
    t.is((await send('kv.put.default.k', [put, put], headers)).error?.code, 'BAD_REQUEST');
  t.deepEqual(cluster.appliedWrites, []);
  t.like((await send('kv.txn.default.k', [put, { op: 'what' }, get])).results, [
    { revision: 1 },
    { error: { code: 'BAD_REQUEST' } },
    { value: put.value },
  ]);
});

test('a key’s batch stops after an operation that has expired in the queue', async (t) => {
  const { request, bus, cluster } = await startServiceFixture({ limits: { maxRequests: 1, maxBytes: 1e6 } });
  bus.delayMs = () => 20;
  void bus.request('kv.get.default.other', Buffer.alloc(0));
  const body = encodePublicRequest('KvKeyBatchRequest', { ops: [{ ...put, timeoutMs: 5 }, put] });
  const { message } = await request('kv.put.default.k', body, { [keyBatchHeader]: 'true' });
  t.deepEqual(
    decodePublicResponse('KvBatchAnswer', message.payload).results?.map(({ error }) => error?.code),
    ['TIMEOUT'],
  );
  t.deepEqual(cluster.appliedWrites, []);
});

test('a key’s batch stops after a getdel that the client may have to repeat for lack of space', async (t) => {
  const { request, bus, client, clock } = await startServiceFixture();
  await clock.until(client.put('default', 'k', Buffer.alloc(bus.maxPayloadBytes / 2)));
  const body = encodePublicRequest('KvKeyBatchRequest', { ops: [{ op: 'getdel', key }, get] });
  const { message } = await request('kv.batch.default', body, { [keyBatchHeader]: 'true' });
  t.is(decodePublicResponse('KvBatchAnswer', message.payload).results?.length, 1);
});

test('a write with a request id that was refused for now is fenced before the next, since it may have a copy', async (t) => {
  const { request, client, clock, cluster } = await startServiceFixture();
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel };
  await clock.advance(10_000);
  // The response reports the new epoch, so the client fetches the map.
  await clock.until(client.get('default', 'k'));
  await clock.advance(100);
  let isFenced = false;
  cluster.script = ({ kind, clientId, predecessor, requestId }) => {
    isFenced ||= kind === OperationKind.FenceKey;
    if (predecessor) return result(requestId, { code: OrderRefusal.OutOfOrder });
    return clientId.length > 0 ? refusal(requestId, 'BUSY') : result(requestId, { revision: isFenced ? 2 : 1 });
  };
  const body = encodePublicRequest('KvKeyBatchRequest', { ops: [{ ...put, requestId: 'once', timeoutMs: 8 }, put] });
  const { message } = await request('kv.put.default.k', body, { [keyBatchHeader]: 'true', [callOrderHeader]: '7 1 1' });
  t.like(decodePublicResponse('KvBatchAnswer', message.payload).results, [
    { error: { happened: 'no' } },
    { revision: 2 },
  ]);
});

test('each read of a batch sees exactly the earlier writes of its key', async (t) => {
  const { request } = await startServiceFixture();
  const counts = Array.from({ length: 70 }, (_, at) => at + 1);
  const ops = counts.flatMap(() => [
    { op: 'incr', key: 'n' },
    { op: 'get', key: 'n' },
  ]);
  const { results } = JSON.parse((await request('kv.batch.default', { ops, timeoutMs: 60_000 })).body) as {
    results: { value: unknown }[];
  };
  t.deepEqual(
    results.map(({ value }) => value),
    counts.flatMap((count) => [count, String(count)]),
  );
});

test('the order header survives a round trip, and an invalid one is refused', async (t) => {
  const calls = [900, 901, 17].map((sequence) => ({ writer: 2 ** 48 - 1, sequence, needsFence: sequence === 901 }));
  t.deepEqual(parseCallOrder(formatCallOrder(calls), 3), calls);
  const { request } = await startServiceFixture();
  for (const text of ['', '7', '0 1', '7 0', '7 -1', '7 1 1', '7 1.5', `${2 ** 48} 1`])
    t.regex((await request('kv.put.default.k', 'v', { [callOrderHeader]: text })).body, /BAD_REQUEST/, text);
});
