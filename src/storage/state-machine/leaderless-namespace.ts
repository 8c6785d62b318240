/**
 * The namespace of leaderless buckets in a node's engine: a separate store whose keys begin with a byte that no other
 * key begins with.
 */
import { emptyBytes } from '../../base/index.js';
import { type Engine, type EngineTable, type KeyRange, NamespacedEngine } from '../engine/index.js';

/** This constant is on disk: changing it loses data. */
export const leaderlessTag = 0x4c;
/** Sorts after every key. */
const maxKey = Buffer.alloc(16, 0xff);

export const leaderlessNamespace = (engine: Engine): Engine => new NamespacedEngine(engine, leaderlessTag);

/**
 * Maps the damaged ranges of the whole engine to the ranges of the leaderless namespace that must not be read.
 * Leaderless keys sort before all others, so an iterator that reaches the end of the namespace touches the first block
 * of every table without leaderless keys. If such a block is damaged, the whole namespace is avoided.
 */
export function damagedLeaderlessRanges(
  ranges: readonly KeyRange[],
  tables: readonly EngineTable[],
): readonly KeyRange[] {
  const isFirstInTable = ({ gte }: KeyRange): boolean => tables.some(({ keys }) => keys?.gte.equals(gte) ?? false);
  return ranges.flatMap((range) => {
    const [firstTag = 0, lastTag = 0] = [range.gte[0], range.lte[0]];
    if (firstTag > leaderlessTag) return isFirstInTable(range) ? [{ gte: emptyBytes, lte: maxKey }] : [];
    if (lastTag < leaderlessTag) return [];
    return [
      {
        gte: firstTag === leaderlessTag ? range.gte.subarray(1) : emptyBytes,
        lte: lastTag === leaderlessTag ? range.lte.subarray(1) : maxKey,
      },
    ];
  });
}
