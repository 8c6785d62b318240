/** Reads, puts, deletes and compare-and-swaps on a few hot keys. Each key's history must be linearizable. */
import { type Random, randomBetween } from '../../../base/index.js';
import type { Consistency } from '../../../protocol/calls/index.js';
import { checkRegister } from '../checkers/register.js';
import type { RecordedOperation, SingleKeyCall } from '../operation.js';
import type { KeyCheckResult, KeyGeneration, RoundWorker, WorkloadPlan } from '../rotating-workload.js';
import type { ShardKeys } from '../shard-keys.js';
import { pick } from '../workload.js';

const keysPerGeneration = 6;
/** The search budget during the run, small enough not to stall it. Undecided keys are searched again afterwards. */
const stepsDuringRun = 100_000;
const stepsAfterRun = 1_000_000;

const strongLevels: readonly Consistency[] = ['linearizable', 'linearizable', 'lease', 'quorum', 'quorum'];

/** Draws one of the levels at which a read can be linearizable. */
export const pickStrongLevel = (random: Random): Consistency => pick(random, strongLevels);

export type ReadChooser = (random: Random) => SingleKeyCall;

export const chooseStrongRead: ReadChooser = (random) => ({ op: 'get', level: pickStrongLevel(random) });

export class RegisterPlan implements WorkloadPlan {
  readonly name = 'register';
  readonly generationMs = 4000;
  readonly workersPerClient = 1;
  /**
   * A write with an unknown outcome may take effect at any time, so the linearizability checker decides without a
   * read-back.
   */
  readonly needsReadBack = false;
  private readonly lastValues = new Map<string, string | null>();
  private latestGeneration = 0;
  private valueCount = 0;

  constructor(
    private readonly shards: ShardKeys,
    readonly rate: number,
    private readonly chooseRead = chooseStrongRead,
  ) {}

  async runRound(worker: RoundWorker, { number }: KeyGeneration): Promise<void> {
    this.forgetBefore(number);
    const index = randomBetween(worker.random, 0, keysPerGeneration - 1);
    const key = this.shards.keyOnShard(`register/${number}/${index}`, number * keysPerGeneration + index);
    this.recordValue(await worker.call(key, this.nextCall(worker.random, key)));
  }

  private forgetBefore(number: number): void {
    if (number === this.latestGeneration) return;
    this.latestGeneration = number;
    this.lastValues.clear();
  }

  /**
   * A compare-and-swap expects the value last seen for the key, which is often outdated. Now and then it expects a
   * value that was never written.
   */
  private nextCall(random: Random, key: string): SingleKeyCall {
    const roll = randomBetween(random, 1, 100);
    if (roll <= 42) return this.chooseRead(random);
    if (roll <= 50) return { op: 'delete' };
    const value = `v${++this.valueCount}`;
    if (roll <= 72) return { op: 'put', value };
    if (roll >= 96) return { op: 'put', value, ifValue: 'never written' };
    const expected = this.lastValues.get(key) ?? null;
    return expected === null ? { op: 'put', value, ifAbsent: true } : { op: 'put', value, ifValue: expected };
  }

  private recordValue({ key, call, outcome }: RecordedOperation): void {
    if (outcome.kind !== 'ok') return;
    if (call.op === 'put') this.lastValues.set(key, call.value);
    else this.lastValues.set(key, call.op === 'get' ? (outcome.value ?? null) : null);
  }

  check(operations: readonly RecordedOperation[], isFinal: boolean): KeyCheckResult {
    return checkRegister(operations, isFinal ? stepsAfterRun : stepsDuringRun);
  }
}
