/**
 * Splits, as drafts of changes of the map. Pure. The map has both halves at once, on the nodes of the whole. The shard's log follows
 * (`split-news.ts`).
 *
 * Invariant: no shard is split while it moves, and neither half moves before the new one has had a leader. Else it would begin on nodes
 * where the map does not place it.
 */
import { RingraftError, type ShardId, shardId, supports, systemShardId } from '../../base/index.js';
import {
  type ClusterMap,
  checkSplitLevel,
  levelOf,
  type MapShard,
  maxShardCount,
  middleOf,
  mirrorWithLeaders,
  positionText,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { bad, shardOf } from './admin-commands.js';
import { type ChangeDraft, shardsPerChange } from './map-keeper.js';
import { isMoving } from './planning.js';
import type { Loads } from './shard-loads.js';

/** Of the manager's own accord. Operations on their upper halves wait for an election each. */
const maxSplitsAtOnce = 8;
/** A hot shard has so many times the operations of an average other one, and at least so many a second. */
const hotFactor = 2;
const minHotOperations = 500;
/** Beyond it one key or tag has most of the load, and would have it in its half. */
const maxHottestShare = 0.5;
/** A move of so much takes some ten seconds. */
const largeBytes = 1024 ** 3;
/** What is large on a narrower arc is one {tag}, which no split parts. */
const minLargeWidth = 2 ** 32 / maxShardCount;
/** Backups and mirrors find a key in each shard by trying: 65,536 tries on average in the narrowest. */
const minWidth = 2 ** 16;
/** For so long a shard is hot or large before it is split. */
export const splitCalmMs = 60_000;

const widthOf = ({ arcStart, arcEnd }: MapShard): number => arcEnd - arcStart;

export function checkNoMirror(map: ClusterMap): void {
  const mirror = mirrorWithLeaders(map);
  if (mirror === undefined) return;
  throw new RingraftError(
    'CONFLICT',
    `no shard is split while bucket ${mirror.name} is a mirror: promote or remove it first`,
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

/** By order. undefined: it was split there already. */
export function split(map: ClusterMap, id: number, at: number): ChangeDraft | undefined {
  if (id === systemShardId) throw bad('the system shard has no arc, and is not split');
  const shard = shardOf(map, id);
  if (map.shards.some(({ split, arcStart }) => split?.from === id && arcStart === at)) return undefined;
  checkSplitLevel(map);
  if (map.shards.length >= maxShardCount) throw bad(`a cluster has at most ${maxShardCount} shards`);
  const [first, last] = [shard.arcStart + minWidth, shard.arcEnd - minWidth];
  if (first > last) throw bad(`shard ${id} is too narrow: each half needs ${minWidth} positions of the ring`);
  if (at < first || at > last)
    throw bad(
      `shard ${id} can be split at ${positionText(first)} to ${positionText(last)}, not at ${positionText(at)}`,
    );
  checkNoMirror(map);
  if (isMoving(shard)) throw new RingraftError('BUSY', `shard ${id} is being moved: split it when that is done`);
  if (splittingShards(map).has(shard.id)) throw new RingraftError('BUSY', `shard ${id} is being split already`);
  return draftOf(map, [{ shard, at, why: 'by order' }]);
}

/** Of the halves whose leaders have told of themselves. */
export function splitsDone(map: ClusterMap, reports: ReadonlyMap<ShardId, ShardReport>): ChangeDraft | undefined {
  const led = map.shards
    .filter(({ id, isSplitting }) => isSplitting === true && reports.has(id))
    .slice(0, shardsPerChange);
  if (led.length === 0) return undefined;
  const shards = led.map(({ isSplitting: _, ...shard }) => shard);
  return { kind: 'splitDone', summary: led.map(({ id }) => `shard ${id} is led`).join('; '), shards };
}

/** Those that may be split now, of the ones that should be, as far as there is room. */
function takeCuts(map: ClusterMap, wanted: readonly Omit<Cut, 'at'>[], maxShards: number): readonly Cut[] {
  if (mirrorWithLeaders(map) !== undefined) return [];
  const splitting = splittingShards(map);
  const room = Math.min(maxSplitsAtOnce - splitting.size / 2, maxShards - map.shards.length);
  return wanted
    .filter(
      ({ shard }) =>
        !isMoving(shard) && shard.isLost !== true && !splitting.has(shard.id) && widthOf(shard) >= 2 * minWidth,
    )
    .slice(0, Math.max(0, room))
    .map((cut) => ({ ...cut, at: middleOf(cut.shard) }));
}

/** Towards `minShards`. The widest go first, so that none ends more than twice as wide as another. */
export function growthSplits(map: ClusterMap): ChangeDraft | undefined {
  const { minShards = 0 } = map.settings;
  if (map.shards.length >= minShards || !supports(levelOf(map), 'splits')) return undefined;
  const widest = map.shards.reduce((max, shard) => Math.max(max, widthOf(shard)), 0);
  // Arcs that were to be equal differ by a position.
  const wide = map.shards.filter((shard) => widthOf(shard) >= widest - 1);
  return draftOf(
    map,
    takeCuts(
      map,
      wide.map((shard) => ({ shard, why: `towards ${minShards} shards` })),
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
