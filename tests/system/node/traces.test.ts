/**
 * Goal: the node that serves a traced call reports it to the collector as a span of that trace. Method: a node with the
 * test's own collector, called by both kinds of client.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from '#tap';
import { systemClock } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import { connect } from '../../../src/client/sdk/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { TestCluster } from '../../support/cluster.js';
import { until } from '../../support/until.js';

type Told = {
  readonly traceId: string;
  readonly parentSpanId: string;
  readonly name: string;
  /** The code 2 is an error, and 0 is unset. OTLP's JSON may omit a field that is 0. */
  readonly status: { readonly code?: number };
};
type Message = { readonly resourceSpans: readonly { readonly scopeSpans: readonly { readonly spans: Told[] }[] }[] };

const told: Told[] = [];
const collector = createServer((request, response) => {
  let text = '';
  request.on('data', (bytes) => (text += bytes));
  request.on('end', () => {
    for (const { scopeSpans } of (JSON.parse(text) as Message).resourceSpans) {
      for (const { spans } of scopeSpans) told.push(...spans);
    }
    response.end('{}');
  });
});
await new Promise<void>((resolve) => collector.listen(0, '127.0.0.1', resolve));
const { port } = collector.address() as AddressInfo;
const cluster = await TestCluster.start({
  nodes: 1,
  shards: 2,
  environment: { OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}` },
});
t.teardown(async () => {
  await cluster.stop();
  collector.close();
});

const spanId = '00f067aa0ba902b7';
const callers = new AsyncLocalStorage<string>();
const traceparent = (): string | undefined => callers.getStore();
const within = <T>(traceId: string, call: () => Promise<T>): Promise<T> =>
  callers.run(`00-${traceId}-${spanId}-01`, call);

async function stepsOf(traceId: string, count: number): Promise<readonly string[]> {
  const found = (): readonly Told[] => told.filter((span) => span.traceId === traceId && span.parentSpanId === spanId);
  await until('the collector has the spans', () => found().length >= count);
  return found()
    .map(({ name, status }) => `${name}${['', ' ok', ' failed'][status.code ?? 0]}`)
    .sort();
}

/** Stops the clients' clock, because they resend a slow request, and every request has its own span. */
async function withoutResends(calls: () => Promise<unknown>): Promise<void> {
  const { nowMs } = systemClock;
  const stoppedMs = nowMs();
  systemClock.nowMs = () => stoppedMs;
  try {
    await calls();
  } finally {
    systemClock.nowMs = nowMs;
  }
}

t.test('a call of the direct client is traced', async (t) => {
  const store = await connect({ servers: cluster.nats.url, traceparent });
  const bucket = store.bucket('default');
  const [one, other] = ['1'.repeat(32), '2'.repeat(32)];
  await bucket.put('untraced', 'x');
  await withoutResends(() =>
    Promise.all([
      within(one, () => bucket.put('a', '1')),
      within(other, async () => {
        await bucket.getMany(['a', 'b']);
        await bucket.put('a', '2', { ifRevision: 999 }).catch(() => {});
      }),
    ]),
  );
  t.same(await stepsOf(one, 1), ['put default']);
  t.same(await stepsOf(other, 3), ['get default', 'get default', 'put default failed']);
  await store.close();
});

t.test('a call on the public subjects is traced', async (t) => {
  const bus = await connectNats({ servers: [cluster.nats.url], name: 'test' }, ['client']);
  const client = connectRequests(bus, { prefix: 'kv', ownsBus: true, traceparent });
  const traceId = '3'.repeat(32);
  await withoutResends(() => within(traceId, () => client.put('default', 'a', '3')));
  t.same(await stepsOf(traceId, 1), ['put default']);
  await client.close();
});

t.test('no other call is traced', async (t) => {
  t.same([...new Set(told.map(({ traceId }) => traceId[0]))].sort(), ['1', '2', '3']);
});
