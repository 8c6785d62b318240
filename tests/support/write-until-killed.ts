/**
 * A program: `write-until-killed.js ENGINE DIRECTORY [last-synced]`. It writes batches 0, 1, 2 and so on, until the
 * engine has switched to a new log and written one more batch, and kills itself before the old log is deleted. With
 * `last-synced` that batch is written with sync. It prints the number of batches.
 */
import { readdirSync, writeSync } from 'node:fs';
import { type EngineType, openEngine } from '../../src/storage/engine/index.js';
import { writeChanges } from './storage/engine-calls.js';

const [, , type, directory = '', lastBatchMode] = process.argv;
const valuesPerBatch = 500;
const value = 'v'.repeat(1000);

const engine = openEngine(type as EngineType, directory);
await engine.open();
const write = (batch: number, sync = false): Promise<void> =>
  writeChanges(
    engine,
    Array.from({ length: valuesPerBatch }, (_, at) => [`${String(batch).padStart(6, '0')}-${at}`, value]),
    sync,
  );
const logCount = (): number => readdirSync(directory).filter((name) => name.endsWith('.log')).length;

for (let batch = 0; ; batch++) {
  await write(batch);
  if (logCount() < 2) continue;
  await write(++batch, lastBatchMode === 'last-synced');
  // The old log was flushed to a table meanwhile, so wait for the next one.
  if (logCount() < 2) continue;
  writeSync(1, String(batch + 1));
  process.kill(process.pid, 'SIGKILL');
}
