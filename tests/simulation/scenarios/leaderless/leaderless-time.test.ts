/**
 * Goal: in leaderless buckets one wrong clock destroys no data, and values with a TTL expire. Method: simulated
 * scenarios.
 */
import test from '#ava';
import { errorCodeOf, OperationKind } from '../../../../src/protocol/wire/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { type LeaderlessRequestSpec, sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const K = OperationKind;
const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;

const three = (s: Scenario) => s.nodes as readonly [SimNode, SimNode, SimNode];
const counterOf = (node: SimNode, name: string): number => node.host?.status.counters[name] ?? 0;

const put = (s: Scenario, node: SimNode, key: string, value: string, more: Partial<LeaderlessRequestSpec> = {}) =>
  sendTo(s, node, { bucket: 'newest', key, kind: K.Put, value, ...more });

async function shownAtAll(s: Scenario, key: string, bucket = 'newest'): Promise<readonly (string | undefined)[]> {
  const values = new Set<string | undefined>();
  for (const node of s.nodes) {
    const { result } = await sendTo(s, node, { bucket, key, kind: K.Get });
    values.add(result.found ? String(result.value) : undefined);
  }
  return [...values];
}

async function restart(s: Scenario, node: SimNode, errorMs: number): Promise<void> {
  node.crash(false);
  node.clockFault.wallOffsetMs = errorMs;
  node.start();
  await s.until(() => node.isServing, 2000, 'it starts');
}

for (const errorMs of [20_000, -3 * yearMs]) {
  for (const how of ['jumps', 'jumps while it is cut off', 'is wrong from the start'] as const) {
    test(
      `a clock that ${how}, by ${errorMs} ms, loses no value and no write`,
      scenario({ isLeaderless: true }, async (t, s) => {
        const [first, , third] = three(s);
        await put(s, first, 'session', 'kept', { ttlMs: 15_000 });
        if (how === 'jumps while it is cut off') s.isolate([third.id]);
        if (how === 'is wrong from the start') await restart(s, third, errorMs);
        else third.clockFault.wallOffsetMs = errorMs;
        await put(s, third, 'own', 'kept', { ttlMs: 15_000 });
        await put(s, third, 'short', 'gone', { ttlMs: 500 });
        for (const [key, earlier, later] of [['a', first, third] as const, ['b', third, first] as const]) {
          await put(s, earlier, key, 'earlier');
          await s.runFor(50);
          await put(s, later, key, 'later');
        }
        await s.runFor(2000);
        t.is(Math.round(counterOf(third, 'clockErrorMs') / 1000), errorMs / 1000);
        t.is(counterOf(first, 'clockErrorMs'), 0);
        t.is(s.logCount('the wall clock of this node is wrong'), 1);
        third.clockFault.wallOffsetMs = 0;
        s.healPartitions();
        await untilReplicasConverge(s);
        const wanted = { session: 'kept', own: 'kept', short: undefined, a: 'later', b: 'later' };
        for (const [key, value] of Object.entries(wanted)) t.deepEqual(await shownAtAll(s, key), [value], key);
        t.is(counterOf(third, 'clockErrorMs'), 0);
      }),
    );
  }
}

for (const end of ['corrected', 'stopped'] as const) {
  test(
    `a wrong clock that has just been ${end} makes no majority with the next wrong one`,
    scenario({ isLeaderless: true }, async (t, s) => {
      const [first, second, third] = three(s);
      second.clockFault.wallOffsetMs = hourMs;
      await s.runFor(2500);
      const errorsMs = new Set<number>();
      if (end === 'stopped') second.crash(false);
      second.clockFault.wallOffsetMs = 0;
      third.clockFault.wallOffsetMs = hourMs;
      for (let step = 0; step < 300; step++) {
        errorsMs.add(counterOf(first, 'clockErrorMs'));
        t.not(counterOf(third, 'clockErrorMs'), 0);
        await s.runFor(5);
      }
      t.deepEqual([...errorsMs], [0]);
      third.clockFault.wallOffsetMs = 0;
    }),
  );
}

test(
  'a node on another continent detects that its clock is wrong',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [, , third] = three(s);
    s.network.distanceMs = (from, to) => ((from === third.id) !== (to === third.id) ? 210 : 0);
    await restart(s, third, hourMs);
    await s.runFor(3000);
    t.is(Math.round(counterOf(third, 'clockErrorMs') / 1000), hourMs / 1000);
    third.clockFault.wallOffsetMs = 0;
    s.network.distanceMs = () => 0;
  }),
);

test(
  'a node that starts partitioned removes nothing if its clock is ahead, and refuses a TTL if it is behind',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, , third] = three(s);
    await s.runFor(2000);
    await sendTo(s, first, { bucket: 'set', key: 'k', kind: K.Add, value: 'old', ttlMs: hourMs });
    await s.runFor(1000);
    s.isolate([third.id]);
    await restart(s, third, -yearMs);
    const { result } = await put(s, third, 'k', 'v', { bucket: 'siblings', ttlMs: hourMs });
    t.deepEqual([errorCodeOf(result.code), result.maybeHappened], ['BUSY', false]);
    t.is((await put(s, third, 'k', 'v', { bucket: 'siblings' })).result.message, '');
    await restart(s, third, yearMs);
    await sendTo(s, third, { bucket: 'set', key: 'k', kind: K.Add, value: 'new' });
    await s.runFor(3000);
    s.healPartitions();
    await untilReplicasConverge(s);
    await s.runFor(1500);
    t.deepEqual(await shownAtAll(s, 'k', 'set'), ['["new","old"]']);
  }),
);

test(
  'a counter incremented on several nodes expires as a whole, and is removed',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, second] = three(s);
    const count = async (node: SimNode, ttlMs: number): Promise<number> =>
      (await sendTo(s, node, { bucket: 'counter', key: 'k', kind: K.Increment, value: '1', ttlMs })).result.number;
    await count(first, 2000);
    await s.runFor(1500);
    await count(second, 4000);
    await s.runFor(3000);
    t.deepEqual(await shownAtAll(s, 'k', 'counter'), ['2']);
    t.is(await count(first, 0), 3);
    await s.runFor(1000);
    t.deepEqual(await shownAtAll(s, 'k', 'counter'), [undefined]);
    t.is(await count(second, 500), 1);
    await s.runFor(3500);
    t.true(s.nodes.every((node) => counterOf(node, 'leaderlessExpired') > 0));
  }),
);

test(
  'a counter that expires on one side while the other side renews it converges',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, , third] = three(s);
    const increment = { bucket: 'counter', key: 'k', kind: K.Increment } as const;
    await sendTo(s, first, { ...increment, value: '10', ttlMs: 1000 });
    await untilReplicasConverge(s);
    s.isolate([third.id]);
    await sendTo(s, third, { ...increment, value: '1', ttlMs: hourMs });
    await s.runFor(4000);
    s.healPartitions();
    await untilReplicasConverge(s);
    s.isolate([third.id]);
    t.deepEqual(await shownAtAll(s, 'k', 'counter'), ['1']);
  }),
);
