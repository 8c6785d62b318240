/** Names the kinds of buckets. */
import type { BucketSummary } from '../../messages/keys.js';

export type ConsoleBucketKind = 'sharded' | 'ordered' | NonNullable<BucketSummary['merge']>;

/** The label of each kind. Leaderless buckets have one label per merge kind. */
export const bucketKindLabels: Readonly<Record<ConsoleBucketKind, string>> = {
  sharded: 'sharded',
  ordered: 'ordered',
  siblings: 'leaderless: siblings (keeps concurrent values)',
  newest: 'leaderless: the newest value',
  counter: 'leaderless: counters',
  set: 'leaderless: sets',
  flag: 'leaderless: flags',
  map: 'leaderless: maps',
};

/** What a read that names no consistency level may return. */
function stalenessText({ mode, level, source }: BucketSummary): string {
  if (source !== null) return 'reads lag behind the source';
  if (level === 'one') return 'reads may be stale (level one)';
  if (mode === 'available') return 'reads may be stale without a majority';
  return level === 'linearizable' ? 'reads are never stale' : `reads at level ${level}`;
}

export const kindText = (bucket: BucketSummary): string =>
  bucket.merge === null
    ? `${bucket.isOrdered ? 'ordered' : 'sharded'}: ${stalenessText(bucket)}`
    : bucketKindLabels[bucket.merge];

/** A mirror with leaders accepts writes only from its source. */
export const isReadOnly = ({ source, merge }: BucketSummary): boolean => source !== null && merge === null;
