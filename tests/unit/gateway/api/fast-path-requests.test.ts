/**
 * Goal: a caller cannot tell the fast path for plain requests from the general path.
 * Method: two services get the same random requests, and their nodes give the same random results. One gets each request
 * with a header that means nothing, which selects the general path.
 */
import test from '#ava';
import { noOptions } from '../../../../src/protocol/calls/index.js';
import { ConsistencyLevel, codeNumber, encodeMergeMetadata } from '../../../../src/protocol/wire/index.js';
import { result } from '../../../support/fakes/fake-cluster.js';
import { type ServiceFixture, startServiceFixture } from '../../../support/fakes/service-fixture.js';
import { fc } from '../../../support/fast-check.js';
import { assertSameBytes } from '../../../support/same-bytes.js';
import { sampled } from '../../../support/sampled.js';

const maxPayloadBytes = 128 * 1024;
const usually = <T>(usual: T, other: fc.Arbitrary<T>) => fc.oneof({ weight: 4, arbitrary: fc.constant(usual) }, other);
const sizes = fc.oneof(
  fc.nat(300),
  fc.integer({ min: 65_200, max: 65_600 }),
  fc.integer({ min: maxPayloadBytes - 400, max: maxPayloadBytes - 64 }),
);
const merged = encodeMergeMetadata({
  context: Buffer.from('context'),
  values: [],
  copies: 2,
  isQuorumMissed: false,
  isOverlapping: true,
});
const outcomes = fc.record({
  code: usually(
    0,
    fc.constantFrom('TOO_LARGE', 'BUCKET_FULL', 'NOT_FOUND', 'BUSY', 'CONFLICT' as const).map(codeNumber),
  ),
  found: usually(true, fc.boolean()),
  value: usually(5, sizes).map((bytes) => Buffer.alloc(bytes, 0xfe)),
  revision: fc.maxSafeNat(),
  expiresAtMs: usually(0, fc.maxSafeNat()),
  servedLevel: usually<ConsistencyLevel>(
    ConsistencyLevel.Linearizable,
    fc.constantFrom(...Object.values(ConsistencyLevel)),
  ),
  maybeStale: usually(false, fc.boolean()),
  ageMs: fc.nat(2),
  merged: usually(Buffer.alloc(0), fc.constant(merged)),
});
const requests = fc.record({
  name: fc.constantFrom('get', 'get', 'put', 'del'),
  bucket: usually('default', fc.constantFrom('cities', 'none', '*')),
  key: usually('.k', fc.constantFrom('', '.a.b', '.ü€', '.a..b', '.\ufffd', '.*', '.>', `.${'k'.repeat(5000)}`)),
  bodyBytes: usually(0, sizes),
  outcome: outcomes,
});

const countsOf = ({ service }: ServiceFixture) => ({
  refusals: service.responder.requestCounts.counters,
  endpoints: service.statistics.map(({ name, requests, errors, lastError }) => ({ name, requests, errors, lastError })),
});

test('plain requests get the responses of the general path, send the same operations and are counted alike', async (t) => {
  const [fast, general] = [
    await startServiceFixture({ maxPayloadBytes }),
    await startServiceFixture({ maxPayloadBytes }),
  ];
  const generalRuns = [fast, general].map(({ client }) => {
    const runs = { count: 0 };
    const { forwarded } = client.transport;
    const execute = forwarded.execute.bind(forwarded);
    forwarded.execute = (bucket, operation, sink) => {
      if (operation.options !== noOptions) runs.count++;
      execute(bucket, operation, sink);
    };
    return runs;
  });
  const agree = fc.property(requests, async ({ name, bucket, key, bodyBytes, outcome }) => {
    const seen = [];
    for (const fixture of [fast, general]) {
      const operations: object[] = [];
      fixture.cluster.script = ({ requestId, sequence: _, ...operation }) => {
        operations[0] = operation;
        return result(requestId, outcome);
      };
      const unrelated = fixture === fast ? undefined : { X: 'y' };
      const { message } = await fixture.request(`kv.${name}.${bucket}${key}`, Buffer.alloc(bodyBytes, 1), unrelated);
      seen.push({
        operations,
        body: message.payload.toString('latin1'),
        headers: Object.entries(message.headers ?? {}),
      });
    }
    assertSameBytes(t, seen[0], seen[1]);
  });
  await fc.assert(agree, { numRuns: 600 });
  t.deepEqual(countsOf(fast), countsOf(general));
  t.is(generalRuns[0]?.count, 0, 'every valid request without headers took the fast path');
  t.true((generalRuns[1]?.count ?? 0) > sampled(300, 20));
});

test('plain requests count towards the admission limit, and stop waits for them', async (t) => {
  const { bus, clock, cluster, service, request } = await startServiceFixture({
    maxQueuedBytes: 0,
    limits: { maxRequests: 1, maxBytes: 1000 },
  });
  cluster.script = () => 'lost';
  const first = bus.request('kv.put.default.a', Buffer.from('v'));
  t.regex((await request('kv.get.default.b')).headers['Nats-Service-Error'] ?? '', /^BUSY/);
  cluster.script = () => undefined;
  await clock.until(service.stop());
  t.is(cluster.appliedWrites.length, 1);
  t.truthy((await clock.until(first)).headers?.['Kv-Revision']);
});
