/**
 * Makes a shard's leader propose the split entry once the map has split the shard. The upper half has no replicas until
 * that entry is applied.
 */
import { emptyBytes, systemBucketId } from '../../../base/index.js';
import { type Command, CommandKind, encodeSplitOrder, ownCommand } from '../../../protocol/wire/index.js';
import { isJoint } from '../../../raft/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import { MapChangeProposer, type MapChangeProposerParts } from './map-change-proposer.js';

/** The interval is short because operations on the upper half wait for the split. */
const splitEveryMs = 20;
const lostSplitEveryMs = 1000;

export type SplitProposerParts = MapChangeProposerParts & { readonly store: Pick<StateMachine, 'places'> };

export class SplitProposer extends MapChangeProposer {
  constructor(
    protected readonly parts: SplitProposerParts,
    everyMs = splitEveryMs,
  ) {
    super(parts, everyMs);
  }

  protected get mayHaveNews(): boolean {
    return this.parts.maps.isSplitting;
  }

  protected newsFor({ shardId, raft }: Group): Command[] {
    const { maps, store } = this.parts;
    const end = store.places.positionOf(shardId).keptArc?.end ?? Number.POSITIVE_INFINITY;
    // After a forced recovery the log may lack several splits. The earliest one is proposed first: it is the one that
    // cut off the end of the range.
    const half = maps.halvesOf(shardId).findLast(({ split, arcStart }) => split?.from === shardId && arcStart < end);
    // A split waits for joint consensus to end, because both halves start with the current voters.
    if (half === undefined || isJoint(raft.configuration)) return [];
    if (half.isSplitting !== true && half.forced === undefined) return [];
    const value = encodeSplitOrder({ at: half.arcStart, into: half.id });
    return [ownCommand(CommandKind.Split, systemBucketId, emptyBytes, { value })];
  }
}

/**
 * Repeats a split that was lost in a forced recovery. The replica that the recovery chose may lack a split whose upper
 * half survived, and which the map therefore does not show as in progress.
 */
export class LostSplitProposer extends SplitProposer {
  constructor(parts: SplitProposerParts) {
    super(parts, lostSplitEveryMs);
  }

  protected override get mayHaveNews(): boolean {
    const { maps } = this.parts;
    return maps.current.recovery !== undefined && maps.hasSplits && !maps.isSplitting;
  }
}
