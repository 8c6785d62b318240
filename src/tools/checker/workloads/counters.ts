/** Increments, each with its own request id and retried until it gets a response, so that the total is exact. */
import { randomBetween } from '../../../base/index.js';
import { checkCounter } from '../checkers/counter.js';
import type { RecordedOperation } from '../operation.js';
import type { KeyCheckResult, KeyGeneration, RoundWorker, WorkloadPlan } from '../rotating-workload.js';
import type { ShardKeys } from '../shard-keys.js';
import { chance } from '../workload.js';
import { chooseStrongRead } from './registers.js';

const keysPerGeneration = 3;

export class CounterPlan implements WorkloadPlan {
  readonly name = 'counter';
  readonly generationMs = 15_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private requestCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    private readonly runName: string,
    readonly rate: number,
    private readonly chooseRead = chooseStrongRead,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const index = randomBetween(worker.random, 0, keysPerGeneration - 1);
    const key = this.shards.keyOnShard(`counter/${number}/${index}`, number * keysPerGeneration + index);
    if (chance(worker.random, 20)) await worker.call(key, this.chooseRead(worker.random));
    else
      await worker.callUntilAnswered(key, {
        op: 'incr',
        by: 1,
        requestId: `${this.runName}/incr/${++this.requestCount}`,
      });
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkCounter(operations), isUndecided: false };
  }
}
