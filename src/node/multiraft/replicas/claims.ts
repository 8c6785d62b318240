/**
 * Which part of the ring the state of each replica here may take. The map is ahead of a shard that has yet to apply a split, and an empty
 * replica does not know how old its first snapshot will be. So it claims all that the shard ever had, up to the first half that is here.
 *
 * Invariants:
 * 1. The claims of the replicas on a node do not overlap: none clears or writes what another one has.
 * 2. No replica of a half begins, or takes part, while another one's claim covers it.
 */
import type { ShardId } from '../../../base/index.js';
import type { Arc, StateMachine } from '../../../storage/state-machine/index.js';
import type { LocalMap } from '../map/local-map.js';

export type ClaimsParts = {
  readonly maps: LocalMap;
  readonly store: Pick<StateMachine, 'places'>;
  /** Whether a replica of the shard is being begun or removed. */
  readonly isChanging: (shardId: ShardId) => boolean;
};

export class Claims {
  constructor(private readonly parts: ClaimsParts) {}

  /** Of a shard whose state does not say where it lies. */
  arcOf(shardId: ShardId): Arc {
    const { maps, store, isChanging } = this.parts;
    let arc = maps.arcOf(shardId);
    for (const { id, arcEnd } of maps.halvesOf(shardId)) {
      if (store.places.isOpen(id) || isChanging(id)) break;
      arc = { start: arc.start, end: arcEnd };
    }
    return arc;
  }

  /** The shard that it was cut off, the one that this was cut off, and so on. */
  originsOf(shardId: ShardId): readonly ShardId[] {
    const from = this.parts.maps.shard(shardId)?.split?.from;
    return from === undefined ? [] : [from, ...this.originsOf(from)];
  }

  /** Whether the state of one of these takes its place here. */
  isCovered(shardId: ShardId): boolean {
    const { maps, store, isChanging } = this.parts;
    return this.originsOf(shardId).some((origin) => {
      const claim = store.places.arcOf(origin) ?? (isChanging(origin) ? this.arcOf(origin) : undefined);
      return claim !== undefined && claim.end > maps.arcOf(shardId).start;
    });
  }
}
