/** Each client writes increasing numbers to its own key, and reads all clients' keys at the weak levels. */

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
import { checkFreshness } from '../checkers/index.js';

/** The read variants to draw from. */
const readVariants: readonly SingleKeyCall[] = [
  { op: 'get', level: 'one' },
  { op: 'get', level: 'one' },
  { op: 'get', level: 'one', maxStalenessMs: 500 },
  { op: 'get', level: 'linearizable', available: true },
  { op: 'get', level: 'lease', available: true },
  { op: 'get', level: 'quorum' },
  { op: 'get', level: 'quorum', available: true },
];

export class SessionPlan implements WorkloadPlan {
  readonly name = 'session';
  readonly generationMs = 10_000;
  readonly workersPerClient = 1;
  readonly needsReadBack = true;
  private valueCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    private readonly writerCount: number,
    readonly rate: number,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    const { random } = worker;
    const keyOf = (writer: number): string => this.shards.keyOnShard(`session/${number}/${writer}`, number + writer);
    if (chance(random, 30)) await worker.call(keyOf(worker.number), { op: 'put', value: String(++this.valueCount) });
    else await worker.call(keyOf(random.nextU32() % this.writerCount), pick(random, readVariants));
  }

  check(operations: readonly RecordedOperation[]): KeyCheckResult {
    return { violations: checkFreshness(operations), isUndecided: false };
  }
}
