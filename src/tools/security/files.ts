/** File access in a secured directory. A secret is readable only by its owner, even while it is being written. */
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { gitIgnoreFile, keepOutOfGit, messageOf, RingraftError } from '../../base/index.js';

const publicMode = 0o644;
const secretMode = 0o600;
const directoryMode = 0o700;
/** The private keys, and the data of nodes that are started with the directory's configuration. */
const gitIgnoreEntries = ['/*.nk', '/*-key.pem', '/.ringraft/'];

export class SecureFiles {
  private readonly writtenNames: string[] = [];

  constructor(readonly directory: string) {}

  /** The names of the files written so far, in order. */
  get writtenFiles(): readonly string[] {
    return this.writtenNames;
  }

  pathOf(name: string): string {
    return join(this.directory, name);
  }

  makeDirectory(): void {
    mkdirSync(this.directory, { recursive: true, mode: directoryMode });
    chmodSync(this.directory, directoryMode);
    keepOutOfGit(this.directory, gitIgnoreEntries);
  }

  has(name: string): boolean {
    return existsSync(this.pathOf(name));
  }

  isEmpty(): boolean {
    try {
      return readdirSync(this.directory).every((name) => name === gitIgnoreFile);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return true;
      throw new RingraftError('CONFIG', `cannot use ${this.directory}: ${messageOf(error)}`, { cause: error });
    }
  }

  read(name: string): string {
    try {
      return readFileSync(this.pathOf(name), 'utf8');
    } catch (cause) {
      throw new RingraftError('CONFIG', `cannot read ${this.pathOf(name)}: ${messageOf(cause)}`, { cause });
    }
  }

  write(name: string, text: string): void {
    this.replace(name, text, publicMode);
  }

  writeSecret(name: string, text: string): void {
    this.replace(name, text, secretMode);
  }

  remove(name: string): void {
    rmSync(this.pathOf(name), { force: true });
  }

  /**
   * Atomically replaces a file's content. Keeps its mode and owner, and follows a symbolic link, since the operator may
   * have changed those.
   */
  rewriteKeepingOwner(name: string, text: string): void {
    const path = realpathSync(this.pathOf(name));
    const tempPath = `${path}.new`;
    const { mode, uid, gid } = statSync(path);
    rmSync(tempPath, { force: true });
    try {
      writeFileSync(tempPath, text, { mode: secretMode, flag: 'wx' });
      const tempStats = statSync(tempPath);
      if (tempStats.uid !== uid || tempStats.gid !== gid) chownSync(tempPath, uid, gid);
      chmodSync(tempPath, mode & 0o7777);
      renameSync(tempPath, path);
    } catch (error) {
      rmSync(tempPath, { force: true });
      throw error;
    }
    this.writtenNames.push(name);
  }

  private replace(name: string, text: string, mode: number): void {
    const path = this.pathOf(name);
    const tempPath = `${path}.new`;
    rmSync(tempPath, { force: true });
    writeFileSync(tempPath, text, { mode, flag: 'wx' });
    renameSync(tempPath, path);
    this.writtenNames.push(name);
  }
}
