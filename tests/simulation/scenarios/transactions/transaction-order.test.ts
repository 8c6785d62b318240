/**
 * Goal: transactions that overlap with other calls keep their order and their speed, and stop when they are given up.
 * Method: scenarios on a simulated node, whose network holds chosen messages back and delivers them later.
 */
import test from '#ava';
import { pause } from '../../../../src/base/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import {
  decodeOperationBatch,
  decodeTransactionStep,
  OperationKind,
  StepKind,
} from '../../../../src/protocol/wire/index.js';
import { stubClient } from '../../../support/fakes/stubs.js';
import { clientOver } from '../../../support/node-client.js';
import { createBucket } from '../../workloads/quota-load.js';
import type { SimDelivery } from '../../world/network.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';
import {
  createUniqueIndex,
  outcomeOf,
  type TransactionFixture,
  testBothTransports,
  transactionFixtureOf,
} from './transaction-fixture.js';

const oneNode = { founders: 1, replication: 1, shards: 4, seeds: [1] };
const upTo = (length: number): number[] => Array.from({ length }, (_, at) => at + 1);

const increment = ({ bucket }: TransactionFixture, keys: Iterable<string>) =>
  [...keys].reduce((transaction, key) => transaction.incr(key), bucket.transaction());

/** The kinds of the transaction steps in a message of the direct client. */
function stepsIn({ lane, message }: SimDelivery): StepKind[] {
  try {
    const operations = lane === 'client' ? decodeOperationBatch(message.payload).operations : [];
    return operations
      .filter(({ kind }) => kind === OperationKind.Transaction)
      .map(({ value }) => decodeTransactionStep(value).kind);
  } catch {
    return [];
  }
}

const isRequest = ({ message }: SimDelivery): boolean => message.subject.startsWith('kv.txn');
const isOfTransaction = (delivery: SimDelivery): boolean => isRequest(delivery) || stepsIn(delivery).length > 0;

/** Holds the chosen messages back until `stop`. `deliver` then sends them in their order. */
function holdBack({ cluster: { network }, client }: ClusterScenario, isHeld: (delivery: SimDelivery) => boolean) {
  const held: SimDelivery[] = [];
  network.intercept = (delivery) => !(isHeld(delivery) && held.push(delivery));
  const stop = (): void => {
    network.intercept = () => true;
  };
  const deliver = async (): Promise<void> => {
    const bus = network.connect('late', client.process);
    stop();
    for (const { message } of held) {
      bus.publish('client', message.subject, message.payload, {
        replyTo: bus.newInbox(),
        headers: message.headers ?? {},
      });
      await pause(client.process.clock, 100);
    }
  };
  const untilHeld = async (): Promise<void> => {
    while (held.length === 0) await pause(client.process.clock, 0.1);
  };
  return { held, stop, deliver, untilHeld };
}

const lockCount = (s: ClusterScenario): number =>
  s.map.shards.flatMap(({ id }) => [...(s.node('n1').store?.transactionsIn(id).locks ?? [])]).length;

testBothTransports(
  'a burst on one key commits in order, in far fewer round trips than it has transactions',
  async (t, door) => {
    door.s.cluster.network.distanceMs = () => 50;
    for (const tag of ['{t}', '']) {
      const add = (at: number) => increment(door, [`${tag}total`, `${tag}order${at}`]).run({ timeout: 3000 });
      const done = await Promise.all(upTo(200).map(add));
      t.deepEqual(
        done.map(({ results }) => results[0]?.number),
        upTo(200),
      );
    }
  },
);

testBothTransports('a burst on one key shares its round trips also if it adds unique values', async (t, door) => {
  const { s, keys } = door;
  await createBucket(s, 'counts', {});
  await createUniqueIndex(door);
  s.cluster.network.distanceMs = () => 10;
  const signUp = (user: number, email: number) => {
    const count = { op: 'incr', bucket: 'counts', key: 'users' } as const;
    const put = { op: 'put', key: `user${user}`, value: `{"email":"${email}"}` } as const;
    return keys.transact('default', { do: [count, put] }, { timeoutMs: 3000, requestId: `${user} ${email}` }).then(
      ({ results }) => results[0]?.number,
      ({ code }) => code,
    );
  };
  // The last three take a value of the burst, free a value, and take that one.
  const burst = () =>
    Promise.all([...upTo(100).map((at) => signUp(at, at)), signUp(101, 99), signUp(1, 0), signUp(102, 1)]);
  const expected = [...upTo(100), 'NOT_UNIQUE', 101, 102];
  t.deepEqual(await burst(), expected);
  t.deepEqual(await burst(), expected);
});

testBothTransports(
  'a burst keeps its order through conditions, unique values, refusals and lost messages',
  async (t, door) => {
    const { s, bucket, values } = door;
    await createUniqueIndex(door);
    await bucket.put('text', 'no number');
    const add = (at: number) => {
      const transaction = increment(door, at % 7 === 0 ? 'ab' : '').incr('total');
      if (at % 5 === 0) transaction.incr('text');
      if (at % 5 === 1) transaction.put(`user${at}`, { email: `${at}` });
      if (at % 5 === 2) transaction.put(`seat${Math.floor(at / 10)}`, at, { ifAbsent: true });
      return transaction.run({ timeout: 50_000 }).then(
        ({ results }) => results.find(({ key }) => key === 'total')?.number,
        ({ code }) => code,
      );
    };
    let total = 0;
    const expected = upTo(40).map((at) => ({ 0: 'BAD_REQUEST', 5: 'BAD_REQUEST', 7: 'CONFLICT' })[at % 10] ?? ++total);
    let messages = 0;
    s.cluster.network.intercept = () => ![4, 5, 11, 24, 41].includes(++messages);
    t.deepEqual(await Promise.all(upTo(40).map(add)), expected);
    t.deepEqual(await values('total'), [total]);
  },
);

testBothTransports('getTogether sees the writes that were called before it, and no later ones', async (t, door) => {
  const { bucket } = door;
  const calls = upTo(3).map(async () => {
    const [, , entries] = await Promise.all([
      increment(door, 'ab').run(),
      bucket.incr('c'),
      bucket.getTogether([...'abcde']),
    ]);
    return entries.map((entry) => entry?.value).join();
  });
  t.deepEqual(await Promise.all(calls), ['1,1,1,,', '2,2,2,,', '3,3,3,,']);
});

testBothTransports('a write or transaction that timed out does not land after a later one', async (t, door) => {
  const { s, bucket, values } = door;
  const timeout = 200;
  const put = (key: string, value: string) => bucket.put(key, value, { timeout });
  const commit = (key: string, value: string) =>
    increment(door, [`${key}n`])
      .put(key, value)
      .run({ timeout });
  for (const [at, [first, second]] of (
    [
      [commit, put],
      [put, commit],
      [commit, commit],
    ] as const
  ).entries()) {
    const late = holdBack(s, ({ message }) => message.payload.includes('stale'));
    t.like(await outcomeOf(() => first(`{${at}}`, 'stale')), { code: 'TIMEOUT', happened: 'unknown' });
    await second(`{${at}}`, 'fresh');
    await late.deliver();
    t.deepEqual(await values(`{${at}}`), ['fresh']);
  }
});

testBothTransports(
  'a transaction that is aborted in a batch is neither resent nor applied after the others',
  async (t, door) => {
    const { s, bucket, values } = door;
    const control = new AbortController();
    const commit = (value: string, signal?: AbortSignal) =>
      outcomeOf(() => bucket.transaction().put('a', value).run({ signal }));
    const late = holdBack(s, ({ message }) => message.payload.includes('stale'));
    const calls = Promise.all([commit('alone'), commit('first'), commit('stale', control.signal), commit('fresh')]);
    await late.untilHeld();
    control.abort();
    t.like(await calls, [{ succeeded: true }, { succeeded: true }, { happened: 'unknown' }, { succeeded: true }]);
    t.is(late.held.length, 1);
    await late.deliver();
    t.deepEqual(await values('a'), ['fresh']);
  },
);

testBothTransports('calls that are aborted while they wait for their key send nothing', async (t, door) => {
  const { s, bucket, clock, transact, values } = door;
  const control = new AbortController();
  const { signal } = control;
  const late = holdBack(s, isOfTransaction);
  const first = increment(door, 'a').run();
  const waiting = [
    outcomeOf(() => increment(door, 'ab').run({ signal })),
    outcomeOf(() => transact(async (tx) => tx.put(bucket, 'a', 7), { signal })),
    outcomeOf(() => bucket.getTogether(['a', 'b'], { signal })),
  ];
  await pause(clock, 10);
  control.abort();
  for (const call of waiting) t.like(await call, { code: 'CLOSED', happened: 'no' });
  late.stop();
  await first;
  t.deepEqual(await values('a', 'b'), [1, undefined]);
});

for (const how of ['aborted', 'closed'] as const) {
  test(
    `a transaction that is ${how} after its prepare steps does not commit, and releases its locks`,
    clusterScenario(oneNode, async (t, s) => {
      await s.start();
      const other = s.newClient(7);
      await s.wait(other.connect());
      const control = new AbortController();
      const steps = new Set<StepKind>();
      s.cluster.network.distanceMs = () => 10;
      s.cluster.network.intercept = (delivery) => stepsIn(delivery).every((kind) => steps.add(kind));
      const call = outcomeOf(() =>
        increment(transactionFixtureOf(s, other.raw), 'abcd').run({ signal: control.signal }),
      );
      while (lockCount(s) === 0) await s.runFor(1);
      if (how === 'aborted') control.abort();
      else void other.raw.close();
      t.like(await s.wait(call), { code: 'CLOSED', happened: 'no' });
      await s.until(() => lockCount(s) === 0, 200, 'the locks are released');
      t.deepEqual([...steps], [StepKind.Prepare, StepKind.Finish]);
    }),
  );
}

test(
  'a write of a unique value that timed out does not land after a later write',
  clusterScenario(oneNode, async (t, s) => {
    await s.start();
    const door = transactionFixtureOf(s, s.client.raw);
    await s.wait(createUniqueIndex(door));
    const late = holdBack(
      s,
      (delivery) =>
        delivery.message.payload.includes('older') || stepsIn(delivery).some((kind) => kind !== StepKind.Prepare),
    );
    // While an older write to the shard is pending, the client's session cannot refuse the late step.
    const older = door.bucket.put('{a}older', 1);
    await s.runFor(5);
    t.like(await s.wait(outcomeOf(() => door.bucket.put('{a}', { email: 'a' }, { timeout: 100 }))), {
      happened: 'unknown',
    });
    await s.runFor(20);
    await s.wait(door.bucket.put('{a}', 'fresh'));
    await s.wait(late.deliver());
    await s.wait(older);
    t.deepEqual(await s.wait(door.values('{a}')), ['fresh']);
  }),
);

test(
  'copies of a request on one node neither compete with it nor report that it has not happened',
  clusterScenario({ ...oneNode, founders: 3 }, async (t, s) => {
    await s.start();
    const door = transactionFixtureOf(s, clientOver(await startNodeServices(s, s.node('n1'))));
    let prepares = 0;
    s.cluster.network.distanceMs = () => 20;
    s.cluster.network.intercept = (delivery) => {
      prepares += stepsIn(delivery).filter((kind) => kind === StepKind.Prepare).length;
      return true;
    };
    const send = (requestId: string, timeout: number) =>
      outcomeOf(() => increment(door, 'abcdef').run({ requestId, timeout }));
    await s.wait(send('alone', 5000));
    const ofOne = prepares;
    await s.runFor(500);
    const [first, hasty, ...others] = await s.wait(
      Promise.all([5000, 5, 5000, 5000].map((timeout) => send('id', timeout))),
    );
    t.like(hasty, { code: 'TIMEOUT', happened: 'unknown' });
    t.deepEqual(others, [first, first]);
    t.is(prepares / ofOne, 2);
  }),
);

testBothTransports(
  'competing functions of one store send few commits that cannot succeed',
  async (t, { s, bucket, keys, values }) => {
    let commits = 0;
    const transact: KeyClient['transact'] = (...given) => {
      commits++;
      return keys.transact(...given);
    };
    const door = transactionFixtureOf(s, stubClient({ get: keys.get.bind(keys), transact }));
    await Promise.all(
      upTo(20).map(() =>
        door.transact(async (tx) => tx.put(bucket, 'a', Number((await tx.get(bucket, 'a')) ?? 0) + 1)),
      ),
    );
    t.deepEqual(await values('a'), [20]);
    t.true(commits < 30, `${commits} commits`);
  },
);

testBothTransports('a burst whose requests and responses need several messages keeps its order', async (t, door) => {
  const large = 'x'.repeat(15_000);
  await door.bucket.put('{t}large', large);
  const done = await Promise.all(
    upTo(20).map((at) =>
      increment(door, ['{t}'])
        .get('{t}large')
        .put('{t}copy', at > 10 ? large : '')
        .run(),
    ),
  );
  t.deepEqual(
    done.map(({ results }) => results[1]?.value === large && results[0]?.number),
    upTo(20),
  );
});
