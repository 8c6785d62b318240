/**
 * Propagates the unique indexes of each bucket into every shard's log. From then on, the shard refuses writes that have
 * not been checked against those indexes.
 */
import type { BucketId } from '../../../base/index.js';
import type { LogCommand, UniqueRule } from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { checkEpochsOf, type UniqueRulesByBucket, uniqueRuleCommand, uniqueRulesOf } from '../map/unique-commands.js';
import { MapChangeProposer } from './map-change-proposer.js';

const indexIdsOf = (rule: UniqueRule | undefined): string => (rule?.indexes ?? []).map(({ id }) => id).join();

export class UniqueRuleProposer extends MapChangeProposer {
  private rules: UniqueRulesByBucket;
  private checkEpochs: ReadonlyMap<BucketId, number>;

  constructor(deps: HostContext) {
    super(deps);
    this.rules = uniqueRulesOf(deps.localMap.current);
    this.checkEpochs = checkEpochsOf(deps.localMap.current);
  }

  override onMap(): void {
    this.rules = uniqueRulesOf(this.deps.localMap.current);
    this.checkEpochs = checkEpochsOf(this.deps.localMap.current);
    super.onMap();
  }

  /** A shard may still have a rule that the map no longer has. */
  protected get mayHaveChanges(): boolean {
    return true;
  }

  /** A leader with an older map does not overwrite a rule that the shard learned from a newer one. */
  protected commandsFor({ shardId }: RaftGroup): LogCommand[] {
    const { store, localMap } = this.deps;
    const shardRules = store.indexes.uniqueFieldsIn(shardId);
    if (shardRules.isEmpty && this.rules.size === 0) return [];
    const { epoch } = localMap.current;
    const bucketIds = new Set([...shardRules.all().keys(), ...this.rules.keys()]);
    const isOutdated = (id: BucketId): boolean => {
      const rule = shardRules.find(id);
      // A check does not rely on a rule from before it: a leader with an older map could still replace that one.
      if ((rule?.epoch ?? 0) < (this.checkEpochs.get(id) ?? 0)) return true;
      return indexIdsOf(rule) !== indexIdsOf(this.rules.get(id)) && (rule?.epoch ?? 0) < epoch;
    };
    return [...bucketIds]
      .filter(isOutdated)
      .map((id) => uniqueRuleCommand(id, this.rules.get(id) ?? { epoch, indexes: [] }));
  }
}
