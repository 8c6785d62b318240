/** Backup storage in a local directory. A file is written under a temporary name, synced, and then renamed. */
import { randomUUID } from 'node:crypto';
import type { Dirent } from 'node:fs';
import { mkdir, open, readdir, readFile, rename, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import {
  fsyncFileHandle,
  isDiskFullError,
  isFileNotFound,
  messageOf,
  RingraftError,
  syncDirectory,
} from '../../base/index.js';
import { assertValidFileName, type FileSizes, isValidFileName, type Storage } from './storage.js';

const tempSuffix = '.part';

const errorCodeByErrno: Readonly<Record<string, 'DENIED'>> = { EACCES: 'DENIED', EPERM: 'DENIED' };

/** Creates a directory and its missing parents, durably. */
async function makeDirectory(path: string, mode = 0o777): Promise<void> {
  const wasCreated = await mkdir(path, { mode }).then(
    () => true,
    async (error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
      if (!isFileNotFound(error) || dirname(path) === path) throw error;
      await makeDirectory(dirname(path));
      await mkdir(path, { recursive: true, mode });
      return true;
    },
  );
  if (wasCreated) await syncDirectory(dirname(path));
}

/** Returns no entries if the directory does not exist. */
async function entriesIn(path: string): Promise<readonly Dirent[]> {
  try {
    return await readdir(path, { withFileTypes: true });
  } catch (error) {
    if (isFileNotFound(error)) return [];
    throw error;
  }
}

const isCompleteFile = (entry: Dirent): boolean => entry.isFile() && !entry.name.endsWith(tempSuffix);

export class DirectoryStorage implements Storage {
  readonly displayPath: string;

  constructor(private readonly root: string) {
    this.displayPath = root.endsWith('/') ? root : `${root}/`;
  }

  private pathOf(name: string): string {
    assertValidFileName(name);
    return join(this.root, name);
  }

  private storageError(description: string, error: unknown): RingraftError {
    const code = isDiskFullError(error)
      ? 'DISK_FULL'
      : (errorCodeByErrno[(error as NodeJS.ErrnoException).code ?? ''] ?? 'UNREACHABLE');
    return new RingraftError(code, `${description}: ${messageOf(error)}`, { cause: error });
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const path = this.pathOf(name);
    // The temporary name is unique, so that of two concurrent writers the last one wins with a complete file.
    const tempPath = `${path}.${randomUUID()}${tempSuffix}`;
    try {
      // The root's mode protects the directories in it, which every user of a shared root must be able to list.
      await makeDirectory(this.root, 0o700);
      await makeDirectory(dirname(path));
      const file = await open(tempPath, 'w', 0o600);
      try {
        await file.writeFile(bytes);
        await fsyncFileHandle(file);
      } finally {
        await file.close();
      }
      await rename(tempPath, path);
      await syncDirectory(dirname(path));
    } catch (error) {
      await rm(tempPath, { force: true }).catch(() => {});
      throw this.storageError(`${this.displayPath}${name} was not written`, error);
    }
  }

  async get(name: string): Promise<Buffer | undefined> {
    try {
      return await readFile(this.pathOf(name));
    } catch (error) {
      if (isFileNotFound(error)) return undefined;
      throw this.storageError(`${this.displayPath}${name} was not read`, error);
    }
  }

  async list(prefix: string): Promise<readonly string[]> {
    try {
      const names: string[] = [];
      for (const entry of await entriesIn(this.root)) {
        const { name } = entry;
        if (isCompleteFile(entry)) names.push(name);
        // This skips `lost+found`, which only root may read.
        if (!entry.isDirectory() || !isValidFileName(name)) continue;
        if (!`${name}/`.startsWith(prefix) && !prefix.startsWith(`${name}/`)) continue;
        for (const childEntry of await entriesIn(join(this.root, name)))
          if (isCompleteFile(childEntry)) names.push(`${name}/${childEntry.name}`);
      }
      return names.filter((name) => name.startsWith(prefix) && isValidFileName(name)).sort();
    } catch (error) {
      throw this.storageError(`${this.displayPath} was not listed`, error);
    }
  }

  async sizes(prefix: string): Promise<FileSizes> {
    const sizes = new Map<string, number>();
    for (const name of await this.list(prefix)) {
      try {
        sizes.set(name, (await stat(this.pathOf(name))).size);
      } catch (error) {
        // Another process may have deleted the file since it was listed.
        if (!isFileNotFound(error)) throw this.storageError(`${this.displayPath} was not listed`, error);
      }
    }
    return sizes;
  }

  /** Deleting the last file of a directory also removes the directory and any temporary files in it. */
  async delete(name: string): Promise<void> {
    try {
      const path = this.pathOf(name);
      await rm(path, { force: true });
      if (!name.includes('/')) return;
      const remainingEntries = await entriesIn(dirname(path));
      if (!remainingEntries.every((entry) => entry.isFile() && !isCompleteFile(entry))) return;
      for (const entry of remainingEntries) await rm(join(dirname(path), entry.name), { force: true });
      // Another process may have written into the directory meanwhile.
      await rmdir(dirname(path)).catch(() => {});
    } catch (error) {
      throw this.storageError(`${this.displayPath}${name} was not deleted`, error);
    }
  }
}
