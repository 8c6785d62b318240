/**
 * Measures a node's load per shard for the allocation manager, from a sample of the operations answered since the last
 * report.
 *
 * A shard's hottest ring position is found with the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, "Efficient
 * computation of frequent and top-k elements in data streams", 2005): a new position replaces the one with the lowest
 * count. A position with more than an eighth of the operations is always found, and its count is never overstated.
 */
import type { ShardId } from '../../../../base/index.js';
import type { LoadReport, ShardWork } from '../../../../protocol/wire/index.js';

const maxTrackedRingPositions = 8;

/** `inheritedCount` is the part of `count` that came from the positions it replaced. */
type CountedPosition = { position: number; count: number; inheritedCount: number };
type CountedShard = { reads: number; writes: number; readonly positions: CountedPosition[] };

export type NodeWorkload = Pick<LoadReport, 'operations' | 'shards'>;

const ownCountOf = ({ count, inheritedCount }: CountedPosition): number => count - inheritedCount;

function countPosition(positions: CountedPosition[], position: number): void {
  let coldest: CountedPosition | undefined;
  for (const trackedPosition of positions) {
    if (trackedPosition.position === position) {
      trackedPosition.count++;
      return;
    }
    if (coldest === undefined || trackedPosition.count < coldest.count) coldest = trackedPosition;
  }
  if (coldest === undefined || positions.length < maxTrackedRingPositions) {
    positions.push({ position, count: 1, inheritedCount: 0 });
    return;
  }
  coldest.position = position;
  coldest.inheritedCount = coldest.count++;
}

export class WorkMeter {
  private samples = 0;
  private readonly shards = new Map<ShardId, CountedShard>();

  constructor(private readonly operationsPerSample: number) {}

  /** Counts an operation that any replica could have answered. */
  recordAnyReplicaOperation(): void {
    this.samples++;
  }

  recordLeaderOperation(shardId: ShardId, position: number, isRead: boolean): void {
    this.samples++;
    let shard = this.shards.get(shardId);
    if (shard === undefined) {
      shard = { reads: 0, writes: 0, positions: [] };
      this.shards.set(shardId, shard);
    }
    if (isRead) shard.reads++;
    else shard.writes++;
    countPosition(shard.positions, position);
  }

  /** Returns the counts and resets them. */
  take(): NodeWorkload {
    const toOperationCount = (samples: number): number => Math.round(samples * this.operationsPerSample);
    const shards = [...this.shards].map(([shardId, { reads, writes, positions }]): ShardWork => {
      const hottest = positions.reduce((a, b) => (ownCountOf(b) > ownCountOf(a) ? b : a));
      return {
        shardId,
        reads: toOperationCount(reads),
        writes: toOperationCount(writes),
        hottestPosition: hottest.position,
        hottestOperations: toOperationCount(ownCountOf(hottest)),
      };
    });
    const operations = toOperationCount(this.samples);
    this.samples = 0;
    this.shards.clear();
    return { operations, shards };
  }
}
