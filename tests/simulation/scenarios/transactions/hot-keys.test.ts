/**
 * Goal: transactions on a hot key take turns, all succeed, and hold up nothing else. Method: stores on a simulated node
 * with four shards. The tests count the runs of the functions, and virtual time.
 */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import type { RingraftError } from '../../../../src/base/index.js';
import { json, type Store, type Transacting, type TransactionCallOptions } from '../../../../src/client/sdk/index.js';
import { SimProcess } from '../../world/sim-process.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import { logins, openStore, storeScenario } from '../store-scenario.js';

const stockOf = (store: Store) => store.bucket('sharded', { codec: json<number>() });
const times = <T>(length: number, call: (index: number) => Promise<T>): Promise<T[]> =>
  Promise.all(Array.from({ length }, (_, index) => call(index)));
const failureOf = (call: Promise<unknown>) =>
  call.then(
    () => undefined,
    (error: RingraftError) => error,
  );
const never = (): Promise<never> => new Promise(() => {});

class Shop {
  readonly runs = new Map<string, number>();
  private orderCount = 0;

  constructor(
    private readonly s: ClusterScenario,
    readonly store: Store,
    readonly bus: Awaited<ReturnType<typeof openStore>>['bus'],
    readonly grants: readonly string[] | undefined,
  ) {}

  get maxRuns(): number {
    return Math.max(...this.runs.values());
  }

  delayResponses(delayMs: number, bus = this.bus): void {
    bus.responseGate = (_, forward) => this.s.world.schedule(delayMs, forward);
  }

  /** `work` gets the number of its run, from 1. */
  transact<T>(work: (tx: Transacting, run: number, id: string) => Promise<T>, options = {}, store = this.store) {
    const id = `order-${++this.orderCount}`;
    return store.transact((tx) => {
      this.runs.set(id, (this.runs.get(id) ?? 0) + 1);
      return work(tx, this.runs.get(id) as number, id);
    }, options);
  }

  /** Adds 1 to each key, after `between` has seen the first. */
  count(keys: readonly string[], options: TransactionCallOptions = {}, between = (_run: number): unknown => undefined) {
    const stock = stockOf(this.store);
    return this.transact(async (tx, run) => {
      for (const key of keys) tx.put(stock, key, ((await tx.get(stock, key)) ?? 0) + 1);
      await between(run);
    }, options);
  }

  /** The tutorial's sale. Every other one has a request id. */
  sell(store = this.store): Promise<boolean> {
    const [stock, orders] = [stockOf(store), store.bucket('ordered', { codec: json<true>() })];
    const work = async (tx: Transacting, _run: number, id: string) => {
      if ((await tx.get(orders, id)) !== undefined) return true;
      const left = (await tx.get(stock, 'concert')) ?? 0;
      if (left <= 0) return false;
      tx.put(stock, 'concert', left - 1);
      tx.put(orders, id, true);
      return true;
    };
    return this.transact(work, this.orderCount % 2 ? { requestId: `sale-${this.orderCount}` } : {}, store);
  }

  async valueOf(key: string): Promise<number | undefined> {
    return (await this.s.wait(stockOf(this.store).get(key)))?.value;
  }
}

function testShop(
  title: string,
  body: (t: ExecutionContext, s: ClusterScenario, shop: Shop) => Promise<void>,
  loginNames: readonly (keyof typeof logins)[] = ['an application'],
): void {
  for (const login of loginNames) {
    const grants = logins[login];
    test.serial(
      `${title}: ${login}`,
      storeScenario({ grants, shards: 4 }, (t, s, { store, bus }) => body(t, s, new Shop(s, store, bus, grants))),
    );
  }
}

const bothLogins = ['an administrator', 'an application'] as const;

testShop(
  '200 buyers of one store get their answers in two runs each, however long the queue takes',
  async (t, s, shop) => {
    await s.wait(stockOf(shop.store).put('concert', 180));
    shop.delayResponses(10);
    const startedMs = s.world.nowMs;
    // Half of them arrive while the queue is moving.
    const buy = (index: number) => s.world.sleep(index < 100 ? 0 : 7 * index).then(() => shop.sell());
    const answers = await s.wait(times(200, buy));
    t.is(answers.filter(Boolean).length, 180);
    t.is(await shop.valueOf('concert'), 0);
    t.is(shop.maxRuns, 2);
    t.true(s.world.nowMs - startedMs > 5000, 'the queue outlasts the default timeout');
  },
  bothLogins,
);

testShop(
  '200 buyers of eight stores all get a ticket',
  async (t, s, shop) => {
    await s.wait(stockOf(shop.store).put('concert', 200));
    const stores: Store[] = [];
    for (let index = 0; index < 8; index++) {
      const process = new SimProcess(`shop-${index}`, s.world, { rate: 1, wallOffsetMs: 0 });
      const { store, bus } = await openStore(s, process, shop.grants);
      shop.delayResponses(10, bus);
      stores.push(store);
    }
    t.deepEqual(await s.wait(times(200, (index) => shop.sell(stores[index % 8]))), Array(200).fill(true));
    t.is(await shop.valueOf('concert'), 0);
    const runs = [...shop.runs.values()].reduce((sum, count) => sum + count);
    t.true(runs < 6 * 200, `${runs} runs`);
    await s.wait(Promise.all(stores.map((store) => store.close())));
  },
  bothLogins,
);

testShop('a store that always has a call waiting does not starve another', async (t, s, shop) => {
  const rival = await openStore(s, new SimProcess('rival', s.world, { rate: 1, wallOffsetMs: 0 }), shop.grants);
  shop.bus.responseGate = (_, forward) => s.world.schedule(8 * s.world.fraction(), forward);
  rival.bus.responseGate = (_, forward) => s.world.schedule(2 * s.world.fraction(), forward);
  let isDone = false;
  const rush = times(2, async () => {
    while (!isDone) await stockOf(rival.store).update('hot', (count) => count + 1, { initial: 0 });
  });
  for (let index = 0; index < 20; index++)
    t.is(await s.wait(failureOf(shop.count(['hot'], { timeout: 1500 }))), undefined);
  isDone = true;
  await s.wait(rush.then(() => rival.store.close()));
});

testShop('calls on other keys do not wait for a hot key', async (t, s, shop) => {
  const stock = stockOf(shop.store);
  shop.delayResponses(10);
  const countAtPrice = (keys: readonly string[]) =>
    shop.transact(async (tx) => {
      await tx.get(stock, 'price');
      for (const key of keys) tx.put(stock, key, ((await tx.get(stock, key)) ?? 0) + 1);
    });
  const queue = times(60, (index) => countAtPrice(['hot', `account-${index}`]));
  await s.runFor(300);
  const others = [
    times(20, (index) => countAtPrice([`other-${index}`])),
    shop.count(['account-59']),
    stock.update('account-58', (count) => count + 1, { initial: 0 }),
    shop.transact(async (tx) => tx.incr(stock, 'hot')),
  ];
  await s.wait(Promise.all(others), 300);
  t.true(((await shop.valueOf('hot')) as number) < 30, 'the queue is still long');
  await s.wait(queue);
  t.deepEqual([await shop.valueOf('hot'), await shop.valueOf('account-59')], [61, 2]);
});

testShop(
  'transactions that take keys in opposite orders, and updates, share the turns',
  async (t, s, shop) => {
    const orders = ['ab', 'ba', 'bc', 'cb', 'ca', 'ac', 'abc', 'cba', 'a', 'b'];
    let updateRuns = 0;
    const change = (count: number): number => count + Math.sign(++updateRuns);
    const call = async (index: number): Promise<void> => {
      await s.world.sleep(s.world.between(0, 100));
      if (index % 6 === 5) await stockOf(shop.store).update('c', change, { initial: 0 });
      await shop.count([...(orders[index % orders.length] as string)]);
    };
    await s.wait(times(60, call));
    t.deepEqual([await shop.valueOf('a'), await shop.valueOf('b'), await shop.valueOf('c')], [42, 42, 46]);
    t.deepEqual([shop.maxRuns, updateRuns], [2, 10]);
  },
  bothLogins,
);

testShop('functions that throw, write nothing or follow a pointer need two runs too', async (t, s, shop) => {
  const stock = stockOf(shop.store);
  const call = (index: number) =>
    shop.transact(
      async (tx) => {
        const next = (await tx.get(stock, 'next')) ?? 0;
        if (index % 5 < 2) throw new Error('declined');
        if (index % 5 === 2) return;
        tx.put(stock, `slot-${next}`, ((await tx.get(stock, `slot-${next}`)) ?? 0) + 1);
        tx.put(stock, 'next', next + 1);
      },
      index % 2 ? { requestId: `call-${index}` } : {},
    );
  const failures = await s.wait(times(50, (index) => s.world.sleep(index).then(() => failureOf(call(index)))));
  t.deepEqual(
    failures.flatMap((error) => error?.message ?? []),
    Array(20).fill('declined'),
  );
  t.deepEqual([await shop.valueOf('next'), await shop.valueOf('slot-19'), shop.maxRuns], [20, 1, 2]);
});

testShop(
  'a function that is slow, hangs, nests a call or is aborted holds up no other for long',
  async (t, s, shop) => {
    await s.wait(times(5, () => shop.count(['slow'], {}, () => s.world.sleep(400))));
    t.is(shop.maxRuns, 2, 'a slow function keeps its turn');
    await s.wait(times(3, () => shop.count(['slow'], { timeout: 5000 }, () => s.world.sleep(1500))));
    await s.wait(times(3, () => shop.count(['slow'], { timeout: 20_000 }, () => s.world.sleep(2500))));
    t.is(await shop.valueOf('slow'), 11, 'those that lose it still commit');

    const nest = (run: number) =>
      run === 2 && Promise.all([shop.count(['nested']), stockOf(shop.store).update('nested', (n) => n + 1)]);
    await s.wait(
      times(2, () => shop.count(['nested'], {}, nest)),
      1000,
    );
    t.is(await shop.valueOf('nested'), 4);

    const control = new AbortController();
    const hang = (run: number) => run > 1 && never();
    const aborted = times(3, () => failureOf(shop.count(['aborted'], { signal: control.signal }, hang)));
    const behind = times(3, () => shop.count(['aborted'], {}, (run) => t.true(run <= 2, 'an abort costs no run')));
    await s.runFor(100);
    control.abort();
    t.like(await s.wait(aborted, 1), [undefined, ...Array(2).fill({ code: 'CLOSED', happened: 'no' })]);
    await s.wait(behind, 100);

    const hanging = times(30, () => failureOf(shop.count(['hanging'], {}, hang)));
    await s.wait(shop.count(['hanging']), 2500);
    const waiting = times(30, () => failureOf(shop.count(['closed'], {}, hang)));
    await s.runFor(100);
    await s.wait(shop.store.close());
    const failures = (await s.wait(Promise.all([hanging, waiting]), 1)).flat();
    t.deepEqual(
      failures.flatMap((error) => (error ? `${error.code} ${error.happened}` : [])),
      Array(58).fill('CLOSED no'),
    );
  },
);

testShop(
  'a transaction that keeps losing on one key does not starve the calls on its other keys',
  async (t, s, shop) => {
    const stock = stockOf(shop.store);
    shop.delayResponses(10);
    const control = new AbortController();
    const options = { timeout: 60_000, signal: control.signal };
    const loser = failureOf(shop.count(['cold', 'hot'], options, () => stock.incr('hot')));
    await s.runFor(200);
    const others = [stock.update('cold', (n) => n + 1, { initial: 0, timeout: 2000 }), shop.count(['cold'])];
    t.deepEqual(await s.wait(Promise.all(others.map(failureOf))), [undefined, undefined]);
    control.abort();
    t.like(await s.wait(loser), { code: 'CLOSED' });
    t.is(await shop.valueOf('cold'), 2);
  },
);

const contention = { code: 'CONFLICT', happened: 'no', mayRetry: true, fields: { key: 'hot', isContention: true } };

testShop('an explicit timeout ends the wait, and the error names the queue', async (t, s, shop) => {
  shop.delayResponses(10);
  const outcomes = await s.wait(
    times(40, () => failureOf(shop.count(['hot'], { timeout: 500 }))),
    501,
  );
  const failures = outcomes.filter((error) => error !== undefined);
  t.true(failures.length > 0);
  for (const error of failures) {
    t.like(error, contention);
    t.regex(error.message, /behind other calls of this store.*Retry/);
  }
  t.is(await shop.valueOf('hot'), 40 - failures.length);
});

testShop('the last call of a queue gets its turn if it has time for one attempt', async (t, s, shop) => {
  const stock = stockOf(shop.store);
  await s.wait(stock.put('hot', 0));
  shop.delayResponses(300);
  const call = () => failureOf(stock.update('hot', (count) => count + 1, { timeout: 5000 }));
  t.deepEqual(await s.wait(times(8, call)), Array(8).fill(undefined));
});

testShop('under lasting overload, a hot key commits at its full rate', async (t, s, shop) => {
  shop.delayResponses(10);
  const startedMs = s.world.nowMs;
  await s.wait(times(20, () => shop.count(['measured'])));
  const turnMs = (s.world.nowMs - startedMs) / 20;
  const call = (index: number) => s.world.sleep((index * turnMs) / 3).then(() => shop.count(['hot'], { timeout: 300 }));
  const outcomes = await s.wait(times(180, (index) => failureOf(call(index))));
  const commits = outcomes.filter((error) => error === undefined).length;
  t.true(commits >= 55, `${commits} commits in the time of 60`);
});

testShop('a call that keeps losing to other writes says so, and may be retried', async (t, s, shop) => {
  const stock = stockOf(shop.store);
  const interfere = () => stock.incr('hot');
  const calls = [
    () => shop.count(['cold', 'hot'], { timeout: 500 }, interfere),
    () => stock.update('hot', (count) => interfere().then(() => count), { timeout: 500 }),
    () => stock.update('hot', (count) => interfere().then(() => count), { timeout: 500, requestId: 'update' }),
  ];
  for (const call of calls) {
    const error = await s.wait(failureOf(call()), 500);
    t.like(error, contention);
    t.regex(String(error?.message), /other writes kept changing.*Retry/);
  }
  const bypassing = await s.wait(failureOf(shop.count(['hot'], { timeout: 500 }, interfere)), 500);
  t.regex(String(bypassing?.message), /must go through its argument/);
  const condition = shop.transact(async (tx) => tx.put(stock, 'hot', 0, { ifAbsent: true }));
  t.like(await s.wait(failureOf(condition)), { code: 'CONFLICT', mayRetry: false });
});

testShop(
  'the default timeout ends a wait in a queue that stands still, and any wait after 30 s',
  async (t, s, shop) => {
    const endless = times(100, () => failureOf(shop.count(['hot'], {}, () => s.world.sleep(400))));
    const lateFailures = (await s.wait(endless, 30_250)).filter((error) => error !== undefined);
    t.true(lateFailures.length >= 25);
    for (const error of lateFailures) t.like(error, contention);

    shop.delayResponses(10);
    const stalled = times(30, () => failureOf(shop.count(['stalled'])));
    await s.runFor(200);
    shop.bus.dropsResponses = true;
    const failures = (await s.wait(stalled, 5250)).filter((error) => error !== undefined);
    shop.bus.dropsResponses = false;
    t.true(failures.length > 15);
    t.deepEqual([...new Set(failures.map(({ code }) => code))], ['TIMEOUT'], 'an outage is not called contention');
  },
);
