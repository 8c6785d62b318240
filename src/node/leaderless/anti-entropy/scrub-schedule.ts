/** Decides which shards a node scrubs next. Raft groups and leaderless replicas each have one such schedule. */
import type { NodeId, ShardId } from '../../../base/index.js';
import type { ReplicaDifference, ShardComparisons } from '../../../protocol/wire/index.js';

const hourMs = 3_600_000;
/**
 * The delays until a shard's next scrub: `normal` normally, `soon` if it has had no complete scrub, and `retryMs` after
 * one that failed or found a difference.
 */
export const scrubDelays = {
  normal: { minMs: 12 * hourMs, maxMs: 24 * hourMs },
  soon: { minMs: 0, maxMs: hourMs },
  retryMs: hourMs,
};

/** See `ShardComparison`. `atMs` is the time of the compared state, by the monotonic clock. */
type LastScrub = { index: number; atMs: number; missing: readonly NodeId[]; difference: ReplicaDifference | undefined };
/** `isRequested`: an admin command has requested a scrub that has not begun yet. */
export type ScheduledShard = { dueMs: number; isRequested: boolean; lastScrub: LastScrub | undefined };

export class ScrubSchedule<Shard extends ScheduledShard> extends Map<ShardId, Shard> {
  readonly runningShards = new Set<ShardId>();

  /** Requests a scrub of those of the shards that are in this schedule. */
  request(shardIds: readonly ShardId[]): void {
    for (const shard of shardIds.flatMap((id) => this.get(id) ?? [])) shard.isRequested = true;
  }

  /** The shards that wait for a scrub: requested ones first, then by ascending `rank`, then in insertion order. */
  dueShards(nowMs: number, rank: (shard: Shard) => number = () => 0): [ShardId, Shard][] {
    return [...this]
      .filter(([id, { isRequested, dueMs }]) => !this.runningShards.has(id) && (isRequested || nowMs >= dueMs))
      .sort(([, a], [, b]) => Number(b.isRequested) - Number(a.isRequested) || rank(a) - rank(b));
  }

  report(nowMs: number): ShardComparisons {
    const comparisons = [...this].flatMap(([shardId, { lastScrub }]) => {
      if (lastScrub === undefined) return [];
      const { index, atMs, missing, difference } = lastScrub;
      const agoMs = Math.round(nowMs - atMs);
      return { shardId, index, agoMs, ...(missing.length > 0 && { missing }), ...(difference && { difference }) };
    });
    const underWay = [...this].flatMap(([id, { isRequested }]) =>
      isRequested || this.runningShards.has(id) ? [id] : [],
    );
    return { comparisons, underWay };
  }
}
