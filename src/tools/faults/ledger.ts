/**
 * The ledger of active faults in a local cluster, one file each, so that a heal finds the faults that another process
 * left behind.
 */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { FaultSpec } from './specs.js';

export type LedgerEntry = {
  readonly id: string;
  readonly spec: FaultSpec;
  /** The wall-clock time of the injection. */
  readonly sinceMs: number;
};

const suffix = '.json';

export class Ledger {
  constructor(private readonly directory: string) {}

  /** Records a fault under an unused id, such as `split-1`. */
  add(spec: FaultSpec): LedgerEntry {
    mkdirSync(this.directory, { recursive: true });
    for (let number = 1; ; number++) {
      const entry = { id: `${spec.kind}-${number}`, spec, sinceMs: Date.now() };
      try {
        writeFileSync(this.pathOf(entry.id), JSON.stringify(entry), { flag: 'wx' });
        return entry;
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
      }
    }
  }

  remove(id: string): void {
    rmSync(this.pathOf(id), { force: true });
  }

  /** Returns the entries, oldest first. */
  list(): readonly LedgerEntry[] {
    let names: readonly string[];
    try {
      names = readdirSync(this.directory).filter((name) => name.endsWith(suffix));
    } catch {
      return [];
    }
    const entries = names.flatMap((name) => {
      try {
        return [JSON.parse(readFileSync(join(this.directory, name), 'utf8')) as LedgerEntry];
      } catch {
        // The file was removed meanwhile, or is still being written.
        return [];
      }
    });
    return entries.sort((a, b) => a.sinceMs - b.sinceMs);
  }

  private pathOf(id: string): string {
    return join(this.directory, `${id}${suffix}`);
  }
}
