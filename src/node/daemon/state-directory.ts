/**
 * The layout of the state in a node's data directory, and the crash-safe replacement of one engine by another.
 *
 *   state            the engine in use
 *   state.renewing   a new engine that is being filled; discarded after a crash
 *   state.renewed    the completed new engine, which from now on is the one to use
 *   state.damaged    the replaced engine, kept for operators
 *   state.reason     why the state must be renewed at the next start
 *   state.lives      the number of consecutive starts that ended in an early crash
 *   state.lock       an empty engine, whose lock is held while the directories are renamed
 *
 * Invariant: `finish` can recover from a crash at any point, and `state.damaged` is never the only complete engine.
 */
import { closeSync, fsyncSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncDirectory } from '../../base/index.js';

/** Each operation is durable when its promise resolves. */
export type DirectoryWork = {
  rename(from: string, to: string): Promise<void>;
  /** Removes recursively. A missing path is not an error. */
  remove(path: string): Promise<void>;
};

const directoryWork: DirectoryWork = {
  async rename(from, to) {
    await rename(from, to);
    await syncDirectory(dirname(to));
  },
  async remove(path) {
    await rm(path, { recursive: true, force: true });
    await syncDirectory(dirname(path));
  },
};

export const namesIn = (directory: string): Promise<readonly string[]> =>
  readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });

export class StateDirectory {
  readonly path: string;
  readonly renewing: string;
  readonly damaged: string;
  readonly lock: string;
  private readonly renewed: string;
  private readonly reason: string;
  private readonly lives: string;

  constructor(
    private readonly parent: string,
    readonly work: DirectoryWork = directoryWork,
  ) {
    this.path = join(parent, 'state');
    this.renewing = `${this.path}.renewing`;
    this.renewed = `${this.path}.renewed`;
    this.damaged = `${this.path}.damaged`;
    this.reason = `${this.path}.reason`;
    this.lock = `${this.path}.lock`;
    this.lives = `${this.path}.lives`;
  }

  /** Whether a renewal is in progress, or was when its process ended. */
  async isRenewing(): Promise<boolean> {
    const names = await namesIn(this.parent);
    return names.includes('state.renewing') || names.includes('state.renewed');
  }

  /** Swaps in the new engine. It must be complete, synced and closed, and the old one must be closed. */
  async replace(): Promise<void> {
    await this.work.rename(this.renewing, this.renewed);
    await this.finish();
  }

  /** Completes or rolls back a renewal, also one that a crash interrupted. */
  async finish(): Promise<void> {
    await this.work.remove(this.renewing);
    const names = await namesIn(this.parent);
    if (!names.includes('state.renewed')) return;
    await this.work.remove(this.reason);
    if (names.includes('state')) {
      await this.work.remove(this.damaged);
      await this.work.rename(this.path, this.damaged);
    }
    await this.work.rename(this.renewed, this.path);
  }

  /** Why the state must be renewed, or undefined if no renewal was requested. */
  async askedFor(): Promise<string | undefined> {
    return readFile(this.reason, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
  }

  /** Requests a renewal at the next start. It is synchronous and durable, because the process may be about to exit. */
  ask(reason: string): void {
    const temporary = `${this.reason}.new`;
    writeFileSync(temporary, reason, { flush: true });
    renameSync(temporary, this.reason);
    const parent = openSync(this.parent, 'r');
    try {
      fsyncSync(parent);
    } finally {
      closeSync(parent);
    }
  }

  /**
   * Counts a start, and returns how many starts before it ended without `settle`. The count need not survive a machine
   * crash.
   */
  async beginIncarnation(): Promise<number> {
    const before = Number(await readFile(this.lives, 'utf8').catch(() => '0')) || 0;
    await writeFile(this.lives, String(before + 1));
    return before;
  }

  /** Resets the crash count, once the node has run for a while or stops cleanly. */
  settle(): Promise<void> {
    return rm(this.lives, { force: true });
  }

  /**
   * Whether the engine has data files but no `CURRENT` file. LevelDB would treat that as a new database and delete
   * them.
   */
  async hasLostItsFiles(): Promise<boolean> {
    const names = await namesIn(this.path);
    return !names.includes('CURRENT') && names.some((name) => /\.(sst|ldb|log)$/.test(name));
  }
}
