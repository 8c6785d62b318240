/**
 * Goal: whatever the response is, a call ends with a result or a RingraftError. Values that do not fit one message
 * arrive in several.
 */
import test from '#ava';
import { isRingraftError, seededRandom } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { BusHeaders } from '../../../../src/protocol/transport/index.js';
import { encodePublicResponse, errorHeaders, responseHeaders } from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';
import { fc } from '../../../support/fast-check.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const protobuf = { 'Content-Type': 'application/protobuf' };
const names = [...Object.values(responseHeaders), ...Object.values(errorHeaders), 'Content-Type'];
const text = fc.oneof(
  fc.constantFrom('application/protobuf', 'true', '1', '-1', '9'.repeat(16), 'BUSY: no'),
  fc.string(),
);
const headers = fc.option(fc.dictionary(fc.constantFrom(...names), text), { nil: undefined });
const fields = fc.record(
  {
    error: fc.record({ code: fc.constantFrom('BUSY', 'NOT_FOUND', 'CONFLICT', '?'), happened: fc.string() }),
    value: fc.uint8Array(),
    revision: fc.nat(),
    results: fc.array(fc.record({ revision: fc.nat() })),
    items: fc.array(fc.record({ key: fc.uint8Array(), revision: fc.nat() })),
    more: fc.boolean(),
    resumeAfter: fc.uint8Array({ maxLength: 3 }),
  },
  { requiredKeys: [] },
);
const payload = fc.oneof(
  fc.uint8Array().map((bytes) => Buffer.from(bytes)),
  fc.json().map((json) => Buffer.from(json)),
  fields.map((each) => Buffer.from(JSON.stringify(each))),
  fc
    .tuple(fc.constantFrom('KvAnswer' as const, 'KvBatchAnswer' as const, 'KvScanAnswer' as const), fields)
    .map(([name, each]) => encodePublicResponse(name, each)),
);

test('any response ends a call with a result or a RingraftError', async (t) => {
  const responses = fc.array(fc.tuple(payload, fc.oneof(headers, fc.constant<BusHeaders>(protobuf))), { minLength: 1 });
  await fc.assert(
    fc.property(responses, async (said) => {
      const clock = new VirtualClock();
      const bus = new LocalBus(clock);
      const client = connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(1), timeoutMs: 100 });
      let at = 0;
      bus.subscribe('client', 'kv.>', ({ replyTo = '' }) => {
        const [bytes, headers] = said[at++ % said.length] as (typeof said)[number];
        bus.publish('client', replyTo, bytes, headers === undefined ? {} : { headers });
      });
      const calls = [
        client.get('default', 'k'),
        client.put('default', 'k', 'v'),
        client.getMany('default', ['k', 'l']),
        client.count('default', { limit: 20_000 }),
        client.scan('default', { limit: 3 })[Symbol.asyncIterator]().next(),
      ];
      for (const outcome of await clock.until(Promise.allSettled(calls)))
        if (outcome.status === 'rejected' && !isRingraftError(outcome.reason)) throw outcome.reason;
    }),
    { numRuns: 300 },
  );
  t.pass();
});

test('values that do not fit one response arrive in several, large ones alone', async (t) => {
  const maxPayloadBytes = 20_000;
  const { bus, clock, client: direct } = await startServiceFixture({ maxPayloadBytes });
  const client = connectRequests(bus, { prefix: 'kv', clock });
  const sizes = Array.from({ length: 60 }, (_, at) => (at % 20 === 7 ? 19_500 : 1500));
  const pairs = sizes.map((size, at) => [`k${String(at).padStart(2, '0')}`, 'x'.repeat(size)] as const);
  const written = await clock.until(client.putMany('default', pairs));
  t.true(written.every(({ ok }) => ok));
  const keys = pairs.map(([key]) => key);
  const read = await clock.until(client.getMany('default', keys));
  t.deepEqual(
    read.map((one) => (one.ok ? one.result?.value.length : one.error)),
    sizes,
  );
  const lengthsOf = async (reader: Pick<typeof client, 'scan'>, reverse: boolean) => {
    const lengths: number[] = [];
    for await (const { value } of reader.scan('default', { reverse })) lengths.push(value.length);
    return lengths;
  };
  for (const reverse of [false, true])
    t.deepEqual(await clock.until(lengthsOf(client, reverse)), await clock.until(lengthsOf(direct, reverse)));
  const taken = await clock.until(
    client.batch(
      'default',
      keys.map((key) => ({ op: 'getdel', key })),
    ),
  );
  t.deepEqual(
    taken.map((one) => {
      if (one.ok) return one.result.op === 'getdel' ? one.result.result?.value.length : one;
      return isRingraftError(one.error, 'TOO_LARGE') ? 'stays' : one.error;
    }),
    sizes.map((size) => (size < 19_000 ? size : 'stays')),
  );
});
