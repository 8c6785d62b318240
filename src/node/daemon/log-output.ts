/**
 * Writes the lines of the node's log. A line that cannot be written, because the disk is full or the pipe is no longer
 * read, is dropped and counted. The node keeps running.
 */

import { writeSync } from 'node:fs';
import { messageOf } from '../../base/index.js';
import { counted } from '../../base/text/index.js';

/** Returns the number of bytes written. */
export type WriteSome = (bytes: Buffer) => number;

/**
 * The retries for a pipe whose reader is slightly behind. After a dropped line, there are none until a write succeeds.
 */
const maxTries = 20;
const betweenTriesMs = 1;

const isBusy = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EAGAIN';
const rest = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, betweenTriesMs);

export class LogOutput {
  private lost = 0;
  private lastError = '';
  /** Whether the last line was only partly written. */
  private isTorn = false;

  constructor(private readonly writeSome: WriteSome = (bytes) => writeSync(1, bytes)) {}

  /** `line` ends with a line break. */
  write(line: string): void {
    const begin = this.isTorn ? '\n' : '';
    const missing =
      this.lost === 0 ? '' : `${counted(this.lost, 'line')} of this log could not be written: ${this.lastError}\n`;
    if (this.tryTo(Buffer.from(begin + missing + line))) this.lost = 0;
    else this.lost++;
  }

  private tryTo(bytes: Buffer): boolean {
    let at = 0;
    let triesLeft = this.lost === 0 ? maxTries : 1;
    while (at < bytes.length) {
      try {
        at += this.writeSome(bytes.subarray(at));
      } catch (error) {
        if (isBusy(error) && --triesLeft > 0) {
          rest();
          continue;
        }
        this.lastError = messageOf(error);
        if (at > 0) this.isTorn = true;
        return false;
      }
    }
    this.isTorn = false;
    return true;
  }
}
