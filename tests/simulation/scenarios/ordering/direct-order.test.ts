/**
 * Goal: the direct client's calls on one key take effect in order, whatever happens to their messages.
 * Method: a simulated cluster, and a client whose messages the test counts, holds back or leaves unanswered.
 */
import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import { abortSignal, type ReadOptions, type WriteOptions } from '../../../../src/protocol/calls/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { decodeOperationBatch, nodeOperationsSubject, type Operation } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 1, seeds: [1] };
const bucket = 'orders';

type Fate = 'delivered' | 'held' | 'unanswered';

async function begin(s: ClusterScenario, settings = {}) {
  await s.start();
  await s.manage({ op: 'createBucket', name: bucket, ...settings });
  await s.runFor(100);
  const { process } = s.client;
  const bus = s.cluster.network.connect('c2', process);
  const publish = bus.publish.bind(bus);
  const held: (() => void)[] = [];
  const link = { messages: 0, fate: (_operations: Operation[]): Fate => 'delivered' };
  const nowhere = bus.newInbox();
  bus.publish = (lane, subject, payload, options) => {
    const isBatch = s.map.nodes.some(({ id }) => subject === nodeOperationsSubject('sim', id));
    const operations = isBatch ? decodeOperationBatch(payload).operations : [];
    if (operations.length > 0) link.messages++;
    const outcome = operations.length > 0 ? link.fate(operations) : 'delivered';
    if (outcome === 'held') held.push(() => publish(lane, subject, payload, options));
    else publish(lane, subject, payload, outcome === 'unanswered' ? { replyTo: nowhere } : options);
  };
  const client = await s.wait(
    connectClient(bus, { cluster: 'sim', clock: process.clock, random: s.world.fork(), timeoutMs: 20_000 }),
  );
  const outcome = (call: Promise<unknown>) =>
    call.then(
      () => 'ok',
      ({ code, happened }: RingraftError) => `${code} ${happened}`,
    );
  return {
    client,
    link,
    get: async (options?: ReadOptions) => (await client.get(bucket, 'k', options))?.value.toString(),
    put: (value: string, options?: WriteOptions) => outcome(client.put(bucket, 'k', value, options)),
    append: (value: string, options?: WriteOptions) => outcome(client.append(bucket, 'k', value, options)),
    all: (calls: Promise<unknown>[]) => s.wait(Promise.all(calls)),
    async deliverHeld() {
      for (const send of held.splice(0)) send();
      await s.runFor(200);
    },
  };
}

const holding =
  (value: string) =>
  (operations: Operation[]): Fate =>
    operations.some((operation) => operation.value.toString() === value) ? 'held' : 'delivered';

test(
  'writes and reads of every level share one message, and a resent read returns its first result',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, append, all } = await begin(s);
    const run = (...levels: ReadOptions[]) =>
      all([
        put('a'),
        append('b'),
        get(),
        append('c', { requestId: `r${link.messages}` }),
        get(levels[0]),
        put('x', { ifAbsent: true }),
        get(levels[1]),
        append('d'),
        get(),
      ]);
    const expected = ['ok', 'ok', 'ab', 'ok', 'abc', 'CONFLICT no', 'abc', 'ok', 'abcd'];
    t.deepEqual(await run({ consistency: 'one' }, { consistency: 'quorum' }), expected);
    t.is(link.messages, 2);
    link.fate = () => (link.messages === 4 ? 'unanswered' : 'delivered');
    t.deepEqual(await run(), expected);
  }),
);

test(
  'large reads, reads of versions and invalid calls keep their places in a batch',
  clusterScenario(small, async (t, s) => {
    const { client, get, put, append, all } = await begin(s, { history: 10 });
    const large = 'x'.repeat(5000);
    const versions = async () => (await client.history(bucket, 'k'))?.versions.length;
    const outcomes = await all([
      put('a'),
      put(large),
      get(),
      append('b'),
      versions(),
      put('c', { ttlMs: -1 }),
      get(),
      put('d'),
      get(),
    ]);
    t.deepEqual(outcomes, ['ok', 'ok', large, 'ok', 3, 'BAD_REQUEST no', `${large}b`, 'ok', 'd']);
  }),
);

test(
  'puts and gets of large values share messages, and a get never returns a value that was not stored',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, all } = await begin(s);
    const values = [...'abcde'].map((letter) => letter.repeat(5000));
    const run = () => all([put(''), ...values.flatMap((value) => [put(value), get()])]);
    const expected = ['ok', ...values.flatMap((value) => ['ok', value])];
    t.deepEqual(await run(), expected);
    t.is(link.messages, 2);
    link.fate = () => (link.messages === 4 ? 'unanswered' : 'delivered');
    t.deepEqual(await run(), expected);
    for (const stored of ['', 'y'.repeat(5000)]) {
      const outcomes = await all([put(stored), put('x'.repeat(5000), { ifAbsent: true }), get(), put('z')]);
      t.deepEqual(outcomes, ['ok', 'CONFLICT no', stored, 'ok']);
    }
  }),
);

test(
  'puts and gets still share messages once the shard refuses to remember a value',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, append, all } = await begin(s);
    const values = Array.from({ length: 200 }, (_, at) => `${at}`.padEnd(100, '.'));
    const refused = [put(''), append('x'.repeat(5000)), get()];
    const outcomes = await all([...refused, ...values.flatMap((value) => [put(value), get()])]);
    t.deepEqual(outcomes, ['ok', 'ok', 'x'.repeat(5000), ...values.flatMap((value) => ['ok', value])]);
    // The chains double in length after the refusal.
    t.true(link.messages <= 12, `${link.messages} messages`);
  }),
);

test(
  'a write that timed out or was aborted, alone or in a batch, never lands after a later one',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, all, deliverHeld } = await begin(s);
    link.fate = holding('late');
    for (const isBatched of [false, true]) {
      for (const code of ['TIMEOUT', 'CLOSED']) {
        const control = new AbortController();
        const ending = code === 'TIMEOUT' ? { timeoutMs: 300 } : { [abortSignal]: control.signal };
        // A request id bypasses the session, which would refuse the late write by itself.
        const calls = [
          ...(isBatched ? [put('first')] : []),
          put('late', { ...ending, requestId: `${code}${isBatched}` }),
          put('last'),
        ];
        await s.runFor(200);
        control.abort();
        t.deepEqual((await all(calls)).slice(-2), [`${code} unknown`, 'ok']);
        await deliverHeld();
        t.is(await s.wait(get()), 'last');
      }
    }
  }),
);

test(
  'a burst keeps its order through a failover and a split',
  clusterScenario(small, async (t, s) => {
    const { link, get, append, all, deliverHeld } = await begin(s);
    link.fate = () => (['held', 'unanswered'] as const)[link.messages % 7] ?? 'delivered';
    const calls: Promise<unknown>[] = [];
    const expected: string[] = [];
    const { map, leaders } = await s.wait(s.client.raw.map());
    for (let at = 0, value = ''; at < 150; at++) {
      if (at === 10) s.sendCommand({ op: 'split', shard: map.shards[0]?.id ?? 0, at: ringHash(Buffer.from('k')) });
      if (at === 70) s.isolate([leaders[0] ?? '']);
      if (at % 20 === 0) await deliverHeld();
      value += `${at},`;
      calls.push(append(`${at},`), get());
      expected.push('ok', value);
      await s.runFor(20);
    }
    t.deepEqual(await all(calls), expected);
    t.is(s.map.shards.length, 2);
  }),
);

test(
  'writes that turn into transactions keep their places in a batch, and a bulk call runs 256 at a time',
  clusterScenario(small, async (t, s) => {
    const { client, get, put, all } = await begin(s);
    await s.manage({
      op: 'createIndex',
      name: bucket,
      index: 'id',
      on: '$.id',
      unique: true,
      onDuplicates: 'withdraw',
    });
    await s.runFor(3000);
    await s.wait(client.put(bucket, 'other', '{"id":9}'));
    const outcomes = await all([
      put('{}'),
      put('{"id":1}'),
      get(),
      put('{"id":9}'),
      put('{"id":2}'),
      get(),
      put('{}'),
      get(),
    ]);
    t.deepEqual(outcomes, ['ok', 'ok', '{"id":1}', 'NOT_UNIQUE no', 'ok', '{"id":2}', 'ok', '{}']);

    const unique = client.transport.stamped.uniqueWrites();
    const write = unique.write.bind(unique);
    let [running, maxRunning] = [0, 0];
    unique.write = (...all) => {
      maxRunning = Math.max(maxRunning, ++running);
      return write(...all).finally(() => running--);
    };
    const pairs = Array.from({ length: 270 }, (_, at) => [`bulk${at}`, `{"id":${at + 10}}`] as const);
    t.true((await s.wait(client.putMany(bucket, pairs))).every(({ ok }) => ok));
    t.is(maxRunning, 256);
  }),
);

test(
  'a batch follows the name of its bucket to a new one',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, append, all } = await begin(s);
    link.fate = holding('a');
    const calls = [put('old'), append('a'), get(), append('b'), get()];
    await s.runFor(100);
    await s.manage({ op: 'removeBucket', name: bucket });
    await s.manage({ op: 'createBucket', name: bucket });
    link.fate = () => 'delivered';
    // The held message may have reached the old bucket, so its writes are not repeated.
    t.deepEqual(await all(calls), ['ok', 'NOT_FOUND unknown', undefined, 'NOT_FOUND unknown', undefined]);
    await s.manage({ op: 'removeBucket', name: bucket });
    await s.manage({ op: 'createBucket', name: bucket });
    t.deepEqual(await all([append('a'), append('b'), get(), append('c'), get()]), ['ok', 'ok', 'ab', 'ok', 'abc']);
  }),
);

test(
  'a leaderless bucket keeps the order while nothing fails, and a stuck write does not block its key',
  clusterScenario(small, async (t, s) => {
    const { link, get, put, all } = await begin(s, { mode: 'leaderless', merge: 'newest' });
    t.deepEqual(await all([put('a'), put('b'), put('c'), get(), put('d'), get()]), ['ok', 'ok', 'ok', 'c', 'ok', 'd']);
    link.fate = holding('stuck');
    const calls = [put('stuck', { timeoutMs: 8000 }), put('e', { timeoutMs: 3000 })];
    t.is((await all(calls))[1], 'ok');
  }),
);

test(
  'a strict removal in a leaderless bucket, which reads first, is not overtaken by later writes',
  clusterScenario(small, async (t, s) => {
    const { client, get, put, all } = await begin(s, { mode: 'leaderless', merge: 'newest' });
    const remove = () => client.delete(bucket, 'k', { strict: true });
    await all([put('a'), remove(), put('b')]);
    t.is(await s.wait(get({ readQuorum: 3 })), 'b');
    // A burst that is too long to keep its order still ends with its last value.
    const hasty = { timeoutMs: 500 };
    await all(Array.from({ length: 100 }, (_, at) => [remove(), put(`${at}`, hasty)]).flat());
    t.is(await s.wait(get({ readQuorum: 3 })), '99');
    const { context } = (await s.wait(client.get(bucket, 'k'))) as { readonly context?: string };
    const burst = Array.from({ length: 100 }, () => client.delete(bucket, 'k', { ...hasty, strict: true }));
    await all([...burst, put('last', { context: context as string })]);
    t.is(await s.wait(get({ readQuorum: 3 })), 'last');
    await s.manage({ op: 'createBucket', name: 'tags', mode: 'leaderless', merge: 'set', strict: true });
    await all([client.add('tags', 'k', 'm'), client.remove('tags', 'k', 'm'), client.add('tags', 'k', 'm')]);
    t.deepEqual((await s.wait(client.members('tags', 'k'))).members.map(String), ['m']);
  }),
);
