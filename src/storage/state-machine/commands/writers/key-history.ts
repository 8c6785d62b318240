/**
 * Computes the history (older versions) that is stored with a new value, in buckets that keep one. Other buckets pay
 * nothing for it.
 */
import { emptyBytes, supports } from '../../../../base/index.js';
import { KeyChange, type LogCommand } from '../../../../protocol/wire/index.js';
import type { StoredValue } from '../../records/stored-values.js';
import { encodeHistoryAfter, hasExpired, removalTimeMs } from '../../records/versions.js';
import type { ShardState } from '../../shards/shard-state.js';

/** The history settings of a write. They are absent for writes that keep no history. */
export type HistorySettings = Partial<Pick<LogCommand, 'maxVersions' | 'versionsTtlMs'>>;

const keepsVersions = ({ maxVersions = 0 }: HistorySettings): boolean => maxVersions > 1;

/**
 * Returns the encoded history for a new version. Allocate the new version's revision after this call: if the replaced
 * value had expired, its expiry becomes a version and takes a revision first.
 */
export function encodeHistory(
  shard: ShardState,
  settings: HistorySettings,
  kind: KeyChange,
  valueBytes: number,
  previous: StoredValue | undefined,
): Buffer {
  if (!keepsVersions(settings)) return emptyBytes;
  const expiryRevision =
    previous !== undefined && hasExpired(previous, shard.timeMs) && kind === KeyChange.Put ? ++shard.revision : 0;
  const newVersion = { writtenAtMs: shard.timeMs, kind };
  const marksGap = supports(shard.featureLevel, 'historyGaps');
  return encodeHistoryAfter(newVersion, valueBytes, previous, settings.maxVersions ?? 0, expiryRevision, marksGap);
}

/**
 * When the history of a removed key expires. It is 0 (at once) if the bucket no longer keeps history, and infinite
 * (until a purge) if the bucket has no TTL.
 */
export function historyExpiryMs(removedValue: StoredValue, settings: HistorySettings): number {
  if (!keepsVersions(settings)) return 0;
  const { versionsTtlMs = 0 } = settings;
  return versionsTtlMs === 0 ? Number.POSITIVE_INFINITY : removalTimeMs(removedValue) + versionsTtlMs;
}
