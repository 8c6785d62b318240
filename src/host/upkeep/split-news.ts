/** A shard that the map has split is told so by its leader. The upper half has no replicas before that entry is applied. */
import { emptyBytes, systemBucketId } from '../../base/index.js';
import type { Store } from '../../kv/index.js';
import { isJoint } from '../../raft/index.js';
import { type Command, CommandKind, encodeSplitOrder, ownCommand } from '../../wire/index.js';
import type { Group } from '../groups/group.js';
import { MapNews, type MapNewsParts } from './map-news.js';

/** Operations on the upper half wait meanwhile. */
const splitEveryMs = 20;

export type SplitNewsParts = MapNewsParts & { readonly store: Pick<Store, 'places'> };

export class SplitNews extends MapNews {
  constructor(private readonly parts: SplitNewsParts) {
    super(parts, splitEveryMs);
  }

  protected get mayHaveNews(): boolean {
    return this.parts.maps.isSplitting;
  }

  protected newsFor({ shardId, raft }: Group): Command[] {
    const { maps, store } = this.parts;
    const [half] = maps.halvesOf(shardId);
    // Both halves begin with the voters of this moment.
    if (half?.isSplitting !== true || isJoint(raft.configuration)) return [];
    if (store.places.positionOf(shardId).keptArc?.end === half.arcStart) return [];
    const value = encodeSplitOrder({ at: half.arcStart, into: half.id });
    return [ownCommand(CommandKind.Split, systemBucketId, emptyBytes, { value })];
  }
}
