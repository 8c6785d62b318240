/**
 * Goal: a request is retried when that is useful and safe, and its outcome states correctly whether a write may have
 * happened.
 * Method: a real service or a stub responder runs on a bus that drops the messages which the test chooses.
 */
import test from '#ava';
import { emptyBytes, RingraftError, seededRandom } from '../../../../../src/base/index.js';
import { connectRequests, type RequestsOptions } from '../../../../../src/client/api/index.js';
import type { BusMessage } from '../../../../../src/protocol/transport/index.js';
import { encodePublicResponse } from '../../../../../src/protocol/wire/index.js';
import { rejectionOf } from '../../../../support/fakes/client-fixture.js';
import { FakeLeaderless } from '../../../../support/fakes/fake-leaderless.js';
import { LocalBus, type PublishedMessage } from '../../../../support/fakes/local-bus.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

type Options = Partial<RequestsOptions>;

async function withService(options: Options = {}, fixtureOptions: Parameters<typeof startServiceFixture>[0] = {}) {
  const fixture = await startServiceFixture(fixtureOptions);
  const { bus, clock } = fixture;
  const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3), ...options });
  const asked = (): readonly PublishedMessage[] => bus.published.filter(({ subject }) => subject.startsWith('kv.'));
  return { ...fixture, client, asked };
}

/** With the leaderless buckets of `FakeLeaderless`, which have no sessions. */
async function withLeaderless() {
  const fixture = await withService();
  new FakeLeaderless(fixture.cluster);
  return fixture;
}

/** A client on a bus without a service. The test adds its own responders. */
function alone(options: Options = {}) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3), ...options });
  const respond = (say: (message: BusMessage, reply: string) => void) =>
    bus.subscribe('client', 'kv.>', (message) => say(message, message.replyTo ?? ''));
  return { clock, bus, client, respond };
}

/** Whether a message is a response of the service. Responses of nodes to the service's own client have no headers. */
const isAnswer = ({ subject, options }: PublishedMessage): boolean =>
  subject.startsWith('_INBOX.') && options.headers !== undefined;
/** Drops the first `count` messages that match. */
function loseFirst(bus: LocalBus, count: number, isMeant: (message: PublishedMessage) => boolean): void {
  let left = count;
  bus.filter = (message) => !isMeant(message) || left-- <= 0;
}

test('a request that a busy node refuses is retried until it succeeds', async (t) => {
  const { client, clock } = await withService({}, { maxQueuedBytes: 0, limits: { maxRequests: 8, maxBytes: 1e6 } });
  const writes = Array.from({ length: 200 }, () => client.incr('default', 'n'));
  const values = (await clock.until(Promise.all(writes))).map(({ value }) => value);
  t.deepEqual(
    values.toSorted((a, b) => a - b),
    values.map((_, at) => at + 1),
  );
});

test('an unanswered read is retried', async (t) => {
  const { client, clock, bus, asked } = await withService();
  await clock.until(client.put('default', 'k', 'v'));
  const before = asked().length;
  loseFirst(bus, 2, isAnswer);
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'v');
  t.is(asked().length - before, 3);
});

test('a write without a session or request id is sent once, and may have happened if no response comes', async (t) => {
  const { client, clock, bus, asked } = await withLeaderless();
  await clock.until(client.delete('counter', 'tries-a-session'));
  bus.published.length = 0;
  loseFirst(bus, 1, isAnswer);
  t.like(await rejectionOf(clock, client.incr('counter', 'n', 1, { timeoutMs: 3000 })), {
    code: 'TIMEOUT',
    happened: 'unknown',
  });
  t.is(asked().length, 1);
  t.is((await clock.until(client.get('counter', 'n')))?.value.toString(), '1');
});

test('a write goes on without its session only when every attempt that had it is refused', async (t) => {
  const { client, clock, bus, asked } = await withLeaderless();
  bus.delayMs = (message) => (message === asked()[0] ? 2000 : 1);
  const increment = client.incr('counter', 'n');
  await clock.advance(1900);
  t.is(asked().length, 2);
  t.is((await clock.until(increment)).value, 1);
  t.is(asked().length, 3);
});

test('a write with a request id is retried, and takes effect once', async (t) => {
  const { client, clock, bus, asked } = await withService();
  loseFirst(bus, 2, isAnswer);
  t.is((await clock.until(client.incr('default', 'n', 1, { requestId: 'visit' }))).value, 1);
  t.is(asked().length, 3);
});

test('a write that every node refused did not happen', async (t) => {
  const { client, clock, cluster } = await withService();
  cluster.leadAll(null);
  const error = await rejectionOf(clock, client.put('default', 'k', 'v', { timeoutMs: 2000 }));
  t.like(error, { code: 'NO_LEADER', happened: 'no' });
  t.true(clock.nowMs() < 2100, 'the node had spoken before the time was out');
});

test('without responders a request is retried until one appears or the timeout ends', async (t) => {
  const { client, clock } = alone();
  t.like(await rejectionOf(clock, client.put('default', 'k', 'v', { timeoutMs: 1000 })), {
    code: 'UNREACHABLE',
    happened: 'no',
  });
  const fixture = await withService();
  await fixture.clock.until(fixture.service.stop());
  const get = fixture.client.get('default', 'k').catch((error: RingraftError) => error.code);
  await fixture.clock.advance(300);
  t.true(fixture.asked().length > 3);
  t.is(await fixture.clock.until(get), 'UNREACHABLE');
});

test('after a lost connection reads are retried on the next one, and writes without a session are not', async (t) => {
  const { client, clock, bus, asked } = await withLeaderless();
  await clock.until(client.incr('counter', 'k', 1));
  bus.filter = (message) => !isAnswer(message);
  const read = client.get('counter', 'k');
  const write = rejectionOf(clock, client.incr('counter', 'lost', 1, { timeoutMs: 2000 }));
  await clock.advance(20);
  bus.setConnected(false);
  const later = client.exists('counter', 'k');
  const never = rejectionOf(clock, client.incr('counter', 'other', 1, { timeoutMs: 10 }));
  t.like(await never, { code: 'UNREACHABLE', happened: 'no' });
  bus.filter = () => true;
  const before = asked().length;
  bus.setConnected(true);
  t.truthy(await clock.until(read));
  t.truthy(await clock.until(later));
  t.is(asked().length - before, 2);
  t.like(await write, { code: 'TIMEOUT', happened: 'unknown' });
});

test('at most maxInFlight requests are in flight, and the rest follow in order', async (t) => {
  const { client, clock, respond, bus } = alone({ maxInFlight: 5 });
  const seen: string[] = [];
  let underWay = 0;
  let max = 0;
  respond(({ subject }, reply) => {
    max = Math.max(max, ++underWay);
    seen.push(subject);
    clock.after(10, () => {
      underWay--;
      bus.publish('client', reply, emptyBytes, { headers: { 'Kv-Revision': '1' } });
    });
  });
  const keys = Array.from({ length: 40 }, (_, at) => `k${at}`);
  const all = keys.map((key) => client.get('default', key));
  const values = await clock.until(Promise.all(all));
  t.is(values.length, keys.length);
  t.is(seen.length, keys.length);
  t.is(max, 5);
});

test('a JetStream acknowledgement is not taken for a response, and the stream is named if no other comes', async (t) => {
  const acknowledge = (bus: LocalBus, reply: string): void =>
    bus.publish('client', reply, Buffer.from('{"stream":"ALL", "seq":5}'));
  const { client, clock, bus } = await withService();
  bus.subscribe('client', 'kv.>', ({ replyTo = '' }) => acknowledge(bus, replyTo));
  await clock.until(client.put('default', 'k', '{"stream":"a value", "seq":1}'));
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), '{"stream":"a value", "seq":1}');

  const lonely = alone();
  lonely.respond((_, reply) => acknowledge(lonely.bus, reply));
  const error = await rejectionOf(lonely.clock, lonely.client.put('default', 'k', 'v'));
  t.like(error, { code: 'TIMEOUT', happened: 'unknown', fields: { stream: 'ALL', subject: 'kv.put.default' } });
  t.regex((error as Error).message, /JetStream stream ALL responded/);
});

test('closing the client reports which calls may have happened, and leaks nothing', async (t) => {
  const { clock, bus, client, respond } = alone({ maxInFlight: 2, ownsBus: true });
  respond(() => {});
  const outcomes = [client.put('default', 'k', 'v'), client.get('default', 'j'), client.put('default', 'k', 'late')];
  const settled = Promise.allSettled(outcomes);
  await clock.advance(50);
  const closing = client.close();
  t.is(client.close(), closing);
  await clock.until(closing);
  const errors = (await settled).map((one) => (one.status === 'rejected' ? one.reason : undefined));
  t.like(errors, [
    { code: 'CLOSED', happened: 'unknown' },
    { code: 'CLOSED', happened: 'no' },
    { code: 'CLOSED', happened: 'no' },
  ]);
  t.true(bus.closed);
  await clock.advance(1000);
  t.is(clock.pendingTimers, 0);
  const calls = [
    () => client.get('default', 'k'),
    () => client.getMany('default', ['k']),
    () => client.count('default'),
  ];
  for (const call of calls) t.like(await rejectionOf(clock, call()), { code: 'CLOSED', happened: 'no' });
});

test('a publish or an inbox subscription that NATS refuses is DENIED at once', async (t) => {
  const { clock, bus, client } = alone();
  const refused: string[] = [];
  bus.filter = ({ subject }) => {
    refused.push(subject);
    clock.after(1, () => bus.denySubject(subject));
    return false;
  };
  t.like(await rejectionOf(clock, client.put('default', 'k', 'v')), { code: 'DENIED', happened: 'no' });
  t.deepEqual(refused, ['kv.put.default', 'kv.put.default.k']);
  await rejectionOf(clock, client.put('default', 'k', 'v'));
  t.deepEqual(refused.slice(2), ['kv.put.default.k'], 'one refusal, once the form is known');
  t.true(clock.nowMs() < 100);

  bus.filter = () => false;
  const write = rejectionOf(clock, client.put('cities', 'k', 'v'));
  await clock.advance(5);
  const inbox = bus.published.at(-1)?.options.replyTo?.replace(/\d+$/, '*') ?? '';
  bus.denySubject(inbox);
  t.like(await write, { code: 'DENIED', happened: 'unknown' });
  t.like(await rejectionOf(clock, client.put('cities', 'k', 'v')), { code: 'DENIED', happened: 'no' });
});

test('queued calls learn from earlier ones which subject form NATS permits', async (t) => {
  const { client, clock, bus, asked } = await withService({ maxInFlight: 4 });
  bus.filter = ({ subject }) => {
    const isRefused = subject === 'kv.put.default';
    if (isRefused) clock.after(1, () => bus.denySubject(subject));
    return !isRefused;
  };
  await clock.until(Promise.all(Array.from({ length: 50 }, (_, at) => client.put('default', `k${at}`, 'v'))));
  t.is(asked().filter(({ subject }) => subject === 'kv.put.default').length, 4);
  t.is(await clock.until(client.count('default')), 50);
});

test('options are checked', (t) => {
  const bus = new LocalBus(new VirtualClock());
  for (const options of [{}, { prefix: 'kv.>' }, { prefix: '' }, { prefix: 'kv', timeout: 5 }, { prefix: 'a b' }]) {
    t.throws(() => connectRequests(bus, options as RequestsOptions), { instanceOf: RingraftError });
  }
  t.truthy(connectRequests(bus, { prefix: 'my.own-kv' }));
});

test('a read that waits in the queue of a node is sent once', async (t) => {
  const options = { traceparent: () => `00-${'1'.repeat(32)}-${'1'.repeat(16)}-01` };
  const { client, clock, bus, asked } = await withService(options, { limits: { maxRequests: 1, maxBytes: 1e6 } });
  bus.delayMs = ({ subject }) => (subject.startsWith('_kv.') ? 50 : 0);
  // Traced requests are not batched.
  await clock.until(Promise.all(Array.from({ length: 40 }, () => client.get('default', 'k'))));
  t.is(asked().length, 40);
});

test('the resends of a transaction that a node is still running add nothing to its load', async (t) => {
  const { client, clock, cluster, service, asked } = await withService();
  const admission = service.responder.transactionAdmission;
  cluster.script = () => 'lost';
  const transaction = client.transact('default', { do: [{ op: 'put', key: 'k', value: 'v' }] });
  await clock.advance(100);
  t.is(admission.load, 2);
  await clock.advance(2000);
  t.deepEqual([asked().length, admission.load], [3, 2]);
  await rejectionOf(clock, transaction);
  await clock.advance(5000);
  t.is(admission.load, 0);
});

test('a batch of transactions is not resent while other batches are as slow', async (t) => {
  const { client, clock, bus, respond } = alone();
  const result = encodePublicResponse('KvTransactionAnswer', { succeeded: true, results: [{ revision: 1 }] });
  let batchCount = 0;
  respond(({ headers = {}, payload }, reply) => {
    const isBatch = payload.includes('batched');
    const response = isBatch ? encodePublicResponse('KvTransactionAnswer', { batch: [result, result] }) : result;
    clock.after(isBatch ? 600 * ++batchCount : 1, () => bus.publish('client', reply, response, { headers }));
  });
  const transactions = ['a', 'b'].flatMap((key) =>
    ['first', 'batched', 'batched'].map((value) => client.transact('default', { do: [{ op: 'put', key, value }] })),
  );
  await clock.until(Promise.all(transactions));
  t.is(batchCount, 2);
});
