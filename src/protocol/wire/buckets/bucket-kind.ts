/** A bucket's kind, which the cluster map and admin commands express by the settings `mode` and `ordered`. */
import type { RequestedBucketSettings } from './bucket-settings.js';

export const bucketKinds = ['sharded', 'ordered', 'leaderless'] as const;

export type BucketKind = (typeof bucketKinds)[number];

export function bucketKindOf({ mode, ordered }: Pick<RequestedBucketSettings, 'mode' | 'ordered'>): BucketKind {
  if (mode === 'leaderless') return 'leaderless';
  return ordered === true ? 'ordered' : 'sharded';
}
