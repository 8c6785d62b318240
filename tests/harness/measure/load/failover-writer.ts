/**
 * One shard's writer in a failover measurement. It is an open loop that starts a write every few milliseconds, because
 * a closed loop would start none while the shard has no leader.
 *
 * Invariant: every write has its own key, so a lost write is not masked by the next.
 */
import { isRingraftError, messageOf, systemClock } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import { LoadRun } from '../../../../src/tools/load-generator/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import { bucket } from '../runner/program.js';
import { readBack } from './keys.js';
import { toFailure } from './steady-load.js';

export type FirstWrite = { readonly startedMs: number; readonly acknowledgedMs: number };

const writeStates = { unknown: 0, acknowledged: 1, refused: 2 } as const;

export type WriteTotals = {
  acknowledged: number;
  unknown: number;
  failed: number;
  readonly codes: Record<string, number>;
};

export class FailoverWriter {
  /** The first write begun after `armedMs` to be acknowledged. */
  firstWrite: FirstWrite | undefined;
  /** The maximum latency of an acknowledged write since `start`, including writes in flight at the kill. */
  slowestMs = 0;
  private armedMs = Number.POSITIVE_INFINITY;
  private readonly outcomes: number[] = [];
  private load: LoadRun | undefined;
  private loadTask: Promise<void> | undefined;

  constructor(
    private readonly client: DirectClient,
    private readonly tag: string,
    private readonly totals: WriteTotals,
    private readonly violations: ViolationLog,
  ) {}

  get writeCount(): number {
    return this.outcomes.length;
  }

  start(intervalMs: number, timeoutMs: number): void {
    this.firstWrite = undefined;
    this.slowestMs = 0;
    this.armedMs = Number.POSITIVE_INFINITY;
    this.load = new LoadRun({
      clock: systemClock,
      intensity: { type: 'open', rate: 1000 / intervalMs, maxInFlight: Number.POSITIVE_INFINITY },
      runOperation: () => this.write(timeoutMs),
      classifyError: toFailure,
      warmupSeconds: 0,
      seconds: Number.POSITIVE_INFINITY,
      // The client times out every write before this limit.
      responseTimeoutMs: 2 * timeoutMs,
    });
    this.loadTask = this.load.run();
  }

  /** From this moment on, by `performance.now()`, writes count. */
  arm(nowMs: number): void {
    this.armedMs = nowMs;
  }

  async stop(): Promise<void> {
    this.load?.stop();
    await this.loadTask;
  }

  private async write(timeoutMs: number): Promise<number> {
    const writeNumber = this.outcomes.length;
    this.outcomes.push(writeStates.unknown);
    const startedMs = performance.now();
    try {
      await this.client.put(bucket, this.keyOf(writeNumber), this.valueOf(writeNumber), { timeoutMs });
    } catch (error) {
      this.recordFailure(writeNumber, error);
      throw error;
    }
    this.outcomes[writeNumber] = writeStates.acknowledged;
    this.totals.acknowledged++;
    const acknowledgedMs = performance.now();
    this.slowestMs = Math.max(this.slowestMs, acknowledgedMs - startedMs);
    if (startedMs >= this.armedMs) this.firstWrite ??= { startedMs, acknowledgedMs };
    return 1;
  }

  private recordFailure(writeNumber: number, error: unknown): void {
    if (!isRingraftError(error)) {
      this.violations.add(`a client threw an unexpected error: ${messageOf(error)}`);
      return;
    }
    this.totals.codes[error.code] = (this.totals.codes[error.code] ?? 0) + 1;
    if (error.happened === 'no') this.outcomes[writeNumber] = writeStates.refused;
    this.totals[error.happened === 'no' ? 'failed' : 'unknown']++;
  }

  private keyOf(writeNumber: number): string {
    return `${this.tag}${writeNumber}`;
  }

  private valueOf(writeNumber: number): string {
    return `value ${writeNumber} of ${this.tag}`;
  }

  /** Checks that acknowledged writes are present, refused ones are absent, and no value was altered. */
  async verify(): Promise<void> {
    await readBack(
      this.client,
      this.outcomes.length,
      (writeNumber) => this.keyOf(writeNumber),
      (writeNumber, value) => {
        const outcome = this.outcomes[writeNumber];
        if (value === undefined) {
          if (outcome === writeStates.acknowledged)
            this.violations.add(`${this.keyOf(writeNumber)}: an acknowledged write is lost`);
        } else if (outcome === writeStates.refused) {
          this.violations.add(`${this.keyOf(writeNumber)}: a refused write took effect`);
        } else if (value.toString() !== this.valueOf(writeNumber)) {
          this.violations.add(`${this.keyOf(writeNumber)}: holds ${value.toString().slice(0, 80)}`);
        }
      },
    );
  }
}
