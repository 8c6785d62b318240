/**
 * Determines the ring range that each local replica's state may occupy. The map is ahead of a shard that has not
 * applied a split yet, and an empty replica does not know how old its first snapshot will be. It therefore claims the
 * shard's whole original range, up to the first child shard that is on this node.
 *
 * Invariants:
 * 1. The claims of a node's replicas do not overlap, so none clears or writes another's keys.
 * 2. A replica of a child shard is neither created nor active while another replica's claim covers it.
 */
import type { ShardId } from '../../../base/index.js';
import type { Arc, StateMachine } from '../../../storage/state-machine/index.js';
import type { LocalMap } from '../map/local-map.js';

export type RangeClaimsDeps = {
  readonly localMap: LocalMap;
  readonly store: Pick<StateMachine, 'arcOf' | 'isShardOpen'>;
  /** Whether a replica of the shard is being created or removed. */
  readonly isChanging: (shardId: ShardId) => boolean;
};

export class RangeClaims {
  constructor(private readonly deps: RangeClaimsDeps) {}

  /** The claim of a shard whose state does not record its range. */
  claimedArcOf(shardId: ShardId): Arc {
    const { localMap, store, isChanging } = this.deps;
    let arc = localMap.arcOf(shardId);
    for (const { id, arcEnd } of localMap.childShardsOf(shardId)) {
      if (store.isShardOpen(id) || isChanging(id)) break;
      arc = { start: arc.start, end: arcEnd };
    }
    return arc;
  }

  /** The shard's ancestors by splits, nearest first. */
  ancestorsOf(shardId: ShardId): readonly ShardId[] {
    const parentId = this.deps.localMap.shard(shardId)?.split?.from;
    return parentId === undefined ? [] : [parentId, ...this.ancestorsOf(parentId)];
  }

  /** Like `isCoveredByAncestor`, but leaves out the ancestors that are being created or removed and are not open. */
  isCoveredByOpenState(shardId: ShardId): boolean {
    const { localMap, store } = this.deps;
    return this.ancestorsOf(shardId).some(
      (ancestor) => (store.arcOf(ancestor)?.end ?? 0) > localMap.arcOf(shardId).start,
    );
  }

  /** Whether the local state of an ancestor still covers the shard's range. */
  isCoveredByAncestor(shardId: ShardId): boolean {
    const { localMap, store, isChanging } = this.deps;
    return this.ancestorsOf(shardId).some((ancestor) => {
      const claim = store.arcOf(ancestor) ?? (isChanging(ancestor) ? this.claimedArcOf(ancestor) : undefined);
      return claim !== undefined && claim.end > localMap.arcOf(shardId).start;
    });
  }
}
