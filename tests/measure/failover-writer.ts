/**
 * One shard's writer in a failover measurement. It is an open loop that starts a write every few milliseconds, because
 * a closed loop would start none while the shard has no leader.
 *
 * Invariant: every write has its own key, so a lost write is not masked by the next.
 */
import { isRingraftError, messageOf, systemClock } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { LoadRun } from '../../src/tools/load-generator/index.js';
import type { Violations } from '../crash/violations.js';
import { anyFailure } from './failures.js';
import { readBack } from './keys.js';
import { bucket } from './program.js';

export type FirstWrite = { readonly begunMs: number; readonly answeredMs: number };

const states = { unknown: 0, acknowledged: 1, refused: 2 } as const;

export type WriteTotals = {
  acknowledged: number;
  unknown: number;
  failed: number;
  readonly codes: Record<string, number>;
};

export class FailoverWriter {
  /** The first write begun after `armedMs` to be acknowledged. */
  first: FirstWrite | undefined;
  /** The maximum latency of an acknowledged write since `start`, including writes in flight at the kill. */
  slowestMs = 0;
  private armedMs = Number.POSITIVE_INFINITY;
  private readonly outcomes: number[] = [];
  private load: LoadRun | undefined;
  private running: Promise<void> | undefined;

  constructor(
    private readonly client: RingraftClient,
    private readonly tag: string,
    private readonly totals: WriteTotals,
    private readonly violations: Violations,
  ) {}

  get written(): number {
    return this.outcomes.length;
  }

  start(intervalMs: number, timeoutMs: number): void {
    this.first = undefined;
    this.slowestMs = 0;
    this.armedMs = Number.POSITIVE_INFINITY;
    this.load = new LoadRun({
      clock: systemClock,
      pressure: { type: 'open', rate: 1000 / intervalMs, maxInFlight: Number.POSITIVE_INFINITY },
      operate: () => this.write(timeoutMs),
      failureOf: anyFailure,
      warmupSeconds: 0,
      seconds: Number.POSITIVE_INFINITY,
      // The client times out every write before this limit.
      answerLimitMs: 2 * timeoutMs,
    });
    this.running = this.load.run();
  }

  /** From this moment on, by `performance.now()`, writes count. */
  arm(nowMs: number): void {
    this.armedMs = nowMs;
  }

  async stop(): Promise<void> {
    this.load?.stop();
    await this.running;
  }

  private async write(timeoutMs: number): Promise<number> {
    const number = this.outcomes.length;
    this.outcomes.push(states.unknown);
    const begunMs = performance.now();
    try {
      await this.client.put(bucket, this.keyOf(number), this.valueOf(number), { timeoutMs });
    } catch (error) {
      this.noteFailure(number, error);
      throw error;
    }
    this.outcomes[number] = states.acknowledged;
    this.totals.acknowledged++;
    const answeredMs = performance.now();
    this.slowestMs = Math.max(this.slowestMs, answeredMs - begunMs);
    if (begunMs >= this.armedMs) this.first ??= { begunMs, answeredMs };
    return 1;
  }

  private noteFailure(number: number, error: unknown): void {
    if (!isRingraftError(error)) {
      this.violations.add(`a client threw what is no operating error: ${messageOf(error)}`);
      return;
    }
    this.totals.codes[error.code] = (this.totals.codes[error.code] ?? 0) + 1;
    if (error.happened === 'no') this.outcomes[number] = states.refused;
    this.totals[error.happened === 'no' ? 'failed' : 'unknown']++;
  }

  private keyOf(number: number): string {
    return `${this.tag}${number}`;
  }

  private valueOf(number: number): string {
    return `value ${number} of ${this.tag}`;
  }

  /** Checks that acknowledged writes are present, refused ones are absent, and no value was altered. */
  async verify(): Promise<void> {
    await readBack(
      this.client,
      this.outcomes.length,
      (number) => this.keyOf(number),
      (number, value) => {
        const outcome = this.outcomes[number];
        if (value === undefined) {
          if (outcome === states.acknowledged)
            this.violations.add(`${this.keyOf(number)}: an acknowledged write is lost`);
        } else if (outcome === states.refused) {
          this.violations.add(`${this.keyOf(number)}: a refused write took effect`);
        } else if (value.toString() !== this.valueOf(number)) {
          this.violations.add(`${this.keyOf(number)}: holds ${value.toString().slice(0, 80)}`);
        }
      },
    );
  }
}
