/**
 * Where a node's state is in its data directory, and how one engine takes the place of another.
 *
 *   state            in use
 *   state.renewing   a new one that is being filled: worth nothing after a crash
 *   state.renewed    it is whole: from here on it is the one to use
 *   state.damaged    what it replaced, kept for people
 *   state.reason     why the state is to be renewed at the next start
 *   state.lives      how many lives in a row ended soon, and not in good order
 *   state.lock       an engine with nothing in it, whose lock is held while directories change their names
 *
 * Invariant: a crash at any point leaves what `finish` makes good, and `state.damaged` is never the only one that is whole.
 */
import { closeSync, fsyncSync, openSync, renameSync, writeFileSync } from 'node:fs';
import { readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncDirectory } from '../../base/index.js';

/** Each is durable when it is done. */
export type DirectoryWork = {
  rename(from: string, to: string): Promise<void>;
  /** With all that is in it; one that is not there is as good as removed. */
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

  /** Whether a renewal is under way, or was when its process ended. */
  async isRenewing(): Promise<boolean> {
    const names = await namesIn(this.parent);
    return names.includes('state.renewing') || names.includes('state.renewed');
  }

  /** The new engine is whole, synced and closed, the old one closed: they change places. */
  async replace(): Promise<void> {
    await this.work.rename(this.renewing, this.renewed);
    await this.finish();
  }

  /** Brings to its end what a crash left half done. */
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

  /** Why the state is to be renewed; undefined: nobody has asked for it. */
  async askedFor(): Promise<string | undefined> {
    return readFile(this.reason, 'utf8').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return undefined;
      throw error;
    });
  }

  /** Durable when it returns: the process may be about to end. */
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

  /** A life begins; gives how many before it ended without `settle`. Need not survive the machine. */
  async beginLife(): Promise<number> {
    const before = Number(await readFile(this.lives, 'utf8').catch(() => '0')) || 0;
    await writeFile(this.lives, String(before + 1));
    return before;
  }

  /** The node has run for a while, or ends in good order. */
  settle(): Promise<void> {
    return rm(this.lives, { force: true });
  }

  /**
   * Whether the engine has files and not the one it finds them by. LevelDB would take that for a new database, and delete them.
   */
  async hasLostItsFiles(): Promise<boolean> {
    const names = await namesIn(this.path);
    return !names.includes('CURRENT') && names.some((name) => /\.(sst|ldb|log)$/.test(name));
  }
}
