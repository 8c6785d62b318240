/**
 * Deliberately resends writes: either concurrently through two clients, or after they were acknowledged and another
 * write followed. This catches a store that does not deduplicate requests, even without a fault.
 */
import { type Random, randomBetween } from '../../../../src/base/index.js';
import {
  chance,
  type KeyCheckResult,
  type KeyGeneration,
  type RecordedOperation,
  type RoundWorker,
  type ShardKeys,
  type SingleKeyCall,
  type WorkloadPlan,
} from '../../../../src/tools/checker/index.js';
import { checkRetries } from '../checkers/index.js';

export class RetryPlan implements WorkloadPlan {
  readonly name = 'retry';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private roundCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    private readonly runName: string,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const { random } = worker;
    const round = ++this.roundCount;
    const key = this.shards.keyOnShard(`retry/${number}/${round}`, this.shards.randomIndex(random));
    const requestId = (name: string): string => `${this.runName}/retry/${round}/${name}`;
    const isNumber = chance(random, 30);
    const initialValue = isNumber ? '5' : 'a';
    if (chance(random, 70))
      await worker.callUntilAnswered(key, { op: 'put', value: initialValue, requestId: requestId('seed') });
    const write = isNumber
      ? this.incrementCall(requestId('x'))
      : this.randomWriteCall(random, initialValue, requestId('x'));
    if (chance(random, 40))
      await Promise.all([worker.callUntilAnswered(key, write), worker.callFromOtherHost(key, write)]);
    else await worker.callUntilAnswered(key, write);
    // A put that is applied twice would overwrite this write.
    if (chance(random, 60)) {
      const interveningWrite: SingleKeyCall = isNumber
        ? this.incrementCall(requestId('y'))
        : { op: 'append', value: 'y', requestId: requestId('y') };
      await worker.callUntilAnswered(key, interveningWrite);
    }
    await worker.callFromOtherHost(key, write);
  }

  private incrementCall(requestId: string): SingleKeyCall {
    return { op: 'incr', by: 3, requestId };
  }

  private randomWriteCall(random: Random, initialValue: string, requestId: string): SingleKeyCall {
    switch (randomBetween(random, 1, 4)) {
      case 1:
        return { op: 'append', value: 'x', requestId };
      case 2:
        return { op: 'put', value: 'x', ifAbsent: true, requestId };
      case 3:
        return { op: 'put', value: 'x', ifValue: initialValue, requestId };
      default:
        return { op: 'put', value: 'x', requestId };
    }
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkRetries(operations), isUndecided: false };
  }
}
