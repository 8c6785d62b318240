/**
 * Goal: a compaction removes all traces of deleted keys from the engines, whichever files hold the deletions and the
 * earlier puts.
 */
import test from '#ava';
import { type Engine, engineTypes, openEngine } from '../../src/storage/engine/index.js';
import { drainIterator, fullKeyRange, writeChanges } from '../support/storage/engine-calls.js';
import { inDirectory } from '../support/temporary-directory.js';
import { until } from '../support/until.js';

const count = 20_000;
const keys = Array.from({ length: count }, (_, i) => `job${String(i).padStart(8, '0')}`);
const range = { gte: Buffer.from('job'), lt: Buffer.from('joc') };

const bytesOf = (engine: Engine): number => engine.tables().reduce((sum, { bytes }) => sum + bytes, 0);

async function writeAll(engine: Engine, value: string | undefined): Promise<void> {
  for (let at = 0; at < count; at += 2000) {
    await writeChanges(
      engine,
      keys.slice(at, at + 2000).map((key) => [key, value]),
    );
  }
}

for (const type of engineTypes) {
  for (const where of ['in one file with their puts', 'in a file above their puts']) {
    test(`${type}: a compaction removes the remains of deleted keys, ${where}`, (t) =>
      inDirectory('engine', async (directory) => {
        const engine = openEngine(type, directory);
        await engine.open();
        await writeChanges(engine, [
          ['a', 'before'],
          ['z', 'behind'],
        ]);
        await writeAll(engine, 'x');
        if (where.includes('above')) await engine.compactRange(range.gte, range.lt);
        await writeAll(engine, undefined);
        await engine.compactRange(range.gte, range.lt);
        // RocksDB does the last part by itself, as the port says.
        let writes = 0;
        await until(`at most 8,000 bytes are left of ${count} keys`, async () => {
          if (bytesOf(engine) <= 8000) return true;
          await writeChanges(engine, [['b', String(writes++)]]);
          t.is((await drainIterator(engine.iterate({ ...range, keysOnly: true }))).length, 0);
          return false;
        });
        t.deepEqual(
          (await drainIterator(engine.iterate(fullKeyRange))).filter(([key]) => key !== 'b'),
          [
            ['a', 'before'],
            ['z', 'behind'],
          ],
        );
        await engine.close();
      }));
  }
}
