/**
 * Each client sends bursts of appends and reads to lists of its own, without waiting for them. Many have a timeout so
 * short that they are given up in flight. A list records the order in which its appends took effect.
 */
import { type Clock, pause, randomBetween } from '../../../../src/base/index.js';
import { judgeCallOrder, tokenOf } from '../judges/index.js';
import type { Call, Operation } from '../operation.js';
import type { Generation, Plan, Verdict, Worker } from '../rotation.js';
import type { Shards } from '../shards.js';
import { chance, pick } from '../workload.js';

const listsPerWorker = 3;
const maxBurstCalls = 8;
const maxGapMs = 20;
const shortTimeoutsMs = [2, 5, 20, 50, 200];

export class CallOrder implements Plan {
  readonly name = 'order';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly readsBack = true;
  private calls = 0;

  constructor(
    private readonly clock: Clock,
    private readonly shards: Shards,
    readonly rate: number,
  ) {}

  async round(worker: Worker, { number }: Generation): Promise<void> {
    const { random } = worker;
    const list = worker.number * listsPerWorker + randomBetween(random, 0, listsPerWorker - 1);
    const key = this.shards.key(`order/${number}/${list}`, number + list);
    const burst: Promise<Operation>[] = [];
    for (let left = randomBetween(random, 2, maxBurstCalls); left > 0; left--) {
      const callNumber = ++this.calls;
      const call: Call = chance(random, 25)
        ? { op: 'get', level: 'linearizable', callNumber }
        : { op: 'append', value: tokenOf(String(callNumber)), callNumber };
      burst.push(worker.call(key, call, chance(random, 35) ? pick(random, shortTimeoutsMs) : undefined));
      if (chance(random, 25)) await pause(this.clock, randomBetween(random, 0, maxGapMs));
    }
    await Promise.all(burst);
  }

  judge(operations: readonly Operation[]): Verdict {
    return { violations: judgeCallOrder(operations), isUndecided: false };
  }
}
