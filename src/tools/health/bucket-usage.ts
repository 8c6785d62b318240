/** The usage of a bucket with a quota, summed over the reports of its shard leaders. */
import type { BucketId } from '../../base/index.js';
import type { BucketUse } from '../../protocol/wire/index.js';
import type { SurveyedNode } from './survey.js';

/**
 * `part` is the fraction of the ring that the reports cover. It is below 1 if a leader did not respond or is still
 * counting, and above 1 if a shard was reported twice during a leader change.
 */
export type BucketQuotaUsage = Omit<BucketUse, 'id'>;

export function bucketUsageOf(bucketId: BucketId, nodes: readonly SurveyedNode[]): BucketQuotaUsage {
  const usageReports = nodes.flatMap(({ status }) => status?.buckets ?? []).filter(({ id }) => id === bucketId);
  const sum = (name: keyof BucketQuotaUsage): number => usageReports.reduce((total, usage) => total + usage[name], 0);
  const fullest = usageReports.reduce((max, usage) => Math.max(max, usage.fullest), 0);
  return { bytes: sum('bytes'), keys: sum('keys'), part: sum('part'), fullest };
}
