/**
 * Goal: a call gets no denial or refusal of another message, nothing is sent for it once it has ended, and neither a slow
 * link nor a shard that is down starves it.
 * Method: a real service with fake nodes, on a bus that denies, drops or delays the messages which the test chooses.
 */
import test from '#ava';
import { pause, RingraftError, seededRandom } from '../../../../../src/base/index.js';
import { connectRequests } from '../../../../../src/client/api/index.js';
import { parseError, toRingraftError } from '../../../../../src/client/api/responses.js';
import { errorResponse } from '../../../../../src/gateway/api/responses/response.js';
import { abortSignal, type WriteOptions } from '../../../../../src/protocol/calls/index.js';
import type { Bus } from '../../../../../src/protocol/transport/index.js';
import { FakeLeaderless } from '../../../../support/fakes/fake-leaderless.js';
import { startServiceFixture } from '../../../../support/fakes/service-fixture.js';

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'done',
    ({ code, happened }: RingraftError) => `${code} ${happened}`,
  );
const named = (count: number, prefix = 'k'): string[] => Array.from({ length: count }, (_, at) => prefix + at);

async function begin(options: Parameters<typeof startServiceFixture>[0] = {}, own: Partial<Bus> = {}) {
  const fixture = await startServiceFixture(options);
  const { bus, clock } = fixture;
  const ownBus: Bus = Object.assign(Object.create(bus), { newInbox: () => '_INBOX.app' }, own);
  const client = connectRequests(ownBus, { prefix: 'kv', clock, random: seededRandom(3) });
  return {
    ...fixture,
    client,
    ownBus,
    incr: (key: string, given?: WriteOptions) => outcomeOf(client.incr('default', key, 1, given)),
    all: <T>(calls: Promise<T>[]) => clock.until(Promise.all(calls)),
    sent: () => bus.published.filter(({ subject }) => subject.startsWith('kv.')),
    deny(isDenied: (subject: string) => boolean): void {
      bus.filter = ({ subject }) => {
        if (!subject.startsWith('kv.') || !isDenied(subject)) return true;
        clock.after(1, () => bus.denySubject(subject));
        return false;
      };
    },
  };
}

test('if permissions change between two messages to one subject, only the denied one is sent again', async (t) => {
  for (const denied of [1, 2]) {
    const { cluster, incr, all, deny } = await begin();
    let count = 0;
    deny(() => ++count === denied);
    t.deepEqual(await all([incr('a'), incr('b')]), ['done', 'done']);
    t.is(cluster.appliedWrites.length, 2);
  }
});

test('the denial of an aborted call is not taken for that of the next', async (t) => {
  const { cluster, incr, all, deny } = await begin();
  let count = 0;
  deny(() => ++count === 1);
  const control = new AbortController();
  const aborted = incr('a', { [abortSignal]: control.signal } as WriteOptions);
  control.abort();
  t.deepEqual(await all([aborted, incr('b')]), ['CLOSED unknown', 'done']);
  t.is(cluster.appliedWrites.length, 1);
});

test('on a shared connection, a write that meets a new denial has an unknown outcome', async (t) => {
  const { incr, all, deny } = await begin({}, { isShared: true });
  await all([incr('a')]);
  deny(() => true);
  t.deepEqual(await all([incr('a'), incr('a')]), ['DENIED unknown', 'DENIED no']);
});

test('the late refusal of an earlier attempt does not end the last one', async (t) => {
  const { bus, clock, incr, all, sent } = await begin();
  bus.filter = () => sent().length > 1;
  bus.delayMs = ({ subject }) => (subject.startsWith('kv.') ? 200 : 1);
  const outcome = incr('a', { requestId: 'once' });
  while (sent().length < 2) await clock.advance(10);
  const { payload, headers } = errorResponse('protobuf', new RingraftError('DISK_FULL', 'full'));
  bus.publish('client', sent()[0]?.options.replyTo ?? '', payload, { headers });
  t.deepEqual(await all([outcome]), ['done']);
});

test('an aborted write is not sent, whether it waits for a connection, a batch or a retry', async (t) => {
  for (const state of ['disconnected', 'gathered', 'refused']) {
    const { bus, clock, client, service, sent } = await begin();
    if (state === 'disconnected') bus.setConnected(false);
    if (state === 'refused') await clock.until(service.stop());
    const control = new AbortController();
    const outcomes = client.deleteMany('default', ['a', 'b'], { [abortSignal]: control.signal } as WriteOptions);
    if (state !== 'gathered') await clock.advance(5);
    control.abort();
    const error = { code: 'CLOSED', happened: 'no' };
    t.like(await outcomes, [{ error }, { error }]);
    bus.setConnected(true);
    await clock.advance(1000);
    t.is(sent().length, Number(state === 'refused'), state);
  }
});

test('close leaves no timer', async (t) => {
  const { bus, clock, client, incr } = await begin();
  await clock.advance(10_000);
  const { pendingTimers } = clock;
  bus.filter = () => false;
  const outcomes = [incr('a'), incr('a')];
  await clock.until(client.close());
  t.deepEqual([await Promise.all(outcomes), clock.pendingTimers], [['CLOSED unknown', 'CLOSED no'], pendingTimers]);
});

test('a lost write in a leaderless bucket keeps its time, and does not hold up later calls', async (t) => {
  // Only one of the map's three nodes responds to a roll call.
  const { bus, clock, cluster, client, all, sent } = await begin({ hasMap: true });
  new FakeLeaderless(cluster);
  const incr = (key: string) => outcomeOf(client.incr('counter', key));
  await all([incr('shows-the-kind')]);
  bus.published.length = 0;
  bus.filter = ({ subject }) => !subject.startsWith('kv.') || sent().length > 1;
  let lostOutcome = 'waits';
  void incr('a').then((outcome) => {
    lostOutcome = outcome;
  });
  t.deepEqual([await all([incr('a'), incr('a')]), lostOutcome], [['done', 'done'], 'waits']);
  await clock.advance(5000);
  t.is(lostOutcome, 'TIMEOUT unknown');
});

test('a write that is lost with a node is resent in its session, before the later calls on its key', async (t) => {
  const { bus, cluster, incr, all, sent } = await begin({ hasMap: true });
  bus.filter = ({ subject }) => !subject.startsWith('kv.') || sent().length > 1;
  t.deepEqual(await all([incr('a'), incr('a'), incr('a')]), ['done', 'done', 'done']);
  t.is(cluster.appliedWrites.length, 3);
});

test('requests for a shard that is down do not fill the node’s window', async (t) => {
  const { client, cluster, incr, all } = await begin({ limits: { maxRequests: 8, maxBytes: 1e6 } });
  const isDown = (key: string): boolean => cluster.shardAt(Buffer.from(key)) === 0;
  cluster.leaders[0] = null;
  for (const key of named(100).filter(isDown)) void incr(key, { timeoutMs: 30_000 });
  t.deepEqual(await all([incr(named(100).find((key) => !isDown(key)) ?? '')]), ['done']);
  await client.close();
});

test('a bulk read serves its healthy keys although those before them get no result', async (t) => {
  const { client, clock, cluster } = await begin();
  cluster.script = ({ key }) => (key.toString() === 'healthy' ? undefined : 'lost');
  t.true((await clock.until(client.getMany('default', [...named(300), 'healthy']))).at(-1)?.ok);
});

test('a bulk call travels in large batches if only one response to a request arrives', async (t) => {
  const { bus, clock, client, sent } = await begin();
  const answered = new Set<string>();
  bus.filter = ({ subject }) => !subject.startsWith('_INBOX.app') || answered.size < answered.add(subject).size;
  const keys = named(2000);
  t.true(
    (
      await clock.until(
        client.putMany(
          'default',
          keys.map((key) => [key, key]),
        ),
      )
    ).every(({ ok }) => ok),
  );
  t.deepEqual(
    (await clock.until(client.getMany('default', keys))).map((each) => each.ok && each.result?.value.toString()),
    keys,
  );
  t.true(sent().length <= 12, `${sent().length} messages`);
});

test('large values and bulk calls cross 2 Mbit/s once in each direction, beside other calls', async (t) => {
  const { bus, ownBus, clock, client, incr } = await begin();
  const [up, down] = [
    { bytes: 0, freeMs: 0 },
    { bytes: 0, freeMs: 0 },
  ];
  const carry = (direction: typeof up, bytes: number): number => {
    direction.bytes += bytes;
    direction.freeMs = Math.max(direction.freeMs, clock.nowMs()) + bytes / 250;
    return direction.freeMs - clock.nowMs() + 1;
  };
  ownBus.flush = () => pause(clock, carry(up, 6)).then(() => pause(clock, carry(down, 6)));
  bus.delayMs = ({ subject, payload }) => {
    if (subject.startsWith('kv.')) return carry(up, payload.length);
    return subject.startsWith('_INBOX.app') ? carry(down, payload.length) : 1;
  };
  let total = 0;
  for (const [count, size] of [
    [1, 900_000],
    [30, 100_000],
    [1500, 2000],
    [300, 10_000],
    [30, 100_000],
  ] as const) {
    const keys = named(count, `${total}/`);
    const pairs = keys.map((key) => [key, Buffer.alloc(size)] as const);
    for (const call of [
      () => client.putMany('default', pairs, count === 1 ? { requestId: 'load' } : {}),
      () => client.getMany('default', keys),
    ]) {
      const beside = pause(clock, 1000).then(() => incr('n', { timeoutMs: count === 1 ? 5000 : 2000 }));
      const [outcomes, other] = await clock.until(Promise.all([call(), beside]));
      t.deepEqual([outcomes.find(({ ok }) => !ok), other], [undefined, 'done'], `${count} of ${size} bytes`);
    }
    total += count * size;
    for (const { bytes } of [up, down]) t.true(bytes > total && bytes < 1.05 * total, `${bytes} bytes for ${total}`);
  }
});

test('writes that wait for a roll call are not taken for a sign of a fast link', async (t) => {
  let flushes = 0;
  const { bus, clock, client, sent } = await begin({}, { hasSingleServer: false, flush: async () => void flushes++ });
  bus.delayMs = ({ subject }) => (subject.startsWith('$SRV') ? 200 : 1);
  const outcomes = client.putMany(
    'default',
    named(20).map((key) => [key, Buffer.alloc(10_000)]),
  );
  await clock.advance(100);
  t.deepEqual([sent().length, flushes], [0, 0]);
  t.true((await clock.until(outcomes)).every(({ ok }) => ok));
});

test('the reason for an error comes from its fields', (t) => {
  const reasons = [
    ['BAD_REQUEST', { option: 'strict' }],
    ['NOT_UNIQUE', { index: 'email' }],
    ['NOT_FOUND', { missing: 'lease' }],
  ] as const;
  for (const [code, fields] of reasons) {
    const response = errorResponse('raw', new RingraftError(code, 'any text', { fields }));
    t.like(
      toRingraftError(parseError({ ...response, subject: '', replyTo: undefined, noResponders: false }) ?? {}, 'b'),
      {
        fields,
      },
    );
  }
});

test('a lost read is sent again although a write follows it', async (t) => {
  const { bus, client, incr, all } = await begin();
  let count = 0;
  bus.filter = ({ subject }) => !subject.startsWith('kv.') || ++count !== 2;
  t.deepEqual(await all([incr('a'), outcomeOf(client.get('default', 'a')), incr('a')]), ['done', 'done', 'done']);
});
