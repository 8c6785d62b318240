/**
 * The rejects file of `--skip-errors`. It holds the records that were rejected because they could not be stored,
 * complete and in the input's format, so that the user can repair and import them.
 */
import { createWriteStream, type WriteStream } from 'node:fs';
import { rm } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../../base/index.js';
import { formatCount, pluralize } from '../../../base/text/index.js';
import { escapeKeepingLines, escaperForPath, type Io } from '../../terminal/index.js';
import type { BadRecord, ImportSource, ParsedRecord, RecordGroups } from '../record.js';
import { ExistingFile, isFileDescriptorPath } from './existing-file.js';

const maxShownReasons = 10;

/** How the import ended. */
export type ImportOutcome = {
  /** Whether every input row that was not rejected is stored. Only then may the rejects file overwrite the input. */
  readonly hasStoredAll: boolean;
  /** Whether no row was read, because standard input was empty or the import failed first. */
  readonly hasReadNothing: boolean;
};

export class RejectsFile {
  count = 0;
  private readonly reasons: string[] = [];
  private readonly file: WriteStream;
  private readonly closed: Promise<void>;
  private readonly escapeText: (text: string) => string;
  private failure: unknown;

  private constructor(
    private readonly path: string,
    private readonly existingFile: ExistingFile | undefined,
    private readonly isInput: boolean,
    private readonly source: Pick<ImportSource, 'rejectsFraming' | 'reimportOptions'>,
  ) {
    this.escapeText = escaperForPath(path);
    const options = { flags: isFileDescriptorPath(path) ? 'a' : 'w', mode: existingFile?.stats.mode ?? 0o600 };
    this.file = createWriteStream(existingFile?.partialPath ?? path, options).on('error', (error) => {
      this.failure = error;
    });
    this.closed = new Promise((resolve) => this.file.once('close', resolve));
  }

  static async open(path: string, inputPath: string | undefined, source: ImportSource): Promise<RejectsFile> {
    const existingFile = await ExistingFile.find(path);
    return new RejectsFile(path, existingFile, (await existingFile?.isSameAs(inputPath)) === true, source);
  }

  readonly add = ({ source, error }: BadRecord): void => {
    const { opening = '', separator = '' } = this.source.rejectsFraming ?? {};
    this.file.write(this.escapeText(`${this.count++ === 0 ? opening : separator}${source}\n`));
    if (this.reasons.length < maxShownReasons) this.reasons.push(error.message);
  };

  /** Applies backpressure: reads the input no faster than the rejects file is written, and throws if writing fails. */
  async *withBackpressure(groups: RecordGroups): AsyncGenerator<readonly ParsedRecord[]> {
    for await (const group of groups) {
      if (this.file.writableNeedDrain) await new Promise((resolve) => this.file.write('', resolve));
      this.throwIfFailed();
      yield group;
    }
  }

  async close(err: Io['err'], outcome: ImportOutcome): Promise<void> {
    this.file.end(this.count === 0 ? '' : (this.source.rejectsFraming?.closing ?? ''));
    await this.closed;
    this.throwIfFailed();
    const writtenPath = await this.moveIntoPlace(err, outcome).catch((error: unknown) => {
      this.failure = error;
    });
    this.throwIfFailed();
    if (this.count === 0) return;
    const omittedCount = this.count - this.reasons.length;
    const reasons = [...this.reasons, ...(omittedCount === 0 ? [] : [`and ${formatCount(omittedCount)} more`])];
    const options = this.source.reimportOptions?.();
    const importHint = options === undefined ? '' : ` (import it with ${options})`;
    err.write(
      `${pluralize(this.count, 'record')} rejected and written to ${writtenPath}${importHint}:\n  ${escapeKeepingLines(reasons.join('\n  '))}\n`,
    );
  }

  /** Returns the path that holds the records. */
  private async moveIntoPlace(err: Io['err'], { hasStoredAll, hasReadNothing }: ImportOutcome): Promise<string> {
    const existingFile = this.existingFile;
    if (existingFile === undefined) return this.path;
    const purpose = '--skip-errors names the output file for invalid records';
    if (hasReadNothing || (this.isInput && !hasStoredAll)) {
      if (this.count === 0) await rm(existingFile.partialPath);
      err.write(`${this.path} was not changed (${purpose})\n`);
      return existingFile.partialPath;
    }
    const backup = await existingFile.replaceWithBackup();
    if (backup !== undefined) err.write(`the previous content of ${this.path} was moved to ${backup} (${purpose})\n`);
    return this.path;
  }

  private throwIfFailed(): void {
    if (this.failure === undefined) return;
    throw new RingraftError('BAD_REQUEST', `cannot write ${this.path}: ${messageOf(this.failure)}`);
  }
}
