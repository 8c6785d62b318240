/** The rules of the unique indexes in a cluster map, and the commands that put them into a shard's log. */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import {
  type ClusterMap,
  type Command,
  CommandKind,
  encodeUniqueRule,
  isKeptUnique,
  ownCommand,
  type UniqueRule,
} from '../../../protocol/wire/index.js';

export type Rules = ReadonlyMap<BucketId, UniqueRule>;

export function rulesOf({ epoch, buckets }: ClusterMap): Rules {
  const rules = new Map<BucketId, UniqueRule>();
  for (const { id, isRemoved, indexes = [] } of buckets) {
    const unique = indexes.filter(isKeptUnique);
    if (isRemoved || unique.length === 0) continue;
    rules.set(id, { epoch, indexes: unique.map((index) => ({ id: index.id, on: index.on })) });
  }
  return rules;
}

export const commandOf = (id: BucketId, rule: UniqueRule): Command =>
  ownCommand(CommandKind.UniqueFields, id, emptyBytes, { value: encodeUniqueRule(rule) });

/** All rules of the map, for a shard that may know none of them. */
export const uniqueRuleCommands = (map: ClusterMap): readonly Command[] =>
  Array.from(rulesOf(map), ([id, rule]) => commandOf(id, rule));
