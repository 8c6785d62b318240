/**
 * Goal: a transaction with a request id takes effect once, whichever key each attempt names first.
 * Method: payments that begin with a new key each time, on a simulated node, through both transports.
 */
import test from '#ava';
import type { KeyClient } from '../../../../src/client/core/index.js';
import type { Transacting } from '../../../../src/client/sdk/index.js';
import { TransactionRunner } from '../../../../src/router/transactions/transaction-runner.js';
import { undoable } from '../../../support/patching.js';
import { clusterScenario } from '../cluster-scenario.js';
import {
  bucketName,
  connectApplication,
  createUniqueIndex,
  outcomeOf,
  testBothTransports,
} from './transaction-fixture.js';

const options = { requestId: 'order-17' };
const ofAnother = { code: 'BAD_REQUEST', happened: 'unknown' };
const oneNode = { founders: 1, replication: 1, shards: 8, seeds: [1] };

const textOf = async (client: KeyClient, bucket: string, key: string) =>
  (await client.get(bucket, key))?.value.toString();

testBothTransports('a function pays once, although its first key is new each time', async (t, fixture) => {
  const { bucket, transact, values } = fixture;
  await createUniqueIndex(fixture);
  await bucket.put('balance', 40);
  let runs = 0;
  const pay = async (tx: Transacting) => {
    const receipt = `receipt/${++runs}`;
    tx.put(bucket, receipt, { email: receipt });
    const balance = (await tx.get(bucket, 'balance')) as number;
    if (balance < 30) throw new Error('insufficient funds');
    tx.put(bucket, 'balance', balance - 30);
    return receipt;
  };
  const results = await Promise.all([1, 2, 3].map(() => transact(pay, options)));
  // This run throws, and the next could pay again.
  results.push(await transact(pay, options));
  t.deepEqual(await values('balance'), [10]);
  await bucket.put('balance', 100);
  results.push(await transact(pay, options));
  t.deepEqual([...new Set(results)], await Array.fromAsync(bucket.keys({ prefix: 'receipt/' })));
  t.deepEqual(await values('balance'), [100]);
});

testBothTransports('a request runs once in any order of its buckets', async (t, { s, keys }) => {
  await s.client.raw.admin.manage({ op: 'createBucket', name: 'ledger', ordered: true }, 20_000);
  for (const buckets of [
    [bucketName, 'ledger'],
    ['ledger', bucketName],
  ]) {
    const requestId = String(buckets);
    const send = (attempt: number) => {
      const puts = (attempt % 2 === 0 ? buckets : buckets.toReversed()).map(
        (bucket) => ({ op: 'put', bucket, key: `${requestId}/${attempt}`, value: '' }) as const,
      );
      return keys.transact(bucketName, { do: puts }, { requestId });
    };
    const outcomes = await Promise.allSettled([0, 1, 2, 3].map(send));
    t.is(outcomes.filter(({ status }) => status === 'fulfilled').length, 1);
    t.like(await outcomeOf(() => send(5)), ofAnother);
    for (const bucket of buckets) t.is(await keys.count(bucket, { prefix: Buffer.from(`${requestId}/`) }), 1);
  }
});

testBothTransports('a request with another first key is refused, and not answered as done', async (t, fixture) => {
  const { bucket, values } = fixture;
  const order = (key: string) => bucket.transaction().put(key, 1).incr('orders').run(options);
  const result = await order('anna');
  t.like(await outcomeOf(() => order('ben')), ofAnother);
  t.deepEqual(await order('anna'), result);
  t.deepEqual(await values('anna', 'ben', 'orders'), [1, undefined, 1]);

  // The branch that runs has no operations.
  const create = (key: string) => bucket.transaction().when(key, { revision: 0 }).put(key, 2).run({ requestId: 'new' });
  t.false((await create('anna')).succeeded);
  t.like(await outcomeOf(() => create('ben')), ofAnother);
});

testBothTransports('a request that has run at the home of another is not taken for that one', async (t, fixture) => {
  const { keys, values } = fixture;
  const put = (key: string, bucket = bucketName) =>
    keys.transact(
      bucketName,
      {
        do: [
          { op: 'put', key, value: '1' },
          { op: 'incr', bucket, key: 'sum' },
        ],
      },
      options,
    );
  // It has claimed the home before it fails.
  await t.throwsAsync(put('anna', 'missing'), { code: 'NOT_FOUND' });
  const result = await put('ben');
  for (const key of ['anna', 'carl']) t.like(await outcomeOf(() => put(key)), ofAnother);
  t.deepEqual(await put('ben'), result);
  t.deepEqual(await values('anna', 'ben', 'carl', 'sum'), [undefined, 1, undefined, 1]);
});

testBothTransports("a request with another first key does not get the first one's refusal", async (t, fixture) => {
  const { bucket } = fixture;
  await createUniqueIndex(fixture);
  await bucket.put('anna', { email: 'anna' });
  const signUp = (key: string, email: string, requestId: string) =>
    outcomeOf(() => bucket.transaction().put(key, { email }, { ifAbsent: true }).run({ requestId }));
  for (const [key, email, code] of [
    ['anna', 'other', 'CONFLICT'],
    ['other', 'anna', 'NOT_UNIQUE'],
  ] as const) {
    t.like(await signUp(key, email, code), { code });
    t.like(await signUp('ben', 'ben', code), ofAnother);
    t.like(await signUp(key, email, code), { code });
  }
});

testBothTransports('an attempt that has not committed leaves the id to one with other keys', async (t, { keys }) => {
  const send = (key: string, revision: number) =>
    keys.transact(
      bucketName,
      { if: [{ key, revision }], do: [{ op: 'incr', key: 'sum' }], receipt: { key, value: Buffer.from(key) } },
      options,
    );
  t.false((await send('a', 99)).succeeded);
  for (const key of ['b', 'a', 'c']) t.is((await send(key, 0)).receipt?.toString(), 'b');
  t.is(await textOf(keys, bucketName, 'sum'), '1');
});

testBothTransports("the id of an update belongs to its key, also beside a function's", async (t, fixture) => {
  const { bucket, transact, values } = fixture;
  await transact(async (tx) => tx.put(bucket, 'a', 1), options);
  for (const key of ['b', 'c', 'b'])
    await bucket.update(key, (count) => (count as number) + 1, { ...options, initial: 0 });
  t.deepEqual(await values('a', 'b', 'c'), [1, 1, 1]);
});

test.serial(
  'outcomes that were recorded without a claim stay those of their first keys',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const application = await connectApplication(s);
    const add = async (client: KeyClient, key: string, by: number) =>
      (await s.wait(client.transact(bucketName, { do: [{ op: 'incr', key, by }] }, options))).results[0]?.number;
    const undo = undoable([TransactionRunner], () => {
      Object.assign(TransactionRunner.prototype, { homeOf: async () => undefined });
    });
    try {
      t.deepEqual([await add(s.client.raw, 'a', 1), await add(application, 'b', 2)], [1, 2]);
    } finally {
      undo();
    }
    for (const client of [application, s.client.raw])
      t.deepEqual([await add(client, 'a', 1), await add(client, 'b', 2)], [1, 2]);
    t.deepEqual(await s.wait(Promise.all(['a', 'b'].map((key) => textOf(application, bucketName, key)))), ['1', '2']);
  }),
);
