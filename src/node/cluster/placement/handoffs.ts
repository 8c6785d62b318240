/**
 * Ends the joint quorums of leaderless buckets (docs/internals/leaderless.md, "Moves"), once the shard's Raft group has
 * moved and its replicas have the leaderless data. `withFormerReplicas` in `planning.ts` begins them.
 */
import type { NodeId } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import { type ClusterMap, isMoving, type MapShard } from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';

/** Asks the nodes once, and resolves with those of `shards` whose replicas have the data of their former replicas. */
export type FindHandedOff = (
  map: ClusterMap,
  shards: readonly MapShard[],
  lostNodes: readonly NodeId[],
) => Promise<readonly MapShard[]>;

/** A shard whose Raft group is moving is left out, because a change of its entry would make the leader report again. */
export const shardsAwaitingHandoff = ({ shards }: ClusterMap): readonly MapShard[] =>
  shards.filter((shard) => shard.formerReplicas !== undefined && !isMoving(shard));

/**
 * Ends the joint quorums of those of `handedOffShards` that have not moved again. It raises `movedEpoch` to fence off
 * joint reads, because they count incomplete replicas: one that loses its disk later would hide a write from them.
 */
export function draftFinishedHandoffs(map: ClusterMap, handedOffShards: readonly MapShard[]): ChangeDraft | undefined {
  const movedEpochs = new Map(handedOffShards.map(({ id, movedEpoch }) => [id, movedEpoch]));
  const shards = shardsAwaitingHandoff(map)
    .filter(({ id, movedEpoch }) => movedEpochs.get(id) === movedEpoch)
    .map(({ formerReplicas: _, ...shard }) => ({ ...shard, movedEpoch: map.epoch + 1 }));
  if (shards.length === 0) return undefined;
  return { kind: 'moveDone', summary: `leaderless data of ${pluralize(shards.length, 'shard')} handed off`, shards };
}
