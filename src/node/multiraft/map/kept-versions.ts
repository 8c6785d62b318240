/** The version history settings for a command that expires a key of this bucket. */
import type { Command, MapBucket } from '../../../protocol/wire/index.js';

export function keptVersions(bucket: MapBucket | undefined): Pick<Command, 'maxVersions' | 'versionsTtlMs'> {
  const { history: maxVersions = 0, ttlMs = 0 } = bucket ?? {};
  // The history of an expired key is kept for as long as the bucket's TTL.
  return { maxVersions, versionsTtlMs: maxVersions > 1 ? ttlMs : 0 };
}
