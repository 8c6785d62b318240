/**
 * Finds hot keys and shards by sampling about one in sixteen operations. The sampling is random, because traffic may be
 * periodic.
 *
 * A bounded number of keys is counted (Misra and Gries, "Finding repeated elements", 1982). If the table is full, a new
 * key decrements every count instead. A key with more than 1/`maxCounted` of the sampled operations is therefore always
 * in the table.
 */
import { crc32 } from 'node:zlib';
import { type Clock, isOrderedKey, type ShardId, userKeyOf } from '../../../base/index.js';
import { placementBytes, ringHash } from '../../../protocol/ring/index.js';
import type { KeyTraffic, NodeTraffic, Operation, ShardTraffic } from '../../../protocol/wire/index.js';
import type { LocalMap } from '../map/local-map.js';
import { isRead } from './validator.js';

const maxSkipped = 32;
/** The average number of operations that one sample represents. */
export const countedPart = (1 + maxSkipped) / 2;
const maxCounted = 256;
const maxReported = 32;
const windowMs = 30_000;
/** A window younger than this has too few samples to report. */
const minReportedMs = 5000;

type Counts = { reads: number; writes: number };
/** `key` is stored from the second sample on. Most keys are seen only once and need no copy. */
type CountedKey = Counts & { readonly bucketId: number; readonly position: number; key?: Buffer };
/** Indexed by hash, so two keys may occasionally count as one. */
type CountedKeys = Map<number, CountedKey>;
type Rates = Pick<NodeTraffic, 'seconds' | 'keys' | 'tags' | 'shards'>;

const sumOf = ({ reads, writes }: Counts): number => reads + writes;
const busiestFirst = (a: Counts, b: Counts): number => sumOf(b) - sumOf(a);

/** Returns the key's counts, or undefined if the table was full and the key is not counted. */
function countsIn(
  counted: CountedKeys,
  hash: number,
  key: Buffer,
  bucketId: number,
  position: number,
): Counts | undefined {
  const known = counted.get(hash);
  if (known !== undefined) {
    // The key is copied, because a slice would keep the whole message in memory.
    known.key ??= Buffer.from(key);
    return known;
  }
  if (counted.size < maxCounted) {
    const counts = { bucketId, position, reads: 0, writes: 0 };
    counted.set(hash, counts);
    return counts;
  }
  for (const [other, counts] of counted) {
    if (counts.reads > counts.writes) counts.reads--;
    else counts.writes--;
    if (sumOf(counts) <= 0) counted.delete(other);
  }
  return undefined;
}

export class HotKeys<Answered extends { readonly operation: Operation }> {
  private skipped = 1;
  private random = 1;
  private sinceMs: number;
  private keys: CountedKeys = new Map();
  /** Hash tags are counted separately, because a tag may be hot although none of its keys is. */
  private tags: CountedKeys = new Map();
  private shards = new Map<ShardId, Counts>();
  private last: Rates | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly maps: Pick<LocalMap, 'shardAt'>,
    private readonly onCounted: (answered: Answered, shardId: ShardId, position: number) => void = () => {},
  ) {
    this.sinceMs = clock.nowMs();
  }

  /** Hot path. */
  note(answered: Answered): void {
    if (--this.skipped > 0) return;
    this.random = (Math.imul(this.random, 1664525) + 1013904223) >>> 0;
    this.skipped = 1 + Math.floor((this.random / 2 ** 32) * maxSkipped);
    this.count(answered);
  }

  private count(answered: Answered): void {
    const { operation } = answered;
    if (this.clock.nowMs() - this.sinceMs >= windowMs) this.beginWindow();
    const { bucketId, key } = operation;
    const position = ringHash(key);
    const shardId = this.maps.shardAt(position);
    this.onCounted(answered, shardId, position);
    const ofShard = this.shards.get(shardId) ?? { reads: 0, writes: 0 };
    this.shards.set(shardId, ofShard);
    const tag = isOrderedKey(key) ? key : placementBytes(key);
    const ofKey = countsIn(this.keys, crc32(key, bucketId), userKeyOf(key), bucketId, position);
    const ofTag = tag === key ? undefined : countsIn(this.tags, position, tag, bucketId, position);
    for (const each of [ofKey, ofTag, ofShard]) {
      if (each === undefined) continue;
      if (isRead(operation)) each.reads++;
      else each.writes++;
    }
  }

  private beginWindow(): void {
    const isLongOver = this.clock.nowMs() - this.sinceMs >= 2 * windowMs;
    this.last = isLongOver ? undefined : this.counted();
    this.sinceMs = this.clock.nowMs();
    this.keys = new Map();
    this.tags = new Map();
    this.shards = new Map();
  }

  private counted(): Rates {
    const seconds = (this.clock.nowMs() - this.sinceMs) / 1000;
    const rate = (count: number): number => (seconds > 0 ? (count * countedPart) / seconds : 0);
    const rates = ({ reads, writes }: Counts) => ({ readsPerSecond: rate(reads), writesPerSecond: rate(writes) });
    const busiest = (counted: CountedKeys): readonly KeyTraffic[] =>
      [...counted.values()]
        .sort(busiestFirst)
        .slice(0, maxReported)
        .flatMap((one) => {
          const { bucketId, key, position } = one;
          if (key === undefined) return [];
          return [{ bucketId, key: key.toString('base64'), shardId: this.maps.shardAt(position), ...rates(one) }];
        });
    return {
      seconds,
      keys: busiest(this.keys),
      tags: busiest(this.tags),
      shards: [...this.shards]
        .sort(([, a], [, b]) => busiestFirst(a, b))
        .map(([shardId, counts]): ShardTraffic => ({ shardId, ...rates(counts) })),
    };
  }

  /**
   * The rates of the current window. If it has just begun, those of the previous window, provided that one is recent.
   */
  get traffic(): Rates {
    const isOld = this.clock.nowMs() - this.sinceMs >= windowMs;
    if (isOld) this.beginWindow();
    const isYoung = this.clock.nowMs() - this.sinceMs < minReportedMs;
    return (isYoung ? this.last : undefined) ?? this.counted();
  }
}
