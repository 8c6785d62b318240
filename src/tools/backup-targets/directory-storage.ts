/** Backup storage in a local directory. A file is written under a temporary name, synced, and then renamed. */
import { randomUUID } from 'node:crypto';
import type { Dirent } from 'node:fs';
import { mkdir, open, readdir, readFile, rename, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isDiskFullError, isMissing, messageOf, RingraftError, syncDirectory, syncHandle } from '../../base/index.js';
import { assertName, isName, type Sizes, type Storage } from './storage.js';

const unfinished = '.part';

const codes: Readonly<Record<string, 'DENIED'>> = { EACCES: 'DENIED', EPERM: 'DENIED' };

/** Creates a directory and its missing parents, durably. */
async function makeDirectory(path: string): Promise<void> {
  const isMade = await mkdir(path).then(
    () => true,
    async (error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false;
      if (!isMissing(error) || dirname(path) === path) throw error;
      await makeDirectory(dirname(path));
      await mkdir(path, { recursive: true });
      return true;
    },
  );
  if (isMade) await syncDirectory(dirname(path));
}

/** Returns no entries if the directory does not exist. */
async function entriesIn(path: string): Promise<readonly Dirent[]> {
  try {
    return await readdir(path, { withFileTypes: true });
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

const isWhole = (entry: Dirent): boolean => entry.isFile() && !entry.name.endsWith(unfinished);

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
    const code = isDiskFullError(error)
      ? 'DISK_FULL'
      : (codes[(error as NodeJS.ErrnoException).code ?? ''] ?? 'UNREACHABLE');
    return new RingraftError(code, `${what}: ${messageOf(error)}`, { cause: error });
  }

  async put(name: string, bytes: Buffer): Promise<void> {
    const path = this.pathOf(name);
    // The temporary name is unique, so that of two concurrent writers the last one wins with a complete file.
    const part = `${path}.${randomUUID()}${unfinished}`;
    try {
      await makeDirectory(dirname(path));
      const file = await open(part, 'w', 0o600);
      try {
        await file.writeFile(bytes);
        await syncHandle(file);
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
      const names: string[] = [];
      for (const entry of await entriesIn(this.root)) {
        const { name } = entry;
        if (isWhole(entry)) names.push(name);
        // This skips `lost+found`, which only root may read.
        if (!entry.isDirectory() || !isName(name)) continue;
        if (!`${name}/`.startsWith(prefix) && !prefix.startsWith(`${name}/`)) continue;
        for (const below of await entriesIn(join(this.root, name)))
          if (isWhole(below)) names.push(`${name}/${below.name}`);
      }
      return names.filter((name) => name.startsWith(prefix) && isName(name)).sort();
    } catch (error) {
      throw this.failure(`${this.shown} was not listed`, error);
    }
  }

  async sizes(prefix: string): Promise<Sizes> {
    const sizes = new Map<string, number>();
    for (const name of await this.list(prefix)) {
      try {
        sizes.set(name, (await stat(this.pathOf(name))).size);
      } catch (error) {
        // Another process may have deleted the file since it was listed.
        if (!isMissing(error)) throw this.failure(`${this.shown} was not listed`, error);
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
      const left = await entriesIn(dirname(path));
      if (!left.every((entry) => entry.isFile() && !isWhole(entry))) return;
      for (const entry of left) await rm(join(dirname(path), entry.name), { force: true });
      // Another process may have written into the directory meanwhile.
      await rmdir(dirname(path)).catch(() => {});
    } catch (error) {
      throw this.failure(`${this.shown}${name} was not deleted`, error);
    }
  }
}
