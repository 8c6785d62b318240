/**
 * Where the lines of the node's log go. A line that cannot be written, to a full disk or a pipe that nobody reads any more, is lost and
 * counted; the node goes on.
 */
import { writeSync } from 'node:fs';
import { messageOf } from '../../base/index.js';

/** Says how many bytes it has written. */
export type WriteSome = (bytes: Buffer) => number;

/** A reader of a pipe that is a little behind is waited for, once. */
const maxTries = 20;
const betweenTriesMs = 1;

const isBusy = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'EAGAIN';
const rest = (): void => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, betweenTriesMs);

export class LogOutput {
  private lost = 0;
  private lastError = '';
  /** Of the last line only a part is there. */
  private isTorn = false;

  constructor(private readonly writeSome: WriteSome = (bytes) => writeSync(1, bytes)) {}

  /** `line` ends with a line break. */
  write(line: string): void {
    const begin = this.isTorn ? '\n' : '';
    const missing = this.lost === 0 ? '' : `${this.lost} lines of this log could not be written: ${this.lastError}\n`;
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
