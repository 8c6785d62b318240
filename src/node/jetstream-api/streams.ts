/** Presents buckets to JetStream clients as streams whose subjects are the keys. */

import type { Clock } from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { OrderedReads } from '../watch/index.js';
import { type Refusal, unserved } from './errors.js';
import type { ShardedCounts } from './sharded-counts.js';

const streamPrefix = 'KV_';
export const nanosecondsOfMs = 1_000_000;
/**
 * A placeholder, because clients require a timestamp. The C client treats both usual zero times as a malformed
 * response.
 */
export const unknownTime = '1970-01-01T00:00:01Z';

/**
 * Times are reported one microsecond into their millisecond. nats.js holds nanoseconds in a number, and would read one in
 * eight whole milliseconds as the one before.
 */
export const nanosecondsAt = (ms: number): string => `${ms}001000`;

export const timeOf = (ms: number | undefined): string =>
  ms ? `${new Date(ms).toISOString().slice(0, -1)}001Z` : unknownTime;

export const streamOf = (bucket: string): string => `${streamPrefix}${bucket}`;
export const subjectOf = (bucket: string, key: string): string => `$KV.${bucket}.${key}`;

/** Returns undefined if the name is not that of a key-value stream. */
export const bucketOf = (stream: string): string | undefined =>
  stream.startsWith(streamPrefix) ? stream.slice(streamPrefix.length) : undefined;

export function firstToken(subject: string): string {
  const dotAt = subject.indexOf('.');
  return dotAt < 0 ? subject : subject.slice(0, dotAt);
}

/** The key that a subject stands for; undefined if the subject is not in this bucket. */
export function keyOf(subject: string, bucket: string): string | undefined {
  const root = subjectOf(bucket, '');
  return subject.startsWith(root) ? subject.slice(root.length) : undefined;
}

/** JetStream clients cannot represent siblings, or values without a revision. */
export const leaderlessRefusal = (operation: string, { name }: MapBucket): Refusal =>
  unserved(
    operation,
    `bucket ${name} is leaderless, which JetStream clients cannot use; use the NATS API instead (kv.get.${name}, kv.put.${name})`,
  );

export type StreamParts = {
  readonly client: RingraftClient;
  readonly ordered: Pick<OrderedReads, 'read'>;
  readonly counts: Pick<ShardedCounts, 'of'>;
  readonly clock: Clock;
  readonly servers?: Pick<Bus, 'hasOldServer'>;
  /** Whether requests may create, change and remove buckets. */
  readonly managesBuckets: boolean;
};

/** All that writes and purges need. */
export type WriteParts = Pick<StreamParts, 'client' | 'ordered'>;

export { onBucket } from '../../client/core/index.js';
