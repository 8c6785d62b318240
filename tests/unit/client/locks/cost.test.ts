/**
 * Goal: a waiter costs the same in a queue of 10 as in one of 1,000. Method: an in-memory shard counts each client's
 * requests and keys read.
 */
import test from '#ava';
import {
  elect,
  type Held,
  type HoldOptions,
  type LockDeps,
  lock,
  semaphore,
} from '../../../../src/client/locks/index.js';
import { type LockClientCost, LockStore } from '../../../support/fakes/lock-store.js';

type Take = (deps: LockDeps, options: HoldOptions) => Promise<Held>;

const ttlMs = 3_600_000;
const kinds: readonly (readonly [string, number, Take])[] = [
  ['a lock', 1, (deps, options) => lock(deps, 'job', options)],
  ['an election', 1, (deps, options) => elect(deps, 'job', 'me', String, options)],
  ['a semaphore', 3, (deps, options) => semaphore(deps, 'job', 3, options)],
];

/** The cost of each step for all clients together, and the highest total of one client. All waiters arrive at the same moment. */
async function costsAmong(waiters: number, limit: number, take: Take) {
  const store = new LockStore();
  const costs: LockClientCost[] = [];
  const holders: Held[] = [];
  const enter = (options: Partial<HoldOptions> = {}): void => {
    const client = store.client();
    costs.push(client.cost);
    take(client, { ttlMs, ...options }).then(
      (held) => holders.push(held),
      () => {},
    );
  };
  const total = (of: keyof LockClientCost): number => costs.reduce((sum, cost) => sum + cost[of], 0);
  const costOf = async (step: () => unknown): Promise<LockClientCost> => {
    const [requests, keys] = [total('requests'), total('keys')];
    await step();
    await store.clock.advance(0);
    return { requests: total('requests') - requests, keys: total('keys') - keys };
  };
  const impatient = new AbortController();
  await costOf(() => Array.from({ length: limit }, () => enter()));
  await costOf(() => Array.from({ length: waiters }, (_, at) => enter(at === 5 ? { signal: impatient.signal } : {})));
  const steps = {
    entering: await costOf(() => enter()),
    givingUp: await costOf(() => impatient.abort()),
    passingOn: await costOf(() => holders.shift()?.release()),
  };
  let served = 1;
  for (; holders.length > 0; served++) {
    await holders.shift()?.release();
    await store.clock.advance(0);
  }
  const highest = (of: keyof LockClientCost): number => Math.max(...costs.map((cost) => cost[of]));
  return { steps, requests: highest('requests'), keys: highest('keys'), unserved: limit + waiters - served };
}

for (const [kind, limit, take] of kinds) {
  test(`a waiter for ${kind} costs the same among 10 as among 1,000`, async (t) => {
    const few = await costsAmong(10, limit, take);
    t.log(JSON.stringify(few));
    t.is(few.unserved, 0);
    t.true(Object.values(few.steps).every(({ requests }) => requests > 0));
    t.deepEqual(await costsAmong(1000, limit, take), few);
  });
}

test('a try-lock reads two keys behind a queue of 1,000', async (t) => {
  const store = new LockStore();
  for (let at = 0; at < 1000; at++) void lock(store.client(), 'job', { ttlMs });
  await store.clock.advance(0);
  const client = store.client();
  await t.throwsAsync(lock(client, 'job', { ttlMs, waitMs: 0 }), { code: 'TIMEOUT' });
  t.deepEqual(client.cost, { requests: 5, keys: 2 });
});
