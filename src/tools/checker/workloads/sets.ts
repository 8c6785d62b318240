/** Adds unique elements to a set, one key per element. Each put is sent once. */
import { checkSet } from '../checkers/set.js';
import type { RecordedOperation } from '../operation.js';
import type { KeyCheckResult, KeyGeneration, RoundWorker, WorkloadPlan } from '../rotating-workload.js';
import type { ShardKeys } from '../shard-keys.js';

export class SetPlan implements WorkloadPlan {
  readonly name = 'set';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private elementCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const element = ++this.elementCount;
    const key = this.shards.keyOnShard(`set/${number}/${element}`, element);
    await worker.call(key, { op: 'put', value: `e${element} of ${worker.client}` });
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkSet(operations), isUndecided: false };
  }
}
