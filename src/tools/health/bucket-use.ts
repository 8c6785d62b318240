/** What a bucket with a bound holds, by what the leaders of its shards say. */
import type { BucketId } from '../../base/index.js';
import type { BucketUse } from '../../protocol/wire/index.js';
import type { SurveyedNode } from './survey.js';

/** `part` is below 1 where a leader did not answer or is still counting, and above where a shard was told twice while it changed hands. */
export type UsedOfBucket = Omit<BucketUse, 'id'>;

export function usedOfBucket(bucketId: BucketId, nodes: readonly SurveyedNode[]): UsedOfBucket {
  const uses = nodes.flatMap(({ status }) => status?.buckets ?? []).filter(({ id }) => id === bucketId);
  const sum = (name: keyof UsedOfBucket): number => uses.reduce((all, use) => all + use[name], 0);
  const fullest = uses.reduce((most, use) => Math.max(most, use.fullest), 0);
  return { bytes: sum('bytes'), keys: sum('keys'), part: sum('part'), fullest };
}
