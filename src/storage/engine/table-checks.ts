/**
 * Verifies an engine's table files against its manifest.
 *
 * Neither engine does this itself: a missing, truncated or swapped file is noticed only when it is read, if at all.
 * Their iterators also skip a zeroed block as if it were empty.
 */

import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { append, isFileNotFound } from '../../base/index.js';
import type { Engine, EngineTable, KeyRange } from './engine.js';
import { firstKeyIn, unreadableKeyRangesIn } from './table-file.js';

type TableProblem = {
  /** A description for the operator. */
  readonly description: string;
  /** Whether the whole file is untrustworthy. If not, blocks that match their checksums can be trusted. */
  readonly affectsWholeFile: boolean;
};

/**
 * Checks the size and the first key of a file, and reads the rest only if the first key is wrong. Undefined if nothing
 * is wrong.
 */
async function checkTableFile({ path, bytes, beginsWith }: EngineTable): Promise<TableProblem | undefined> {
  const name = basename(path);
  try {
    const { size } = await stat(path);
    if (size !== bytes) return { description: `${name} has ${size} bytes instead of ${bytes}`, affectsWholeFile: true };
    const firstKey = await firstKeyIn(path);
    if (firstKey !== undefined && beginsWith(firstKey)) return undefined;
    const [gap] = await unreadableKeyRangesIn(path);
    if (gap !== undefined && gap.after === undefined)
      return { description: `${name} is unreadable`, affectsWholeFile: false };
    return firstKey === undefined
      ? undefined
      : { description: `${name} has the contents of a different file`, affectsWholeFile: true };
  } catch (error) {
    if (isFileNotFound(error)) return { description: `${name} is missing`, affectsWholeFile: true };
    throw error;
  }
}

/** Whether the engine still lists the file. A compaction may have removed it meanwhile. */
const isListed = (engine: Engine, table: EngineTable): boolean =>
  engine.tables().some(({ path }) => path === table.path);

/** Describes, for the operator, each table file that does not match the manifest. */
export async function findTableProblems(engine: Engine): Promise<readonly string[]> {
  const problems: string[] = [];
  for (const table of engine.tables()) {
    const problem = await checkTableFile(table);
    if (problem !== undefined && isListed(engine, table)) problems.push(problem.description);
  }
  return problems;
}

const minKey = Buffer.alloc(0);
const maxKey = Buffer.alloc(8, 0xff);

async function unreadableRangesIn(engine: Engine, table: EngineTable): Promise<readonly KeyRange[]> {
  const { gte, lte } = table.keys ?? { gte: minKey, lte: maxKey };
  if ((await checkTableFile(table))?.affectsWholeFile) return isListed(engine, table) ? [{ gte, lte }] : [];
  const gaps = await unreadableKeyRangesIn(table.path).catch((error: unknown) => {
    if (isFileNotFound(error) && !isListed(engine, table)) return [];
    throw error;
  });
  return gaps.map(({ after, before }) => ({ gte: after ?? gte, lte: before ?? lte }));
}

/**
 * Reads all table files and returns the key ranges that are unreadable. Keys outside these ranges are intact. Keys
 * inside them may be missing or stale.
 */
export async function unreadableRanges(engine: Engine, throwIfAborted: () => void): Promise<readonly KeyRange[]> {
  const ranges: KeyRange[] = [];
  const checkedPaths = new Set<string>();
  // Lists the files again each time, because compactions replace them meanwhile.
  for (;;) {
    throwIfAborted();
    const table = engine.tables().find(({ path }) => !checkedPaths.has(path));
    if (table === undefined) return ranges;
    checkedPaths.add(table.path);
    append(ranges, await unreadableRangesIn(engine, table));
  }
}
