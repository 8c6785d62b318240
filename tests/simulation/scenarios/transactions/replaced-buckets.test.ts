/**
 * Goal: a transaction over several buckets takes effect once, even if its first bucket is replaced before a retry.
 * Method: transfers from `orders` to `payouts` on a simulated node. `orders` is replaced by a bucket of either kind, while
 * responses or steps are held back. The scenarios are also run with the mutants that they must find.
 */
import test from '#ava';
import { isRingraftError } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { json, type Transacting, text } from '../../../../src/client/sdk/index.js';
import type { TransactionResult } from '../../../../src/protocol/calls/index.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { decodeOperationBatch, gatesBucketId, type MapShard } from '../../../../src/protocol/wire/index.js';
import { RequestRecord } from '../../../../src/router/transactions/request-record.js';
import { UniquePlanner } from '../../../../src/router/unique/planner.js';
import { undoable } from '../../../support/patching.js';
import { requestMutants } from '../../mutants/request-mutants.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { connectApplication, createUniqueIndex, transactionFixtureOf } from './transaction-fixture.js';

const oneNode = { founders: 1, replication: 1, shards: 8, seeds: [1] };
const timeoutMs = 30_000;

const kinds = ['sharded', 'ordered'] as const;
type Kind = (typeof kinds)[number];
const kindPairs = kinds.flatMap((before) => kinds.map((after) => [before, after] as const));

const createBucket = (s: ClusterScenario, name: string, kind: Kind) =>
  s.manage({ op: 'createBucket', name, ...(kind === 'ordered' && { ordered: true }) });

const replacements = {
  async recreated(s: ClusterScenario, name: string, kind: Kind) {
    await s.manage({ op: 'removeBucket', name });
    await createBucket(s, name, kind);
  },
  /** A restore fills a new bucket, and then gives it the name. */
  async restored(s: ClusterScenario, name: string, kind: Kind) {
    await createBucket(s, `${name}-restored`, kind);
    await s.manage({ op: 'renameBucket', name: `${name}-restored`, to: name, replace: true });
  },
  async removed(s: ClusterScenario, name: string) {
    await s.manage({ op: 'removeBucket', name });
  },
};

async function begin(s: ClusterScenario) {
  await s.start();
  await createBucket(s, 'payouts', 'sharded');
  const application = await connectApplication(s);
  // The response tells the client that its transactions may use a session.
  await s.wait(application.transact('default', { do: [{ op: 'put', key: 'first', value: '' }] }));
  let count = 0;
  return async (kind: Kind) => {
    const orders = `orders-${++count}`;
    await createBucket(s, orders, kind);
    const steps = [
      { op: 'incr', bucket: orders, key: `due-${count}`, by: -100 },
      { op: 'incr', bucket: 'payouts', key: orders, by: 100 },
    ] as const;
    return {
      application,
      orders,
      transfer: (client: KeyClient, requestId?: string, limitMs = timeoutMs) =>
        client.transact(orders, { do: steps }, { requestId, timeoutMs: limitMs }),
      paid: async () => (await s.wait(application.get('payouts', orders)))?.value.toString(),
    };
  };
}

function leaderOfKey({ map, cluster }: ClusterScenario, key: string) {
  const position = ringHash(Buffer.from(key));
  const shard = map.shards.find(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd) as MapShard;
  return cluster.leaderOf(shard.id);
}

function bucketsOf<Value>(keyClient: KeyClient, orders: string) {
  const deps = { keyClient, watcher: {} as never, timeoutMs, keyCodec: text, valueCodec: json<Value>() };
  return [new Bucket(orders, deps), new Bucket('payouts', deps)] as const;
}

const numbersOf = ({ results }: TransactionResult) => results.map(({ number }) => number);

/** Returns what was paid in each case in which that is not 100. */
async function wrongPaymentsOfResends(s: ClusterScenario): Promise<string[]> {
  const newCase = await begin(s);
  const wrongPayments = [];
  for (const [before, after] of kindPairs) {
    for (const [replaced, replace] of Object.entries(replacements)) {
      for (const requestId of [undefined, 'payment-17']) {
        const { application, orders, transfer, paid } = await newCase(before);
        // The client needs responses to learn its login's prefixes.
        const comparisons = [orders, 'payouts'].map((bucket) => ({ bucket, key: 'any', revision: 0 }));
        await s.wait(application.transact(orders, { if: comparisons }, { requestId: 'first' }));
        s.network.intercept = ({ to }) => to !== 'application';
        const result = transfer(application, requestId);
        await s.runFor(100);
        await replace(s, orders, after);
        s.network.intercept = () => true;
        const outcome = `${await s.wait(result.then(numbersOf, String))} ${await paid()}`;
        if (outcome !== '-100,100 100')
          wrongPayments.push(`${before}, ${replaced}, ${after}, ${requestId}: ${outcome}`);
      }
    }
  }
  return wrongPayments;
}

test.serial(
  "an application's resend gets the first outcome, whatever has become of its first bucket",
  clusterScenario(oneNode, async (t, s) => void t.deepEqual(await wrongPaymentsOfResends(s), [])),
);

const findsDoublePayment = (kind: Kind) =>
  clusterScenario(oneNode, async (t, s) => {
    t.regex((await wrongPaymentsOfResends(s)).join('\n'), new RegExp(`^${kind}, restored, .* 200$`, 'm'));
  });

test.serial('with the mutant anchor-not-written, a sharded first bucket pays twice', async (t) => {
  t.teardown(requestMutants['anchor-not-written']());
  await findsDoublePayment('sharded')(t);
});

test.serial('with the mutant claim-not-followed, an ordered first bucket pays twice', async (t) => {
  t.teardown(requestMutants['claim-not-followed']());
  await findsDoublePayment('ordered')(t);
});

test.serial(
  'any client that repeats the request id gets the first outcome, also after a second replacement',
  clusterScenario(oneNode, async (t, s) => {
    const newCase = await begin(s);
    for (const [before, after] of kindPairs) {
      const { application, orders, transfer, paid } = await newCase(before);
      const first = await s.wait(transfer(s.client.raw, 'payment-17'));
      t.assert(first.results[0]?.revision, 'the first bucket decides, and reports its revision');
      for (const kind of [after, before]) {
        await replacements.restored(s, orders, kind);
        for (const client of [s.client.raw, application])
          t.deepEqual(await s.wait(transfer(client, 'payment-17')), first);
      }
      t.is(await paid(), '100');
      t.deepEqual(numbersOf(await s.wait(transfer(application, 'payment-18'))), [-100, 200]);
    }
  }),
);

test.serial(
  'one request id with one key in two first buckets is two requests',
  clusterScenario(oneNode, async (t, s) => {
    await begin(s);
    for (const [bucket, kind] of [
      ['a', 'sharded'],
      ['b', 'sharded'],
      ['c', 'ordered'],
    ] as const) {
      await createBucket(s, bucket, kind);
      const steps = [
        { op: 'put', bucket, key: '17', value: '' },
        { op: 'incr', bucket: 'payouts', key: 'count' },
      ] as const;
      await s.wait(s.client.raw.transact(bucket, { do: steps }, { requestId: 'payment-17' }));
    }
    t.is((await s.wait(s.client.raw.get('payouts', 'count')))?.value.toString(), '3');
  }),
);

test.serial(
  'a retry finds the outcome of a transaction that needed a uniqueness check',
  clusterScenario(oneNode, async (t, s) => {
    const newCase = await begin(s);
    await s.wait(createUniqueIndex(transactionFixtureOf(s, s.client.raw)));
    for (const [before, after] of kindPairs) {
      for (const replace of [replacements.restored, replacements.removed]) {
        const { application, orders, paid } = await newCase(before);
        const steps = [
          { op: 'put', bucket: orders, key: 'due', value: '' },
          { op: 'incr', bucket: 'payouts', key: orders, by: 100 },
          { op: 'put', bucket: 'default', key: orders, value: JSON.stringify({ email: orders }) },
        ] as const;
        const send = () => s.wait(application.transact(orders, { do: steps }, { requestId: 'payment-17' }));
        const first = await send();
        await replace(s, orders, after);
        t.deepEqual(await send(), first);
        t.is(await paid(), '100');
      }
    }
  }),
);

test.serial(
  'a run with a receipt and one bucket finds the receipt of a run that had several',
  clusterScenario(oneNode, async (t, s) => {
    const { application, orders } = await (await begin(s))('sharded');
    const send = (value: string, buckets: readonly string[]) => {
      const steps = buckets.map((bucket) => ({ op: 'incr', bucket, key: 'due' }) as const);
      return s.wait(application.transact(orders, { do: steps, receipt: { key: 'due', value } }, { requestId: '17' }));
    };
    await send('first', [orders, 'payouts']);
    await replacements.recreated(s, orders, 'sharded');
    t.is((await send('second', [orders])).receipt?.toString(), 'first');
    t.is(await s.wait(application.get(orders, 'due')), undefined);
  }),
);

test.serial(
  "a function that fails in a replaced first bucket returns its committed run's result",
  clusterScenario(oneNode, async (t, s) => {
    const newCase = await begin(s);
    for (const [before, after] of kindPairs) {
      const { application, orders, paid } = await newCase(before);
      const [orderBucket, payouts] = bucketsOf<number>(application, orders);
      const payOut = async (tx: Transacting) => {
        if ((await tx.get(orderBucket, 'due')) === undefined) throw new Error('no such order');
        tx.incr(payouts, orders, 100);
        return 'paid';
      };
      const run = () => s.wait(transactionFixtureOf(s, application).transact(payOut, { requestId: 'payment-17' }));
      await s.wait(orderBucket.put('due', 100));
      await run();
      await replacements.recreated(s, orders, after);
      t.deepEqual([await run(), await paid()], ['paid', '100']);
    }
  }),
);

test.serial(
  'a replay runs once all the buckets that the first run wrote are replaced',
  clusterScenario(oneNode, async (t, s) => {
    const newCase = await begin(s);
    for (const [before, after] of kindPairs) {
      const { application, orders, transfer, paid } = await newCase(before);
      await s.wait(transfer(application, 'payment-17'));
      await replacements.restored(s, orders, after);
      // This retry writes nothing, so the id must not hold for its bucket.
      await s.wait(transfer(application, 'payment-17'));
      await replacements.recreated(s, 'payouts', 'sharded');
      for (const client of [application, s.client.raw]) await s.wait(transfer(client, 'payment-17'));
      t.is(await paid(), '100');
    }
  }),
);

test.serial(
  "a replay waits for a leader whose map still has the first run's buckets",
  clusterScenario({ ...oneNode, founders: 3, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await begin(s);
    await createBucket(s, 'orders', 'sharded');
    const { raw, process } = s.client;
    const keyAt = (isManager: boolean) =>
      [...'abcdefghijklmnop'].find((key) => (leaderOfKey(s, key) === s.cluster.manager) === isManager) as string;
    const [due, paid] = [keyAt(false), keyAt(true)];
    const steps = [
      { op: 'incr', bucket: 'orders', key: due },
      { op: 'incr', bucket: 'payouts', key: paid, by: 100 },
    ] as const;
    const transfer = () => raw.transact('orders', { do: steps }, { requestId: 'payment-17', timeoutMs });
    await s.wait(transfer());
    await replacements.recreated(s, 'orders', 'sharded');
    await s.runFor(1000);
    const lagging = leaderOfKey(s, due)?.id;
    s.network.intercept = ({ from, to }) => to !== lagging || from === process.name;
    await replacements.recreated(s, 'payouts', 'sharded');
    const replay = transfer();
    await s.runFor(2000);
    s.network.intercept = () => true;
    await s.wait(replay);
    t.is((await s.wait(raw.get('payouts', paid)))?.value.toString(), '100');
  }),
);

test.serial(
  'a retry follows the refusal of a missing uniqueness check, although the buckets of that attempt are gone',
  clusterScenario(oneNode, async (t, s) => {
    const { application, orders } = await (await begin(s))('sharded');
    await s.wait(createUniqueIndex(transactionFixtureOf(s, s.client.raw)));
    await s.manage({ op: 'renameBucket', name: 'default', to: orders, replace: true });
    await s.runFor(3000);
    const steps = [
      { op: 'incr', bucket: 'payouts', key: 'sum', by: 100 },
      { op: 'put', bucket: orders, key: 'u', value: JSON.stringify({ email: 'a' }) },
    ] as const;
    const send = (client: KeyClient) => s.wait(client.transact('payouts', { do: steps }, { requestId: '17' }));
    const undo = undoable([RequestRecord], () => {
      RequestRecord.prototype.advance = () => {
        throw new Error('the client has died');
      };
    });
    await t.throwsAsync(send(s.client.raw).finally(undo), { message: 'the client has died' });
    for (const bucket of ['payouts', orders]) {
      await replacements.recreated(s, bucket, 'sharded');
      await send(application);
    }
    t.is((await s.wait(application.get('payouts', 'sum')))?.value.toString(), '100');
  }),
);

for (const kind of kinds) {
  test.serial(
    `a rerun that writes more buckets is found, although the first run lacked a uniqueness check: ${kind}`,
    clusterScenario(oneNode, async (t, s) => {
      const { application, orders, paid } = await (await begin(s))(kind);
      await s.wait(createUniqueIndex(transactionFixtureOf(s, s.client.raw), orders));
      const [orderBucket, payouts] = bucketsOf<unknown>(application, orders);
      let runs = 0;
      const payOut = async (tx: Transacting) => {
        await tx.get(orderBucket, 'due');
        tx.put(orderBucket, 'user', { email: 'a' });
        if (++runs > 1) tx.incr(payouts, orders, 100);
        return runs;
      };
      // Another client writes `due` between the first run's refusal and its checked attempt.
      t.teardown(
        undoable([UniquePlanner], () => {
          const { onCheckDemanded } = UniquePlanner.prototype;
          UniquePlanner.prototype.onCheckDemanded = async function (...args) {
            if (runs === 1) await s.client.raw.put(orders, 'due', '100');
            return onCheckDemanded.apply(this, args);
          };
        }),
      );
      const run = () => s.wait(transactionFixtureOf(s, application).transact(payOut, { requestId: '17' }));
      t.is(await run(), 2);
      await replacements.recreated(s, orders, kind);
      t.deepEqual([await run(), await paid()], [2, '100']);
    }),
  );
}

test.serial(
  'each retry renews the record that outlasts the first bucket',
  clusterScenario(
    { ...oneNode, storage: { sessions: { maxSessions: 100, maxOutcomes: 4096, idleMs: 10_000 } } },
    async (t, s) => {
      const { orders, transfer, paid } = await (await begin(s))('sharded');
      for (let retries = 0; retries < 10; retries++) {
        await s.runFor(4000);
        await s.wait(transfer(s.client.raw, 'payment-17'));
      }
      await replacements.recreated(s, orders, 'sharded');
      await s.wait(transfer(s.client.raw, 'payment-17'));
      t.is(await paid(), '100');
    },
  ),
);

/** Holds back the steps of the direct client that follow its claim. */
function holdAfterClaim(s: ClusterScenario): void {
  s.network.intercept = ({ from, message: { subject, payload } }) =>
    from !== s.client.process.name ||
    !subject.includes('.node.') ||
    decodeOperationBatch(payload).operations.every(({ bucketId }) => bucketId === gatesBucketId);
}

test.serial(
  'a claim whose bucket was dropped before the commit does not use up the request id',
  clusterScenario(oneNode, async (t, s) => {
    const newCase = await begin(s);
    for (const after of kinds) {
      const { application, orders, transfer, paid } = await newCase('ordered');
      holdAfterClaim(s);
      const first = transfer(s.client.raw, 'payment-17');
      await s.runFor(300);
      t.is(await paid(), undefined);
      await replacements.restored(s, orders, after);
      const second = await s.wait(transfer(application, 'payment-17'));
      s.network.intercept = () => true;
      t.deepEqual(await s.wait(first), second);
      t.is(await paid(), '100');
    }
  }),
);

/** The first attempt goes on in a bucket that has lost its name, and still exists. */
async function paymentBesideOpenClaim(s: ClusterScenario) {
  const { application, orders, transfer, paid } = await (await begin(s))('ordered');
  holdAfterClaim(s);
  const first = transfer(s.client.raw, 'payment-17');
  await s.runFor(300);
  await s.manage({ op: 'renameBucket', name: orders, to: 'former' });
  await createBucket(s, orders, 'sharded');
  const retry = await s.wait(
    transfer(application, 'payment-17', 2000).then(
      () => 'ok',
      (error: unknown) => (isRingraftError(error) ? error.code : error),
    ),
  );
  s.network.intercept = () => true;
  await s.wait(first);
  return { retry, paid: await paid() };
}

test.serial(
  'a retry waits while an earlier attempt may still commit in another bucket',
  clusterScenario(
    oneNode,
    async (t, s) => void t.deepEqual(await paymentBesideOpenClaim(s), { retry: 'BUSY', paid: '100' }),
  ),
);

test.serial('with the mutant claim-passed-too-soon, both commit', async (t) => {
  t.teardown(requestMutants['claim-passed-too-soon']());
  await clusterScenario(
    oneNode,
    async (_, s) => void t.deepEqual(await paymentBesideOpenClaim(s), { retry: 'ok', paid: '200' }),
  )(t);
});
