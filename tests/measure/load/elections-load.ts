/**
 * A saturating load of puts: each worker has its own keys and one write in flight.
 *
 * Invariants:
 * 1. A key has one writer, which waits for each outcome, so the outcomes determine what a read may find.
 * 2. Sequence numbers grow, so a lost write shows as an older number.
 */
import { messageOf, systemClock } from '../../../src/base/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { LatencyHistogram, LoadRun } from '../../../src/tools/load-generator/index.js';
import type { ViolationLog } from '../../crash/violations.js';
import { bucket, operationTimeoutMs } from '../runner/program.js';
import { readBack } from './keys.js';
import { toFailure } from './steady-load.js';

const keysPerWorker = 256;
const headerBytes = 16;
/** The client times out every put before this limit. */
const responseTimeoutMs = 2 * operationTimeoutMs;

export type MinuteStats = {
  readonly startedMs: number;
  operations: number;
  errors: number;
  readonly latencies: LatencyHistogram;
};

export class ElectionsLoad {
  readonly minutes: MinuteStats[] = [];
  private load: LoadRun | undefined;
  private lastMinute = 0;
  /** The workers without a write in flight. The one that finished last goes first. */
  private readonly idleWorkers: number[];
  /** The number of writes that each worker has started. */
  private readonly writeCounts: Uint32Array;
  private sequence = 0;
  /** For every key, by worker and key number: the last sequence number acknowledged, and the last one sent. */
  private readonly acknowledgedSequences: Uint32Array;
  private readonly sentSequences: Uint32Array;

  constructor(
    private readonly client: RingraftClient,
    private readonly workers: number,
    private readonly valueBytes: number,
    private readonly violations: ViolationLog,
  ) {
    this.idleWorkers = Array.from({ length: workers }, (_, worker) => worker);
    this.writeCounts = new Uint32Array(workers);
    this.acknowledgedSequences = new Uint32Array(workers * keysPerWorker);
    this.sentSequences = new Uint32Array(workers * keysPerWorker);
  }

  get keyCount(): number {
    return this.sentSequences.length;
  }

  get operations(): number {
    return this.load?.measurements.ok ?? 0;
  }

  /** Errors by code. */
  get errorCodes(): Readonly<Record<string, number>> {
    return this.load?.measurements.errors ?? {};
  }

  async run(seconds: number, abortSignal: AbortSignal): Promise<void> {
    this.lastMinute = Math.max(0, Math.ceil(seconds / 60) - 1);
    this.load = new LoadRun({
      clock: systemClock,
      intensity: { type: 'closed', concurrency: this.workers },
      runOperation: () => this.writeNext(),
      classifyError: toFailure,
      warmupSeconds: 0,
      seconds,
      responseTimeoutMs,
      signal: abortSignal,
    });
    await this.load.run();
  }

  /** Operations that were in flight at the end belong to the last minute. */
  private minuteAt(nowMs: number): MinuteStats {
    const startedMs = this.load?.startMs ?? nowMs;
    const minuteIndex = Math.min(Math.floor((nowMs - startedMs) / 60_000), this.lastMinute);
    while (this.minutes.length <= minuteIndex) {
      const minuteMs = startedMs + this.minutes.length * 60_000;
      this.minutes.push({ startedMs: minuteMs, operations: 0, errors: 0, latencies: new LatencyHistogram() });
    }
    return this.minutes[minuteIndex] as MinuteStats;
  }

  private async writeNext(): Promise<number> {
    const worker = this.idleWorkers.pop() as number;
    const writeCount = this.writeCounts[worker] as number;
    this.writeCounts[worker] = writeCount + 1;
    try {
      await this.write(worker * keysPerWorker + (writeCount % keysPerWorker), ++this.sequence);
    } finally {
      this.idleWorkers.push(worker);
    }
    return 1;
  }

  private async write(keyIndex: number, sequence: number): Promise<void> {
    this.sentSequences[keyIndex] = sequence;
    const value = Buffer.alloc(Math.max(headerBytes, this.valueBytes), 97 + (sequence % 26));
    value.write(String(sequence).padStart(headerBytes, '0'), 0, 'latin1');
    const startedMs = performance.now();
    try {
      await this.client.put(bucket, keyOf(keyIndex), value, { timeoutMs: operationTimeoutMs });
    } catch (error) {
      this.minuteAt(performance.now()).errors++;
      // A slow machine may cause a timeout. No other error should occur in a healthy cluster.
      const { code } = toFailure(error);
      if (code !== 'TIMEOUT') this.violations.add(`a put failed: ${code}: ${messageOf(error)}`);
      throw error;
    }
    const nowMs = performance.now();
    const minute = this.minuteAt(nowMs);
    this.acknowledgedSequences[keyIndex] = sequence;
    minute.operations++;
    minute.latencies.record((nowMs - startedMs) * 1000);
  }

  /**
   * Checks that every key holds its last acknowledged write, or a later one that was sent. Returns the number of keys.
   */
  async verify(): Promise<number> {
    const writtenKeys = [...this.sentSequences.keys()].filter((keyIndex) => this.sentSequences[keyIndex] !== 0);
    await readBack(
      this.client,
      writtenKeys.length,
      (index) => keyOf(writtenKeys[index] as number),
      (index, value) => {
        const keyIndex = writtenKeys[index] as number;
        const [acknowledged = 0, sent = 0] = [this.acknowledgedSequences[keyIndex], this.sentSequences[keyIndex]];
        const storedSequence = value === undefined ? 0 : Number(value.toString('latin1', 0, headerBytes));
        if (storedSequence >= acknowledged && storedSequence <= sent) return;
        this.violations.add(
          `${keyOf(keyIndex)}: ${acknowledged} was acknowledged, ${sent} sent last, it holds ${storedSequence}`,
        );
      },
    );
    return writtenKeys.length;
  }
}

const keyOf = (keyIndex: number): string => `load/${keyIndex}`;
