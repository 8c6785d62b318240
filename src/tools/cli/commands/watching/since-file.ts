/** `kvctl watch --since-file`: keeps the resume token in a file, so that a later watch continues from it. */
import { readFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../../base/index.js';
import { openAtomicFile } from '../../../import-export/index.js';

export class SinceFile {
  private lastToken: string | undefined;

  constructor(private readonly path: string) {}

  /** Returns undefined if the file is missing or empty. */
  async read(): Promise<string | undefined> {
    const text = await readFile(this.path, 'utf8').catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === 'ENOENT') return '';
      throw new RingraftError('BAD_REQUEST', `cannot read ${this.path}: ${messageOf(cause)}`, { cause });
    });
    this.lastToken = text.trim() || undefined;
    return this.lastToken;
  }

  /**
   * Writes the token atomically and durably. A partly written token would reset the next watch, which would then miss
   * the deletions made in between.
   */
  async write(token: string | undefined): Promise<void> {
    if (token === undefined || token === this.lastToken) return;
    const file = await openAtomicFile(this.path);
    try {
      await file.write(`${token}\n`);
      await file.finish();
    } catch (error) {
      await file.abandon();
      throw error;
    }
    this.lastToken = token;
  }
}
