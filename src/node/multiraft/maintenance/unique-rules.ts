/**
 * Propagates the unique indexes of each bucket into every shard's log. From then on, the shard refuses writes that have
 * not been checked against those indexes.
 */
import { type BucketId, supports } from '../../../base/index.js';
import type { Command, UniqueRule } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import { commandOf, type Rules, rulesOf } from '../map/unique-commands.js';
import { MapChangeProposer, type MapChangeProposerParts } from './map-change-proposer.js';

export type UniqueRulesParts = MapChangeProposerParts & {
  readonly store: { readonly indexes: Pick<StateMachine['indexes'], 'uniqueFieldsIn'> };
};

const idsOf = (rule: UniqueRule | undefined): string => (rule?.indexes ?? []).map(({ id }) => id).join();

export class UniqueRules extends MapChangeProposer {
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

  /** A leader with an older map does not overwrite a rule that the shard learned from a newer one. */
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
