/**
 * Writes the history file, one JSON object per line: a header for the run, then operations and faults as they end and
 * violations as they are found. A slow disk applies backpressure to the workers, so memory stays bounded.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import type { HistoryViolation, RecordedOperation } from '../../../src/tools/checker/index.js';
import type { TimedFault } from './availability.js';

const bufferBytes = 1 << 20;

export class HistoryRecorder {
  readonly totals = { ok: 0, failed: 0, unknown: 0 };
  lineCount = 0;
  private readonly stream: WriteStream;
  private readonly drainWaiters: (() => void)[] = [];
  private isFull = false;
  private failure: Error | undefined;

  constructor(path: string) {
    this.stream = createWriteStream(path, { highWaterMark: bufferBytes });
    this.stream.on('error', (error) => {
      this.failure = error;
      this.onDrain();
    });
    this.stream.on('drain', () => this.onDrain());
  }

  /** A refused compare-and-swap is a definite response, so it counts as ok. */
  recordOperation(operation: RecordedOperation): void {
    const { kind } = operation.outcome;
    this.totals[kind === 'refused' ? 'ok' : kind]++;
    this.writeLine(operation);
  }

  recordFault({ kind, description, sides, fromMs, toMs }: TimedFault): void {
    this.writeLine({ fault: kind, description, sides, from: fromMs, to: Number.isFinite(toMs) ? toMs : null });
  }

  recordViolation({ workload, key, description }: HistoryViolation): void {
    this.writeLine({ violation: description, workload, key });
  }

  writeLine(value: object): void {
    this.lineCount++;
    if (!this.stream.write(`${JSON.stringify(value)}\n`)) this.isFull = this.failure === undefined;
  }

  /** Resolves once the file can take more lines, or once writing has failed. */
  async waitUntilWritable(): Promise<void> {
    if (!this.isFull) return;
    await new Promise<void>((resolve) => this.drainWaiters.push(resolve));
  }

  /** Rejects when the file could not be written. */
  async close(): Promise<void> {
    if (this.failure === undefined) await new Promise<void>((resolve) => this.stream.end(() => resolve()));
    if (this.failure !== undefined) throw this.failure;
  }

  private onDrain(): void {
    this.isFull = false;
    for (const resolve of this.drainWaiters.splice(0)) resolve();
  }
}
