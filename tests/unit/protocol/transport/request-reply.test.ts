/** Goal: a request ends at the right moment, and leaves nothing behind. Method: an in-process bus on a virtual clock. */
import { getEventListeners } from 'node:events';
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { type BusMessage, gather, Inbox, NodeCalls, request } from '../../../../src/protocol/transport/index.js';
import { type NodeResponse, splitIntoParts } from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** The subject `service` responds once after each delay, with that delay. */
function serving(...delaysMs: number[]) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { latencyMs: 0 });
  bus.subscribe('client', 'service', ({ replyTo = '' }) => {
    for (const ms of delaysMs) clock.after(ms, () => bus.publish('client', replyTo, Buffer.from(String(ms))));
  });
  return { clock, bus };
}

const options = { subject: 'service', timeoutMs: 100, parse: ({ payload }: BusMessage) => Number(payload) };

test('responses are gathered until the deadline, which a response may move', async (t) => {
  const { clock, bus } = serving(10, 20, 90, 150);
  const gathered = (waitMs?: number) => clock.until(gather(bus, clock, { ...options, waitMsAfter: () => waitMs }));
  t.deepEqual(await gathered(), [10, 20, 90]);
  t.deepEqual(await gathered(0), [10]);
  t.deepEqual(await gathered(30), [10, 20]);
  t.deepEqual(await gathered(80), [10, 20, 90, 150]);
});

test('a lost request is resent, and leaves no timer or listener once it has a response', async (t) => {
  const { clock, bus } = serving(1);
  const { signal } = new AbortController();
  bus.filter = () => bus.published.length > 2;
  t.is(String(await clock.until(request(bus, clock, { ...options, resendIntervalMs: 10, signal }))), '1');
  t.deepEqual([clock.pendingTimers, getEventListeners(signal, 'abort').length], [0, 0]);
});

test('a response in parts is joined, and "no responders" is no response', async (t) => {
  const { clock, bus } = serving();
  const whole = Buffer.from(JSON.stringify('x'.repeat(20_000)));
  bus.subscribe('client', 'large', ({ replyTo = '' }) => {
    for (const part of splitIntoParts(whole, 8192)) bus.publish('client', replyTo, part);
  });
  t.deepEqual(await clock.until(request(bus, clock, { subject: 'large', timeoutMs: 100, joinsParts: true })), whole);
  t.is(await clock.until(request(bus, clock, { subject: 'absent', timeoutMs: 100 })), undefined);
});

test('a denial ends only the requests on its subject, and an abort only its own', async (t) => {
  const { clock, bus } = serving(10);
  const aborter = new AbortController();
  const denied = t.throwsAsync(request(bus, clock, { subject: 'secret', timeoutMs: 100 }), { code: 'DENIED' });
  const others = Promise.all([
    gather(bus, clock, { ...options, subject: 'secret', ignoresDenial: true }),
    gather(bus, clock, { ...options, signal: aborter.signal }),
    gather(bus, clock, options),
  ]);
  bus.denySubject('secret');
  aborter.abort();
  await denied;
  t.deepEqual(await clock.until(others), [[], [], [10]]);
});

test('a closed inbox leaves no timer for the copies of a request', async (t) => {
  const { clock, bus } = serving();
  bus.filter = () => false;
  const inbox = new Inbox(bus, clock);
  const response = inbox.request('service', emptyBytes, 1000, false, 80);
  inbox.close();
  await t.throwsAsync(response, { code: 'CLOSED' });
  t.is(clock.pendingTimers, 0);
});

test('a call that opens while the shared subscription is denied fails at once', async (t) => {
  const { clock, bus } = serving(10);
  new NodeCalls({ bus, clock }).callRaw('service', emptyBytes, () => {});
  const pending = t.throwsAsync(gather(bus, clock, options), { code: 'DENIED' });
  bus.denySubject('_INBOX.test0.*');
  await pending;
  await t.throwsAsync(gather(bus, clock, options), { code: 'DENIED' });
});

test('the calls on a connection share one subscription, and closing leaves neither it nor a timer', async (t) => {
  const { clock, bus } = serving(10);
  const subscribed = new Set<string>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (lane, subject, handler) => {
    const subscription = subscribe(lane, subject, handler);
    const name = `${lane} ${subject}`;
    subscribed.add(name);
    return { ...subscription, unsubscribe: () => void subscribed.delete(name) };
  };
  const wrapper = Object.assign(Object.create(bus) as LocalBus, { wrappedBus: bus });
  const callers = [
    new NodeCalls({ bus, clock }),
    new NodeCalls({ bus: wrapper, clock }),
    new NodeCalls({ bus, clock }, 'snapshot'),
  ];
  const responded: number[] = [];
  for (const [at, calls] of callers.entries()) calls.callRaw('service', emptyBytes, () => responded.push(at));
  t.deepEqual([...subscribed], ['client _INBOX.test0.*', 'snapshot _INBOX.test1.*']);
  callers[0]?.close();
  await clock.advance(20);
  t.deepEqual(responded, [1, 2]);
  for (const calls of callers) {
    calls.close();
    calls.callRaw('service', emptyBytes, () => {});
  }
  t.deepEqual([subscribed.size, clock.pendingTimers], [0, 0]);
});

test('a call accepts late responses as long as it is repeated, and times out afterwards', async (t) => {
  const { clock, bus } = serving(100_000);
  const calls = new NodeCalls({ bus, clock });
  let responses = 0;
  for (let round = 0; round < 3; round++) {
    calls.callRaw('service', emptyBytes, () => responses++);
    await clock.advance(30_000);
  }
  await clock.advance(200_000);
  // The call ends after 120 s, between the responses to its first and its second request.
  t.deepEqual([responses, clock.pendingTimers], [1, 0]);
});

test('a call gets only its own responses, and "no responders" does not end it', async (t) => {
  const { clock, bus } = serving();
  const calls = new NodeCalls({ bus, clock });
  const responses: [number, NodeResponse][] = [];
  const call = (shardId: number) =>
    calls.call('node', { op: 'status', shardId }, (response) => responses.push([shardId, response]));
  call(1);
  await clock.advance(1);
  bus.subscribe('client', 'node', ({ payload, replyTo = '' }) => {
    bus.publish('client', replyTo, Buffer.from(JSON.stringify({ member: JSON.parse(String(payload)).shardId })));
  });
  call(2);
  call(1);
  await clock.advance(1);
  t.deepEqual(responses, [
    [1, { noResponders: true }],
    [2, { member: 2 }],
    [1, { member: 1 }],
  ]);
});

test('the response to a repeated request fills the gaps of an earlier one', async (t) => {
  const { clock, bus } = serving();
  const parts = [...splitIntoParts(Buffer.from(JSON.stringify({ member: 7, padding: 'x'.repeat(9000) })), 8192)];
  bus.subscribe('client', 'lossy', ({ replyTo = '' }) => bus.publish('client', replyTo, parts.pop() as Buffer));
  const calls = new NodeCalls({ bus, clock });
  const responses: NodeResponse[] = [];
  while (parts.length > 0) {
    calls.call('lossy', undefined, (response) => responses.push(response));
    await clock.advance(1);
  }
  t.deepEqual(responses, [{ member: 7 }]);
});
