/** Goal: traced requests, and no others, are reported to the trace collector. */
import test from '#ava';
import type { Span } from '../../../../src/gateway/api/index.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const spanId = '00f067aa0ba902b7';
const traceparent = `00-${traceId}-${spanId}-01`;

test('a traced request is recorded with its caller, whether it succeeds or fails', async (t) => {
  const spans: Span[] = [];
  const { request } = await startServiceFixture({ tracer: { record: (span) => spans.push(span) } });
  await request('kv.put.cities.paris', 'capital', { traceparent });
  await request('kv.get.default', { key: 'nothing' }, { traceparent });
  for (const other of [`00-${traceId}-${spanId}-00`, `00-${'0'.repeat(32)}-${spanId}-01`, 'mine', '']) {
    t.is((await request('kv.get.cities.paris', '', { traceparent: other })).body, 'capital', other);
  }
  t.deepEqual(
    spans.map(({ name, bucket, parent, error }) => [name, bucket, parent, error?.split(':')[0]]),
    [
      ['put', 'cities', { traceId, spanId }, undefined],
      ['get', 'default', { traceId, spanId }, 'NOT_FOUND'],
    ],
  );
});
