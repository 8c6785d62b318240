/**
 * Verifies an engine's table files against its manifest.
 *
 * Neither engine does this itself: a missing, truncated or swapped file is noticed only when it is read, if at all.
 * Their iterators also skip a zeroed block as if it were empty.
 */

import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { append, isMissing } from '../../base/index.js';
import type { Engine, EngineTable, KeyRange } from './engine.js';
import { firstKeyIn, gapsIn } from './table-file.js';

type TableProblem = {
  /** A description for the operator. */
  readonly what: string;
  /** Whether the whole file is untrustworthy. If not, blocks that match their checksums can be trusted. */
  readonly isWhole: boolean;
};

/**
 * Checks the size and the first key of a file, and reads the rest only if the first key is wrong. Undefined if nothing
 * is wrong.
 */
async function problemIn({ path, bytes, beginsWith }: EngineTable): Promise<TableProblem | undefined> {
  const name = basename(path);
  try {
    const { size } = await stat(path);
    if (size !== bytes) return { what: `${name} has ${size} bytes instead of ${bytes}`, isWhole: true };
    const first = await firstKeyIn(path);
    if (first !== undefined && beginsWith(first)) return undefined;
    const [gap] = await gapsIn(path);
    if (gap !== undefined && gap.after === undefined) return { what: `${name} is unreadable`, isWhole: false };
    return first === undefined ? undefined : { what: `${name} has the contents of a different file`, isWhole: true };
  } catch (error) {
    if (isMissing(error)) return { what: `${name} is missing`, isWhole: true };
    throw error;
  }
}

/** Whether the engine still lists the file. A compaction may have removed it meanwhile. */
const isListed = (engine: Engine, table: EngineTable): boolean =>
  engine.tables().some(({ path }) => path === table.path);

/** Describes, for the operator, each table file that does not match the manifest. */
export async function wrongTables(engine: Engine): Promise<readonly string[]> {
  const wrong: string[] = [];
  for (const table of engine.tables()) {
    const found = await problemIn(table);
    if (found !== undefined && isListed(engine, table)) wrong.push(found.what);
  }
  return wrong;
}

const first = Buffer.alloc(0);
const last = Buffer.alloc(8, 0xff);

async function unreadableIn(engine: Engine, table: EngineTable): Promise<readonly KeyRange[]> {
  const { gte, lte } = table.keys ?? { gte: first, lte: last };
  if ((await problemIn(table))?.isWhole) return isListed(engine, table) ? [{ gte, lte }] : [];
  const gaps = await gapsIn(table.path).catch((error: unknown) => {
    if (isMissing(error) && !isListed(engine, table)) return [];
    throw error;
  });
  return gaps.map(({ after, before }) => ({ gte: after ?? gte, lte: before ?? lte }));
}

/**
 * Reads all table files and returns the key ranges that are unreadable. Keys outside these ranges are intact. Keys
 * inside them may be missing or stale.
 */
export async function unreadableRanges(engine: Engine, goesOn: () => void): Promise<readonly KeyRange[]> {
  const ranges: KeyRange[] = [];
  const seen = new Set<string>();
  // Lists the files again each time, because compactions replace them meanwhile.
  for (;;) {
    goesOn();
    const table = engine.tables().find(({ path }) => !seen.has(path));
    if (table === undefined) return ranges;
    seen.add(table.path);
    append(ranges, await unreadableIn(engine, table));
  }
}
