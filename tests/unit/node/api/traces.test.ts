/** Goal: traced requests, and no others, are reported to the trace collector. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test from '#ava';
import { systemClock } from '../../../../src/base/index.js';
import type { Span } from '../../../../src/node/api/index.js';
import { SpanExporter } from '../../../../src/node/daemon/index.js';
import { startServiceFixture } from '../../../support/service-fixture.js';

const traceId = '4bf92f3577b34da6a3ce929d0e0e4736';
const spanId = '00f067aa0ba902b7';
const traceparent = `00-${traceId}-${spanId}-01`;

test('a traced request is recorded with its caller, whether it succeeds or fails', async (t) => {
  const spans: Span[] = [];
  const { ask } = await startServiceFixture({ tracer: { note: (span) => spans.push(span) } });
  await ask('kv.put.cities.paris', 'capital', { traceparent });
  await ask('kv.get.default', { key: 'nothing' }, { traceparent });
  for (const other of [`00-${traceId}-${spanId}-00`, `00-${'0'.repeat(32)}-${spanId}-01`, 'mine', '']) {
    t.is((await ask('kv.get.cities.paris', '', { traceparent: other })).body, 'capital', other);
  }
  t.deepEqual(
    spans.map(({ name, bucket, parent, error }) => [name, bucket, parent, error]),
    [
      ['put', 'cities', { traceId, spanId }, undefined],
      ['get', 'default', { traceId, spanId }, 'NOT_FOUND: no such key'],
    ],
  );
});

test('spans go to the configured collector, and are dropped while it is down', async (t) => {
  const asked: { url: string | undefined; key: unknown; login: unknown; body: never }[] = [];
  const server = createServer((request, response) => {
    let text = '';
    request.on('data', (bytes) => (text += bytes));
    request.on('end', () => {
      asked.push({
        url: request.url,
        key: request.headers['api-key'],
        login: request.headers.authorization,
        body: JSON.parse(text) as never,
      });
      response.end('{}');
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  const { port } = server.address() as AddressInfo;
  const warnings: string[] = [];
  const logger = {
    warn: (fields: object, words: string) => warnings.push(`${words} ${JSON.stringify(fields)}`),
  } as never;
  const parts = { clock: systemClock, logger, nodeId: 'n1', cluster: 'main', version: '1' };
  t.is(SpanExporter.askedFor({ ...parts, env: {} }), undefined);
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://me:top%20secret@127.0.0.1:${port}/`,
    OTEL_EXPORTER_OTLP_HEADERS: 'api-key=a%20b',
  };
  const exporter = SpanExporter.askedFor({ ...parts, env }) as SpanExporter;
  const span = { parent: { traceId, spanId }, name: 'put', bucket: 'cities', beganAtMs: 1_790_000_000_000.5 };
  exporter.note({ ...span, tookMs: 1.25, error: undefined });
  exporter.note({ ...span, tookMs: 2, error: 'CONFLICT: it was another' });
  await exporter.send();
  t.is(asked.length, 1);
  t.like(asked[0], { url: '/v1/traces', key: 'a b', login: `Basic ${btoa('me:top secret')}` });
  type Sent = { resourceSpans: [{ scopeSpans: [{ spans: object[] }] }] };
  const [{ scopeSpans }] = (asked[0] as unknown as { body: Sent }).body.resourceSpans;
  t.like(scopeSpans[0].spans[0], {
    ...{ traceId, parentSpanId: spanId, name: 'put cities', kind: 2 },
    startTimeUnixNano: '1790000000000500000',
    endTimeUnixNano: '1790000000001750000',
  });
  t.like(scopeSpans[0].spans[1], { status: { code: 2, message: 'CONFLICT: it was another' } });
  await new Promise((resolve) => server.close(resolve));
  for (let round = 0; round < 2; round++) {
    exporter.note({ ...span, tookMs: 1, error: undefined });
    await exporter.send();
  }
  t.is(warnings.length, 1);
  t.regex(warnings.join(), /^could not export trace spans: they are dropped/);
  t.notRegex(warnings.join(), /secret/);
});
