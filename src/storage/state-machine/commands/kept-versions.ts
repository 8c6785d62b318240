/**
 * Computes the history (older versions) that is stored with a new value, in buckets that keep one. Other buckets pay
 * nothing for it.
 */
import { emptyBytes } from '../../../base/index.js';
import { type Command, KeyChange } from '../../../protocol/wire/index.js';
import { isLive, type StoredValue } from '../records/stored-values.js';
import { endedAtMs, isRemoved, versionsAfter } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';

/** The history settings of a write. They are absent for writes that keep no history. */
export type HistorySettings = Partial<Pick<Command, 'maxVersions' | 'versionsTtlMs'>>;

export const keepsVersions = ({ maxVersions = 0 }: HistorySettings): boolean => maxVersions > 1;

const isOver = (shard: ShardState, held: StoredValue): boolean => !isRemoved(held) && !isLive(held, shard.timeMs);

/**
 * Returns the encoded history for a new version. Allocate the new version's revision after this call: if the replaced
 * value had expired, its expiry becomes a version and takes a revision first.
 */
export function versionsWith(
  shard: ShardState,
  keeping: HistorySettings,
  kind: KeyChange,
  valueBytes: number,
  before: StoredValue | undefined,
): Buffer {
  if (!keepsVersions(keeping)) return emptyBytes;
  const endRevision = before !== undefined && isOver(shard, before) && kind === KeyChange.Put ? ++shard.revision : 0;
  const written = { writtenAtMs: shard.timeMs, kind };
  return versionsAfter(written, valueBytes, before, keeping.maxVersions ?? 0, endRevision);
}

/** The length of what `versionsWith` would return for a put. It allocates no revision. */
export function versionBytesAfterPut(
  shard: ShardState,
  keeping: HistorySettings,
  valueBytes: number,
  before: StoredValue,
): number {
  if (!keepsVersions(keeping)) return 0;
  const written = { writtenAtMs: shard.timeMs, kind: KeyChange.Put };
  return versionsAfter(written, valueBytes, before, keeping.maxVersions ?? 0, Number(isOver(shard, before))).length;
}

/**
 * When the history of a removed key expires. It is 0 (at once) if the bucket no longer keeps history, and infinite
 * (until a purge) if the bucket has no TTL.
 */
export function versionsEndMs(left: StoredValue, keeping: HistorySettings): number {
  if (!keepsVersions(keeping)) return 0;
  const { versionsTtlMs = 0 } = keeping;
  return versionsTtlMs === 0 ? Number.POSITIVE_INFINITY : endedAtMs(left) + versionsTtlMs;
}
