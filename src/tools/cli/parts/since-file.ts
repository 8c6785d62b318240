/** Where a watch stood when it ended, in a file: a later one goes on there. */
import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../base/index.js';
import { openWholeFile } from '../../import-export/index.js';

export class SinceFile {
  private written: string | undefined;

  constructor(private readonly path: string) {}

  /** undefined: there is no file yet, or nothing in it. */
  async read(): Promise<string | undefined> {
    const text = await readFile(this.path, 'utf8').catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === 'ENOENT') return '';
      throw new RingraftError('BAD_REQUEST', `cannot read ${this.path}: ${messageOf(cause)}`, { cause });
    });
    this.written = text.trim() || undefined;
    return this.written;
  }

  /** On disk in whole when it resolves: a torn token would have everything come anew, without the keys that went. */
  async write(since: string): Promise<void> {
    if (since === this.written) return;
    const file = await openWholeFile(this.path);
    try {
      await file.write(`${since}\n`);
      await file.finish();
    } catch (error) {
      await file.abandon();
      throw error;
    }
    this.written = since;
  }
}
