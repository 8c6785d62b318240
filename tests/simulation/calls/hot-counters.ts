/**
 * Functions of `store.transact` add 1 to two hot counters, by `get` and `put` or by `incr`, while updates rewrite one of
 * them. No committed run may see the counters differ, and they must end within what the calls have reported.
 */
import { isRingraftError } from '../../../src/base/index.js';
import { json, type Transacting } from '../../../src/client/sdk/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimCallLimits } from './context.js';
import { failsFast } from './plan.js';
import { type CallsStage, maxRecoveryMs } from './stage.js';

const callCount = 24;

export async function countHotCounters({ context, sdk }: CallsStage, forMs: number): Promise<void> {
  if (sdk === undefined) return;
  const { world, ledger } = context;
  const { store } = sdk;
  const counters = context.buckets.map((name, index) => ({
    bucket: store.bucket(name, { codec: json<number>() }),
    key: `web.counter.${index}`,
  }));
  // Without increments and calls that are given up, only turns decide how often a function runs.
  const isOrderly = world.chance(0.5);
  const seenCounts = new Set<number>();
  const totals = { committed: 0, unknown: 0 };
  const readAll = async (t: Transacting, order = counters): Promise<number[]> => {
    const counts: number[] = [];
    for (const { bucket, key } of order) counts.push((await t.get(bucket, key)) ?? 0);
    return counts;
  };
  const explain = (error: unknown, limits: SimCallLimits): undefined => {
    const mayContend = !context.isHealthy || limits.timeout !== undefined;
    if (mayContend && isRingraftError(error, 'CONFLICT') && error.fields.isContention) return undefined;
    return context.assertExplained('a call on a hot counter', error, limits);
  };
  const add = async (limits: SimCallLimits): Promise<void> => {
    const order = world.chance(0.5) ? counters : counters.toReversed();
    const isBlind = !isOrderly && world.chance(0.4);
    const requestId = world.chance(0.4) ? `counter-${ledger.nextSerial()}` : undefined;
    let runs = 0;
    const work = async (t: Transacting): Promise<number[]> => {
      runs++;
      const counts = isBlind ? [] : await readAll(t, order);
      for (const [index, { bucket, key }] of order.entries()) {
        if (isBlind) t.incr(bucket, key);
        else t.put(bucket, key, (counts[index] as number) + 1);
      }
      return counts;
    };
    const counts = await store.transact(work, { ...limits, requestId }).catch((error: unknown) => {
      if (isRingraftError(error) && error.happened === 'unknown') totals.unknown++;
      return explain(error, limits);
    });
    if (runs > (isBlind ? 1 : isOrderly && context.isHealthy ? 2 : Number.POSITIVE_INFINITY))
      throw new Violation('turns', `a function ran ${runs} times`);
    if (counts === undefined) return;
    totals.committed++;
    const [first, second] = counts;
    if (first === undefined) return;
    if (first !== second || seenCounts.has(first)) throw new Violation('result', `a run committed on ${counts}`);
    seenCounts.add(first);
  };
  const call = async (): Promise<unknown> => {
    await world.sleep(world.pick([0, 0.5, world.fraction()]) * forMs);
    const limits = isOrderly ? {} : context.drawLimits();
    if (world.chance(0.8)) return add(limits);
    const { bucket, key } = world.pick(counters);
    return bucket.update(key, (count) => count, { ...limits, initial: 0 }).catch((error) => explain(error, limits));
  };
  await Promise.all(Array.from({ length: callCount }, call));
  // With `failFast`, the last read would not wait for a connection that the scenario has cut.
  if (failsFast(world.seed)) await world.sleep(forMs);
  const counts = await store.transact(readAll, { timeout: maxRecoveryMs });
  const [first = 0, second] = counts;
  if (first !== second || first < totals.committed || first > totals.committed + totals.unknown)
    throw new Violation('result', `the counters are ${counts} after ${JSON.stringify(totals)}`);
}
