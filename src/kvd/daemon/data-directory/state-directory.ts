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
 * Invariant: `finishRenewal` can recover from a crash at any point, and `state.damagedPath` is never the only complete engine.
 */
import { closeSync, fsyncSync, openSync, renameSync, unlinkSync, writeFileSync } from 'node:fs';
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isDiskFullError, isFileLimitError, syncDirectory } from '../../../base/index.js';

/** Each operation is durable when its promise resolves. */
export type DirectoryOperations = {
  rename(from: string, to: string): Promise<void>;
  /** Removes recursively. A missing path is not an error. */
  remove(path: string): Promise<void>;
};

const durableOperations: DirectoryOperations = {
  async rename(from, to) {
    await rename(from, to);
    await syncDirectory(dirname(to));
  },
  async remove(path) {
    await rm(path, { recursive: true, force: true });
    await syncDirectory(dirname(path));
  },
};

export const listDirectory = (directory: string): Promise<readonly string[]> =>
  readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });

export class StateDirectory {
  readonly path: string;
  readonly renewingPath: string;
  readonly damagedPath: string;
  readonly lockPath: string;
  private readonly renewedPath: string;
  private readonly renewalReasonPath: string;
  private readonly crashCountPath: string;

  constructor(
    private readonly parentPath: string,
    readonly operations: DirectoryOperations = durableOperations,
  ) {
    this.path = join(parentPath, 'state');
    this.renewingPath = `${this.path}.renewing`;
    this.renewedPath = `${this.path}.renewed`;
    this.damagedPath = `${this.path}.damaged`;
    this.renewalReasonPath = `${this.path}.reason`;
    this.lockPath = `${this.path}.lock`;
    this.crashCountPath = `${this.path}.lives`;
  }

  /** Whether a renewal is in progress, or was when its process ended. */
  async isRenewing(): Promise<boolean> {
    const names = await listDirectory(this.parentPath);
    return names.includes('state.renewing') || names.includes('state.renewed');
  }

  /** Swaps in the new engine. It must be complete, synced and closed, and the old one must be closed. */
  async swapInRenewed(): Promise<void> {
    await this.operations.rename(this.renewingPath, this.renewedPath);
    await this.finishRenewal();
  }

  /** Completes or rolls back a renewal, also one that a crash interrupted. */
  async finishRenewal(): Promise<void> {
    await this.operations.remove(this.renewingPath);
    const names = await listDirectory(this.parentPath);
    if (!names.includes('state.renewed')) return;
    await this.operations.remove(this.renewalReasonPath);
    if (names.includes('state')) {
      await this.operations.remove(this.damagedPath);
      await this.operations.rename(this.path, this.damagedPath);
    }
    await this.operations.rename(this.renewedPath, this.path);
  }

  /** Why the state must be renewed, or undefined if no renewal was requested. */
  async renewalReason(): Promise<string | undefined> {
    return readFile(this.renewalReasonPath, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
  }

  /** Requests a renewal at the next start. It is synchronous and durable, because the process may be about to exit. */
  requestRenewal(reason: string): void {
    const temporaryPath = `${this.renewalReasonPath}.new`;
    writeFileSync(temporaryPath, reason, { flush: true });
    renameSync(temporaryPath, this.renewalReasonPath);
    const parentDescriptor = openSync(this.parentPath, 'r');
    try {
      fsyncSync(parentDescriptor);
    } finally {
      closeSync(parentDescriptor);
    }
  }

  /**
   * Counts a start, and returns how many starts before it ended without `resetCrashCount`. The count need not survive a machine
   * crash.
   */
  async incrementCrashCount(): Promise<number> {
    const earlierCrashes = Number(await readFile(this.crashCountPath, 'utf8').catch(() => '0')) || 0;
    await writeFile(this.crashCountPath, String(earlierCrashes + 1));
    return earlierCrashes;
  }

  /** Resets the crash count, once the node has run for a while or stops cleanly. */
  resetCrashCount(): Promise<void> {
    return rm(this.crashCountPath, { force: true });
  }

  /** Lack of disk space or of file descriptors is no sign of damage. Synchronous, because the process may exit next. */
  resetCrashCountIfShortage(error: unknown): void {
    if (!isDiskFullError(error) && !isFileLimitError(error)) return;
    try {
      unlinkSync(this.crashCountPath);
    } catch {
      // A count that remains costs only a longer check at a later start.
    }
  }

  /**
   * Whether the engine has data files but no `CURRENT` file. LevelDB would treat that as a new database and delete
   * them.
   */
  async isCurrentFileMissing(): Promise<boolean> {
    const names = await listDirectory(this.path);
    return !names.includes('CURRENT') && names.some((name) => /\.(sst|ldb|log)$/.test(name));
  }
}
