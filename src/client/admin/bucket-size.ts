/**
 * Measures a bucket of any kind with a keys-only scan, in which the nodes report the size of each value. No value is
 * transferred, and the nodes read no large one. Like every scan, it is not a snapshot.
 */
import { type Clock, isRingraftError } from '../../base/index.js';
import { type RingraftClient, type ScanOptions, timeLeft, withSizes } from '../direct/index.js';

export type BucketSize = {
  /** The number of keys that a scan lists. Deleted and expired keys do not count. */
  readonly keys: number;
  /**
   * The size of these keys and their values in one replica, before compression. It includes their older versions and, in a
   * leaderless bucket, the causal metadata. Null if a node is too old to report sizes.
   */
  readonly bytes: number | null;
  /** If false, `keys` and `bytes` are lower bounds. */
  readonly isComplete: boolean;
  /** The error that ended the scan, if one did before any limit was reached. */
  readonly problem?: string;
};

export type SizeLimits = {
  readonly clock: Pick<Clock, 'nowMs'>;
  /** The time for the whole measurement. */
  readonly timeoutMs: number;
  readonly maxKeys?: number;
};

const endsEarly = ['TIMEOUT', 'NO_LEADER', 'NO_QUORUM', 'UNREACHABLE', 'BUSY', 'CORRUPT'] as const;

/**
 * Resolves with lower bounds if a limit is reached or a shard cannot be read. A shard without a leader is read from any
 * replica. Rejects with NOT_FOUND if the bucket does not exist.
 */
export async function measureBucket(
  client: Pick<RingraftClient, 'scan'>,
  bucket: string,
  { clock, timeoutMs, maxKeys }: SizeLimits,
): Promise<BucketSize> {
  const deadlineMs = clock.nowMs() + timeoutMs;
  const options: ScanOptions = {
    ...{ keysOnly: true, available: true, timeoutMs },
    ...(maxKeys !== undefined && { limit: maxKeys + 1 }),
    [withSizes]: true,
    [timeLeft]: () => deadlineMs - clock.nowMs(),
  };
  let keys = 0;
  let bytes: number | null = 0;
  try {
    for await (const { key, valueBytes } of client.scan(bucket, options)) {
      if (keys === maxKeys) return { keys, bytes, isComplete: false };
      keys++;
      bytes = bytes === null || valueBytes === undefined ? null : bytes + key.length + valueBytes;
    }
    return { keys, bytes, isComplete: true };
  } catch (error) {
    if (!isRingraftError(error) || !endsEarly.some((code) => code === error.code)) throw error;
    const isOutOfTime = error.code === 'TIMEOUT' && keys > 0;
    return { keys, bytes, isComplete: false, ...(!isOutOfTime && { problem: error.message }) };
  }
}
