/** The rules of the unique indexes in a cluster map, and the commands that put them into a shard's log. */
import { type BucketId, emptyBytes, highest } from '../../../base/index.js';
import {
  type ClusterMap,
  CommandKind,
  encodeUniqueRule,
  enforcesUniqueness,
  internalCommand,
  type LogCommand,
  type UniqueRule,
} from '../../../protocol/wire/index.js';

export type UniqueRulesByBucket = ReadonlyMap<BucketId, UniqueRule>;

export function uniqueRulesOf({ epoch, buckets }: ClusterMap): UniqueRulesByBucket {
  const rules = new Map<BucketId, UniqueRule>();
  for (const { id, isRemoved, indexes = [] } of buckets) {
    const uniqueIndexes = indexes.filter(enforcesUniqueness);
    if (isRemoved || uniqueIndexes.length === 0) continue;
    rules.set(id, { epoch, indexes: uniqueIndexes.map((index) => ({ id: index.id, on: index.on })) });
  }
  return rules;
}

export const uniqueRuleCommand = (id: BucketId, rule: UniqueRule): LogCommand =>
  internalCommand(CommandKind.UniqueFields, id, emptyBytes, { value: encodeUniqueRule(rule) });

/** All rules of the map, for a shard that may know none of them. */
export const uniqueRuleCommands = (map: ClusterMap): readonly LogCommand[] =>
  Array.from(uniqueRulesOf(map), ([id, rule]) => uniqueRuleCommand(id, rule));

/** The epoch of each bucket's newest check that needs the shards to enforce an index. */
export const checkEpochsOf = ({ buckets }: ClusterMap): ReadonlyMap<BucketId, number> =>
  new Map(
    buckets.map(({ id, indexes = [] }) => [
      id,
      highest(
        indexes.filter(enforcesUniqueness).map(({ check }) => check?.epoch ?? 0),
        0,
      ),
    ]),
  );
