/** Goal: a table file is synced while it grows, one sync at a time, and no other file is. The RocksDB engine does this. */
import { randomBytes } from 'node:crypto';
import { appendFileSync, readlinkSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { basename, join } from 'node:path';
import test from '#ava';
import { rocksEngine } from '../../../../src/storage/engine/rocks-engine.js';
import { TableSyncer } from '../../../../src/storage/engine/table-syncer.js';
import { writeBatch } from '../../../../src/storage/state-machine/records/ranges.js';
import { inDirectory } from '../../../support/temporary-directory.js';
import { until } from '../../../support/until.js';

if (process.platform === 'linux')
  test('growing tables are synced one at a time, also after a sync has failed', (t) =>
    inDirectory('tables', async (directory) => {
      const syncedNames = new Set<string>();
      let running = 0;
      let maxRunning = 0;
      const syncer = new TableSyncer(directory, async (path) => {
        maxRunning = Math.max(maxRunning, ++running);
        await new Promise(setImmediate);
        running--;
        syncedNames.add(basename(path));
        throw new Error('the table was compacted away');
      });
      syncer.start();
      const appendUntilSynced = (...tables: string[]) =>
        until('the tables are synced', () => {
          for (const name of ['000001.log', 'LOCK', ...tables]) appendFileSync(join(directory, name), 'x');
          return tables.every((name) => syncedNames.has(name));
        });
      await appendUntilSynced('000002.sst', '000003.sst');
      await appendUntilSynced('000004.sst');
      await syncer.stop();
      t.deepEqual([...syncedNames].sort(), ['000002.sst', '000003.sst', '000004.sst']);
      t.deepEqual([maxRunning, running], [1, 0]);
    }));

if (process.platform === 'linux')
  test.serial('an open RocksDB engine syncs the tables that it writes', (t) =>
    inDirectory('engine', async (directory) => {
      // RocksDB's own syncs are native, so only those of the syncer pass through a file handle.
      const handle = await open(directory, 'r');
      const prototype: FileHandle = Object.getPrototypeOf(handle);
      await handle.close();
      const { datasync } = prototype;
      const syncedPaths: string[] = [];
      prototype.datasync = function (this: FileHandle) {
        syncedPaths.push(readlinkSync(`/proc/self/fd/${this.fd}`));
        return datasync.call(this);
      };
      const engine = rocksEngine(directory);
      try {
        await engine.open();
        await until('a table is synced', async () => {
          const batch = engine.batch();
          batch.put(Buffer.of(1), randomBytes(1000));
          await writeBatch(batch, false);
          await engine.compactRange(Buffer.of(0), Buffer.of(2));
          return syncedPaths.length > 0;
        });
      } finally {
        prototype.datasync = datasync;
        await engine.close();
      }
      for (const path of syncedPaths) t.regex(basename(path), /^\d+\.sst/);
    }),
  );
