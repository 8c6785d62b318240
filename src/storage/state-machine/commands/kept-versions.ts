/** Which older versions go with what a command leaves, in buckets that keep them. The others pay nothing for it. */
import { emptyBytes } from '../../../base/index.js';
import { type Command, KeyChange } from '../../../protocol/wire/index.js';
import { isLive, type StoredValue } from '../records/stored-values.js';
import { endedAtMs, isRemoved, versionsAfter } from '../records/versions.js';
import type { ShardState } from '../shards/shard-state.js';

/** A command, or something else that is written and keeps none. */
export type Keeping = Partial<Pick<Command, 'maxVersions' | 'versionsTtlMs'>>;

export const keepsVersions = ({ maxVersions = 0 }: Keeping): boolean => maxVersions > 1;

const isOver = (shard: ShardState, held: StoredValue): boolean => !isRemoved(held) && !isLive(held, shard.timeMs);

/** Take the revision of the new version after this: where a value was over that is replaced, its end is a version with a revision, too. */
export function versionsWith(
  shard: ShardState,
  keeping: Keeping,
  kind: KeyChange,
  valueBytes: number,
  before: StoredValue | undefined,
): Buffer {
  if (!keepsVersions(keeping)) return emptyBytes;
  const endRevision = before !== undefined && isOver(shard, before) && kind === KeyChange.Put ? ++shard.revision : 0;
  const written = { writtenAtMs: shard.timeMs, kind };
  return versionsAfter(written, valueBytes, before, keeping.maxVersions ?? 0, endRevision);
}

/** The length of what `versionsWith` would give for a put. It takes no revision. */
export function versionBytesAfterPut(
  shard: ShardState,
  keeping: Keeping,
  valueBytes: number,
  before: StoredValue,
): number {
  if (!keepsVersions(keeping)) return 0;
  const written = { writtenAtMs: shard.timeMs, kind: KeyChange.Put };
  return versionsAfter(written, valueBytes, before, keeping.maxVersions ?? 0, Number(isOver(shard, before))).length;
}

/**
 * When the versions go that are left of a key: of a bucket that keeps none any more at once (0), of one whose values stay, when somebody
 * purges them (infinite).
 */
export function versionsEndMs(left: StoredValue, keeping: Keeping): number {
  if (!keepsVersions(keeping)) return 0;
  const { versionsTtlMs = 0 } = keeping;
  return versionsTtlMs === 0 ? Number.POSITIVE_INFINITY : endedAtMs(left) + versionsTtlMs;
}
