/**
 * Goal: a batch does what its operations would do alone, and never loses the outcome of a write.
 * Method: a service with a real client against fake nodes.
 */
import test from '#ava';
import { refusal, result } from '../../../../support/fakes/fake-cluster.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';
import { countReachable } from '../../../../support/reachable.js';

type Results = readonly Record<string, never>[];

test('every operation in a batch responds as it would alone', async (t) => {
  const { request } = await startServiceFixture();
  await request('kv.put.default.there', 'v');
  const { body, headers } = await request('kv.batch.default', {
    ops: [
      { op: 'put', key: 'a', value: '1' },
      { op: 'get', key: 'there' },
      { op: 'get', key: 'missing' },
      { op: 'exists', key: 'missing' },
      { op: 'del', key: 'missing' },
      { op: 'incr', key: 'n', by: 5 },
      { op: 'append', key: 'text', valueB64: '/w==' },
      { op: 'touch', key: 'missing', ttlMs: 5 },
      { op: 'putIfAbsent', key: 'there', value: 'x' },
      { op: 'cas', key: 'there', value: 'w', expectedValue: 'v' },
      { op: 'ttl', key: 'there' },
    ],
  });
  t.deepEqual(headers, { 'Content-Type': 'application/json' });
  const { results } = JSON.parse(body) as { results: Record<string, unknown>[] };
  const revisionless: Record<string, unknown>[] = results.map(({ revision, ...rest }) => ({
    ...rest,
    ...(revision ? { revision: 'some' } : {}),
  }));
  const served = { consistency: 'linearizable', stale: false };
  const read = { ...served, revision: 'some' };
  t.like(revisionless[8], { error: { code: 'CONFLICT', happened: 'no' } });
  t.deepEqual(revisionless.toSpliced(8, 1), [
    { key: 'a', revision: 'some' },
    { key: 'there', value: results[1]?.value, ...read },
    { error: { code: 'NOT_FOUND', message: 'no such key', happened: 'no', ...served } },
    { key: 'missing', found: false, ...served },
    { key: 'missing', found: false },
    { key: 'n', value: 5, revision: 'some' },
    { key: 'text', bytes: 1, revision: 'some' },
    { key: 'missing', found: false },
    { key: 'there', revision: 'some' },
    { key: 'there', ttlMs: -1, ...read },
  ]);
});

test('an invalid operation in a batch does not affect the others', async (t) => {
  const { request } = await startServiceFixture();
  const { body } = await request('kv.batch.default', {
    ops: [
      { op: 'put', key: 'a', value: '1' },
      { op: 'put', key: 'b', value: '1', expectedrevision: 3 },
      { op: 'drop', key: 'a' },
      { key: 'a' },
      5,
      { op: 'put', key: '', value: '' },
      { op: 'put', key: 'c', value: '1' },
    ],
  });
  const { results } = JSON.parse(body) as { results: { error?: { code: string; message: string } }[] };
  t.deepEqual(
    results.map(({ error }) => error?.code),
    [undefined, 'BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', 'BAD_REQUEST', undefined],
  );
  t.regex(results[1]?.error?.message ?? '', /expectedrevision/);
  t.is((await request('kv.get.default.b')).headers['Nats-Service-Error-Code'], '404');
});

test('a batch that is invalid as a whole is refused before anything is done', async (t) => {
  const { request, cluster } = await startServiceFixture();
  const tooMany = Array.from({ length: 1001 }, () => ({ op: 'put', key: 'a', value: '' }));
  for (const [body, status] of [
    ['', '400'],
    [{}, '400'],
    [{ ops: {} }, '400'],
    [{ ops: [], more: 1 }, '400'],
    [{ ops: tooMany }, '413'],
  ] as const) {
    t.is((await request('kv.batch.default', body)).headers['Nats-Service-Error-Code'], status, JSON.stringify(body));
  }
  t.is((await request('kv.batch.default.key', '{}')).headers['Nats-Service-Error-Code'], '400');
  t.is((await request('kv.batch.none', { ops: [{ op: 'get', key: 'a' }] })).headers['Nats-Service-Error-Code'], '404');
  t.is((await request('kv.batch.default', { ops: [] })).body, '{"results":[]}');
  t.is(cluster.batches.length, 0);
});

test('values that do not fit the response are TOO_LARGE, and the others are returned', async (t) => {
  const { request } = await startServiceFixture({ maxPayloadBytes: 16_384 });
  for (let at = 0; at < 6; at++) await request(`kv.put.default.k${at}`, 'x'.repeat(5000));
  const ops = ['k0', 'k1', 'k2', 'k3', 'none'].map((key) => ({ op: 'get', key }));
  const { message, body } = await request('kv.batch.default', { ops: [...ops, { op: 'put', key: 'k5', value: 'v' }] });
  t.true(message.payload.length < 16_384);
  const results = (JSON.parse(body) as { results: { error?: { code: string }; value?: string }[] }).results;
  t.deepEqual(
    results.map(({ error, value }) => error?.code ?? value?.length),
    [5000, 5000, 'TOO_LARGE', 'TOO_LARGE', 'NOT_FOUND', undefined],
  );
});

test('as many write outcomes as fit a message are returned, however long their keys and errors', async (t) => {
  const { request, cluster } = await startServiceFixture({ maxPayloadBytes: 16_384 });
  const ops = Array.from({ length: 60 }, (_, at) => ({ op: 'put', key: `${at}`.padEnd(190, 'k'), value: '' }));
  cluster.script = ({ requestId, key }) =>
    key.toString().startsWith('1') ? refusal(requestId, 'DISK_FULL', { message: 'm'.repeat(600) }) : undefined;
  const { message, body } = await request('kv.batch.default', { ops });
  t.true(message.payload.length <= 16_384);
  const { results } = JSON.parse(body) as { results: Results };
  t.is(results.length, 60);
  for (const [at, { error, revision }] of results.entries()) {
    if (`${at}`.startsWith('1')) t.like(error, { code: 'DISK_FULL', happened: 'no' });
    else t.true(Number(revision) > 0);
  }
  const more = Array.from({ length: 61 }, () => ({ op: 'put', key: 'k', value: '' }));
  const refused = await request('kv.batch.default', { ops: more });
  t.regex(JSON.parse(refused.body).error.message, /results of at most 60 operations/);
});

test('values are read in rounds, which stop once a value does not fit', async (t) => {
  const { request, cluster } = await startServiceFixture({ maxPayloadBytes: 262_144 });
  await request('kv.put.default.big', 'x'.repeat(50_000));
  const asked = (): number => cluster.batches.reduce((sum, { batch }) => sum + batch.operations.length, 0);
  const before = asked();
  const get = { op: 'get', key: 'big' };
  const { body } = await request('kv.batch.default', { ops: Array.from({ length: 400 }, () => get) });
  const { results } = JSON.parse(body) as { results: { value?: string; error?: { code: string } }[] };
  t.is(results.filter(({ value }) => value?.length === 50_000).length, 3);
  t.is(results.filter(({ error }) => error?.code === 'TOO_LARGE').length, 397);
  t.is(asked() - before, 64);
  const small = await request('kv.batch.default', {
    ops: Array.from({ length: 400 }, () => ({ op: 'get', key: 'none' })),
  });
  t.is((JSON.parse(small.body) as { results: object[] }).results.length, 400);
  t.is(asked() - before, 464);
});

/** Runs a batch of gets whose keys are the sizes of their values. The read of the last key is slow. */
async function getWithSlowLastKey(sizes: readonly number[]) {
  const { bus, client, clock } = await startServiceFixture({ maxPayloadBytes: 262_144 });
  const largeValues: WeakRef<object>[] = [];
  client.transport.send = (call) =>
    clock.after(String(call.key) === 'slow' ? 200 : 0, () => {
      const value = Buffer.alloc(Number(String(call.key)) || 0, 'x');
      if (value.length > 10_000) largeValues.push(new WeakRef(value));
      call.succeed(result(0, { found: true, value, revision: 1 }));
    });
  const ops = [...sizes, 'slow'].map((size) => ({ op: 'get', key: String(size) }));
  const response = bus.request('kv.batch.default', Buffer.from(JSON.stringify({ ops })));
  await clock.advance(100);
  const heldValues = await countReachable(largeValues);
  const body = (await clock.until(response)).payload.toString();
  const { results } = JSON.parse(body) as { results: { value?: string; error?: { code: string } }[] };
  return { heldValues, outcomes: results.map(({ error, value }) => error?.code ?? value?.length) };
}

test('a slow read after the first round does not keep the other values in memory', async (t) => {
  const small = Array(64).fill(1);
  const { heldValues, outcomes } = await getWithSlowLastKey([...small, ...Array(60).fill(100_000), 20_000]);
  t.true(heldValues <= 6, `${heldValues} values`);
  t.deepEqual(outcomes, [...small, 100_000, 100_000, ...Array(58).fill('TOO_LARGE'), 20_000, 0]);
});

test('space in the response goes to the values in the order of the request', async (t) => {
  const { outcomes } = await getWithSlowLastKey([160_000, 160_000, 160_000, 90_000, 70_000, 70_000, 70_000]);
  t.deepEqual(outcomes, [160_000, 'TOO_LARGE', 'TOO_LARGE', 90_000, 'TOO_LARGE', 'TOO_LARGE', 'TOO_LARGE', 0]);
});

test('a read before a write of its key returns the old value, however large the other values are', async (t) => {
  const { request } = await startServiceFixture({ maxPayloadBytes: 262_144 });
  await request('kv.put.default.large', 'x'.repeat(160_000));
  await request('kv.put.default.k', 'x'.repeat(90_000));
  const gets = ['large', 'large', 'large', 'k'].map((key) => ({ op: 'get', key }));
  const { body } = await request('kv.batch.default', { ops: [...gets, { op: 'put', key: 'k', value: 'new' }] });
  const { results } = JSON.parse(body) as { results: { value?: string; error?: { code: string } }[] };
  t.deepEqual(
    results.map(({ error, value }) => error?.code ?? value?.length),
    [160_000, 'TOO_LARGE', 'TOO_LARGE', 90_000, undefined],
  );
});

test('a request id applies to its own operation; a batch without a reply subject is executed', async (t) => {
  const { request, bus, clock, cluster } = await startServiceFixture();
  const ops = [
    { op: 'incr', key: 'n', requestId: 'once' },
    { op: 'incr', key: 'm', requestId: 'also once' },
  ];
  const first = await request('kv.batch.default', { ops });
  t.is((await request('kv.batch.default', { ops })).body, first.body);
  t.is(cluster.appliedWrites.length, 2);
  bus.publish('client', 'kv.batch.default', Buffer.from(JSON.stringify({ ops: [{ op: 'incr', key: 'o' }] })));
  await clock.advance(100);
  t.is(cluster.appliedWrites.length, 3);
});

test('the batch’s timeout applies to operations without their own', async (t) => {
  const { request, cluster, clock } = await startServiceFixture();
  cluster.script = () => 'lost';
  const startedMs = clock.nowMs();
  const { body } = await request('kv.batch.default', {
    timeoutMs: 300,
    ops: [
      { op: 'get', key: 'a' },
      { op: 'put', key: 'other', value: '', timeoutMs: 100 },
    ],
  });
  t.deepEqual(
    (JSON.parse(body) as { results: { error: { code: string; happened: string } }[] }).results.map(({ error }) => [
      error.code,
      error.happened,
    ]),
    [
      ['TIMEOUT', 'no'],
      ['TIMEOUT', 'unknown'],
    ],
  );
  t.true(clock.nowMs() - startedMs < 400);
});

test('base64 takes only the space that the other results leave', async (t) => {
  const { request } = await startServiceFixture({ maxPayloadBytes: 20_000 });
  const values = { large: '\0'.repeat(9000), small: '\0'.repeat(3100), text: 'x'.repeat(10_000) };
  for (const [key, value] of Object.entries(values)) await request(`kv.put.default.${key}`, value);
  const { body } = await request('kv.batch.default', { ops: Object.keys(values).map((key) => ({ op: 'get', key })) });
  t.like(JSON.parse(body).results, [
    { error: { code: 'TOO_LARGE' } },
    { valueB64: Buffer.from(values.small).toString('base64') },
    { value: values.text },
  ]);
});
