/** The changes of a key that mean something different in sharded and in ordered buckets. */
import type { KeyName, KeyPlan } from '../../../../protocol/wire/index.js';
import type { VersionList } from '../../records/ordered-versions.js';
import type { StoredValue } from '../../records/stored-values.js';
import type { ShardState } from '../../shards/shard-state.js';
import type { HistorySettings } from './key-history.js';

/** The key of a command, its history settings, and what a new value records of its lifetime. */
export type KeyTarget = KeyName & HistorySettings & Pick<KeyPlan, 'hasOwnTtl' | 'keepsLease'>;

/** `previous` is the key's stored value. A method that returns a number returns the revision of its change, or 0. */
export type BucketWriter = {
  /** `previous` is given if it was looked up, since memory may not know the key. */
  put(shard: ShardState, target: KeyTarget, expiresAtMs: number, value: Buffer, previous?: StoredValue): number;
  /** Like `put`, for a key that the caller then attaches to a lease. */
  putLeased(shard: ShardState, target: KeyTarget, expiresAtMs: number, value: Buffer, previous?: StoredValue): number;
  /** Deletes an existing key. */
  remove(shard: ShardState, target: KeyTarget, previous: StoredValue): number;
  /** Like `remove`, but also drops the key's history. */
  purge(shard: ShardState, target: KeyTarget, previous: StoredValue): number;
  /** Removes a value that has expired or lost its lease. */
  expire(shard: ShardState, target: KeyTarget, previous: StoredValue): number;
  /** Like `expire`, for a due expiry hint. Markers get `markerTtlMs`, or the default if it is 0. */
  reclaim(shard: ShardState, target: KeyTarget, previous: StoredValue, markerTtlMs: number): number;
  /** Makes the bucket assign only revisions above `floorRevision`, after a restore, a recovery or a promotion. */
  jumpRevision(shard: ShardState, target: KeyName, floorRevision: number): void;
  /** Writes a key from a backup with its original versions. */
  restore(
    shard: ShardState,
    target: KeyTarget,
    previous: StoredValue | undefined,
    versions: VersionList,
    expiresAtMs: number,
  ): void;
};
