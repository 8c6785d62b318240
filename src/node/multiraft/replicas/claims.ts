/**
 * Determines the ring range that each local replica's state may occupy. The map is ahead of a shard that has not
 * applied a split yet, and an empty replica does not know how old its first snapshot will be. It therefore claims the
 * shard's whole original range, up to the first split-off half that is on this node.
 *
 * Invariants:
 * 1. The claims of a node's replicas do not overlap, so none clears or writes another's keys.
 * 2. A replica of a split-off half is neither created nor active while another replica's claim covers it.
 */
import type { ShardId } from '../../../base/index.js';
import type { Arc, StateMachine } from '../../../storage/state-machine/index.js';
import type { LocalMap } from '../map/local-map.js';

export type ClaimsParts = {
  readonly maps: LocalMap;
  readonly store: Pick<StateMachine, 'places'>;
  /** Whether a replica of the shard is being created or removed. */
  readonly isChanging: (shardId: ShardId) => boolean;
};

export class Claims {
  constructor(private readonly parts: ClaimsParts) {}

  /** The claim of a shard whose state does not record its range. */
  arcOf(shardId: ShardId): Arc {
    const { maps, store, isChanging } = this.parts;
    let arc = maps.arcOf(shardId);
    for (const { id, arcEnd } of maps.halvesOf(shardId)) {
      if (store.places.isOpen(id) || isChanging(id)) break;
      arc = { start: arc.start, end: arcEnd };
    }
    return arc;
  }

  /** The shard's ancestors by splits, nearest first. */
  originsOf(shardId: ShardId): readonly ShardId[] {
    const from = this.parts.maps.shard(shardId)?.split?.from;
    return from === undefined ? [] : [from, ...this.originsOf(from)];
  }

  /** Like `isCovered`, but leaves out the ancestors that are being created or removed and are not open. */
  isCoveredByOpenState(shardId: ShardId): boolean {
    const { maps, store } = this.parts;
    return this.originsOf(shardId).some((origin) => (store.places.arcOf(origin)?.end ?? 0) > maps.arcOf(shardId).start);
  }

  /** Whether the local state of an ancestor still covers the shard's range. */
  isCovered(shardId: ShardId): boolean {
    const { maps, store, isChanging } = this.parts;
    return this.originsOf(shardId).some((origin) => {
      const claim = store.places.arcOf(origin) ?? (isChanging(origin) ? this.arcOf(origin) : undefined);
      return claim !== undefined && claim.end > maps.arcOf(shardId).start;
    });
  }
}
