/**
 * Goal: both APIs queue what they cannot start, honour timeouts in the queue, and lose no write in silence.
 * Method: the services with a window of one request, in front of slow fake nodes, on a virtual clock.
 */
import test from '#ava';
import { emptyBytes, newestFeatureLevel } from '../../../../../src/base/index.js';
import { startJetStream } from '../../../../../src/gateway/jetstream-api/index.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';
import { silentLogger } from '../../../../support/silent-logger.js';

const value = Buffer.from('v');
const jetStreamKey = '$JS.d.API.$KV.default.';

async function start(delayMs: number, maxQueuedBytes = 1e6) {
  const warnings: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
  const fixture = await startServiceFixture({
    limits: { maxRequests: 1, maxBytes: 1e6 },
    maxQueuedBytes,
    logger,
    hasMap: true,
  });
  const { bus, client, clock, service } = fixture;
  const delivery = { leaf: undefined, watches: {} as never, clock, cluster: 'test', maxBytes: 0 };
  const jetStream = startJetStream(bus, client.transport, {
    domain: 'd',
    responder: service.responder,
    logger,
    delivery,
  });
  bus.delayMs = ({ subject }) => (subject.startsWith('_kv.') ? delayMs : 0);
  return { ...fixture, jetStream, warnings };
}

test('queued JetStream writes keep their order whatever their reply subjects, and a stop waits for them', async (t) => {
  const { bus, clock, client, cluster, jetStream } = await start(5);
  for (let at = 0; at < 20; at++)
    bus.publish('client', `${jetStreamKey}k`, Buffer.from(`${at}`), at < 15 ? {} : { replyTo: `inbox${at}.1` });
  await clock.advance(1);
  await clock.until(jetStream.stop());
  t.is(cluster.appliedWrites.length, 20);
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), '19');
});

test('a request whose timeout passes in the queue is not executed', async (t) => {
  const { bus, clock, cluster, service } = await start(300);
  const json = (body: object): Buffer => Buffer.from(JSON.stringify(body));
  const put = { key: 'late', value: 'v', timeoutMs: 150 };
  const responses = await clock.until(
    Promise.all([
      bus.request('kv.put.default.first', value),
      bus.request('kv.put.default.late', value, { 'Kv-Timeout': '150' }),
      bus.request('kv.put.default', json(put)),
      bus.request('kv.batch.default', json({ ops: [{ op: 'put', ...put }] })),
    ]),
  );
  for (const { payload } of responses.slice(1)) {
    const body = JSON.parse(payload.toString());
    t.like((body.results?.[0] ?? body).error, { code: 'TIMEOUT', happened: 'no' });
  }
  await clock.advance(2000);
  t.is(cluster.appliedWrites.length, 1);
  t.like(service.responder.counters, { apiQueueTimeouts: 2, apiQueuedRequests: 0 });
});

test('a request has only the rest of its timeout after the queue', async (t) => {
  const { bus, request } = await start(300);
  void bus.request('kv.put.default.first', value);
  t.regex((await request('kv.get.default.first', '', { 'Kv-Timeout': '500' })).body, /"TIMEOUT"/);
});

test('a renewal does not wait behind other requests', async (t) => {
  const { bus, clock, service } = await start(300);
  for (const operation of ['get', 'get', 'renew']) void bus.request(`kv.${operation}.default.{a}`, emptyBytes);
  await clock.advance(1);
  t.like(service.responder.counters, { apiQueuedRequests: 1 });
  t.is(service.responder.requestCounts.counters.apiBusy, 0);
});

test('a leaderless request does not wait behind those for Raft shards', async (t) => {
  const { bus, clock, cluster, service } = await start(300);
  const buckets = cluster.map.buckets.map((bucket) =>
    bucket.name === 'cities' ? { ...bucket, merging: {} as never } : bucket,
  );
  cluster.map = { ...cluster.map, buckets };
  for (const bucket of ['default', 'default', 'cities']) void bus.request(`kv.get.${bucket}.k`, emptyBytes);
  await clock.advance(1);
  t.like(service.responder.counters, { apiQueuedRequests: 1, apiInflightRequests: 2 });
});

test('a get by sequence is admitted as a costly request', async (t) => {
  const { bus, clock, service } = await start(300);
  void bus.request('kv.get.default.a', emptyBytes);
  for (const seq of [0, 7]) void bus.request('$JS.d.API.STREAM.MSG.GET.KV_default', Buffer.from(`{"seq":${seq}}`));
  await clock.advance(1);
  t.like(service.responder.counters, { apiQueuedRequests: 1 });
});

test('every failed write without a usable reply subject is counted, and logged at a limited rate', async (t) => {
  const { bus, clock, service, warnings } = await start(5, 0);
  const publish = (subject: string, body = 'v', options = {}) =>
    bus.publish('client', subject, Buffer.from(body), options);
  const failures = [
    () => publish('kv.put.missing.k'),
    () => publish('kv.incr.default.k', 'no number'),
    () => publish('kv.batch.default', '{"ops":[{"op":"put","key":"k"},{"op":"get","key":"none"}]}'),
    () => publish('kv.put.default.k', 'v', { replyTo: 'kv.put.default.other' }),
    () => publish('kv.put.default.k', 'v', { headers: { 'Kv-Once': 'n1/former/0 inbox.1' } }),
    () => ['a', 'b'].map((key) => publish(`kv.put.default.${key}`)),
    () => publish('$JS.d.API.$KV.missing.k'),
    () => publish(`${jetStreamKey}k`, 'v', { headers: { 'KV-Operation': 'unknown' } }),
    () => publish(`${jetStreamKey}k`, 'v', { replyTo: 'kv.put.default.other' }),
    () => ['a', 'b'].map((key) => publish(jetStreamKey + key)),
  ];
  for (const [at, fail] of failures.entries()) {
    fail();
    await clock.advance(900);
    t.is(service.responder.counters.apiLostWrites, at + 1, String(fail));
  }
  t.is(warnings.length, 1);
  await clock.advance(5000);
  t.like(warnings[1], { subject: '$KV.default', total: failures.length }, 'the next line needs no further failure');
  publish('kv.incr.default.k', 'no number');
  await clock.advance(1);
  t.is(warnings.length, 2);
  await clock.until(service.stop());
  t.deepEqual(warnings[2], { subject: 'kv.incr.default', code: 'BAD_REQUEST', total: failures.length + 1 }, 'no key');
});

test('the first requests of new watches are queued, and delay neither other watches nor those of one key', async (t) => {
  const { bus, clock, service } = await startServiceFixture({ ignoresWatches: true });
  const watch = (body: object) => void bus.request('kv.watch.default', Buffer.from(JSON.stringify(body)));
  for (let at = 0; at < 100; at++) watch({});
  for (const body of [{ since: 'token' }, { prefix: 'k', exact: true }, { beat: 'inbox.beat' }]) watch(body);
  await clock.advance(1);
  t.is(service.responder.counters.apiQueuedRequests, 100 - 16);
});

test('the direct client sends a node a limited number of page requests at a time', async (t) => {
  const { bus, client, clock, cluster } = await startServiceFixture({ nodes: 1, shards: 1 });
  bus.delayMs = ({ subject }) => (subject.includes('.scan.n') ? 100 : 0);
  const counts = Promise.all(Array.from({ length: 300 }, () => client.count('default')));
  const late = t.throwsAsync(client.count('default', { timeoutMs: 120 }), { code: 'TIMEOUT' });
  await clock.advance(150);
  t.is(cluster.scanRequests, 96);
  await clock.until(Promise.all([counts, late]));
  t.is(cluster.scanRequests, 300);
});

test('the direct client runs a limited number of transactions, and the wait counts against their timeout', async (t) => {
  const { client, clock, cluster } = await startServiceFixture();
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel };
  await clock.until(client.map());
  cluster.script = () => 'lost';
  const transact = (timeoutMs: number): Promise<unknown> =>
    client.transact('default', { do: [{ op: 'put', key: 'k', value }] }, { timeoutMs }).catch((error) => error);
  const running = Promise.all(Array.from({ length: 512 }, () => transact(100)));
  t.like(await clock.until(transact(50)), { code: 'TIMEOUT', happened: 'no' });
  await clock.until(running);
  t.like(await clock.until(transact(50)), { code: 'TIMEOUT', happened: 'unknown' });
});

test('transactions that wait for a shard that is down delay none on another shard', async (t) => {
  const { client, clock, cluster } = await startServiceFixture({ shards: 16 });
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: newestFeatureLevel };
  await clock.until(client.map());
  const sent = new Set<string>();
  cluster.script = ({ key }) => {
    sent.add(key.toString());
    return 'lost';
  };
  const transact = (...keys: string[]): Promise<unknown> =>
    client.transact('default', { do: keys.map((key) => ({ op: 'put', key, value })) }).catch(() => {});
  for (let at = 0; at < 1000; at++) void transact(`{up}${at}`, `{down}${at}`);
  await clock.advance(10);
  t.is(sent.size, 512);
  void transact('{up}');
  await clock.advance(100);
  t.true(sent.has('{up}'));
});
