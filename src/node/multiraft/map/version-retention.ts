/** The history settings for commands that expire a key of a bucket. */
import { emptyBytes } from '../../../base/index.js';
import type { LogCommand, MapBucket } from '../../../protocol/wire/index.js';

export function versionRetentionOf(bucket: MapBucket | undefined): Pick<LogCommand, 'maxVersions' | 'versionsTtlMs'> {
  const { history: maxVersions = 0, ttlMs = 0, ordered = false } = bucket ?? {};
  // The history or the marker of a removed key is kept for as long as the bucket's TTL.
  return { maxVersions, versionsTtlMs: maxVersions > 1 || ordered ? ttlMs : 0 };
}

/** The `value` of a `Reclaim` command. */
export function encodeMarkerTtl(markerTtlMs: number | undefined): Buffer {
  if (markerTtlMs === undefined) return emptyBytes;
  const bytes = Buffer.alloc(6);
  bytes.writeUIntBE(markerTtlMs, 0, 6);
  return bytes;
}
