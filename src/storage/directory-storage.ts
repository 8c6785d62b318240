/** Files in a directory. A file gets its name once all of it is on the disk. */
import { randomUUID } from 'node:crypto';
import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { messageOf, RingraftError, syncDirectory } from '../base/index.js';
import { assertName, type Storage } from './storage.js';

const unfinished = '.part';

const isMissing = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';

const codes: Readonly<Record<string, 'DENIED' | 'DISK_FULL'>> = {
  EACCES: 'DENIED',
  EPERM: 'DENIED',
  ENOSPC: 'DISK_FULL',
};

export class DirectoryStorage implements Storage {
  readonly shown: string;

  constructor(private readonly root: string) {
    this.shown = root.endsWith('/') ? root : `${root}/`;
  }

  private pathOf(name: string): string {
    assertName(name);
    return join(this.root, name);
  }

  private failure(what: string, error: unknown): RingraftError {
    const code = codes[(error as NodeJS.ErrnoException).code ?? ''] ?? 'UNREACHABLE';
    return new RingraftError(code, `${what}: ${messageOf(error)}`, { cause: error });
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const path = this.pathOf(name);
    // Of two who write it at once the last one has it, whole.
    const part = `${path}.${randomUUID()}${unfinished}`;
    try {
      await mkdir(dirname(path), { recursive: true });
      const file = await open(part, 'w', 0o600);
      try {
        await file.writeFile(bytes);
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(part, path);
      await syncDirectory(dirname(path));
    } catch (error) {
      await rm(part, { force: true }).catch(() => {});
      throw this.failure(`${this.shown}${name} was not written`, error);
    }
  }

  async get(name: string): Promise<Buffer | undefined> {
    try {
      return await readFile(this.pathOf(name));
    } catch (error) {
      if (isMissing(error)) return undefined;
      throw this.failure(`${this.shown}${name} was not read`, error);
    }
  }

  async list(prefix: string): Promise<readonly string[]> {
    try {
      const found = await readdir(this.root, { recursive: true, withFileTypes: true });
      const files = found.filter((one) => one.isFile() && !one.name.endsWith(unfinished));
      const names = files.map((one) => relative(this.root, join(one.parentPath, one.name)));
      return names.filter((name) => name.startsWith(prefix)).sort();
    } catch (error) {
      if (isMissing(error)) return [];
      throw this.failure(`${this.shown} was not listed`, error);
    }
  }

  async delete(name: string): Promise<void> {
    try {
      await rm(this.pathOf(name), { force: true });
    } catch (error) {
      throw this.failure(`${this.shown}${name} was not deleted`, error);
    }
  }
}
