/**
 * Proposes a drop entry to every shard for each removed bucket. From that entry on, the bucket does not exist in the
 * shard, and its data may be deleted at any time.
 */
import { emptyBytes } from '../../../base/index.js';
import { CommandKind, internalCommand, type LogCommand } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import { MapChangeProposer } from './map-change-proposer.js';

const keepLeasesFlag = Buffer.of(1);

export class BucketDropProposer extends MapChangeProposer {
  protected get mayHaveChanges(): boolean {
    return this.deps.localMap.removedBuckets.size > 0;
  }

  protected commandsFor({ shardId }: RaftGroup): LogCommand[] {
    const { removedBuckets } = this.deps.localMap;
    const droppedBucketIds = this.deps.store.droppedBuckets(shardId);
    if (removedBuckets.size <= droppedBucketIds.size) return [];
    const replacedBucketIds = new Set(this.deps.localMap.current.buckets.flatMap(({ replaces = [] }) => replaces));
    return removedBuckets.without(droppedBucketIds).map((bucketId) => {
      const value = replacedBucketIds.has(bucketId) ? keepLeasesFlag : emptyBytes;
      return internalCommand(CommandKind.DropBucket, bucketId, emptyBytes, { value });
    });
  }
}
