/** The checks that a leader makes before it proposes a put that attaches its key to a lease. */
import { type ShardId, userKeyOf } from '../../../../base/index.js';
import {
  areLocksSuspended,
  type ClusterMap,
  ConditionKind,
  decodeLease,
  type MapBucket,
  type Operation,
  OperationKind,
  type OperationResult,
  RefusalReason,
} from '../../../../protocol/wire/index.js';
import type { ShardLease, StateMachine } from '../../../../storage/state-machine/index.js';
import { lockQueuePrefixOf } from '../lock-keys.js';
import { errorResult } from '../results.js';

export class LeaseRules {
  constructor(private readonly store: Pick<StateMachine, 'leasesOf' | 'droppedBuckets'>) {}

  /** The TTL of a write that specifies none. A leased key expires with its lease, never by its bucket's TTL. */
  defaultTtlMs({ lease }: Operation, bucket: MapBucket | undefined): number {
    return lease === undefined ? (bucket?.ttlMs ?? 0) : 0;
  }

  /**
   * Whether the write would acquire a lock that a client may still hold through a lease lost in a forced recovery. Such
   * a write is an entry in a lock's wait queue, or a put-if-absent of a leased key.
   */
  isLockFrozenAfterRecovery({ kind, key, lease, condition }: Operation, map: ClusterMap, wallMs: number): boolean {
    if (!areLocksSuspended(map, wallMs) || kind === OperationKind.Restore) return false;
    if (lease === undefined) return kind === OperationKind.GrantLease && lockQueuePrefixOf(key) !== undefined;
    return condition === ConditionKind.Absent || lockQueuePrefixOf(key) !== undefined;
  }

  /**
   * Returns the refusal of a put that must wait. A client may believe that it holds a lock in the bucket that this one
   * replaced, until its lease there ends. The shard knows all such leases only once it has dropped that bucket.
   */
  checkReplacedBucketLeases(
    shardId: ShardId,
    operation: Operation,
    { name, replaces }: MapBucket,
  ): OperationResult | undefined {
    const { requestId, key, lease, condition } = operation;
    if (lease === undefined || replaces === undefined) return undefined;
    const lockQueuePrefix = decodeLease(lease).name.equals(key) ? lockQueuePrefixOf(key) : undefined;
    if (lockQueuePrefix === undefined && condition !== ConditionKind.Absent) return undefined;
    const isConflicting = (orphanedLease: ShardLease): boolean =>
      lockQueuePrefix === undefined || lockQueuePrefixOf(orphanedLease.name) === lockQueuePrefix;
    for (const id of replaces) {
      if (!this.store.droppedBuckets(shardId).has(id))
        return errorResult(requestId, 'BUSY', `nothing was written: bucket ${name} was just replaced; retry shortly`);
      for (const orphanedLease of this.store.leasesOf(shardId).orphansWithSameTag(id, key)) {
        if (!isConflicting(orphanedLease)) continue;
        const message = `nothing was written: the bucket was replaced while lease ${userKeyOf(orphanedLease.name)} was held; wait until that lease ends, or revoke it`;
        return { ...errorResult(requestId, 'BUSY', message), reason: RefusalReason.LeaseHeld };
      }
    }
    return undefined;
  }
}
