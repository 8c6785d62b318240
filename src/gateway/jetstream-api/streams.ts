/** Presents buckets to JetStream clients as streams whose subjects are the keys. */

import type { Clock } from '../../base/index.js';
import type { OrderedReads } from '../../node/watch/index.js';
import { withBucket as withCachedBucket } from '../../protocol/calls/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { RouterParts } from '../../router/index.js';
import { isUnsupported, type JetStreamRefusal, unsupported } from './errors.js';
import type { ShardedBucketCounter } from './sharded-bucket-counter.js';

const streamPrefix = 'KV_';
export const nanosecondsPerMs = 1_000_000;
/**
 * A placeholder, because clients require a timestamp. The C client treats both usual zero times as a malformed
 * response.
 */
export const placeholderTime = '1970-01-01T00:00:01Z';

/**
 * Times are reported one microsecond into their millisecond. nats.js holds nanoseconds in a number, and would read one in
 * eight whole milliseconds as the one before.
 */
export const nanosecondsAt = (ms: number): string => `${ms}001000`;

export const formatTime = (ms: number | undefined): string =>
  ms ? `${new Date(ms).toISOString().slice(0, -1)}001Z` : placeholderTime;

export const streamNameOf = (bucket: string): string => `${streamPrefix}${bucket}`;
export const subjectOf = (bucket: string, key: string): string => `$KV.${bucket}.${key}`;

/** Returns undefined if the name is not that of a key-value stream. */
export const bucketNameOfStream = (stream: string): string | undefined =>
  stream.startsWith(streamPrefix) ? stream.slice(streamPrefix.length) : undefined;

export function firstToken(subject: string): string {
  const dotIndex = subject.indexOf('.');
  return dotIndex < 0 ? subject : subject.slice(0, dotIndex);
}

/** The key that a subject stands for; undefined if the subject is not in this bucket. */
export function keyOf(subject: string, bucket: string): string | undefined {
  const subjectPrefix = subjectOf(bucket, '');
  return subject.startsWith(subjectPrefix) ? subject.slice(subjectPrefix.length) : undefined;
}

/** JetStream clients cannot represent siblings, or values without a revision. */
export const leaderlessRefusal = (operation: string, { name }: MapBucket): JetStreamRefusal =>
  unsupported(
    operation,
    `bucket ${name} is leaderless, which JetStream clients cannot use; use the NATS API instead (kv.get.${name}, kv.put.${name})`,
  );

export type JetStreamDeps = {
  readonly router: RouterParts;
  readonly orderedReads: Pick<OrderedReads, 'read'>;
  readonly bucketCounter: Pick<ShardedBucketCounter, 'totalsOf'>;
  readonly clock: Clock;
  readonly servers?: Pick<Bus, 'hasOldServer'>;
  /** Whether requests may create, change and remove buckets. */
  readonly managesBuckets: boolean;
};

/** All that writes and purges need. */
export type JetStreamWriteDeps = Pick<JetStreamDeps, 'router' | 'orderedReads'>;

/**
 * Calls `action` with the bucket of this name. A refusal for the bucket's kind reaches no shard that could report the bucket
 * as removed, so `action` is called again if the name has another bucket by now.
 */
export const withBucket = <T>(
  router: Pick<RouterParts, 'bucketNamed' | 'latestMap'>,
  name: string,
  action: (bucket: MapBucket) => Promise<T>,
): Promise<T> =>
  withCachedBucket(router, name, async (bucket) => {
    const result = await action(bucket);
    if (!isUnsupported(result)) return result;
    await router.latestMap();
    const currentBucket = await router.bucketNamed(name);
    return currentBucket.id === bucket.id ? result : action(currentBucket);
  });
