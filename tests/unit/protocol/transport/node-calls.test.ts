/** Goal: a call gets its own responses until it ends, and leaves nothing behind. Method: an in-process bus on a virtual clock. */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { NodeCalls } from '../../../../src/protocol/transport/index.js';
import { type NodeResponse, splitIntoParts } from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** The subject `service` responds to each request after `delayMs`. */
function serving(delayMs = 10) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { latencyMs: 0 });
  bus.subscribe('client', 'service', ({ replyTo = '' }) => {
    clock.after(delayMs, () => bus.publish('client', replyTo, emptyBytes));
  });
  return { clock, bus };
}

test('the calls of an instance share one subscription on its lane, and closing leaves neither it nor a timer', async (t) => {
  const { clock, bus } = serving();
  const subscribed = new Set<string>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (lane, subject, handler) => {
    const subscription = subscribe(lane, subject, handler);
    const name = `${lane} ${subject}`;
    subscribed.add(name);
    const unsubscribe = () => {
      subscribed.delete(name);
      subscription.unsubscribe();
    };
    return { ...subscription, unsubscribe };
  };
  const callers = [new NodeCalls({ bus, clock }), new NodeCalls({ bus, clock }, 'snapshot')];
  const responded: string[] = [];
  for (const [at, calls] of callers.entries())
    for (const text of ['a', 'b']) calls.callRaw('service', Buffer.from(text), () => responded.push(`${at}${text}`));
  t.deepEqual([...subscribed], ['client _INBOX.test0.*', 'snapshot _INBOX.test1.*']);
  callers[0]?.close();
  await clock.advance(20);
  t.deepEqual(responded, ['1a', '1b']);
  for (const calls of callers) {
    calls.close();
    calls.callRaw('service', emptyBytes, () => {});
  }
  t.deepEqual([subscribed.size, clock.pendingTimers], [0, 0]);
});

test('a late response to a call that has timed out does not reach a later call with the same request', async (t) => {
  const { clock, bus } = serving(100_000);
  const calls = new NodeCalls({ bus, clock });
  let responses = 0;
  calls.callRaw('service', emptyBytes, () => responses++);
  await clock.advance(90_000);
  calls.callRaw('service', emptyBytes, () => responses++);
  await clock.advance(20_000);
  t.is(responses, 0);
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
