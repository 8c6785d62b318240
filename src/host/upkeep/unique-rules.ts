/** Every shard is told which values may exist once in a bucket, and refuses from then on what brings them in unlooked for. */
import { type BucketId, emptyBytes, supports } from '../../base/index.js';
import type { Store } from '../../kv/index.js';
import {
  type ClusterMap,
  type Command,
  CommandKind,
  encodeUniqueRule,
  isKeptUnique,
  ownCommand,
  type UniqueRule,
} from '../../wire/index.js';
import type { Group } from '../groups/group.js';
import { MapNews, type MapNewsParts } from './map-news.js';

export type UniqueRulesParts = MapNewsParts & {
  readonly store: { readonly indexes: Pick<Store['indexes'], 'uniqueFieldsIn'> };
};

type Rules = ReadonlyMap<BucketId, UniqueRule>;

function rulesOf({ epoch, buckets }: ClusterMap): Rules {
  const rules = new Map<BucketId, UniqueRule>();
  for (const { id, isRemoved, indexes = [] } of buckets) {
    const unique = indexes.filter(isKeptUnique);
    if (isRemoved || unique.length === 0) continue;
    rules.set(id, { epoch, indexes: unique.map((index) => ({ id: index.id, on: index.on })) });
  }
  return rules;
}

const commandOf = (id: BucketId, rule: UniqueRule): Command =>
  ownCommand(CommandKind.UniqueFields, id, emptyBytes, { value: encodeUniqueRule(rule) });

/** All rules of the map, for a shard that may know none of them. */
export const uniqueRuleCommands = (map: ClusterMap): readonly Command[] =>
  Array.from(rulesOf(map), ([id, rule]) => commandOf(id, rule));

const idsOf = (rule: UniqueRule | undefined): string => (rule?.indexes ?? []).map(({ id }) => id).join();

export class UniqueRules extends MapNews {
  private rules: Rules;

  constructor(private readonly parts: UniqueRulesParts) {
    super(parts);
    this.rules = rulesOf(parts.maps.current);
  }

  override onMap(): void {
    this.rules = rulesOf(this.parts.maps.current);
    super.onMap();
  }

  protected get mayHaveNews(): boolean {
    return supports(this.parts.maps.featureLevel, 'uniqueIndexes');
  }

  /** A leader with an older map tells nothing of what the shard knows by a newer one. */
  protected newsFor({ shardId }: Group): Command[] {
    const { store, maps } = this.parts;
    const known = store.indexes.uniqueFieldsIn(shardId);
    if (known.isEmpty && this.rules.size === 0) return [];
    const { epoch } = maps.current;
    const ids = new Set([...known.all().keys(), ...this.rules.keys()]);
    const isNews = (id: BucketId): boolean => {
      const rule = known.find(id);
      return idsOf(rule) !== idsOf(this.rules.get(id)) && (rule?.epoch ?? 0) < epoch;
    };
    return [...ids].filter(isNews).map((id) => commandOf(id, this.rules.get(id) ?? { epoch, indexes: [] }));
  }
}
