/**
 * Measures a bucket of any kind with a keys-only scan, in which the nodes report the size of each value. No value is
 * transferred, and the nodes read no large one. Like every scan, it is not a snapshot.
 */
import { type Clock, hasCode, unavailableCodes } from '../../base/index.js';
import { type Ranges, type ScanItem, type ScanOptions, timeLeft, withSizes } from '../../protocol/calls/index.js';

export type BucketSize = {
  /** The number of keys that a scan lists. Deleted and expired keys do not count. */
  readonly keys: number;
  /**
   * The size of these keys and their values in one replica, before compression. It includes their older versions and, in a
   * leaderless bucket, the causal metadata.
   */
  readonly bytes: number;
  /** If false, `keys` and `bytes` are lower bounds. */
  readonly isComplete: boolean;
  /** The error that ended the scan, if one did before any limit was reached. */
  readonly problem?: string;
  /** Present if `bytes` covers only the keys and their current values. */
  readonly isCurrentOnly?: true;
};

export type SizeLimits = {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** The time for the whole measurement. */
  readonly timeoutMs: number;
  readonly maxKeys?: number;
};

type ScanClient = Pick<Ranges, 'scan'>;

/**
 * Resolves with lower bounds if a limit is reached or a shard cannot be read. A shard without a leader is read from any
 * replica. Rejects with NOT_FOUND if the bucket does not exist.
 */
export function measureBucket(client: ScanClient, bucket: string, limits: SizeLimits): Promise<BucketSize> {
  return measureByScan(client, bucket, limits, { keysOnly: true, [withSizes]: true }, (item) => item.valueBytes ?? 0);
}

/** Like `measureBucket`, for an application. The public subjects report no sizes, so this reads the values. */
export async function measureCurrentValues(
  client: ScanClient,
  bucket: string,
  limits: SizeLimits,
): Promise<BucketSize> {
  const bytesOf = ({ value, siblings = [value] }: ScanItem): number =>
    siblings.reduce((sum, { length }) => sum + length, 0);
  return { ...(await measureByScan(client, bucket, limits, {}, bytesOf)), isCurrentOnly: true };
}

async function measureByScan(
  client: ScanClient,
  bucket: string,
  { clock, timeoutMs, maxKeys }: SizeLimits,
  baseOptions: ScanOptions,
  valueBytesOf: (item: ScanItem) => number,
): Promise<BucketSize> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  const options: ScanOptions = {
    ...baseOptions,
    available: true,
    timeoutMs,
    ...(maxKeys !== undefined && { limit: maxKeys + 1 }),
    [timeLeft]: () => deadlineMs - clock.nowMs(),
  };
  let keys = 0;
  let bytes = 0;
  try {
    for await (const item of client.scan(bucket, options)) {
      if (keys === maxKeys) return { keys, bytes, isComplete: false };
      keys++;
      bytes += item.key.length + valueBytesOf(item);
    }
    return { keys, bytes, isComplete: true };
  } catch (error) {
    if (!hasCode(error, unavailableCodes, 'CORRUPT')) throw error;
    const isOutOfTime = error.code === 'TIMEOUT' && keys > 0;
    return { keys, bytes, isComplete: false, ...(!isOutOfTime && { problem: error.message }) };
  }
}
