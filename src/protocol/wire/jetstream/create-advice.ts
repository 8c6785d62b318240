/** The advice for a program that may not create its bucket. Pure. */
import { formatDuration } from '../../../base/index.js';
import type { RequestedBucketSettings } from '../buckets/bucket-settings.js';

/** The kvctl command that creates the bucket with the settings that affect what it stores. */
export function bucketCreateCommand(name: string, settings: RequestedBucketSettings): string {
  const { ordered, history = 1, ttlMs, maxValueBytes, maxBytes, markerTtlMs } = settings;
  const options = [
    ordered && '--kind ordered',
    history > 1 && `--history ${history}`,
    ttlMs && `--ttl ${formatDuration(ttlMs)}`,
    maxValueBytes && `--max-value ${maxValueBytes}`,
    maxBytes && `--max-bytes ${maxBytes}`,
    markerTtlMs && `--marker-ttl ${formatDuration(markerTtlMs)}`,
  ];
  return ['kvctl bucket create', name, ...options.filter(Boolean)].join(' ');
}
