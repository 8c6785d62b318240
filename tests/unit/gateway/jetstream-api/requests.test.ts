/**
 * Goal: the JetStream domain answers every request once, in the form that its clients read, and keeps to the node's limits.
 * Method: its service with a real client against fake nodes; requests as any NATS client would make them.
 */
import test from '#ava';
import { startJetStream } from '../../../../src/gateway/jetstream-api/index.js';
import { type ServiceFixture, startServiceFixture } from '../../../support/fakes/service-fixture.js';
import { silentLogger } from '../../../support/silent-logger.js';

type Limits = NonNullable<Parameters<typeof startServiceFixture>[0]>['limits'];

async function start(limits?: Limits): Promise<ServiceFixture & { readonly door: ReturnType<typeof startJetStream> }> {
  const fixture = await startServiceFixture(limits === undefined ? {} : { limits, maxQueuedBytes: 0 });
  const { bus, client, service } = fixture;
  const delivery = { leaf: undefined, watches: {} as never, clock: fixture.clock, cluster: 'test', maxBytes: 0 };
  const door = startJetStream(bus, client.transport, {
    domain: 'd',
    responder: service.responder,
    logger: silentLogger,
    delivery,
  });
  return { ...fixture, door };
}

const put = '$JS.d.API.$KV.cities.paris';
const directGet = '$JS.d.API.DIRECT.GET.KV_cities.$KV.cities.paris';

test('a refusal or a missing stream counts as one failure, but a missing key or a wrong sequence does not', async (t) => {
  const { request, service } = await start();
  const { counters } = service.responder.requestCounts;
  await request(directGet);
  await request(put, 'v', { 'Nats-Expected-Last-Subject-Sequence': '5' });
  t.like(counters, { apiFailures: 0, apiOtherRequests: 0 });
  await request('$JS.d.API.$KV.none.k', 'v');
  await request('$JS.d.API.DIRECT.GET.KV_none.$KV.none.k');
  await request('$JS.d.API.DIRECT.GET.KV_cities', 'not JSON');
  await request(put, 'v', { 'Nats-TTL': 'soon' });
  await request('$JS.d.API.STREAM.INFO.other');
  t.like(counters, { apiFailures: 5, apiOtherRequests: 1 });
});

test('a value comes with the headers that clients need, and a missing value as a status', async (t) => {
  const { request, bus } = await start();
  await request(directGet);
  t.deepEqual(bus.published.at(-1)?.options.status, { code: 404, description: 'Message Not Found' });
  t.deepEqual(JSON.parse((await request(put, 'capital')).body), { stream: 'KV_cities', seq: 1, domain: 'd' });
  const { body, headers } = await request(directGet);
  t.is(body, 'capital');
  t.deepEqual(headers, {
    'Nats-Stream': 'KV_cities',
    'Nats-Subject': '$KV.cities.paris',
    'Nats-Sequence': '1',
    'Nats-Time-Stamp': '1970-01-01T00:00:01Z',
  });
});

test('a subject in the body stands for a key of the bucket that the request names, and of no other', async (t) => {
  const { request } = await start();
  await request(put, 'capital');
  const get = async (stream: string, body: object): Promise<Record<string, Record<string, unknown>>> =>
    JSON.parse((await request(`$JS.d.API.STREAM.MSG.GET.${stream}`, body)).body);
  const asked = { last_by_subj: '$KV.cities.paris' };
  t.is((await get('KV_cities', asked)).message?.data, Buffer.from('capital').toString('base64'));
  t.is((await get('KV_default', asked)).error?.err_code, 10037);
  t.regex(
    String((await get('KV_cities', { last_by_subj: '$KV.cities.*' })).error?.description),
    /with wildcards requires an ordered bucket/,
  );
  t.regex(String((await get('KV_cities', { seq: 1 })).error?.description), /omit the revision/);
});

test('overload is refused in the form of the request, under the same limit as the public subjects', async (t) => {
  const { request, bus, clock } = await start({ maxRequests: 1, maxBytes: 1000 });
  bus.delayMs = ({ subject }) => (subject.startsWith('_kv.') ? 500 : 1);
  void bus.request('kv.get.cities.paris', Buffer.alloc(0));
  await clock.until(new Promise<void>((resolve) => clock.after(5, resolve)));
  t.regex(JSON.parse((await request(put, 'capital')).body).error.description, /^BUSY: /);
  await request(directGet);
  t.regex(bus.published.at(-1)?.options.status?.description ?? '', /^BUSY: /);
});

test('a write without a reply subject is done; one with a reply subject of the cluster is not', async (t) => {
  const { request, bus, cluster } = await start();
  bus.publish('client', put, Buffer.from('a'), { replyTo: '_kv.test.node.n1' });
  bus.publish('client', put, Buffer.from('b'), { replyTo: 'kv.put.cities.rome' });
  await request(directGet);
  t.is(cluster.data.size, 0);
  bus.publish('client', put, Buffer.from('c'));
  t.is((await request(directGet)).body, 'c');
});

test('a stopping service accepts no more requests, and answers those in flight', async (t) => {
  const { clock, door: service, bus } = await start();
  bus.delayMs = ({ subject }) => (subject.startsWith('_kv.') ? 100 : 1);
  const asked = bus.request(put, Buffer.from('capital'));
  await clock.until(new Promise<void>((resolve) => clock.after(10, resolve)));
  await clock.until(service.stop());
  t.is(JSON.parse((await clock.until(asked)).payload.toString()).seq, 1);
  t.true((await clock.until(bus.request(put, Buffer.from('late')))).noResponders);
});

test('errors and the account have the fields of nats-server, which the Python client demands', async (t) => {
  const { request } = await start();
  const { error } = JSON.parse((await request('$JS.d.API.STREAM.INFO.KV_missing')).body);
  t.deepEqual(error, { code: 404, err_code: 10059, description: 'stream not found' });
  t.like(JSON.parse((await request('$JS.d.API.INFO')).body), {
    api: { level: 1 },
    limits: {
      max_ack_pending: -1,
      memory_max_stream_bytes: -1,
      storage_max_stream_bytes: -1,
      max_bytes_required: false,
    },
  });
});

test('a stream setting that is not a number is refused', async (t) => {
  const { request } = await start();
  const { body } = await request('$JS.d.API.STREAM.CREATE.KV_cities', { max_msgs_per_subject: { toString: 0 } });
  t.is(JSON.parse(body).error.description, 'max_msgs_per_subject must be a number');
});
