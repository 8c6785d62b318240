/**
 * Goal: `incr` in a function changes a counter without reading it, and combines with the function's other calls as single
 * calls do. Method: a simulated node with four shards, through both clients.
 */
import test from '#ava';
import { json, type Transacting, text } from '../../../../src/client/sdk/index.js';
import { logins, storeScenario } from '../store-scenario.js';
import { createUniqueIndex, outcomeOf, testBothTransports } from './transaction-fixture.js';

for (const login of ['an administrator', 'an application'] as const) {
  test.serial(
    `200 functions increment counters of two buckets in one run each: ${login}`,
    storeScenario({ grants: logins[login], shards: 4 }, async (t, s, { store }) => {
      const stock = store.bucket('sharded', { codec: json<number>() });
      const sales = store.bucket('ordered', { codec: text });
      let runs = 0;
      const work = (order: string) => async (tx: Transacting) => {
        runs++;
        if ((await tx.get(sales, order)) !== undefined) return;
        tx.incr(stock, 'concert', -2);
        tx.incr(sales, 'count');
        tx.put(sales, order, 'sold');
      };
      const sell = (_: unknown, index: number) =>
        store.transact(work(`order-${index}`), index % 2 ? { requestId: `${index}` } : {});
      await s.wait(Promise.all(Array.from({ length: 200 }, sell)));
      t.is(runs, 200);
      t.like(await s.wait(Promise.all([stock.get('concert'), sales.get('count')])), [
        { value: -400 },
        { value: '200' },
      ]);

      const leaderless = store.transact(async (tx) => [
        tx.incr(stock, 'concert'),
        tx.incr(store.bucket('leaderless'), 'a'),
      ]);
      await t.throwsAsync(s.wait(leaderless), { code: 'BAD_REQUEST', message: /bucket leaderless is leaderless/ });
      t.is((await s.wait(stock.get('concert')))?.value, -400);
    }),
  );

  test.serial(
    `a burst of functions that increment one counter last does not lock it for each: ${login}`,
    storeScenario({ grants: logins[login], shards: 4 }, async (t, s, { store }) => {
      const bucket = store.bucket('sharded', { codec: json<number>() });
      const { clock } = s.client.process;
      const durationOf = async (name: string, isCounterLast: boolean) => {
        const record = (_: unknown, index: number) =>
          store.transact(async (tx) => {
            if (!isCounterLast) tx.incr(bucket, name);
            await tx.get(bucket, `${name}-${index}`);
            tx.put(bucket, `${name}-${index}`, 1);
            if (isCounterLast) tx.incr(bucket, name);
          });
        const startedMs = clock.nowMs();
        await s.wait(Promise.all(Array.from({ length: 200 }, record)));
        t.is((await s.wait(bucket.get(name)))?.value, 200);
        return clock.nowMs() - startedMs;
      };
      const firstMs = await durationOf('first', false);
      const lastMs = await durationOf('last', true);
      t.true(lastMs < 2 * firstMs, `${lastMs} ms against ${firstMs} ms of simulated time`);
    }),
  );
}

const hourMs = 3_600_000;
const steps = [
  ['get'],
  ['delete'],
  ['put', 10],
  ['put', 20, { ttl: 2 * hourMs }],
  ['put', 30, { ttl: 3 * hourMs, keepTtl: true }],
  ['incr', 1],
  ['incr', -2, { ttl: 4 * hourMs }],
  ['incr', 4, { ttl: 5 * hourMs, keepTtl: true }],
] as const;
type Methods = Record<string, (...args: unknown[]) => unknown>;

test.serial(
  'any three calls on a key read and leave what they would as single calls',
  storeScenario({}, async (t, s, { store }) => {
    const bucket = store.bucket('sharded', { codec: json<number>() });
    const startedMs = s.client.process.clock.wallMs();
    const stateOf = async (key: string) => {
      const entry = await bucket.get(key);
      return [entry?.value, entry?.expiresAtMs && Math.round((entry.expiresAtMs - startedMs) / hourMs)];
    };
    const compare = async (sequence: readonly (typeof steps)[number][], exists: boolean): Promise<void> => {
      const name = JSON.stringify([exists, sequence]);
      const [single, combined] = [`single ${name}`, `combined ${name}`];
      if (exists) await Promise.all([single, combined].map((key) => bucket.put(key, 100, { ttl: hourMs })));
      const expected: unknown[] = [];
      let keepLifetime = false;
      for (const [op, ...args] of sequence) {
        keepLifetime ||= op === 'get';
        const singleArgs = op === 'put' ? [args[0], { ...args[1], keepLifetime }] : args;
        const result = await (bucket as unknown as Methods)[op]?.(single, ...singleArgs);
        expected.push(op === 'get' ? (result as { value: number } | undefined)?.value : undefined);
      }
      const actual = await store.transact((tx) =>
        Promise.all(sequence.map(([op, ...args]) => (tx as unknown as Methods)[op]?.(bucket, combined, ...args))),
      );
      t.deepEqual([actual, await stateOf(combined)], [expected, await stateOf(single)], name);
    };
    const sequences = steps.flatMap((a) => steps.flatMap((b) => steps.map((c) => [a, b, c])));
    for (const exists of [false, true])
      await s.wait(Promise.all(sequences.map((sequence) => compare(sequence, exists))));
  }),
);

testBothTransports('an incr that cannot be done fails the whole function', async (t, { bucket, transact, values }) => {
  const max = Number.MAX_SAFE_INTEGER;
  await bucket.putMany(Object.entries({ word: 'a', fraction: 1.5, max, one: 1 }));
  const refused = { code: 'BAD_REQUEST', happened: 'no' };
  const conflict = { code: 'CONFLICT', happened: 'no' };
  const cases: readonly (readonly [object, RegExp, (tx: Transacting) => unknown])[] = [
    [refused, /incr of word/, (tx) => tx.incr(bucket, 'word')],
    [refused, /incr of fraction/, (tx) => tx.incr(bucket, 'fraction')],
    [refused, /incr of max/, (tx) => tx.incr(bucket, 'max')],
    [refused, /incr of word/, (tx) => [tx.incr(bucket, 'word'), tx.get(bucket, 'word')][1]],
    [refused, /incr of one/, (tx) => [tx.put(bucket, 'one', 'a'), tx.incr(bucket, 'one')]],
    [refused, /incr of one/, (tx) => [tx.incr(bucket, 'one', max), tx.incr(bucket, 'one', max)]],
    [refused, /amount of incr/, (tx) => tx.incr(bucket, 'one', 0.5)],
    [refused, /amount of incr/, (tx) => tx.incr(bucket, 'one', { ttl: 1 } as never)],
    [refused, /ifValue cannot follow/, (tx) => [tx.incr(bucket, 'one'), tx.put(bucket, 'one', 0, { ifValue: 2 })]],
    [conflict, /incr of one/, (tx) => tx.incr(bucket, 'one', 1, { ifValue: 2 })],
    [conflict, /incr of one/, (tx) => [tx.incr(bucket, 'one', 1, { ifAbsent: true }), tx.incr(bucket, 'one')]],
    [conflict, /incr of new/, (tx) => [tx.incr(bucket, 'new'), tx.incr(bucket, 'new', 1, { ifAbsent: true })]],
  ];
  for (const [index, [expected, message, work]] of cases.entries()) {
    for (const options of [{}, { requestId: `case-${index}` }]) {
      const error = await outcomeOf(() =>
        transact(async (tx) => void [tx.incr(bucket, 'log'), await work(tx)], options),
      );
      t.like(error, expected, `${index}`);
      t.regex((error as Error).message, message);
    }
  }
  t.deepEqual(await values('log', 'one', 'new', 'max'), [undefined, 1, undefined, max]);
});

testBothTransports('an incr keeps to its request id, and works beside a unique index', async (t, door) => {
  const { bucket, transact, values } = door;
  await createUniqueIndex(door);
  const signUp = (user: string) =>
    outcomeOf(() =>
      transact(
        async (tx) => {
          tx.incr(bucket, 'users');
          tx.put(bucket, user, { email: user[0] });
        },
        { requestId: user },
      ),
    );
  t.deepEqual(await Promise.all(['anna', 'ben', 'anna'].map(signUp)), [undefined, undefined, undefined]);
  t.like(await signUp('alma'), { code: 'NOT_UNIQUE' });
  t.deepEqual(await values('users', 'alma'), [2, undefined]);
});

testBothTransports(
  'only a counter behind a key that was read, and without a request id, is written first',
  async (t, fixture) => {
    const { bucket, transact } = fixture;
    const firstWriteOf = async (readsEntry: boolean, requestId?: string) => {
      const work = async (tx: Transacting) => {
        if (readsEntry) await tx.get(bucket, '{a}entry');
        tx.put(bucket, '{a}entry', 1);
        tx.incr(bucket, '{a}count');
      };
      await transact(work, requestId === undefined ? {} : { requestId });
      const [entry, count] = await bucket.getMany(['{a}entry', '{a}count']);
      return (entry?.revision as number) < (count?.revision as number) ? 'entry' : 'count';
    };
    t.deepEqual(
      [await firstWriteOf(true), await firstWriteOf(false), await firstWriteOf(true, '17')],
      ['count', 'entry', 'entry'],
    );
  },
);
