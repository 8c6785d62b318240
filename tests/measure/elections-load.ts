/**
 * A saturating load of puts: each worker has its own keys and one write in flight.
 *
 * Invariants:
 * 1. A key has one writer, which waits for each outcome, so the outcomes determine what a read may find.
 * 2. Sequence numbers grow, so a lost write shows as an older number.
 */
import { messageOf, systemClock } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { LatencyHistogram, LoadRun } from '../../src/tools/load-generator/index.js';
import type { Violations } from '../crash/violations.js';
import { anyFailure } from './failures.js';
import { readBack } from './keys.js';
import { bucket, operationTimeoutMs } from './program.js';

const keysPerWorker = 256;
const headBytes = 16;
/** The client times out every put before this limit. */
const answerLimitMs = 2 * operationTimeoutMs;

export type Minute = {
  readonly startedMs: number;
  operations: number;
  errors: number;
  readonly latencies: LatencyHistogram;
};

export class ElectionsLoad {
  readonly minutes: Minute[] = [];
  private load: LoadRun | undefined;
  private lastMinute = 0;
  /** The workers without a write in flight. The one that finished last goes first. */
  private readonly idle: number[];
  /** The number of writes that each worker has started. */
  private readonly turns: Uint32Array;
  private sequence = 0;
  /** For every key, by worker and key number: the last sequence number acknowledged, and the last one sent. */
  private readonly acknowledged: Uint32Array;
  private readonly sent: Uint32Array;

  constructor(
    private readonly client: RingraftClient,
    private readonly workers: number,
    private readonly valueBytes: number,
    private readonly violations: Violations,
  ) {
    this.idle = Array.from({ length: workers }, (_, worker) => worker);
    this.turns = new Uint32Array(workers);
    this.acknowledged = new Uint32Array(workers * keysPerWorker);
    this.sent = new Uint32Array(workers * keysPerWorker);
  }

  get keys(): number {
    return this.sent.length;
  }

  get operations(): number {
    return this.load?.measurements.ok ?? 0;
  }

  /** Errors by code. */
  get codes(): Readonly<Record<string, number>> {
    return this.load?.measurements.errors ?? {};
  }

  async run(seconds: number, givenUp: AbortSignal): Promise<void> {
    this.lastMinute = Math.max(0, Math.ceil(seconds / 60) - 1);
    this.load = new LoadRun({
      clock: systemClock,
      pressure: { type: 'closed', concurrency: this.workers },
      operate: () => this.next(),
      failureOf: anyFailure,
      warmupSeconds: 0,
      seconds,
      answerLimitMs,
      signal: givenUp,
    });
    await this.load.run();
  }

  /** Operations that were in flight at the end belong to the last minute. */
  private minuteAt(nowMs: number): Minute {
    const startedMs = this.load?.startMs ?? nowMs;
    const at = Math.min(Math.floor((nowMs - startedMs) / 60_000), this.lastMinute);
    while (this.minutes.length <= at) {
      const minuteMs = startedMs + this.minutes.length * 60_000;
      this.minutes.push({ startedMs: minuteMs, operations: 0, errors: 0, latencies: new LatencyHistogram() });
    }
    return this.minutes[at] as Minute;
  }

  private async next(): Promise<number> {
    const worker = this.idle.pop() as number;
    const turn = this.turns[worker] as number;
    this.turns[worker] = turn + 1;
    try {
      await this.write(worker * keysPerWorker + (turn % keysPerWorker), ++this.sequence);
    } finally {
      this.idle.push(worker);
    }
    return 1;
  }

  private async write(at: number, sequence: number): Promise<void> {
    this.sent[at] = sequence;
    const value = Buffer.alloc(Math.max(headBytes, this.valueBytes), 97 + (sequence % 26));
    value.write(String(sequence).padStart(headBytes, '0'), 0, 'latin1');
    const begunMs = performance.now();
    try {
      await this.client.put(bucket, keyOf(at), value, { timeoutMs: operationTimeoutMs });
    } catch (error) {
      this.minuteAt(performance.now()).errors++;
      // A slow machine may cause a timeout. No other error should occur in a healthy cluster.
      const { code } = anyFailure(error);
      if (code !== 'TIMEOUT') this.violations.add(`a put failed: ${code}: ${messageOf(error)}`);
      throw error;
    }
    const nowMs = performance.now();
    const minute = this.minuteAt(nowMs);
    this.acknowledged[at] = sequence;
    minute.operations++;
    minute.latencies.record((nowMs - begunMs) * 1000);
  }

  /**
   * Checks that every key holds its last acknowledged write, or a later one that was sent. Returns the number of keys.
   */
  async verify(): Promise<number> {
    const written = [...this.sent.keys()].filter((at) => this.sent[at] !== 0);
    await readBack(
      this.client,
      written.length,
      (index) => keyOf(written[index] as number),
      (index, value) => {
        const at = written[index] as number;
        const [acknowledged = 0, sent = 0] = [this.acknowledged[at], this.sent[at]];
        const held = value === undefined ? 0 : Number(value.toString('latin1', 0, headBytes));
        if (held >= acknowledged && held <= sent) return;
        this.violations.add(`${keyOf(at)}: ${acknowledged} was acknowledged, ${sent} sent last, it holds ${held}`);
      },
    );
    return written.length;
  }
}

const keyOf = (at: number): string => `load/${at}`;
