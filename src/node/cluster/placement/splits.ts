/**
 * Shard splits, as drafts of cluster map changes. Pure. The map gets both halves at once, on the nodes of the parent
 * shard, and the shard's log follows (`split-proposer.ts`).
 *
 * Invariant: no shard is split while it moves, and neither half moves until the new one has had a leader. Otherwise the
 * new shard would start on nodes where the map does not place it.
 */
import { RingraftError, type ShardId, shardId, systemShardId } from '../../../base/index.js';
import {
  type ClusterMap,
  defaultSplitPosition,
  formatRingPosition,
  isMoving,
  type MapShard,
  maxShardCount,
  type ShardReport,
  splittingShards,
} from '../../../protocol/wire/index.js';
import { badRequest, shardOf } from '../commands/admin-commands.js';
import { type ChangeDraft, maxShardsPerChange } from '../map/map-keeper.js';
import type { ShardLoadSource } from '../shard-loads.js';

/**
 * Limits the concurrent splits that the manager starts by itself, because operations on each upper half wait for an
 * election.
 */
const maxConcurrentSplits = 8;
/**
 * A shard is hot at `hotFactor` times the average rate of the other shards, and at least `minHotOperations` per second.
 */
const hotFactor = 2;
const minHotOperations = 500;
/** Above this share, one key or tag causes most of the load, which a split would not divide. */
const maxHottestKeyShare = 0.5;
/** A shard of this size takes about ten seconds to move. */
const largeShardBytes = 1024 ** 3;
/** A large shard with a narrower arc holds a single {tag}, which no split can divide. */
const minLargeShardArcWidth = 2 ** 32 / maxShardCount;
/**
 * The minimum arc width. Backups and mirrors find a key for each shard by trial, which takes 65,536 tries on average at
 * this width.
 */
const minArcWidth = 2 ** 16;
/** How long a shard must stay hot or large before it is split. */
export const splitDelayMs = 60_000;

const widthOf = ({ arcStart, arcEnd }: MapShard): number => arcEnd - arcStart;

type PlannedSplit = { readonly shard: MapShard; readonly position: number; readonly reason: string };

function draftSplits(map: ClusterMap, splits: readonly PlannedSplit[]): ChangeDraft | undefined {
  const shards: MapShard[] = [];
  const summary: string[] = [];
  for (const { shard, position, reason } of splits) {
    const id = shardId(map.shards.length + summary.length + 1);
    const split = { from: shard.id, epoch: map.epoch + 1 };
    shards.push({ ...shard, arcEnd: position }, { ...shard, id, arcStart: position, split, isSplitting: true });
    summary.push(`shard ${shard.id} into ${shard.id} and ${id}, ${reason}`);
  }
  return splits.length === 0 ? undefined : { kind: 'splitBegan', summary: summary.join('; '), shards };
}

/** Splits a shard by admin command. Returns undefined if it was already split at that position. */
export function splitShard(map: ClusterMap, id: number, position: number): ChangeDraft | undefined {
  if (id === systemShardId) throw badRequest('the system shard (shard 0) cannot be split');
  const shard = shardOf(map, id);
  if (map.shards.some(({ split, arcStart }) => split?.from === id && arcStart === position)) return undefined;
  if (map.shards.length >= maxShardCount)
    throw badRequest(`cannot split: the cluster already has the maximum of ${maxShardCount} shards`);
  const [minPosition, maxPosition] = [shard.arcStart + minArcWidth, shard.arcEnd - minArcWidth];
  if (minPosition > maxPosition)
    throw badRequest(`shard ${id} is too small to split: each half needs ${minArcWidth} positions of the ring`);
  if (position < minPosition || position > maxPosition)
    throw badRequest(
      `shard ${id} can only be split at a ring position from ${formatRingPosition(minPosition)} to ${formatRingPosition(maxPosition)}, not at ${formatRingPosition(position)}`,
    );
  if (isMoving(shard)) throw new RingraftError('BUSY', `shard ${id} is being moved. Retry when the move has finished`);
  if (splittingShards(map).has(shard.id))
    throw new RingraftError('BUSY', `shard ${id} is already being split. Retry when that split has finished`);
  return draftSplits(map, [{ shard, position, reason: 'on request' }]);
}

/** Completes the splits whose new shard has a leader that has reported. */
export function draftFinishedSplits(
  map: ClusterMap,
  reports: ReadonlyMap<ShardId, ShardReport>,
): ChangeDraft | undefined {
  const finishedShards = map.shards
    .filter(({ id, isSplitting }) => isSplitting === true && reports.has(id))
    .slice(0, maxShardsPerChange);
  if (finishedShards.length === 0) return undefined;
  const shards = finishedShards.map(({ isSplitting: _, ...shard }) => shard);
  return { kind: 'splitDone', summary: finishedShards.map(({ id }) => `shard ${id} has a leader`).join('; '), shards };
}

/** Selects the wanted splits that can start now, within the limits on concurrent splits and on shards. */
function selectSplits(
  map: ClusterMap,
  candidates: readonly Omit<PlannedSplit, 'position'>[],
  maxShards: number,
): readonly PlannedSplit[] {
  const splittingIds = splittingShards(map);
  const maxNewSplits = Math.min(maxConcurrentSplits - splittingIds.size / 2, maxShards - map.shards.length);
  return candidates
    .filter(
      ({ shard }) =>
        !isMoving(shard) && shard.isLost !== true && !splittingIds.has(shard.id) && widthOf(shard) >= 2 * minArcWidth,
    )
    .slice(0, Math.max(0, maxNewSplits))
    .map((plannedSplit) => ({ ...plannedSplit, position: defaultSplitPosition(plannedSplit.shard) }));
}

/**
 * Splits shards until there are `minShards`. The widest go first, so that no shard ends up more than twice as wide as
 * another.
 */
export function draftGrowthSplits(map: ClusterMap): ChangeDraft | undefined {
  const { minShards = 0 } = map.settings;
  if (map.shards.length >= minShards) return undefined;
  const maxWidth = map.shards.reduce((max, shard) => Math.max(max, widthOf(shard)), 0);
  // Nominally equal arcs can differ by one position.
  const widestShards = map.shards.filter((shard) => widthOf(shard) >= maxWidth - 1);
  return draftSplits(
    map,
    selectSplits(
      map,
      widestShards.map((shard) => ({ shard, reason: `to reach ${minShards} shards` })),
      minShards,
    ),
  );
}

/** Finds the shards that stay hot or large. */
export class AutoSplitter {
  private candidateSinceMs = new Map<ShardId, number>();

  constructor(private readonly loads: Pick<ShardLoadSource, 'loadOf'>) {}

  draft(map: ClusterMap, nowMs: number): ChangeDraft | undefined {
    const candidates = map.settings.autoSplit === true ? this.findCandidates(map) : [];
    this.candidateSinceMs = new Map(
      candidates.map(({ shard }) => [shard.id, this.candidateSinceMs.get(shard.id) ?? nowMs]),
    );
    const dueSplits = candidates.filter(
      ({ shard }) => nowMs - (this.candidateSinceMs.get(shard.id) as number) >= splitDelayMs,
    );
    return draftSplits(map, selectSplits(map, dueSplits, maxShardCount));
  }

  private findCandidates({ shards }: ClusterMap): readonly Omit<PlannedSplit, 'position'>[] {
    const loads = shards.map(({ id }) => this.loads.loadOf(id));
    const totalRate = loads.reduce((sum, load) => sum + (load?.operationsPerSecond ?? 0), 0);
    const observedCount = loads.filter((load) => load !== undefined).length;
    return shards.flatMap((shard, index) => {
      const { operationsPerSecond: rate = 0, hottestShare = 0, bytes = null } = loads[index] ?? {};
      if (bytes !== null && bytes >= largeShardBytes && widthOf(shard) >= minLargeShardArcWidth) {
        return { shard, reason: `it has ${Math.round(bytes / 1024 ** 2)} MiB` };
      }
      const otherShardsMeanRate = observedCount > 1 ? (totalRate - rate) / (observedCount - 1) : 0;
      const isHot =
        rate >= Math.max(minHotOperations, hotFactor * otherShardsMeanRate) && hottestShare <= maxHottestKeyShare;
      return isHot ? { shard, reason: `it has ${rate} operations a second` } : [];
    });
  }
}
