/** Goal: a request ends at the right moment, and leaves nothing behind. Method: an in-process bus on a virtual clock. */
import { getEventListeners } from 'node:events';
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { type BusMessage, gather, Inbox, request } from '../../../../src/protocol/transport/index.js';
import { splitIntoParts } from '../../../../src/protocol/wire/index.js';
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
