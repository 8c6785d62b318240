/**
 * Goal: after a power loss an engine holds a prefix of its batches, including all up to the last synced one (contract 3
 * of src/storage/engine/engine.ts). Method: a program writes into a second log and is killed. The part of the first log
 * that strace did not see synced is cut off, as a machine may lose it and still keep the later log.
 */
import { execFile, spawnSync } from 'node:child_process';
import { readdirSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from '#ava';
import { type EngineType, engineTypes, openEngine } from '../../src/storage/engine/index.js';
import { drainIterator, fullKeyRange } from '../support/storage/engine-calls.js';
import { inDirectory } from '../support/temporary-directory.js';

const writer = fileURLToPath(new URL('../support/write-until-killed.js', import.meta.url));

const canTrace = spawnSync('strace', ['-e', 'trace=fsync', process.execPath, '--version']).status === 0;
const traced = canTrace ? test.serial : test.serial.skip;
const needs = canTrace ? '' : ' (needs strace)';

type Killed = { readonly written: number; readonly syncs: string };

const writeUntilKilled = (type: EngineType, directory: string, last: string): Promise<Killed> =>
  new Promise((resolve) => {
    const trace = ['-f', '-y', '-e', 'trace=fsync,fdatasync', process.execPath, writer, type, directory, last];
    execFile('strace', trace, { maxBuffer: 2 ** 26 }, (_killed, written, syncs) =>
      resolve({ written: Number(written), syncs }),
    );
  });

/** The batches that are there after the loss, in their order. */
async function survivors(type: EngineType, directory: string): Promise<readonly number[]> {
  const engine = openEngine(type, directory);
  await engine.open();
  const pairs = await drainIterator(engine.iterate({ ...fullKeyRange, keysOnly: true }), 1000);
  await engine.close();
  return [...new Set(pairs.map(([key]) => Number(key.slice(0, 6))))];
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);

for (const type of engineTypes) {
  for (const last of ['none-synced', 'last-synced']) {
    traced(`${type}: no batch is missing before one that a loss of power left, ${last}${needs}`, (t) =>
      inDirectory('power', async (directory) => {
        const { written, syncs } = await writeUntilKilled(type, directory, last);
        t.true(written > 1, syncs);
        const [older = ''] = readdirSync(directory)
          .filter((name) => name.endsWith('.log'))
          .sort();
        if (!syncs.includes(`${older}>`)) truncateSync(join(directory, older));
        const left = await survivors(type, directory);
        t.deepEqual(left, upTo(left.length));
        if (last === 'last-synced') t.is(left.length, written);
      }),
    );
  }
}
