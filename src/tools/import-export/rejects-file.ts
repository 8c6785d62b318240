/**
 * The rejects file of `--skip-errors`. It holds the records that were "put aside" because they could not be stored,
 * complete and in the input's format, so that the user can repair and import them.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../base/index.js';
import { counted, formatCount } from '../../base/text/index.js';
import { guardOfPath, type Io, inLines } from '../terminal/index.js';
import { ExistingFile, isDescriptor } from './existing-file.js';
import type { BadRecord, Groups, Opened, Parsed } from './record.js';

const maxShownReasons = 10;

/** How the import ended. */
export type Ending = {
  /** Whether every input row that was not put aside is stored. Only then may the rejects file overwrite the input. */
  readonly hasStoredAll: boolean;
  /** Whether no row was read, because standard input was empty or the import failed first. */
  readonly isIdle: boolean;
};

export class RejectsFile {
  count = 0;
  private readonly reasons: string[] = [];
  private readonly file: WriteStream;
  private readonly closed: Promise<void>;
  private readonly guard: (text: string) => string;
  private failure: unknown;

  private constructor(
    private readonly path: string,
    private readonly existing: ExistingFile | undefined,
    private readonly isInput: boolean,
    private readonly source: Pick<Opened, 'frame' | 'optionsToRepeat'>,
  ) {
    this.guard = guardOfPath(path);
    const options = { flags: isDescriptor(path) ? 'a' : 'w', mode: existing?.stats.mode ?? 0o666 };
    this.file = createWriteStream(existing?.partialPath ?? path, options).on('error', (error) => {
      this.failure = error;
    });
    this.closed = new Promise((resolve) => this.file.once('close', resolve));
  }

  static async open(path: string, inputPath: string | undefined, source: Opened): Promise<RejectsFile> {
    const existing = await ExistingFile.at(path);
    return new RejectsFile(path, existing, (await existing?.isSameAs(inputPath)) === true, source);
  }

  readonly take = ({ source, error }: BadRecord): void => {
    const { opening = '', separator = '' } = this.source.frame ?? {};
    this.file.write(this.guard(`${this.count++ === 0 ? opening : separator}${source}\n`));
    if (this.reasons.length < maxShownReasons) this.reasons.push(error.message);
  };

  /** Applies backpressure: reads the input no faster than the rejects file is written, and throws if writing fails. */
  async *paced(groups: Groups): AsyncGenerator<readonly Parsed[]> {
    for await (const group of groups) {
      if (this.file.writableNeedDrain) await new Promise((resolve) => this.file.write('', resolve));
      this.check();
      yield group;
    }
  }

  async close(err: Io['err'], ending: Ending): Promise<void> {
    this.file.end(this.count === 0 ? '' : (this.source.frame?.closing ?? ''));
    await this.closed;
    this.check();
    const writtenPath = await this.moveIntoPlace(err, ending).catch((error: unknown) => {
      this.failure = error;
    });
    this.check();
    if (this.count === 0) return;
    const more = this.count - this.reasons.length;
    const reasons = [...this.reasons, ...(more === 0 ? [] : [`and ${formatCount(more)} more`])];
    const options = this.source.optionsToRepeat?.();
    const how = options === undefined ? '' : ` (import it with ${options})`;
    err.write(
      `${counted(this.count, 'record')} rejected and written to ${writtenPath}${how}:\n  ${inLines(reasons.join('\n  '))}\n`,
    );
  }

  /** Returns the path that holds the records. */
  private async moveIntoPlace(err: Io['err'], { hasStoredAll, isIdle }: Ending): Promise<string> {
    const existing = this.existing;
    if (existing === undefined) return this.path;
    const purpose = '--skip-errors names the output file for invalid records';
    if (isIdle || (this.isInput && !hasStoredAll)) {
      if (this.count === 0) await rm(existing.partialPath);
      err.write(`${this.path} was not changed (${purpose})\n`);
      return existing.partialPath;
    }
    const backup = await existing.replace();
    if (backup !== undefined) err.write(`the previous content of ${this.path} was moved to ${backup} (${purpose})\n`);
    return this.path;
  }

  private check(): void {
    if (this.failure === undefined) return;
    throw new RingraftError('BAD_REQUEST', `cannot write ${this.path}: ${messageOf(this.failure)}`);
  }
}
