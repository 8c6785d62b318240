/**
 * Finds hot keys and shards by sampling about one in sixteen operations. The sampling is random, because traffic may be
 * periodic.
 *
 * A bounded number of keys is counted (Misra and Gries, "Finding repeated elements", 1982). If the table is full, a new
 * key decrements every count instead. A key with more than 1/`maxTrackedKeys` of the sampled operations is therefore always
 * in the table.
 */
import { crc32 } from 'node:zlib';
import { type Clock, isOrderedKey, type ShardId, userKeyOf } from '../../../../base/index.js';
import { placementBytes, ringHash } from '../../../../protocol/ring/index.js';
import type { KeyTraffic, NodeTraffic, Operation, ShardTraffic } from '../../../../protocol/wire/index.js';
import type { LocalMap } from '../../map/local-map.js';
import { isRead } from '../validation/operation-validator.js';

const maxSampleGap = 32;
/** The average number of operations that one sample represents. */
export const operationsPerSample = (1 + maxSampleGap) / 2;
const maxTrackedKeys = 256;
const maxReportedKeys = 32;
const windowMs = 30_000;
/** A window younger than this has too few samples to report. */
const minWindowAgeMs = 5000;

type AccessCounts = { reads: number; writes: number };
/** `key` is stored from the second sample on. Most keys are seen only once and need no copy. */
type CountedKey = AccessCounts & { readonly bucketId: number; readonly ringPosition: number; key?: Buffer };
/** Indexed by hash, so two keys may occasionally count as one. */
type CountedKeys = Map<number, CountedKey>;
type TrafficRates = Pick<NodeTraffic, 'seconds' | 'keys' | 'tags' | 'shards'>;

const sumOf = ({ reads, writes }: AccessCounts): number => reads + writes;
const busiestFirst = (a: AccessCounts, b: AccessCounts): number => sumOf(b) - sumOf(a);

/** Returns the key's counts, or undefined if the table was full and the key is not counted. */
function findOrTrackKey(
  trackedKeys: CountedKeys,
  hash: number,
  key: Buffer,
  bucketId: number,
  ringPosition: number,
): AccessCounts | undefined {
  const trackedKey = trackedKeys.get(hash);
  if (trackedKey !== undefined) {
    // The key is copied, because a slice would keep the whole message in memory.
    trackedKey.key ??= Buffer.from(key);
    return trackedKey;
  }
  if (trackedKeys.size < maxTrackedKeys) {
    const counts = { bucketId, ringPosition, reads: 0, writes: 0 };
    trackedKeys.set(hash, counts);
    return counts;
  }
  for (const [trackedHash, counts] of trackedKeys) {
    if (counts.reads > counts.writes) counts.reads--;
    else counts.writes--;
    if (sumOf(counts) <= 0) trackedKeys.delete(trackedHash);
  }
  return undefined;
}

export class HotKeys<CompletedOperation extends { readonly operation: Operation }> {
  private operationsUntilSample = 1;
  private randomState = 1;
  private windowStartMs: number;
  private keys: CountedKeys = new Map();
  /** Hash tags are counted separately, because a tag may be hot although none of its keys is. */
  private tags: CountedKeys = new Map();
  private shards = new Map<ShardId, AccessCounts>();
  private previousRates: TrafficRates | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly localMap: Pick<LocalMap, 'shardAt'>,
    private readonly onSampled: (
      completedOp: CompletedOperation,
      shardId: ShardId,
      ringPosition: number,
    ) => void = () => {},
  ) {
    this.windowStartMs = clock.nowMs();
  }

  /** Hot path. */
  record(completedOp: CompletedOperation): void {
    if (--this.operationsUntilSample > 0) return;
    this.randomState = (Math.imul(this.randomState, 1664525) + 1013904223) >>> 0;
    this.operationsUntilSample = 1 + Math.floor((this.randomState / 2 ** 32) * maxSampleGap);
    this.countSample(completedOp);
  }

  private countSample(completedOp: CompletedOperation): void {
    const { operation } = completedOp;
    if (this.clock.nowMs() - this.windowStartMs >= windowMs) this.beginWindow();
    const { bucketId, key } = operation;
    const ringPosition = ringHash(key);
    const shardId = this.localMap.shardAt(ringPosition);
    this.onSampled(completedOp, shardId, ringPosition);
    const shardCounts = this.shards.get(shardId) ?? { reads: 0, writes: 0 };
    this.shards.set(shardId, shardCounts);
    const tag = isOrderedKey(key) ? key : placementBytes(key);
    const keyCounts = findOrTrackKey(this.keys, crc32(key, bucketId), userKeyOf(key), bucketId, ringPosition);
    const tagCounts = tag === key ? undefined : findOrTrackKey(this.tags, ringPosition, tag, bucketId, ringPosition);
    for (const counts of [keyCounts, tagCounts, shardCounts]) {
      if (counts === undefined) continue;
      if (isRead(operation)) counts.reads++;
      else counts.writes++;
    }
  }

  private beginWindow(): void {
    const isWindowStale = this.clock.nowMs() - this.windowStartMs >= 2 * windowMs;
    this.previousRates = isWindowStale ? undefined : this.computeRates();
    this.windowStartMs = this.clock.nowMs();
    this.keys = new Map();
    this.tags = new Map();
    this.shards = new Map();
  }

  private computeRates(): TrafficRates {
    const seconds = (this.clock.nowMs() - this.windowStartMs) / 1000;
    const rate = (count: number): number => (seconds > 0 ? (count * operationsPerSample) / seconds : 0);
    const rates = ({ reads, writes }: AccessCounts) => ({ readsPerSecond: rate(reads), writesPerSecond: rate(writes) });
    const busiestKeys = (trackedKeys: CountedKeys): readonly KeyTraffic[] =>
      [...trackedKeys.values()]
        .sort(busiestFirst)
        .slice(0, maxReportedKeys)
        .flatMap((trackedKey) => {
          const { bucketId, key, ringPosition } = trackedKey;
          if (key === undefined) return [];
          return [
            {
              bucketId,
              key: key.toString('base64'),
              shardId: this.localMap.shardAt(ringPosition),
              ...rates(trackedKey),
            },
          ];
        });
    return {
      seconds,
      keys: busiestKeys(this.keys),
      tags: busiestKeys(this.tags),
      shards: [...this.shards]
        .sort(([, a], [, b]) => busiestFirst(a, b))
        .map(([shardId, counts]): ShardTraffic => ({ shardId, ...rates(counts) })),
    };
  }

  /**
   * The rates of the current window. If it has just begun, those of the previous window, provided that one is recent.
   */
  get traffic(): TrafficRates {
    const isWindowExpired = this.clock.nowMs() - this.windowStartMs >= windowMs;
    if (isWindowExpired) this.beginWindow();
    const isWindowTooShort = this.clock.nowMs() - this.windowStartMs < minWindowAgeMs;
    return (isWindowTooShort ? this.previousRates : undefined) ?? this.computeRates();
  }
}
