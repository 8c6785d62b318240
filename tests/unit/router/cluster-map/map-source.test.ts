/** Goal: a request for the cluster map outlasts a slow response, and otherwise says what went wrong. Method: scripted responses. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { Inbox } from '../../../../src/protocol/transport/inbox.js';
import { encodeJsonResponse, mapSubject } from '../../../../src/protocol/wire/index.js';
import { MapSource } from '../../../../src/router/cluster-map/map-source.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('the stream is named also when the last attempt ended before its acknowledgement came', async (t) => {
  const clock = new VirtualClock();
  let attempts = 0;
  const request = async (subject: string): Promise<never> => {
    throw new RingraftError('TIMEOUT', 'no answer', {
      fields: { subject, ...(attempts++ === 0 && { stream: 'AUDIT' }) },
    });
  };
  const source = new MapSource('test', { request } as unknown as Inbox, clock, () => {});
  await t.throwsAsync(clock.until(source.fetch(1000)), {
    code: 'UNREACHABLE',
    message: /JetStream stream AUDIT responded/,
  });
  t.true(attempts > 1);
});

/** A node whose map takes 20 parts, behind a link that carries one part in `partMs`. */
function largeMapSource(partMs: number, maxResponses = Number.POSITIVE_INFINITY) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock, { maxPayloadBytes: 1000 });
  const response = { map: { cluster: 'x'.repeat(10_000), shards: [], buckets: [] }, leaders: [] };
  let freeMs = 0;
  bus.subscribe('client', mapSubject('test'), ({ replyTo = '' }) => {
    for (const part of encodeJsonResponse(response, bus.maxPayloadBytes, '').slice(0, maxResponses)) {
      freeMs = Math.max(freeMs, clock.nowMs()) + partMs;
      clock.after(freeMs - clock.nowMs(), () => bus.publish('client', replyTo, part));
    }
  });
  const requests = (): number => bus.published.filter(({ subject }) => subject === mapSubject('test')).length;
  return { clock, response, requests, source: new MapSource('test', new Inbox(bus, clock), clock, () => {}) };
}

test('a map whose parts take longer than any attempt arrives, and is not requested again meanwhile', async (t) => {
  for (const [partMs, expectedRequests] of [
    [100, 1],
    [300, 2],
  ] as const) {
    const { clock, response, requests, source } = largeMapSource(partMs);
    t.like(await clock.until(source.fetch(30_000)), response);
    t.is(requests(), expectedRequests);
  }
});

test("parts that keep arriving do not extend the caller's timeout", async (t) => {
  const { clock, source } = largeMapSource(100);
  await t.throwsAsync(clock.until(source.fetch(1000)), { code: 'TIMEOUT', message: /only some parts/ });
  t.is(clock.nowMs(), 1000);
});

test('if NATS lets only one response through, the error says so, and not that no node is there', async (t) => {
  const { clock, source } = largeMapSource(1, 1);
  await t.throwsAsync(clock.until(source.fetch(5000)), {
    code: 'TIMEOUT',
    message: /only some parts.*allow_responses/,
  });
});
