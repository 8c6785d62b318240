/**
 * Shard splits, as drafts of cluster map changes. Pure. The map gets both halves at once, on the nodes of the parent
 * shard, and the shard's log follows (`split-proposer.ts`).
 *
 * Invariant: no shard is split while it moves, and neither half moves until the new one has had a leader. Otherwise the
 * new shard would start on nodes where the map does not place it.
 */
import { levelFor, RingraftError, type ShardId, shardId, supports, systemShardId } from '../../base/index.js';
import {
  type ClusterMap,
  checkSplitLevel,
  levelOf,
  type MapShard,
  maxShardCount,
  middleOf,
  mirrorAgainstSplits,
  positionText,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { bad, shardOf } from './admin-commands.js';
import { type ChangeDraft, shardsPerChange } from './map-keeper.js';
import { isMoving } from './planning.js';
import type { Loads } from './shard-loads.js';

/**
 * Limits the concurrent splits that the manager starts by itself, because operations on each upper half wait for an
 * election.
 */
const maxSplitsAtOnce = 8;
/**
 * A shard is hot at `hotFactor` times the average rate of the other shards, and at least `minHotOperations` per second.
 */
const hotFactor = 2;
const minHotOperations = 500;
/** Above this share, one key or tag causes most of the load, which a split would not divide. */
const maxHottestShare = 0.5;
/** A shard of this size takes about ten seconds to move. */
const largeBytes = 1024 ** 3;
/** A large shard with a narrower arc holds a single {tag}, which no split can divide. */
const minLargeWidth = 2 ** 32 / maxShardCount;
/**
 * The minimum arc width. Backups and mirrors find a key for each shard by trial, which takes 65,536 tries on average at
 * this width.
 */
const minWidth = 2 ** 16;
/** How long a shard must stay hot or large before it is split. */
export const splitCalmMs = 60_000;

const widthOf = ({ arcStart, arcEnd }: MapShard): number => arcEnd - arcStart;

export function checkNoMirror(map: ClusterMap): void {
  const mirror = mirrorAgainstSplits(map);
  if (mirror === undefined) return;
  throw new RingraftError(
    'CONFLICT',
    `cannot split shards while bucket ${mirror.name} is a mirror: promote or remove it first, or upgrade to feature level ${levelFor('mirrorSplits')}`,
    { happened: 'no' },
  );
}

type Cut = { readonly shard: MapShard; readonly at: number; readonly why: string };

function draftOf(map: ClusterMap, cuts: readonly Cut[]): ChangeDraft | undefined {
  const shards: MapShard[] = [];
  const summary: string[] = [];
  for (const { shard, at, why } of cuts) {
    const id = shardId(map.shards.length + summary.length + 1);
    const split = { from: shard.id, epoch: map.epoch + 1 };
    shards.push({ ...shard, arcEnd: at }, { ...shard, id, arcStart: at, split, isSplitting: true });
    summary.push(`shard ${shard.id} into ${shard.id} and ${id}, ${why}`);
  }
  return cuts.length === 0 ? undefined : { kind: 'splitBegan', summary: summary.join('; '), shards };
}

/** Splits a shard by admin command. Returns undefined if it was already split at that position. */
export function split(map: ClusterMap, id: number, at: number): ChangeDraft | undefined {
  if (id === systemShardId) throw bad('the system shard (shard 0) cannot be split');
  const shard = shardOf(map, id);
  if (map.shards.some(({ split, arcStart }) => split?.from === id && arcStart === at)) return undefined;
  checkSplitLevel(map);
  if (map.shards.length >= maxShardCount)
    throw bad(`cannot split: the cluster already has the maximum of ${maxShardCount} shards`);
  const [first, last] = [shard.arcStart + minWidth, shard.arcEnd - minWidth];
  if (first > last) throw bad(`shard ${id} is too small to split: each half needs ${minWidth} positions of the ring`);
  if (at < first || at > last)
    throw bad(
      `shard ${id} can only be split at a ring position from ${positionText(first)} to ${positionText(last)}, not at ${positionText(at)}`,
    );
  checkNoMirror(map);
  if (isMoving(shard)) throw new RingraftError('BUSY', `shard ${id} is being moved. Retry when the move has finished`);
  if (splittingShards(map).has(shard.id))
    throw new RingraftError('BUSY', `shard ${id} is already being split. Retry when that split has finished`);
  return draftOf(map, [{ shard, at, why: 'on request' }]);
}

/** Completes the splits whose new shard has a leader that has reported. */
export function splitsDone(map: ClusterMap, reports: ReadonlyMap<ShardId, ShardReport>): ChangeDraft | undefined {
  const led = map.shards
    .filter(({ id, isSplitting }) => isSplitting === true && reports.has(id))
    .slice(0, shardsPerChange);
  if (led.length === 0) return undefined;
  const shards = led.map(({ isSplitting: _, ...shard }) => shard);
  return { kind: 'splitDone', summary: led.map(({ id }) => `shard ${id} has a leader`).join('; '), shards };
}

/** Selects the wanted splits that can start now, within the limits on concurrent splits and on shards. */
function takeCuts(map: ClusterMap, wanted: readonly Omit<Cut, 'at'>[], maxShards: number): readonly Cut[] {
  if (mirrorAgainstSplits(map) !== undefined) return [];
  const splitting = splittingShards(map);
  const maxNewSplits = Math.min(maxSplitsAtOnce - splitting.size / 2, maxShards - map.shards.length);
  return wanted
    .filter(
      ({ shard }) =>
        !isMoving(shard) && shard.isLost !== true && !splitting.has(shard.id) && widthOf(shard) >= 2 * minWidth,
    )
    .slice(0, Math.max(0, maxNewSplits))
    .map((cut) => ({ ...cut, at: middleOf(cut.shard) }));
}

/**
 * Splits shards until there are `minShards`. The widest go first, so that no shard ends up more than twice as wide as
 * another.
 */
export function growthSplits(map: ClusterMap): ChangeDraft | undefined {
  const { minShards = 0 } = map.settings;
  if (map.shards.length >= minShards || !supports(levelOf(map), 'splits')) return undefined;
  const widest = map.shards.reduce((max, shard) => Math.max(max, widthOf(shard)), 0);
  // Nominally equal arcs can differ by one position.
  const wide = map.shards.filter((shard) => widthOf(shard) >= widest - 1);
  return draftOf(
    map,
    takeCuts(
      map,
      wide.map((shard) => ({ shard, why: `to reach ${minShards} shards` })),
      minShards,
    ),
  );
}

/** Finds the shards that stay hot or large. */
export class AutoSplits {
  private sinceMs = new Map<ShardId, number>();

  constructor(private readonly loads: Pick<Loads, 'ofShard'>) {}

  draft(map: ClusterMap, nowMs: number): ChangeDraft | undefined {
    const isOn = map.settings.autoSplit === true && supports(levelOf(map), 'splits');
    const wanted = isOn ? this.wantedIn(map) : [];
    this.sinceMs = new Map(wanted.map(({ shard }) => [shard.id, this.sinceMs.get(shard.id) ?? nowMs]));
    const due = wanted.filter(({ shard }) => nowMs - (this.sinceMs.get(shard.id) as number) >= splitCalmMs);
    return draftOf(map, takeCuts(map, due, maxShardCount));
  }

  private wantedIn({ shards }: ClusterMap): readonly Omit<Cut, 'at'>[] {
    const loads = shards.map(({ id }) => this.loads.ofShard(id));
    const all = loads.reduce((sum, load) => sum + (load?.operationsPerSecond ?? 0), 0);
    const watched = loads.filter((load) => load !== undefined).length;
    return shards.flatMap((shard, at) => {
      const { operationsPerSecond: rate = 0, hottestShare = 0, bytes = null } = loads[at] ?? {};
      if (bytes !== null && bytes >= largeBytes && widthOf(shard) >= minLargeWidth) {
        return { shard, why: `it has ${Math.round(bytes / 1024 ** 2)} MiB` };
      }
      const others = watched > 1 ? (all - rate) / (watched - 1) : 0;
      const isHot = rate >= Math.max(minHotOperations, hotFactor * others) && hottestShare <= maxHottestShare;
      return isHot ? { shard, why: `it has ${rate} operations a second` } : [];
    });
  }
}
