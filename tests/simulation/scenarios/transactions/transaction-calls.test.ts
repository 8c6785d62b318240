/**
 * Goal: a transaction honours or refuses all that it is given: conditions on writes, the request id and the signal of a
 * function, and options.
 * Method: scenarios on a simulated node with four shards, each run through both the direct client and the application
 * client.
 */
import test from '#ava';
import { isRingraftError, pause, randomBetween } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { Transacting, TransactionCallOptions } from '../../../../src/client/sdk/index.js';
import type { TransactionRequest } from '../../../../src/protocol/calls/index.js';
import { defaultSplitPosition, type MapShard } from '../../../../src/protocol/wire/index.js';
import { stubClient } from '../../../support/fakes/stubs.js';
import { clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';
import {
  bucketName,
  connectApplication,
  createUniqueIndex,
  outcomeOf,
  type TransactionFixture,
  testBothTransports,
  transactionFixtureOf,
} from './transaction-fixture.js';

testBothTransports(
  'the condition of any write decides whether the whole transaction is done',
  async (t, { bucket, values }) => {
    const writes = {
      put: [(key: string, options: object) => bucket.transaction().put(key, 5, options), 5],
      delete: [(key: string, options: object) => bucket.transaction().delete(key, options), undefined],
      incr: [(key: string, options: object) => bucket.transaction().incr(key, 2, options), 3],
      append: [(key: string, options: object) => bucket.transaction().append(key, '0', options), 10],
      touch: [(key: string, options: object) => bucket.transaction().touch(key, '1h', options), 1],
    } as const;
    for (const [op, [write, after]] of Object.entries(writes)) {
      const { revision } = await bucket.put(op, 1);
      const run = (options: object) => write(op, options).incr(`${op}-count`).run();
      for (const options of [{ ifAbsent: true }, { ifRevision: revision + 1 }, { ifRevision: 0 }, { ifValue: 2 }]) {
        t.like(await outcomeOf(() => run(options)), { code: 'CONFLICT', happened: 'no', fields: { revision } });
      }
      t.deepEqual(await values(op, `${op}-count`), [1, undefined]);
      await run({ ifRevision: revision, ifValue: undefined });
      await bucket.put(op, 1);
      await run({ ifValue: 1, ifAbsent: false });
      t.deepEqual(await values(op, `${op}-count`), [after, 2]);
      t.like(await outcomeOf(() => write('none', { ifValue: 1 }).run()), { code: 'CONFLICT', fields: { revision: 0 } });
    }
  },
);

testBothTransports('only the conditions of the branch that is taken count', async (t, { bucket, values }) => {
  await bucket.put('taken', 'old');
  const run = (holds: boolean, first: string, second: string) =>
    bucket
      .transaction()
      .when('taken', { value: holds ? 'old' : 'other' })
      .put(first, 'then', { ifAbsent: true })
      .otherwise()
      .put(second, 'else', { ifAbsent: true })
      .run();
  t.like(await run(true, 'a', 'taken'), { succeeded: true, results: [{ key: 'a' }] });
  t.like(await run(false, 'taken', 'b'), { succeeded: false, results: [{ key: 'b' }] });
  t.like(await outcomeOf(() => run(true, 'taken', 'c')), { code: 'CONFLICT' });
  t.like(await outcomeOf(() => run(false, 'd', 'taken')), { code: 'CONFLICT' });
  t.deepEqual(await values('taken', 'a', 'b', 'c', 'd'), ['old', 'then', 'else', undefined, undefined]);
});

testBothTransports('one of several racing conditions holds, and a request id repeats each answer', async (t, door) => {
  const { bucket, values } = door;
  const claim = (user: string) =>
    outcomeOf(() =>
      bucket
        .transaction()
        .incr('claims')
        .put('seat', user, { ifAbsent: true })
        .run({ requestId: `claim-${user}` }),
    );
  const claimAll = () => Promise.all(['anna', 'ben', 'carl'].map(claim));
  const first = await claimAll();
  t.is(first.filter((response) => (response as { code?: string }).code === 'CONFLICT').length, 2);
  t.deepEqual(await claimAll(), first);
  await bucket.delete('seat');
  t.deepEqual(await claimAll(), first);
  t.deepEqual(await values('claims', 'seat'), [1, undefined]);
});

testBothTransports('a failed condition ends a function after one run, with nothing written', async (t, door) => {
  const { bucket, transact, values } = door;
  const { revision } = await bucket.put('seat', 'anna');
  let runs = 0;
  const run = (work: (tx: Transacting) => void) =>
    outcomeOf(() =>
      transact(async (tx) => {
        runs++;
        tx.put(bucket, 'log', ((await tx.get(bucket, 'log')) as number) + 1 || 1);
        work(tx);
      }),
    );
  const conflict = { code: 'CONFLICT', happened: 'no' };
  t.like(await run((tx) => tx.put(bucket, 'seat', 'ben', { ifAbsent: true })), { ...conflict, fields: { revision } });
  t.like(await run((tx) => tx.delete(bucket, 'seat', { ifValue: 'ben' })), conflict);
  t.like(await run((tx) => [tx.put(bucket, 'seat', 1, { ifAbsent: true }), tx.put(bucket, 'seat', 2)]), conflict);
  t.like(await run((tx) => [tx.put(bucket, 'new', 1), tx.put(bucket, 'new', 2, { ifAbsent: true })]), conflict);
  t.like(await run((tx) => [tx.put(bucket, 'seat', 1), tx.delete(bucket, 'seat', { ifValue: 'anna' })]), conflict);
  t.like(await run((tx) => [tx.put(bucket, 'seat', 1), tx.put(bucket, 'seat', 2, { ifRevision: revision })]), {
    code: 'BAD_REQUEST',
    fields: { option: 'ifRevision' },
  });
  t.is(runs, 6);
  t.deepEqual(await values('seat', 'new', 'log'), ['anna', undefined, undefined]);
  await run((tx) => [
    tx.delete(bucket, 'seat', { ifRevision: revision }),
    tx.put(bucket, 'seat', 2, { ifAbsent: true }),
  ]);
  t.deepEqual(await values('seat', 'log'), [2, 1]);
});

/** Reads its first key without writing it, and writes an order whose key depends on what it read. */
const payment =
  ({ bucket }: TransactionFixture, amount: number, between: () => Promise<unknown> = async () => {}) =>
  async (tx: Transacting) => {
    await tx.get(bucket, 'prices');
    const balance = (await tx.get(bucket, 'balance')) as number;
    await between();
    if (balance < amount) throw new Error('too little');
    tx.put(bucket, `order-${balance}`, amount, { ifAbsent: true });
    tx.put(bucket, 'balance', balance - amount);
    return { left: balance - amount, at: new Date(balance) };
  };

testBothTransports('a function with a request id commits once, and every call returns its result', async (t, door) => {
  const { bucket, transact, values } = door;
  const pay = (between?: () => Promise<unknown>) =>
    outcomeOf(() => transact(payment(door, 30, between), { requestId: 'payment' }));
  await bucket.put('balance', 10);
  t.is(await pay(), 'Error: too little', 'a function that throws leaves the id unused');
  await bucket.put('balance', 50);
  const balances = [100, 90];
  const first = await pay(async () => balances.length > 0 && bucket.put('balance', balances.pop()));
  t.deepEqual(first, { left: 70, at: new Date(100) }, 'so do the two runs whose reads were outdated');
  t.deepEqual(await pay(), first, 'the second call would write another order');
  t.deepEqual(await values('balance', 'order-100', 'order-70'), [70, 30, undefined]);
  t.deepEqual(await pay(() => bucket.put('balance', 100)), first, 'its reads are always outdated');
  t.deepEqual(await pay(), first, 'its condition fails');
  await bucket.put('balance', 0);
  t.deepEqual(await pay(), first, 'it throws');
  t.deepEqual(await values('balance', 'prices'), [0, undefined]);
});

testBothTransports('calls at the same time take each request id once', async (t, door) => {
  await door.bucket.put('balance', 100);
  const ids = ['a', 'b', 'a', 'c', 'b', 'a'];
  const results = await Promise.all(ids.map((requestId) => door.transact(payment(door, 10), { requestId })));
  t.deepEqual(await door.values('balance'), [70]);
  t.deepEqual([...new Set(results.map(({ left }) => left))].sort(), [70, 80, 90]);
  t.is(new Set(results.map(({ left }, at) => `${ids[at]} ${left}`)).size, 3);
});

testBothTransports(
  'a repeated call returns the first result although its own run cannot be committed',
  async (t, door) => {
    const { bucket, transact, values } = door;
    const ship = (requestId: string) =>
      outcomeOf(() =>
        transact(
          async (tx) => {
            const waiting = (await tx.get(bucket, 'waiting')) as number;
            for (let at = 0; at < waiting; at++) tx.put(bucket, `parcel-${at}`, requestId);
            return waiting > 0 ? waiting : () => {};
          },
          { requestId },
        ),
      );
    await bucket.put('waiting', 2);
    t.is(await ship('monday'), 2);
    await bucket.put('waiting', 200);
    t.is(await ship('monday'), 2, 'it has too many writes');
    t.like(await ship('tuesday'), { code: 'TOO_LARGE', happened: 'no' });
    await bucket.put('waiting', 0);
    t.is(await ship('monday'), 2, 'its result is not cloneable');
    t.deepEqual(await values('parcel-1', 'parcel-2'), ['monday', undefined]);
  },
);

testBothTransports('a commit names only the buckets of its own keys', async (t, { s, bucket, keys, values }) => {
  const named: string[] = [];
  const noting = {
    get: keys.get.bind(keys),
    transact: (...asked: Parameters<KeyClient['transact']>) => {
      named.push(asked[0]);
      return keys.transact(...asked);
    },
  };
  const missing = { coding: { ...bucket.coding, name: 'missing' } };
  await transactionFixtureOf(s, stubClient(noting)).transact(async (tx) => {
    tx.put(bucket, 'rate', await tx.get(missing, 'rate').catch(() => 1));
  });
  // A bucket in the subject of a commit needs a permission.
  t.deepEqual(named, [bucketName]);
  t.deepEqual(await values('rate'), [1]);
});

testBothTransports(
  "an error at the deadline names the caller's timeout, not the last request's share",
  async (t, door) => {
    const { s, bucket, clock, transact } = door;
    const failure = async (last: (tx: Transacting) => unknown): Promise<string> => {
      const work = async (tx: Transacting) => {
        await pause(clock, 700);
        await last(tx);
      };
      return ((await outcomeOf(() => transact(work, { timeout: 1000 }))) as Error).message;
    };
    await bucket.put('a', 1);
    // The shards stop, and the node's API goes on.
    await s.cluster.leaderOf((s.map.shards[0] as MapShard).id)?.cluster?.stop();
    t.regex(await failure((tx) => tx.put(bucket, 'a', 2)), / 1000 ms/);
    t.regex(await failure((tx) => tx.get(bucket, 'a')), / 1000 ms/);
  },
);

/** How long a burst of transactions takes, each of which increments its keys. */
async function burstMs(
  { bucket, clock }: TransactionFixture,
  length: number,
  keysOf: (at: number) => string[],
): Promise<number> {
  const beganMs = clock.nowMs();
  const run = (keys: string[]) => keys.reduce((all, key) => all.incr(key), bucket.transaction()).run();
  await Promise.all(Array.from({ length }, (_, at) => run(keysOf(at))));
  return clock.nowMs() - beganMs;
}

testBothTransports(
  'transactions that contend for keys in several shards do not keep aborting each other',
  async (t, door) => {
    const keys = ['a', 'b', 'c', 'd'];
    await burstMs(door, 150, (at) => (at % 2 === 0 ? keys : keys.toReversed()));
    const steps = door.s.node('n1').host?.status.counters.puts as number;
    t.true(steps < 150 * 13, `${steps} steps`);
    t.deepEqual(await door.values(...keys), [150, 150, 150, 150]);
  },
);

testBothTransports('contending transactions do not delay those that share only their primary key', async (t, door) => {
  const aloneMs = await burstMs(door, 50, (at) => ['total', `first${at}`]);
  const contending = burstMs(door, 30, (at) => ['total', ...(at % 2 === 0 ? 'abcd' : 'dcba')]);
  while (Number((await door.values('a'))[0] ?? 0) < 10) await pause(door.clock, 1);
  const besideMs = await burstMs(door, 50, (at) => ['total', `second${at}`]);
  await contending;
  t.true(besideMs < 3 * aloneMs, `${besideMs} ms against ${aloneMs}`);
});

test(
  'calls through both clients apply each request id once while shards split and their leaders crash',
  clusterScenario({ shards: 2, seeds: [1, 2, 3, 4, 5, 6, 7, 8] }, async (t, s) => {
    await s.start();
    const doors = [
      transactionFixtureOf(s, s.client.raw),
      transactionFixtureOf(s, await connectApplication(s)),
    ] as const;
    const [{ bucket, clock, values }] = doors;
    await s.wait(createUniqueIndex(doors[0]));
    const random = s.world.fork();
    const pay = async ({ transact }: TransactionFixture, id: number): Promise<number> => {
      const work = async (tx: Transacting) => {
        await tx.get(bucket, `customer-${id}`);
        const paid = (((await tx.get(bucket, 'paid')) as number | undefined) ?? 0) + 1;
        tx.put(bucket, 'paid', paid);
        tx.put(bucket, `order-${paid}`, id % 2 === 0 ? { email: `${id}` } : {}, { ifAbsent: true });
        return paid;
      };
      for (;;) {
        try {
          return await transact(work, { requestId: `payment-${id}`, timeout: 1000 });
        } catch (error) {
          if (!isRingraftError(error) || !/^(TIMEOUT|BUSY|CONFLICT|NO_|NOT_LEADER|WRONG|UNREACH)/.test(error.code))
            throw error;
          await pause(clock, 50);
        }
      }
    };
    const ids = [0, 1, 2, 3, 4, 5];
    const results: number[][] = [];
    for (const id of ids) {
      const shard = s.map.shards[randomBetween(random, 0, s.map.shards.length - 1)] as MapShard;
      const leader = s.cluster.leaderOf(shard.id);
      if (id % 3 === 0) s.sendCommand({ op: 'split', shard: shard.id, at: defaultSplitPosition(shard) });
      const calls = Promise.all([...doors, ...doors].map((door) => pay(door, id)));
      await s.runFor(randomBetween(random, 0, 40));
      if (id % 3 > 0) leader?.crash(false);
      results.push(await s.wait(calls));
      leader?.start();
      await s.untilSettled('the cluster is at rest');
      if (id % 3 > 0 && leader !== undefined) await startNodeServices(s, leader);
    }
    t.is(s.map.shards.length, 4);
    t.deepEqual(
      results,
      ids.map((id) => Array(4).fill(id + 1)),
    );
    for (const id of ids) t.is(await s.wait(pay(doors[1], id)), id + 1);
    t.deepEqual(await s.wait(values('paid')), [ids.length]);
  }),
);

testBothTransports('a request id holds in a bucket with a unique index', async (t, door) => {
  const { bucket, transact, values } = door;
  await createUniqueIndex(door);
  const signUp = (requestId: string) =>
    transact(
      async (tx) => {
        const users = (((await tx.get(bucket, 'users')) as number | undefined) ?? 0) + 1;
        tx.put(bucket, 'users', users);
        tx.put(bucket, `user-${users}`, { email: requestId[0] }, { ifAbsent: true });
        return users;
      },
      { requestId },
    );
  const first = await Promise.all([signUp('anna'), signUp('ben')]);
  t.deepEqual([await signUp('anna'), await signUp('ben')], first);
  t.like(await outcomeOf(() => signUp('alma')), { code: 'NOT_UNIQUE' });
  t.deepEqual(await values('users', 'user-3'), [2, undefined]);
});

testBothTransports('a function that was given up writes nothing', async (t, { bucket, clock, transact, values }) => {
  const control = new AbortController();
  const { signal } = control;
  const work = (meanwhile: () => unknown) => async (tx: Transacting) => {
    tx.put(bucket, 'order', 'placed');
    await meanwhile();
  };
  const end = (meanwhile: () => unknown, options: TransactionCallOptions) =>
    outcomeOf(() => transact(work(meanwhile), options));
  const hang = () => [control.abort(), new Promise(() => {})][1];
  t.like(await end(hang, { signal }), { code: 'CLOSED', happened: 'no' });
  t.like(await end(t.fail, { signal }), { code: 'CLOSED', happened: 'no' });
  t.like(await end(() => pause(clock, 200), { timeout: 100 }), { code: 'TIMEOUT', happened: 'no' });
  await pause(clock, 1000);
  t.deepEqual(await values('order'), [undefined]);
});

testBothTransports('a signal that is aborted after the commit was sent leaves the outcome unknown', async (t, door) => {
  const { s, bucket, transact, clock, values } = door;
  const control = new AbortController();
  s.cluster.network.distanceMs = () => 10;
  clock.after(5, () => control.abort());
  const call = () => transact(async (tx) => tx.put(bucket, 'k', 1), { signal: control.signal });
  t.like(await outcomeOf(call), { code: 'CLOSED', happened: 'unknown' });
  await pause(clock, 1000);
  t.deepEqual(await values('k'), [1]);
});

testBothTransports(
  'what a transaction cannot honour is refused by name',
  async (t, { bucket, keys, transact, values }) => {
    const wrong = <T = never>(value: unknown): T => value as T;
    const begin = () => bucket.transaction().put('written', 1);
    const inFunction = (work: (tx: Transacting) => unknown, options = {}) =>
      transact(async (tx) => [tx.put(bucket, 'written', 1), await work(tx)][1], options);
    const put = { op: 'put', key: 'written', value: '1' };
    const request = (fields: object) => keys.transact(bucketName, { do: [put], ...fields } as TransactionRequest);
    const ended = await transact(async (tx) => tx);
    const calls: readonly (readonly [RegExp, () => unknown])[] = [
      [/op is not the comparison operator/, () => begin().when('k', wrong({ value: 1, op: '!=' }))],
      [/one of revision, value and number/, () => begin().when('k', { value: undefined }).run()],
      [/does not guard/, () => begin().otherwise().when('k', { revision: 0 }).put('k', 1)],
      [/option revision$/, () => begin().get('k', ...wrong<[]>([{ revision: 3 }]))],
      [/lease is not supported/, () => begin().put('k', 1, wrong({ lease: { name: 'l', revision: 1 } }))],
      [/purge is not supported/, () => begin().delete('k', wrong({ purge: true }))],
      [/unknown option keepTtl/, () => begin().delete('k', wrong({ keepTtl: true }))],
      [/requestId must be set on the transaction/, () => begin().incr('k', 1, wrong({ requestId: 'r' }))],
      [/signal is already aborted/, () => begin().put('k', 1, wrong({ signal: AbortSignal.abort() }))],
      [/at most one of/, () => begin().put('k', 1, { ifAbsent: true, ifValue: 1 })],
      [/invalid duration: undefined/, () => begin().touch('k', wrong(undefined))],
      [/operation 2: by must be an integer/, () => begin().incr('k', 1.5).run()],
      [/did you mean requestId/, () => inFunction(() => {}, { requestID: 'r' })],
      [/ttl must be set on each write/, () => inFunction(() => {}, { ttl: '1h' })],
      [/did you mean ifAbsent/, () => inFunction((tx) => tx.put(bucket, 'k', 1, wrong({ ifabsent: true })))],
      [/option revision$/, () => inFunction((tx) => tx.get(bucket, 'k', ...wrong<[]>([{ revision: 3 }])))],
      [/requires a bucket/, () => inFunction((tx) => tx.delete(wrong(bucketName), 'k'))],
      [/must be cloneable/, () => inFunction(() => () => {}, { requestId: 'r' })],
      [/put was called after/, () => ended.put(bucket, 'written', 1)],
      [/get was called after/, () => ended.get(bucket, 'k')],
      [/then is not a field of a transaction: use `do`/, () => request(JSON.parse('{"then":[]}'))],
      [/if must be a list/, () => request({ if: { key: 'k', revision: 7 } })],
      [
        /operation 1: revision is not a condition/,
        () => request({ do: [{ op: 'put', key: 'k', value: '1', revision: 7 }] }),
      ],
      [/comparison 1: op is not the comparison operator/, () => request({ if: [{ key: 'k', revision: 0, op: '!=' }] })],
      [/revision .* integer/, () => request({ if: [{ key: 'k', revision: 0.5 }] })],
      [/did you mean ttlMs/, () => request({ do: [{ ...put, ttl: 5 }] })],
      [/unknown field value/, () => request({ do: [put, { op: 'incr', key: 'k', value: '5' }] })],
      [/else operation 1: key is required/, () => request({ else: [{ op: 'get' }] })],
      [/requires a requestId/, () => request({ receipt: { key: 'k', value: '' } })],
    ];
    for (const [said, call] of calls) {
      const error = (await outcomeOf(call)) as { code: string; message: string };
      t.is(error.code, 'BAD_REQUEST', String(said));
      t.regex(error.message, said);
    }
    t.is(await outcomeOf(() => inFunction(() => Promise.reject(new Error('mine')))), 'Error: mine');
    t.deepEqual(await values('written', 'k'), [undefined, undefined]);
  },
);

testBothTransports('shared options and earlier results are accepted', async (t, { bucket, keys, transact, values }) => {
  const shared = { ttl: '1h', timeout: '5s', ifAbsent: false };
  await transact(async (tx) => ['a', 'b', 'c'].map((key) => tx.put(bucket, key, 1, shared)), { timeout: '5s' });
  const facts = { ...(await bucket.exists('a')) };
  t.truthy(facts.expiresAtMs);
  const run = () => bucket.transaction().when('a', facts).touch('a', 'forever', shared).delete('b', shared).run();
  t.deepEqual([(await run()).succeeded, (await run()).succeeded], [true, false]);
  t.is((await bucket.exists('a'))?.expiresAtMs, undefined);
  const item = { key: 'c', value: '', ...(await keys.get(bucketName, 'c')), ttlMs: 60_000, timeoutMs: 5000 };
  await keys.transact(bucketName, {
    do: [
      { op: 'delete', ...item },
      { op: 'put', ...item, key: 'd' },
    ],
  });
  t.deepEqual(await values('a', 'b', 'c', 'd'), [1, undefined, undefined, 1]);
});

testBothTransports('overlapping reads of one key give one value', async (t, { s, bucket, keys }) => {
  let reads = 0;
  const counting = {
    transact: keys.transact.bind(keys),
    get: (...asked: Parameters<KeyClient['get']>) => {
      reads++;
      return keys.get(...asked);
    },
  };
  await bucket.put('k', 1);
  const both = (tx: Transacting) => Promise.all([tx.get(bucket, 'k'), tx.get(bucket, 'k')]);
  t.deepEqual(await transactionFixtureOf(s, stubClient(counting)).transact(both), [1, 1]);
  t.is(reads, 1);
  const ended = await transactionFixtureOf(s, keys).transact(async (tx) => [tx, await both(tx)][0]);
  t.like(ended, { isEmpty: false, bucket: bucketName, request: { if: { length: 1 }, do: { length: 0 } } });
});

testBothTransports('transactions on the same keys in several shards all commit on a slow network', async (t, door) => {
  const { s, bucket, values } = door;
  const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
  s.cluster.network.distanceMs = () => s.world.fraction() * 200;
  // Each transaction begins with another key, so that their primary shards differ.
  const add = async (first: number): Promise<string> => {
    const transaction = bucket.transaction();
    for (let at = first; at < first + keys.length; at++) transaction.incr(keys[at % keys.length] as string);
    await transaction.run({ timeout: 50_000 });
    return 'committed';
  };
  const ends = await Promise.all(Array.from({ length: 12 }, (_, first) => outcomeOf(() => add(first))));
  s.cluster.network.distanceMs = () => 0;
  t.deepEqual(ends, new Array(12).fill('committed'));
  t.deepEqual(await values(...keys), new Array(6).fill(12));
});

testBothTransports('a read-modify-write keeps the digits of the numbers that it leaves alone', async (t, fixture) => {
  const { bucket, keys, transact } = fixture;
  const textOf = (visits: number) => `{"rate":0.12345678901234567891,"visits":${visits}}`;
  const visit = (value: unknown) => ({ ...(value as object), visits: (value as { visits: number }).visits + 1 });
  const changes = [
    () => bucket.update('k', visit),
    () => bucket.update('k', visit, { requestId: 'visit' }),
    () => transact(async (tx) => tx.put(bucket, 'k', visit(await tx.get(bucket, 'k')))),
  ];
  await keys.put(bucketName, 'k', textOf(0));
  for (const [index, change] of changes.entries()) {
    await change();
    t.is((await keys.get(bucketName, 'k'))?.value.toString(), textOf(index + 1));
  }
});
