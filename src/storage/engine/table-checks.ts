/**
 * Compares an engine's files with what it has noted of them.
 *
 * Neither engine does so: a file that is missing, cut short or another one is noticed by whoever reads it, if at all. And their
 * iterators pass over a block that was zeroed as if it were empty.
 */

import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { append, isMissing } from '../../base/index.js';
import type { Engine, EngineTable, KeyRange } from './engine.js';
import { firstKeyIn, gapsIn } from './table-file.js';

type Wrong = {
  /** For people. */
  readonly what: string;
  /** Nothing in the file is to be believed; else what matches its checksums is. */
  readonly isWhole: boolean;
};

/** A look at the size of a file and its first bytes, and at the rest where these are odd; undefined: it is the one the engine has noted. */
async function wrongIn({ path, bytes, beginsWith }: EngineTable): Promise<Wrong | undefined> {
  const name = basename(path);
  try {
    const { size } = await stat(path);
    if (size !== bytes) return { what: `${name} has ${size} bytes instead of ${bytes}`, isWhole: true };
    const first = await firstKeyIn(path);
    if (first !== undefined && beginsWith(first)) return undefined;
    const [gap] = await gapsIn(path);
    if (gap !== undefined && gap.after === undefined) return { what: `${name} does not read`, isWhole: false };
    return first === undefined ? undefined : { what: `${name} is another file`, isWhole: true };
  } catch (error) {
    if (isMissing(error)) return { what: `${name} is missing`, isWhole: true };
    throw error;
  }
}

/** Whether it is still the engine's: it may have been compacted away meanwhile. */
const isListed = (engine: Engine, table: EngineTable): boolean =>
  engine.tables().some(({ path }) => path === table.path);

/** For people, what is wrong with which file. */
export async function wrongTables(engine: Engine): Promise<readonly string[]> {
  const wrong: string[] = [];
  for (const table of engine.tables()) {
    const found = await wrongIn(table);
    if (found !== undefined && isListed(engine, table)) wrong.push(found.what);
  }
  return wrong;
}

const first = Buffer.alloc(0);
const last = Buffer.alloc(8, 0xff);

async function unreadableIn(engine: Engine, table: EngineTable): Promise<readonly KeyRange[]> {
  const { gte, lte } = table.keys ?? { gte: first, lte: last };
  if ((await wrongIn(table))?.isWhole) return isListed(engine, table) ? [{ gte, lte }] : [];
  const gaps = await gapsIn(table.path).catch((error: unknown) => {
    if (isMissing(error) && !isListed(engine, table)) return [];
    throw error;
  });
  return gaps.map(({ after, before }) => ({ gte: after ?? gte, lte: before ?? lte }));
}

/**
 * Between which keys the engine's files do not read. Reads all of them. Keys outside these ranges are what was written; within
 * them some may be missing, or old.
 */
export async function unreadableRanges(engine: Engine, goesOn: () => void): Promise<readonly KeyRange[]> {
  const ranges: KeyRange[] = [];
  const seen = new Set<string>();
  // A compaction makes new files of old ones meanwhile.
  for (;;) {
    goesOn();
    const table = engine.tables().find(({ path }) => !seen.has(path));
    if (table === undefined) return ranges;
    seen.add(table.path);
    append(ranges, await unreadableIn(engine, table));
  }
}
