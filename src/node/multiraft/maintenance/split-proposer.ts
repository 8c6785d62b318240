/**
 * Makes a shard's leader propose the split entry once the map has split the shard. The upper half has no replicas until
 * that entry is applied.
 */
import { emptyBytes, systemBucketId } from '../../../base/index.js';
import { CommandKind, encodeSplitRecord, internalCommand, type LogCommand } from '../../../protocol/wire/index.js';
import { isJoint } from '../../../raft/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { MapChangeProposer } from './map-change-proposer.js';

/** The interval is short because operations on the upper half wait for the split. */
const splitCheckIntervalMs = 20;
const lostSplitCheckIntervalMs = 1000;

export class SplitProposer extends MapChangeProposer {
  constructor(deps: HostContext, intervalMs = splitCheckIntervalMs) {
    super(deps, intervalMs);
  }

  protected get mayHaveChanges(): boolean {
    return this.deps.localMap.isSplitting;
  }

  protected commandsFor({ shardId, raft }: RaftGroup): LogCommand[] {
    const { localMap, store } = this.deps;
    const keptArcEnd = store.positionOf(shardId).storedArc?.end ?? Number.POSITIVE_INFINITY;
    // After a forced recovery the log may lack several splits. The earliest one is proposed first: it is the one that
    // cut off the end of the range.
    const childShard = localMap
      .childShardsOf(shardId)
      .findLast(({ split, arcStart }) => split?.from === shardId && arcStart < keptArcEnd);
    // A split waits for joint consensus to end, because both halves start with the current voters.
    if (childShard === undefined || isJoint(raft.configuration)) return [];
    if (childShard.isSplitting !== true && childShard.forced === undefined) return [];
    const value = encodeSplitRecord({ at: childShard.arcStart, into: childShard.id });
    return [internalCommand(CommandKind.Split, systemBucketId, emptyBytes, { value })];
  }
}

/**
 * Repeats a split that was lost in a forced recovery. The replica that the recovery chose may lack a split whose upper
 * half survived, and which the map therefore does not show as in progress.
 */
export class LostSplitProposer extends SplitProposer {
  constructor(deps: HostContext) {
    super(deps, lostSplitCheckIntervalMs);
  }

  protected override get mayHaveChanges(): boolean {
    const { localMap } = this.deps;
    return localMap.current.recovery !== undefined && localMap.hasSplits && !localMap.isSplitting;
  }
}
