/**
 * A non-empty file that an import is about to overwrite. It can be the output of an earlier run, or data that the user
 * named by mistake. The two cannot be told apart, so the old content is kept in a numbered backup, named as by `cp
 * --backup=numbered`.
 */
import { createHash, randomBytes } from 'node:crypto';
import { constants, createReadStream, createWriteStream, type Stats } from 'node:fs';
import { access, copyFile, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { highest } from '../../../base/index.js';

/**
 * Whether the path names a file descriptor. `/dev/stderr` can point to a log file, which must be appended to and never
 * replaced.
 */
export const isFileDescriptorPath = (path: string): boolean => /^\/(dev\/(std|fd\/)|proc\/)/.test(resolve(path));

async function digestOf(path: string): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of createReadStream(path)) hash.update(chunk);
  return hash.digest('hex');
}

export class ExistingFile {
  /**
   * The temporary file for the new content. The original stays unchanged during the import, because it can be the
   * input.
   */
  readonly partialPath: string;

  private constructor(
    private readonly path: string,
    /** The path prefix of the partial file and the backups. */
    private readonly stem: string,
    readonly stats: Stats,
  ) {
    this.partialPath = `${stem}.${randomBytes(4).toString('hex')}.partial`;
  }

  /** Returns undefined if the path has no content that could be lost. */
  static async find(path: string): Promise<ExistingFile | undefined> {
    const stats = await stat(path).catch(() => undefined);
    if (stats?.isFile() !== true || stats.size === 0 || isFileDescriptorPath(path)) return undefined;
    const stem = await access(dirname(path), constants.W_OK).then(
      () => path,
      () => join(tmpdir(), basename(path)),
    );
    return new ExistingFile(path, stem, stats);
  }

  async isSameAs(path: string | undefined): Promise<boolean> {
    const otherStats = await stat(path ?? '').catch(() => undefined);
    return otherStats?.dev === this.stats.dev && otherStats.ino === this.stats.ino;
  }

  /**
   * Replaces the content by copying, not renaming, so that the file keeps its owner and links. Returns the path of the
   * backup, or undefined if the content is unchanged.
   */
  async replaceWithBackup(): Promise<string | undefined> {
    const { partialPath } = this;
    const path = this.path;
    const hasSameSize = (await stat(partialPath)).size === this.stats.size;
    let backup: string | undefined;
    if (!hasSameSize || (await digestOf(path)) !== (await digestOf(partialPath))) {
      backup = await this.nextBackupPath();
      await copyFile(path, backup, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
      await pipeline(createReadStream(partialPath), createWriteStream(path));
    }
    await rm(partialPath);
    return backup;
  }

  private async nextBackupPath(): Promise<string> {
    const prefix = `${basename(this.stem)}.~`;
    const names = (await readdir(dirname(this.stem))).filter((name) => name.startsWith(prefix));
    const numbers = names.map((name) => Number.parseInt(name.slice(prefix.length), 10) || 0);
    return `${this.stem}.~${highest([0, ...numbers]) + 1}~`;
  }
}
