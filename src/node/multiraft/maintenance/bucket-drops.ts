/**
 * Proposes a drop entry to every shard for each removed bucket. From that entry on, the bucket does not exist in the
 * shard, and its data may be deleted at any time.
 */
import { emptyBytes } from '../../../base/index.js';
import { type Command, CommandKind, ownCommand } from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import { MapChangeProposer, type MapChangeProposerParts } from './map-change-proposer.js';

const keepsLeases = Buffer.of(1);

export type BucketDropsParts = MapChangeProposerParts & { readonly store: Pick<StateMachine, 'droppedBuckets'> };

export class BucketDrops extends MapChangeProposer {
  constructor(private readonly parts: BucketDropsParts) {
    super(parts);
  }

  protected get mayHaveNews(): boolean {
    return this.parts.maps.removedBuckets.size > 0;
  }

  protected newsFor({ shardId }: Group): Command[] {
    const { removedBuckets } = this.parts.maps;
    const dropped = this.parts.store.droppedBuckets(shardId);
    if (removedBuckets.size <= dropped.size) return [];
    const replaced = new Set(this.parts.maps.current.buckets.flatMap(({ replaces = [] }) => replaces));
    return removedBuckets.without(dropped).map((bucketId) => {
      const value = replaced.has(bucketId) ? keepsLeases : emptyBytes;
      return ownCommand(CommandKind.DropBucket, bucketId, emptyBytes, { value });
    });
  }
}
