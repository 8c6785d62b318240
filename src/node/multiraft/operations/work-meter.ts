/**
 * Measures a node's load per shard for the allocation manager, from a sample of the operations answered since the last
 * report.
 *
 * A shard's hottest ring position is found with the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, "Efficient
 * computation of frequent and top-k elements in data streams", 2005): a new position replaces the one with the lowest
 * count. A position with more than an eighth of the operations is always found, and its count is never overstated.
 */
import type { ShardId } from '../../../base/index.js';
import type { LoadReport, ShardWork } from '../../../protocol/wire/index.js';

const maxPositions = 8;

/** `inherited` is the part of `count` that came from the positions it replaced. */
type CountedPosition = { position: number; count: number; inherited: number };
type CountedShard = { reads: number; writes: number; readonly positions: CountedPosition[] };

export type Work = Pick<LoadReport, 'operations' | 'shards'>;

const ownCountOf = ({ count, inherited }: CountedPosition): number => count - inherited;

function countPosition(positions: CountedPosition[], position: number): void {
  let least: CountedPosition | undefined;
  for (const counted of positions) {
    if (counted.position === position) {
      counted.count++;
      return;
    }
    if (least === undefined || counted.count < least.count) least = counted;
  }
  if (least === undefined || positions.length < maxPositions) {
    positions.push({ position, count: 1, inherited: 0 });
    return;
  }
  least.position = position;
  least.inherited = least.count++;
}

export class WorkMeter {
  private samples = 0;
  private readonly shards = new Map<ShardId, CountedShard>();

  constructor(private readonly operationsPerSample: number) {}

  /** Counts an operation that any replica could have answered. */
  noteOfReplica(): void {
    this.samples++;
  }

  noteOfLeader(shardId: ShardId, position: number, isRead: boolean): void {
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
  take(): Work {
    const whole = (samples: number): number => Math.round(samples * this.operationsPerSample);
    const shards = [...this.shards].map(([shardId, { reads, writes, positions }]): ShardWork => {
      const hottest = positions.reduce((one, other) => (ownCountOf(other) > ownCountOf(one) ? other : one));
      return {
        shardId,
        reads: whole(reads),
        writes: whole(writes),
        hottestPosition: hottest.position,
        hottestOperations: whole(ownCountOf(hottest)),
      };
    });
    const operations = whole(this.samples);
    this.samples = 0;
    this.shards.clear();
    return { operations, shards };
  }
}
