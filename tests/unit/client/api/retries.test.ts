/**
 * Goal: a request is asked again where that helps and does no harm, and its outcome says truly whether a write may have happened.
 * Method: a real service, or somebody who answers in its place, on a bus that loses messages as the test wants it.
 */
import test from '#ava';
import { emptyBytes, RingraftError, seededRandom } from '../../../../src/base/index.js';
import { connectRequests, type RequestsOptions } from '../../../../src/client/api/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { rejection } from '../../../support/client-fixture.js';
import { LocalBus, type Published } from '../../../support/local-bus.js';
import { startServiceFixture } from '../../../support/service-fixture.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

type Options = Partial<RequestsOptions>;

async function withService(options: Options = {}, fixtureOptions: Parameters<typeof startServiceFixture>[0] = {}) {
  const fixture = await startServiceFixture(fixtureOptions);
  const { bus, clock } = fixture;
  const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3), ...options });
  const asked = (): readonly Published[] => bus.published.filter(({ subject }) => subject.startsWith('kv.'));
  return { ...fixture, client, asked };
}

/** Nobody is there but whom the test puts there. */
function alone(options: Options = {}) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(3), ...options });
  const answer = (say: (message: BusMessage, reply: string) => void) =>
    bus.subscribe('client', 'kv.>', (message) => say(message, message.replyTo ?? ''));
  return { clock, bus, client, answer };
}

/** Of the service; what nodes say to its own client has no headers. */
const isAnswer = ({ subject, options }: Published): boolean =>
  subject.startsWith('_INBOX.') && options.headers !== undefined;
/** The first messages of a kind are lost. */
function loseFirst(bus: LocalBus, count: number, isMeant: (message: Published) => boolean): void {
  let left = count;
  bus.filter = (message) => !isMeant(message) || left-- <= 0;
}

test('what a busy node refuses is asked again until it is done', async (t) => {
  const { client, clock } = await withService({}, { limits: { maxRequests: 8, maxBytes: 1e6 } });
  const writes = Array.from({ length: 200 }, () => client.incr('default', 'n'));
  const values = (await clock.until(Promise.all(writes))).map(({ value }) => value);
  t.deepEqual(
    values.toSorted((a, b) => a - b),
    values.map((_, at) => at + 1),
  );
});

test('a read that is not answered is asked again', async (t) => {
  const { client, clock, bus, asked } = await withService();
  await clock.until(client.put('default', 'k', 'v'));
  const before = asked().length;
  loseFirst(bus, 2, isAnswer);
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'v');
  t.is(asked().length - before, 3);
});

test('a write without a name is asked for once, and its silence says that it may have happened', async (t) => {
  const { client, clock, bus, asked } = await withService();
  loseFirst(bus, 1, isAnswer);
  t.like(await rejection(clock, client.incr('default', 'n', 1, { timeoutMs: 3000 })), {
    code: 'TIMEOUT',
    happened: 'unknown',
  });
  t.is(asked().length, 1);
  t.is((await clock.until(client.get('default', 'n')))?.value.toString(), '1');
});

test('a write with a name is asked for again, and takes effect once', async (t) => {
  const { client, clock, bus, asked } = await withService();
  loseFirst(bus, 2, isAnswer);
  t.is((await clock.until(client.incr('default', 'n', 1, { requestId: 'visit' }))).value, 1);
  t.is(asked().length, 3);
});

test('a write that every node refused did not happen', async (t) => {
  const { client, clock, cluster } = await withService();
  cluster.leadAll(null);
  const error = await rejection(clock, client.put('default', 'k', 'v', { timeoutMs: 2000 }));
  t.like(error, { code: 'NO_LEADER', happened: 'no' });
  t.true(clock.nowMs() < 2100, 'the node had spoken before the time was out');
});

test('nobody listens: asked again until somebody does, or the time is out', async (t) => {
  const { client, clock } = alone();
  t.like(await rejection(clock, client.put('default', 'k', 'v', { timeoutMs: 1000 })), {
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

test('a connection that is lost: reads are asked again on the next one, writes are not', async (t) => {
  const { client, clock, bus, asked } = await withService();
  bus.filter = (message) => !isAnswer(message);
  const read = client.get('default', 'k');
  const write = rejection(clock, client.put('default', 'k', 'v', { timeoutMs: 2000 }));
  await clock.advance(20);
  bus.setConnected(false);
  const later = client.exists('default', 'k');
  const never = rejection(clock, client.put('default', 'other', 'v', { timeoutMs: 10 }));
  t.like(await never, { code: 'UNREACHABLE', happened: 'no' });
  bus.filter = () => true;
  const before = asked().length;
  bus.setConnected(true);
  t.truthy(await clock.until(read));
  t.truthy(await clock.until(later));
  t.is(asked().length - before, 2);
  t.like(await write, { code: 'TIMEOUT', happened: 'unknown' });
});

test('so many requests are under way, and the others follow in their order', async (t) => {
  const { client, clock, answer, bus } = alone({ maxInFlight: 5 });
  const seen: string[] = [];
  let underWay = 0;
  let most = 0;
  answer(({ subject }, reply) => {
    most = Math.max(most, ++underWay);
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
  t.is(most, 5);
});

test('a stream that answers in the place of the store is no answer, and is named where there is no other', async (t) => {
  const acknowledge = (bus: LocalBus, reply: string): void =>
    bus.publish('client', reply, Buffer.from('{"stream":"ALL", "seq":5}'));
  const { client, clock, bus } = await withService();
  bus.subscribe('client', 'kv.>', ({ replyTo = '' }) => acknowledge(bus, replyTo));
  await clock.until(client.put('default', 'k', '{"stream":"a value", "seq":1}'));
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), '{"stream":"a value", "seq":1}');

  const lonely = alone();
  lonely.answer((_, reply) => acknowledge(lonely.bus, reply));
  const error = await rejection(lonely.clock, lonely.client.put('default', 'k', 'v'));
  t.like(error, { code: 'TIMEOUT', happened: 'unknown', fields: { stream: 'ALL', subject: 'kv.put.default' } });
  t.regex((error as Error).message, /JetStream stream ALL answers/);
});

test('who closes the client is told what may have happened, and nothing is left behind', async (t) => {
  const { clock, bus, client, answer } = alone({ maxInFlight: 2, ownsBus: true });
  answer(() => {});
  const outcomes = [client.put('default', 'k', 'v'), client.get('default', 'k'), client.put('default', 'late', 'v')];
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
  t.is(clock.armed, 0);
  const calls = [
    () => client.get('default', 'k'),
    () => client.getMany('default', ['k']),
    () => client.count('default'),
  ];
  for (const call of calls) t.like(await rejection(clock, call()), { code: 'CLOSED', happened: 'no' });
});

test('what NATS refuses is DENIED at once; an inbox that may not listen, too', async (t) => {
  const { clock, bus, client } = alone();
  const refused: string[] = [];
  bus.filter = ({ subject }) => {
    refused.push(subject);
    clock.after(1, () => bus.refuseUser(subject));
    return false;
  };
  t.like(await rejection(clock, client.put('default', 'k', 'v')), { code: 'DENIED', happened: 'no' });
  t.deepEqual(refused, ['kv.put.default', 'kv.put.default.k']);
  await rejection(clock, client.put('default', 'k', 'v'));
  t.deepEqual(refused.slice(2), ['kv.put.default.k'], 'one refusal, once the form is known');
  t.true(clock.nowMs() < 100);

  bus.filter = () => false;
  const write = rejection(clock, client.put('cities', 'k', 'v'));
  await clock.advance(5);
  const inbox = bus.published.at(-1)?.options.replyTo?.replace(/\d+$/, '*') ?? '';
  bus.refuseUser(inbox);
  t.like(await write, { code: 'DENIED', happened: 'unknown' });
  t.like(await rejection(clock, client.put('cities', 'k', 'v')), { code: 'DENIED', happened: 'no' });
});

test('calls that wait their turn learn from those before them which form NATS takes', async (t) => {
  const { client, clock, bus, asked } = await withService({ maxInFlight: 4 });
  bus.filter = ({ subject }) => {
    const isRefused = subject === 'kv.put.default';
    if (isRefused) clock.after(1, () => bus.refuseUser(subject));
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
  t.truthy(connectRequests(bus, { prefix: 'my.own-kv', servers: ['x'], cluster: 'y' } as RequestsOptions));
});
