/**
 * Goal: requests beyond a node's limits that cannot be queued get BUSY at once, and admitted requests are not disturbed.
 * Method: a service whose nodes respond slowly, on a virtual clock.
 */
import test from '#ava';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';

const statusOf = ({ headers }: { readonly headers?: Readonly<Record<string, string>> | undefined }) =>
  headers?.['Nats-Service-Error-Code'];

test('requests beyond the limit are BUSY without delay; earlier and later ones are served', async (t) => {
  const { bus, request, clock } = await startServiceFixture({
    maxQueuedBytes: 0,
    limits: { maxRequests: 10, maxBytes: 1_000_000 },
  });
  bus.delayMs = ({ subject }) => (subject.startsWith('_kv.') ? 500 : 1);
  const startedMs = clock.nowMs();
  const responses = Array.from({ length: 25 }, async (_, at) => {
    const message = await bus.request(`kv.put.default.k${at}`, Buffer.from('v'));
    return { status: statusOf(message), afterMs: clock.nowMs() - startedMs };
  });
  const all = await clock.until(Promise.all(responses));
  t.is(all.filter(({ status }) => status === undefined).length, 10);
  const busy = all.filter(({ status }) => status === '429');
  t.is(busy.length, 15);
  for (const { afterMs } of busy) t.true(afterMs <= 5, `${afterMs} ms`);
  t.is(statusOf(await request('kv.put.default.k', 'v')), undefined);
});

test('bodies in flight are bounded in bytes; one request is always admitted', async (t) => {
  const { bus, request, clock } = await startServiceFixture({
    maxQueuedBytes: 0,
    limits: { maxRequests: 100, maxBytes: 1000 },
  });
  t.is(statusOf(await request('kv.put.default.big', 'x'.repeat(2000))), undefined);
  const some = Array.from({ length: 4 }, () => bus.request('kv.put.default.k', Buffer.alloc(400)));
  const statuses = (await clock.until(Promise.all(some))).map(statusOf);
  t.deepEqual(statuses, [undefined, undefined, '429', '429']);
});

test('a batch counts as the number of its operations', async (t) => {
  const { bus, request, clock } = await startServiceFixture({
    maxQueuedBytes: 0,
    limits: { maxRequests: 20, maxBytes: 1_000_000 },
  });
  const ops = Array.from({ length: 60 }, (_, at) => ({ op: 'get', key: `k${at}` }));
  const batch = Buffer.from(JSON.stringify({ ops }));
  const three = await clock.until(Promise.all([1, 2, 3].map(() => bus.request('kv.batch.default', batch))));
  t.deepEqual(three.map(statusOf), [undefined, undefined, '429']);
  t.is(statusOf(await request('kv.batch.default', batch)), undefined);
});

test('a batch larger than the whole limit is admitted alone', async (t) => {
  const { request } = await startServiceFixture({ limits: { maxRequests: 5, maxBytes: 1_000_000 } });
  const ops = Array.from({ length: 60 }, (_, at) => ({ op: 'get', key: `k${at}` }));
  t.is(statusOf(await request('kv.batch.default', { ops })), undefined);
});
