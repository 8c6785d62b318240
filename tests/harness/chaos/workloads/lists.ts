/**
 * Appends unique tokens to lists. Some appends have a request id and are retried until they get a response. The others
 * are sent once, whatever the outcome.
 */
import { randomBetween } from '../../../../src/base/index.js';
import {
  chance,
  type KeyCheckResult,
  type KeyGeneration,
  pickStrongLevel,
  type RecordedOperation,
  type RoundWorker,
  type ShardKeys,
  type WorkloadPlan,
} from '../../../../src/tools/checker/index.js';
import { checkList, tokenOf } from '../checkers/index.js';

const listsPerGeneration = 2;
/** Lists stay short, because a read returns the whole list. */
const maxTokens = 100;

export class ListPlan implements WorkloadPlan {
  readonly name = 'list';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private tokenCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    private readonly runName: string,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const { random } = worker;
    const listGroup = Math.floor(this.tokenCount / (maxTokens * listsPerGeneration));
    const index = randomBetween(random, 0, listsPerGeneration - 1);
    const key = this.shards.keyOnShard(
      `list/${number}/${listGroup}/${index}`,
      number * listsPerGeneration + index + listGroup,
    );
    if (chance(random, 25)) {
      await worker.call(key, { op: 'get', level: pickStrongLevel(random) });
      return;
    }
    const token = ++this.tokenCount;
    const value = tokenOf(`${worker.number}-${token}`);
    if (chance(random, 50)) await worker.call(key, { op: 'append', value });
    else await worker.callUntilAnswered(key, { op: 'append', value, requestId: `${this.runName}/append/${token}` });
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkList(operations), isUndecided: false };
  }
}
