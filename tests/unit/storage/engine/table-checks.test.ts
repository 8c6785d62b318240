/**
 * Goal: damage in an engine's files is found, without false positives. Method: both engines write real files, which the
 * test then damages.
 */
import { createHash } from 'node:crypto';
import { cpSync, statSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import {
  type EngineType,
  engineTypes,
  findTableProblems,
  type KeyRange,
  unreadableRanges,
} from '../../../../src/storage/engine/index.js';
import { type EngineChange, withEngine, writeChanges } from '../../../support/storage/engine-calls.js';
import {
  corruptFile,
  removeTable,
  swapTables,
  tablesIn,
  truncateTable,
} from '../../../support/storage/table-damage.js';
import { inDirectory } from '../../../support/temporary-directory.js';

/** Incompressible text of the given length. */
const noise = (seed: string, bytes: number): string =>
  createHash('shake256', { outputLength: bytes }).update(seed).digest().toString('latin1');

/** Creates one table file per letter: on reopening, the engine flushes the previous session's writes to one file. */
async function fill(type: EngineType, path: string, letters: string, bytesOf: (at: number) => number): Promise<void> {
  for (const letter of letters) {
    const changes = Array.from({ length: 200 }, (_, at): EngineChange => {
      const key = `d${letter}' .. '\\x41${String(at).padStart(3, '0')}\n`;
      return [key, noise(`${letter}${at}`, bytesOf(at))];
    });
    await withEngine(type, path, (engine) => writeChanges(engine, changes));
  }
  await withEngine(type, path, async () => {});
}

/** The positions of two equal sizes, for files that size alone cannot tell apart. */
function sameTwice(sizes: readonly number[]): readonly [number, number] {
  const one = sizes.findIndex((size, at) => sizes.indexOf(size, at + 1) > at);
  if (one < 0) throw new Error(`no two files of one size: ${sizes.join(', ')}`);
  return [one, sizes.indexOf(sizes[one] as number, one + 1)];
}

const covers = (ranges: readonly KeyRange[], key: string): boolean =>
  ranges.some(
    ({ gte, lte }) => Buffer.compare(gte, Buffer.from(key)) <= 0 && Buffer.compare(lte, Buffer.from(key)) >= 0,
  );

for (const type of engineTypes) {
  test(`${type}: intact files pass the check, however they were written`, (t) =>
    inDirectory('tables', async (directory) => {
      await fill(type, directory, 'abc', (at) => 1 + at * 7);
      await withEngine(type, directory, async (engine) => {
        t.deepEqual(
          engine.tables().map(({ isCompacted }) => isCompacted),
          [false, false, false],
        );
        t.deepEqual(await findTableProblems(engine), []);
        t.deepEqual(await unreadableRanges(engine, () => {}), []);
        // A compressible block with an incompressible beginning.
        await writeChanges(engine, [['A', `${noise('A', 20_000)}${'x'.repeat(20_000)}`]]);
        await engine.compactRange(Buffer.from('A'), Buffer.from('z'));
        t.deepEqual(await findTableProblems(engine), []);
        t.true(engine.tables().every(({ isCompacted }) => isCompacted));
        // Overwrites, deletes and compacts, also with compressible keys and values.
        for (let round = 0; round < 3; round++) {
          const changes = Array.from({ length: 1000 }, (_, at): EngineChange => {
            const key = `d${'k'.repeat(at % 50)}${(at * 7919 + round) % 1200}`;
            return [key, at % 5 === 0 ? undefined : `${round}`.repeat(at % 3000)];
          });
          await writeChanges(engine, changes);
          await engine.compactRange(Buffer.from('a'), Buffer.from('z'));
          t.deepEqual(await findTableProblems(engine), []);
        }
        t.deepEqual(await unreadableRanges(engine, () => {}), []);
      });
      await withEngine(type, directory, async (engine) => t.deepEqual(await findTableProblems(engine), []));
    }));

  test(`${type}: a missing, truncated or swapped file is found by inspecting it`, (t) =>
    inDirectory('tables', async (directory) => {
      const whole = join(directory, 'whole');
      await fill(type, whole, 'abcde', () => 100);
      const sizes = tablesIn(whole).map((path) => statSync(path).size);
      const [one, other] = sameTwice(sizes);
      const harms: readonly (readonly [string, RegExp, (tables: readonly string[]) => void])[] = [
        ['missing', /is missing/, (tables) => removeTable(tables[one] as string)],
        ['short', /bytes instead of/, (tables) => truncateTable(tables[one] as string, 3000)],
        ['zeros', /is unreadable/, (tables) => corruptFile(tables[one] as string, 0, 4096)],
        [
          'exchanged',
          /contents of a different file.*contents of a different file/s,
          (tables) => swapTables(tables[one] as string, tables[other] as string),
        ],
      ];
      for (const [name, expected, harm] of harms) {
        const path = join(directory, name);
        cpSync(whole, path, { recursive: true });
        harm(tablesIn(path));
        const found = await withEngine(type, path, findTableProblems).catch((error: { code?: string }) => error.code);
        // LevelDB checks that its files exist, and refuses to open.
        if (type === 'classic-level' && name === 'missing') t.is(found, 'CORRUPT');
        else t.regex((found as readonly string[]).join('\n'), expected, name);
      }
    }));

  for (const noiseBytes of [10, 20_000]) {
    test(`${type}: a swap or a flipped bit is found in a compressed first block with ${noiseBytes} bytes of noise`, (t) =>
      inDirectory('tables', async (directory) => {
        const value = `${noise('', noiseBytes)}${'x'.repeat(100_000)}`;
        for (const key of ['da', 'db', 'dc'])
          await withEngine(type, directory, (engine) => writeChanges(engine, [[key, value]]));
        t.deepEqual(await withEngine(type, directory, findTableProblems), []);
        const tables = tablesIn(directory);
        const [one, other] = sameTwice(tables.map((path) => statSync(path).size));
        swapTables(tables[one] as string, tables[other] as string);
        corruptFile(tables[one] as string, 1000);
        const problems = (await withEngine(type, directory, findTableProblems)).join('\n');
        t.regex(problems, /has the contents of a different file/);
        t.regex(problems, /is unreadable/);
      }));
  }

  test(`${type}: a flipped bit, or zeros over whole blocks, are located between the surrounding keys`, (t) =>
    inDirectory('tables', async (directory) => {
      await fill(type, directory, 'a', () => 1000);
      const [path] = tablesIn(directory);
      const { size } = statSync(path as string);
      corruptFile(path as string, Math.floor(size * 0.25));
      corruptFile(path as string, Math.floor(size * 0.75), 9000);
      const key = (at: number): string => `da' .. '\\x41${String(at).padStart(3, '0')}\n`;
      const ranges = await withEngine(type, directory, (engine) => unreadableRanges(engine, () => {}));
      t.is(ranges.length, 2);
      for (const at of [50, 150, 155]) t.true(covers(ranges, key(at)), `${at}`);
      for (const at of [0, 40, 60, 100, 140, 170, 199]) t.false(covers(ranges, key(at)), `${at}`);
    }));
}
