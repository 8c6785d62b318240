/**
 * Decides the expiry time and the lease of a key after a write.
 *
 * Invariants, from the feature `keptLifetimes` on:
 * 1. A plain put replaces both.
 * 2. Any other write keeps the lease. Unless it names a TTL, it also keeps a TTL that the key was given, and restarts
 *    one that is the bucket's. It never makes the key expire sooner.
 */
import { supports } from '../../../base/index.js';
import { hasOwnTtl, type StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import type { KeyChangeSink, KeyWrite } from './effect.js';
import type { KeyTarget } from './writers/bucket-writer.js';

/** What a write is asked to change: the whole entry, only the value, or only the TTL. */
export type WriteScope = 'entry' | 'value' | 'ttl';

/** A key with the lifetime of its next value. */
type LifetimeTarget = KeyTarget & Pick<KeyWrite, 'expiresAtMs'>;

/** Whether the key's expiry time stays as it is. `requestedMs` is the one that the write would give a new key. */
function keepsExpiry(
  shard: ShardState,
  write: KeyWrite,
  scope: WriteScope,
  current: StoredValue,
  requestedMs: number,
): boolean {
  if (scope === 'ttl') return false;
  const { expiresAtMs } = current;
  const isLeased = shard.leases.attachmentOf(write.bucketId, write.key) !== undefined;
  if (scope === 'value' && supports(shard.featureLevel, 'keptLifetimes')) {
    if (write.keepsTtl === true || requestedMs === 0) return true;
    if (write.isDefaultTtl !== true) return false;
    return expiresAtMs === 0 || expiresAtMs >= requestedMs || isLeased || hasOwnTtl(current);
  }
  // A key that only its lease would have removed has no TTL to keep once the write detaches it. It counts as new, so
  // that it does not outlive its bucket's TTL.
  if (write.keepsTtl === true && (expiresAtMs > 0 || write.lease !== undefined || !isLeased)) return true;
  return scope === 'value' && requestedMs === 0;
}

/** Hot path: a put without a TTL is its own target. */
export function targetOf(
  shard: ShardState,
  write: KeyWrite,
  scope: WriteScope,
  current: StoredValue | undefined,
): LifetimeTarget {
  const replacesAll = current === undefined || (scope === 'entry' && write.keepsTtl !== true);
  if (write.expiresAtMs === 0 && replacesAll) return write;
  const { bucketId, key, maxVersions, condition, expectedRevision } = write;
  const requestedMs = shard.toLogTimeExpiry(write.expiresAtMs);
  const isKept = !replacesAll && keepsExpiry(shard, write, scope, current, requestedMs);
  const keepsLifetimes = supports(shard.featureLevel, 'keptLifetimes');
  const mayKeepLease = keepsLifetimes && scope !== 'entry' && current !== undefined && write.lease === undefined;
  const target = {
    bucketId,
    key,
    maxVersions,
    condition,
    expectedRevision,
    expiresAtMs: isKept ? current.expiresAtMs : requestedMs,
    hasOwnTtl: keepsLifetimes && (isKept ? hasOwnTtl(current) : requestedMs > 0 && write.isDefaultTtl !== true),
    keepsLease: mayKeepLease && shard.leases.attachmentOf(bucketId, key) !== undefined,
  };
  return target;
}

/** Stores a key's next value, and returns its revision. */
export const putValue = (
  writer: KeyChangeSink,
  shard: ShardState,
  target: LifetimeTarget,
  value: Buffer,
  previous: StoredValue | undefined,
): number => writer.writerOf(target.key).put(shard, target, target.expiresAtMs, value, previous);
