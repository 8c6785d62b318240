/** The part of a node's engine that leaderless buckets have: a store of their own, whose keys begin with a byte that no other key begins with. */
import { emptyBytes } from '../../base/index.js';
import { type Engine, EnginePart, type EngineTable, type KeyRange } from '../engine/index.js';

/** On disk: changing it loses data. */
export const leaderlessTag = 0x4c;
/** Behind every key. */
const last = Buffer.alloc(16, 0xff);

export const leaderlessPart = (engine: Engine): Engine => new EnginePart(engine, leaderlessTag);

/**
 * What of this part is not to be read where the whole engine does not read. Its keys stand before all others: whoever reads to its end
 * comes upon the first block of every table that has none of them, so all of it is left alone where such a block is damaged.
 */
export function rangesOfPart(ranges: readonly KeyRange[], tables: readonly EngineTable[]): readonly KeyRange[] {
  const isFirstInTable = ({ gte }: KeyRange): boolean => tables.some(({ keys }) => keys?.gte.equals(gte) ?? false);
  return ranges.flatMap((range) => {
    const [from = 0, to = 0] = [range.gte[0], range.lte[0]];
    if (from > leaderlessTag) return isFirstInTable(range) ? [{ gte: emptyBytes, lte: last }] : [];
    if (to < leaderlessTag) return [];
    return [
      {
        gte: from === leaderlessTag ? range.gte.subarray(1) : emptyBytes,
        lte: to === leaderlessTag ? range.lte.subarray(1) : last,
      },
    ];
  });
}
