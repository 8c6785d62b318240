/**
 * Goal: concurrent calls share messages, and each still has the outcome and the independence of a call that is sent alone.
 * Method: a real service with fake nodes, on a bus that drops or denies the messages which the test chooses.
 */
import test from '#ava';
import { RingraftError, seededRandom } from '../../../../../src/base/index.js';
import { connectRequests } from '../../../../../src/client/api/index.js';
import { errorResponse } from '../../../../../src/gateway/api/responses/response.js';
import { decodePublicResponse, leaderlessSessionError } from '../../../../../src/protocol/wire/index.js';
import { FakeLeaderless } from '../../../../support/fakes/fake-leaderless.js';
import type { LocalBus, PublishedMessage } from '../../../../support/fakes/local-bus.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';

const batchSubject = 'kv.batch.default';
const keys = Array.from({ length: 100 }, (_, at) => `k${at}`);
/** The first calls of a burst leave before many are in flight. */
const sentAlone = 7;

const outcomeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    () => 'done',
    ({ code, happened }: RingraftError) => `${code} ${happened}`,
  );
const isResponse = (bus: LocalBus, { subject }: PublishedMessage, requestSubject = batchSubject): boolean =>
  bus.published.some((request) => request.subject === requestSubject && request.options.replyTo === subject);

/** A client that has made one burst of calls, in which it has sent its empty batch. */
async function warmedUp(prepare: (fixture: Awaited<ReturnType<typeof startServiceFixture>>) => void = () => {}) {
  const fixture = await startServiceFixture();
  const { bus, clock } = fixture;
  prepare(fixture);
  const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3) });
  const all = <T>(call: (key: string) => Promise<T>): Promise<T[]> => clock.until(Promise.all(keys.map(call)));
  await all((key) => client.put('default', key, '0'));
  bus.published.length = 0;
  const sentTo = (subject: string): number => bus.published.filter((one) => one.subject === subject).length;
  const values = async (): Promise<Set<string | undefined>> =>
    new Set(await all(async (key) => (await client.get('default', key))?.value.toString()));
  return { ...fixture, client, all, sentTo, values };
}

test('calls of one turn share a message, get the results of single calls and are counted by their endpoint', async (t) => {
  const { client, clock, all, sentTo, service } = await warmedUp();
  await all((key) => client.put('default', key, `value of ${key}`));
  t.deepEqual([sentTo('kv.put.default'), sentTo(batchSubject)], [sentAlone, 1]);
  t.is(service.statistics.find(({ name }) => name === 'put')?.requests, 2 * keys.length);

  await clock.until(client.delete('default', 'k50'));
  const together = await all((key) => client.lookUp('default', key));
  t.is(together[51]?.item?.value.toString(), 'value of k51');
  for (const [at, key] of keys.entries()) t.deepEqual(together[at], await clock.until(client.lookUp('default', key)));

  const created = await all((key) => outcomeOf(client.put('default', key, 'new', { ifAbsent: true })));
  t.deepEqual(
    created,
    keys.map((key) => (key === 'k50' ? 'done' : 'CONFLICT no')),
  );
  t.is(sentTo(batchSubject), 3);
});

test('a key that gets no result does not delay the other calls of its batch', async (t) => {
  const { client, clock, cluster, sentTo } = await warmedUp();
  cluster.script = ({ key }) => (key.toString() === 'k50' ? 'lost' : undefined);
  const outcomes = new Map<string, unknown>();
  for (const key of keys) void outcomeOf(client.incr('default', key)).then((outcome) => outcomes.set(key, outcome));
  await clock.advance(50);
  t.deepEqual([sentTo(batchSubject), outcomes.size, outcomes.has('k50')], [1, keys.length - 1, false]);
  await clock.advance(6000);
  t.is(outcomes.get('k50'), 'TIMEOUT unknown');
});

test('the calls of a batch that have their results no longer count in admission control', async (t) => {
  const { client, clock, cluster, service } = await warmedUp();
  cluster.script = ({ key }) => (key.toString() === 'k50' ? 'lost' : undefined);
  for (let burst = 0; burst < 20; burst++) {
    for (const key of keys) void outcomeOf(client.incr('default', key));
    await clock.advance(50);
  }
  t.is(service.responder.requestCounts.counters.apiBusy, 0);
});

test('if the response is lost, the calls are retried, and each write takes effect once', async (t) => {
  const { client, bus, all, values } = await warmedUp();
  bus.filter = (message) => !isResponse(bus, message);
  const outcomes = await all((key) => outcomeOf(client.incr('default', key)));
  t.deepEqual(new Set(outcomes.slice(sentAlone)), new Set(['done']));
  t.deepEqual(await values(), new Set(['1']));
});

test('if the response is lost, the writes of a leaderless bucket are not retried and may have happened', async (t) => {
  const { client, bus, all } = await warmedUp(({ cluster }) => new FakeLeaderless(cluster));
  await all((key) => client.incr('counter', key));
  bus.filter = (message) => !isResponse(bus, message, 'kv.batch.counter');
  const outcomes = await all((key) => outcomeOf(client.incr('counter', key)));
  t.deepEqual(new Set(outcomes.slice(sentAlone)), new Set(['TIMEOUT unknown']));
  const values = await all(async (key) => (await client.get('counter', key))?.value.toString());
  t.deepEqual(new Set(values), new Set(['2']));
});

test('when NATS begins to deny batches, the calls are sent alone', async (t) => {
  const { client, bus, clock, all, sentTo, values } = await warmedUp();
  bus.filter = ({ subject }) => {
    if (subject === batchSubject) clock.after(1, () => bus.denySubject(subject));
    return subject !== batchSubject;
  };
  t.deepEqual(await values(), new Set(['0']));
  await clock.advance(120_000);
  await all((key) => client.incr('default', key));
  t.deepEqual(await values(), new Set(['1']));
  t.deepEqual([sentTo('kv.incr.default'), sentTo(batchSubject)], [keys.length, 1]);
});

test('a denial of another message does not make the client repeat the writes of a batch', async (t) => {
  const { client, bus, clock, all, values } = await warmedUp();
  clock.after(1, () => bus.denySubject(batchSubject));
  await all((key) => client.incr('default', key));
  t.deepEqual(await values(), new Set(['1']));
});

test('nothing is batched if only one response to a request is delivered, as between accounts', async (t) => {
  const { sentTo, values } = await warmedUp(({ bus }) => {
    bus.filter = (message) =>
      !isResponse(bus, message) || decodePublicResponse('KvBatchAnswer', message.payload).more === true;
  });
  t.deepEqual(await values(), new Set(['0']));
  t.is(sentTo(batchSubject), 0);
});

test('a large value is read again alone, and so are the next reads', async (t) => {
  const { client, clock, sentTo, values } = await warmedUp();
  const large = 'x'.repeat(20_000);
  await clock.until(client.put('default', 'k50', large));
  t.deepEqual(await values(), new Set(['0', large]));
  t.is(sentTo('kv.get.default'), sentAlone + 1);
  await values();
  t.is(sentTo(batchSubject), 1);
});

test('a call that waits is sent with the options that it was made with', async (t) => {
  const { client, clock, values } = await warmedUp();
  const admitted = Array.from({ length: 256 }, () => client.get('default', 'k0'));
  const options = {};
  const waiting = client.get('default', 'k0', options);
  Object.assign(options, { field: null });
  await clock.until(Promise.all([...admitted, waiting]));
  t.deepEqual(await values(), new Set(['0']));
});

/** A client with calls that get no result. */
async function withSlowCalls(count: number) {
  const fixture = await warmedUp();
  const { client, clock, cluster } = fixture;
  const durationOf = async (call: (key: string) => Promise<unknown>): Promise<number> => {
    const startedMs = clock.nowMs();
    for (const key of keys) await clock.until(call(key));
    return clock.nowMs() - startedMs;
  };
  const aloneMs = await durationOf((key) => client.get('default', key));
  cluster.script = ({ key }) => (key.toString().startsWith('slow') ? 'lost' : undefined);
  for (let index = 0; index < count; index++) void outcomeOf(client.put('default', `slow${index}`, ''));
  await clock.advance(50);
  return { ...fixture, durationOf, aloneMs };
}

test('a write that waits for its message is sent before the client closes', async (t) => {
  const { client, clock } = await withSlowCalls(16);
  const outcome = outcomeOf(client.put('default', 'last', ''));
  await clock.until(client.close());
  t.is(await outcome, 'done');
});

test('a sequential caller hardly waits for slow calls that never join it', async (t) => {
  const { client, durationOf, aloneMs } = await withSlowCalls(16);
  const besideMs = await durationOf((key) => client.get('default', key));
  t.true(besideMs < 1.1 * aloneMs, `${besideMs} ms against ${aloneMs} ms`);
});

test("the link's window is confirmed after a key's batch has taken the waiting calls along", async (t) => {
  const { client, clock, durationOf, aloneMs } = await withSlowCalls(40);
  // As in Node.js, promises settle between two deferred actions.
  clock.defer = (action) => void clock.after(0, action);
  const put = (key: string, bytes = 1) => client.put('default', key, Buffer.alloc(bytes));
  const firstPuts = [put('a'), put('b')];
  const queuedPuts = [put('a'), put('b'), put('b')];
  const burst = Promise.all(firstPuts).then(() => Promise.all(keys.slice(0, 7).map((key) => put(key, 5000))));
  await clock.until(Promise.all([burst, ...queuedPuts]));
  await clock.advance(50);
  t.true((await durationOf((key) => put(key, 5000))) < 2 * aloneMs);
});

test('a read that goes ahead of a stuck write is sent alone, so that it never shares a batch with that write', async (t) => {
  const { bus, client, clock, sentTo } = await warmedUp();
  bus.filter = ({ subject }) => subject !== batchSubject && !subject.startsWith('kv.put.');
  const calls = keys.flatMap((key) => [client.put('default', key, '1'), client.get('default', key)]).map(outcomeOf);
  await clock.advance(390);
  t.deepEqual([sentTo(batchSubject), sentTo('kv.get.default')], [1, keys.length]);
  await clock.until(Promise.all([client.close(), ...calls]));
});

test('the refusal of a session does not count as a bad request', async (t) => {
  const { requestCounts } = (await startServiceFixture()).service.responder;
  requestCounts.recordError(leaderlessSessionError('carts'));
  requestCounts.recordError(new RingraftError('BAD_REQUEST', 'the key is empty'));
  t.is(requestCounts.counters.apiBadRequests, 1);
});

test('the calls of a batch that a busy node refuses share messages again', async (t) => {
  const { client, bus, clock, all, sentTo, values } = await warmedUp();
  const { payload, headers } = errorResponse('protobuf', new RingraftError('BUSY', 'overloaded'));
  bus.filter = ({ subject, options: { replyTo = '' } }) => {
    if (subject !== batchSubject) return true;
    bus.filter = () => true;
    clock.after(1, () => bus.publish('client', replyTo, payload, { headers }));
    return false;
  };
  await all((key) => client.incr('default', key));
  t.is(sentTo('kv.incr.default'), sentAlone);
  t.deepEqual(await values(), new Set(['1']));
});
