/**
 * Goal: scans and counts of the NATS API take turns, leave capacity for point operations, and end at their caller's
 * timeout.
 * Method: a service whose nodes return short pages slowly, on a virtual clock.
 */
import test from '#ava';
import { pause } from '../../../../../src/base/index.js';
import { type FindOptions, onPassed, scanTimeoutError } from '../../../../../src/protocol/calls/index.js';
import { type ServiceFixture, startServiceFixture } from '../../../../support/fakes/service-fixture.js';

type Page = { items: { key: string }[]; more: boolean; resumeAfter?: string };
type Options = Parameters<typeof startServiceFixture>[0];

const keys = Array.from({ length: 100 }, (_, at) => `k${String(at).padStart(2, '0')}`);

/** A page of a node has one key, and takes 100 ms. */
async function slowFixture(options: Options = {}, value = 'v'): Promise<ServiceFixture> {
  const fixture = await startServiceFixture({ nodes: 1, shards: 1, ...options });
  const { bus, client, clock, cluster } = fixture;
  for (const key of keys) await clock.until(client.put('default', key, value));
  cluster.scanPagePairs = 1;
  bus.delayMs = ({ subject }) => (subject.includes('.scan.n') ? 100 : 0);
  return fixture;
}

const codeIn = (body: string | Buffer): string | undefined => JSON.parse(body.toString()).error?.code;

test('running counts finish although another one waits, which times out without asking for a page', async (t) => {
  const { bus, request, clock, cluster } = await slowFixture();
  const body = Buffer.from(JSON.stringify({ timeoutMs: 1050 }));
  const counts = Array.from({ length: 5 }, () => bus.request('kv.count.default', body));
  const responses = await clock.until(Promise.all(counts));
  t.deepEqual(
    responses.map(({ payload }) => codeIn(payload) ?? JSON.parse(String(payload)).count),
    [100, 100, 100, 100, 'TIMEOUT'],
  );
  await clock.advance(10_000);
  t.is(cluster.scanRequests, 4 * 100);
  t.is(JSON.parse((await request('kv.count.default')).body).count, 100, 'without one it goes on while pages come');
});

test('a count whose pages keep coming may outlast its timeout', async (t) => {
  const { request } = await slowFixture();
  t.like(JSON.parse((await request('kv.count.default', { timeoutMs: 500 })).body), { count: 100 });
});

test('a count ends after 600 s, and asks for no further page', async (t) => {
  const { bus, client, clock, cluster } = await slowFixture();
  await clock.until(
    client.putMany(
      'default',
      Array.from({ length: 1200 }, (_, at) => [`more${at}`, 'v'] as const),
    ),
  );
  bus.delayMs = ({ subject }) => (subject.includes('.scan.n') ? 500 : 0);
  const startedMs = clock.nowMs();
  const { payload } = await clock.until(bus.request('kv.count.default', Buffer.alloc(0)), 700_000);
  t.deepEqual([codeIn(payload), Math.round((clock.nowMs() - startedMs) / 1000)], ['TIMEOUT', 600]);
  const { scanRequests } = cluster;
  await clock.advance(10_000);
  t.is(cluster.scanRequests, scanRequests);
});

test('a queued count is dropped at its timeout', async (t) => {
  const { bus, request, clock, service } = await slowFixture();
  const running = Array.from({ length: 4 }, () => bus.request('kv.count.default', Buffer.alloc(0)));
  t.is(codeIn((await request('kv.count.default', { timeoutMs: 500 })).body), 'TIMEOUT');
  t.like(service.rangeReadAdmission.counters, { apiScansDropped: 1 });
  await clock.until(Promise.all(running));
});

test('a scan that may be stale stays linearizable when its page times out while leaders respond', async (t) => {
  const { request } = await slowFixture();
  for (const timeoutMs of [1050, 60_000]) {
    const page = JSON.parse((await request('kv.scan.default', { available: true, timeoutMs })).body);
    t.like(page, { more: true, consistency: 'linearizable', stale: false });
  }
});

test('a slow scan ends after two seconds with a place to resume from', async (t) => {
  const { request, clock } = await slowFixture();
  const found: string[] = [];
  for (let page: Page = { items: [], more: true }; page.more;) {
    const startedMs = clock.nowMs();
    page = JSON.parse((await request('kv.scan.default', { after: page.resumeAfter, timeoutMs: 60_000 })).body);
    t.true(clock.nowMs() - startedMs <= 2000);
    found.push(...page.items.map(({ key }) => key));
  }
  t.deepEqual(found, keys);
});

test('a scan that finds nothing in time reports how far it got', async (t) => {
  const { request, cluster } = await slowFixture();
  cluster.scanPageEntries = 2;
  cluster.isVisibleInScans = (key) => key.toString() === 'k99';
  t.like(JSON.parse((await request('kv.scan.default', { timeoutMs: 1050 })).body), { more: true, resumeAfter: 'k19' });
  const last: Page = JSON.parse((await request('kv.scan.default', { after: 'k89' })).body);
  t.deepEqual([last.items.map(({ key }) => key), last.more], [['k99'], false]);
});

test('excess scans wait, slow counts get BUSY, and no point operation is delayed', async (t) => {
  const { bus, request, clock, cluster, service } = await slowFixture();
  const scans = Array.from({ length: 600 }, () => bus.request('kv.scan.default', Buffer.from('{"limit":1}')));
  const counts = Array.from({ length: 600 }, () => bus.request('kv.count.default', Buffer.alloc(0)));
  await clock.advance(150);
  t.is(cluster.scanRequests, 64 + 4);
  t.like(service.rangeReadAdmission.counters, { apiScansWaiting: 1200 - 68, apiScansRefused: 0 });
  t.is((await request('kv.get.default.k00')).body, 'v');
  const codes = (await clock.until(Promise.all([...scans, ...counts]))).map(({ payload }) => codeIn(payload));
  t.is(codes.filter((code) => code === undefined).length, 600 + 4);
  t.is(codes.filter((code) => code === 'BUSY').length, 600 - 4);
});

test('pages are shorter while many share the memory', async (t) => {
  const limits = { maxRequests: 1024, maxBytes: 2 * 1024 * 1024 };
  const { bus, clock, cluster } = await slowFixture({ limits }, 'v'.repeat(50_000));
  cluster.scanPagePairs = 1000;
  const lengthsOf = async (count: number): Promise<number[]> => {
    const scans = Array.from({ length: count }, () => bus.request('kv.scan.default', Buffer.alloc(0)));
    const responses = await clock.until(Promise.all(scans));
    return responses.map(({ payload }) => (JSON.parse(payload.toString()) as Page).items.length);
  };
  t.deepEqual(await lengthsOf(1), [20]);
  t.is((await lengthsOf(8))[0], 3);
});

test('a find with a key prefix in the subject reveals no position of another key', async (t) => {
  const { request, client, clock } = await startServiceFixture();
  const place = Buffer.from('the indexed value and key of another user');
  const find = (_bucket: string, _where: unknown, options: FindOptions): AsyncIterable<never> => {
    const next = async (): Promise<never> => {
      options[onPassed]?.(place);
      await pause(clock, 5000);
      throw scanTimeoutError();
    };
    return { [Symbol.asyncIterator]: () => ({ next }) };
  };
  Object.assign(client.transport, { find });
  const whole = await request('kv.find.default', { where: { age: {} }, prefix: 'eu.' });
  t.like(JSON.parse(whole.body), { more: true, resumeAfter: place.toString('base64url') });
  t.is(codeIn((await request('kv.find.default.eu.>', { age: {} })).body), 'TIMEOUT');
});
