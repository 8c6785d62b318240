/** Names the kinds of buckets. */
import type { BucketSummary } from '../../messages/keys.js';

export type ConsoleBucketKind = Exclude<BucketSummary['mode'], 'leaderless'> | NonNullable<BucketSummary['merge']>;

/** The label of each bucket mode. Leaderless buckets have one label per merge kind. */
export const bucketKindLabels: Readonly<Record<ConsoleBucketKind, string>> = {
  consistent: 'consistent: reads are never stale',
  available: 'available: reads may be stale',
  siblings: 'leaderless: siblings (keeps concurrent values)',
  newest: 'leaderless: the newest value',
  counter: 'leaderless: counters',
  set: 'leaderless: sets',
  flag: 'leaderless: flags',
  map: 'leaderless: maps',
};

export const kindText = ({ mode, merge }: BucketSummary): string =>
  bucketKindLabels[merge ?? (mode as ConsoleBucketKind)];

/** A mirror with leaders accepts writes only from its source. */
export const isReadOnly = ({ source, merge }: BucketSummary): boolean => source !== null && merge === null;
