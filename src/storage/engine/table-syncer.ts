/**
 * Syncs RocksDB's table files while they are being written. RocksDB syncs a file only at its end, and the disk then has up
 * to 64 MiB to write, behind which every sync of the write-ahead log waits. Its option `bytes_per_sync` prevents that, but
 * the binding does not expose it.
 *
 * Durability does not depend on this: RocksDB's own sync still follows, and Linux reports a failed write-back to every
 * descriptor that was open at the time (fsync(2)). So all errors are ignored.
 */
import { type FSWatcher, watch } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';

/** RocksDB writes a table a mebibyte at a time. */
const writesPerSync = 2;

async function syncFile(path: string): Promise<void> {
  const file = await open(path, 'r');
  await file.datasync().finally(() => file.close());
}

export class TableSyncer {
  private watcher: FSWatcher | undefined;
  /** The tables that were written since their last sync. */
  private readonly unsyncedTables = new Set<string>();
  private unsyncedWrites = 0;
  /** One sync runs at a time, because it occupies a thread of the pool that reads need too. */
  private syncPromise: Promise<void> | undefined;

  constructor(
    private readonly directory: string,
    private readonly sync = syncFile,
  ) {}

  /** Does nothing on other systems than Linux, or if the user has no inotify watch left. */
  start(): void {
    if (process.platform !== 'linux') return;
    try {
      this.watcher = watch(this.directory, { persistent: false }, (event, name) => {
        if (event === 'change' && name?.endsWith('.sst') === true) this.onWrite(name);
      }).on('error', () => {});
    } catch {
      // Tables are then synced at their end only.
    }
  }

  private onWrite(name: string): void {
    this.unsyncedTables.add(name);
    if (++this.unsyncedWrites < writesPerSync) return;
    this.syncPromise ??= this.syncTables().finally(() => {
      this.syncPromise = undefined;
    });
  }

  private async syncTables(): Promise<void> {
    const names = [...this.unsyncedTables];
    this.unsyncedTables.clear();
    this.unsyncedWrites = 0;
    for (const name of names) await this.sync(join(this.directory, name)).catch(() => {});
  }

  async stop(): Promise<void> {
    this.watcher?.close();
    await this.syncPromise;
  }
}
