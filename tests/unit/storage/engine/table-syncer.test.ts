/** Goal: a table file is synced while it grows, one sync at a time, and no other file is. */
import { appendFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import test from '#ava';
import { TableSyncer } from '../../../../src/storage/engine/table-syncer.js';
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
