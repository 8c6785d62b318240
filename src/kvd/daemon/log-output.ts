/**
 * Writes the lines of the node's log. A line that cannot be written, because the disk is full or the pipe is no longer
 * read, is dropped and counted. The node keeps running.
 */

import { writeSync } from 'node:fs';
import { messageOf } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';

/** Returns the number of bytes written. */
export type PartialWrite = (bytes: Buffer) => number;

/**
 * The retries for a pipe whose reader is slightly behind. After a dropped line, there are none until a write succeeds.
 */
const maxAttempts = 20;
const retryDelayMs = 1;

const isEagainError = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EAGAIN';
const sleepBeforeRetry = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryDelayMs);

export class LogOutput {
  private droppedLines = 0;
  private lastError = '';
  /** Whether the last line was only partly written. */
  private isLastLinePartial = false;

  constructor(private readonly writePartial: PartialWrite = (bytes) => writeSync(1, bytes)) {}

  /** `line` ends with a line break. */
  write(line: string): void {
    const linePrefix = this.isLastLinePartial ? '\n' : '';
    const droppedNotice =
      this.droppedLines === 0
        ? ''
        : `${pluralize(this.droppedLines, 'line')} of this log could not be written: ${this.lastError}\n`;
    if (this.tryWrite(Buffer.from(linePrefix + droppedNotice + line))) this.droppedLines = 0;
    else this.droppedLines++;
  }

  private tryWrite(bytes: Buffer): boolean {
    let offset = 0;
    let attemptsLeft = this.droppedLines === 0 ? maxAttempts : 1;
    while (offset < bytes.length) {
      try {
        offset += this.writePartial(bytes.subarray(offset));
      } catch (error) {
        if (isEagainError(error) && --attemptsLeft > 0) {
          sleepBeforeRetry();
          continue;
        }
        this.lastError = messageOf(error);
        if (offset > 0) this.isLastLinePartial = true;
        return false;
      }
    }
    this.isLastLinePartial = false;
    return true;
  }
}
