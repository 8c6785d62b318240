/**
 * Each client sends bursts of appends and reads to lists of its own, without waiting for them. Many have a timeout so
 * short that they are given up in flight. A list records the order in which its appends took effect.
 */
import { type Clock, pause, randomBetween } from '../../../../src/base/index.js';
import {
  chance,
  type KeyCheckResult,
  type KeyGeneration,
  pick,
  type RecordedOperation,
  type RoundWorker,
  type ShardKeys,
  type SingleKeyCall,
  type WorkloadPlan,
} from '../../../../src/tools/checker/index.js';
import { checkCallOrder, tokenOf } from '../checkers/index.js';

const listsPerWorker = 3;
const maxBurstCalls = 8;
const maxGapMs = 20;
const shortTimeoutsMs = [2, 5, 20, 50, 200];

export class CallOrderPlan implements WorkloadPlan {
  readonly name = 'order';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private callCount = 0;

  constructor(
    private readonly clock: Clock,
    private readonly shards: ShardKeys,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const { random } = worker;
    const listIndex = worker.number * listsPerWorker + randomBetween(random, 0, listsPerWorker - 1);
    const key = this.shards.keyOnShard(`order/${number}/${listIndex}`, number + listIndex);
    const burst: Promise<RecordedOperation>[] = [];
    for (let remainingCalls = randomBetween(random, 2, maxBurstCalls); remainingCalls > 0; remainingCalls--) {
      const callNumber = ++this.callCount;
      const call: SingleKeyCall = chance(random, 25)
        ? { op: 'get', level: 'linearizable', callNumber }
        : { op: 'append', value: tokenOf(String(callNumber)), callNumber };
      burst.push(worker.call(key, call, chance(random, 35) ? pick(random, shortTimeoutsMs) : undefined));
      if (chance(random, 25)) await pause(this.clock, randomBetween(random, 0, maxGapMs));
    }
    await Promise.all(burst);
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkCallOrder(operations), isUndecided: false };
  }
}
