/** What a leader decides about a put that attaches its key to a lease, before it proposes it. */
import type { ShardId } from '../../../base/index.js';
import {
  areLocksHeld,
  type ClusterMap,
  ConditionKind,
  decodeLease,
  heldLeaseWords,
  type MapBucket,
  type Operation,
  OperationKind,
} from '../../../protocol/wire/index.js';
import type { Lease, StateMachine } from '../../../storage/state-machine/index.js';
import { lineOf } from './lock-keys.js';

export class LeaseRules {
  constructor(private readonly store: Pick<StateMachine, 'leasesOf' | 'droppedBuckets'>) {}

  /** The TTL of a write that names none. A leased key ends with its lease, and never by the TTL of its bucket. */
  defaultTtlMs({ lease }: Operation, bucket: MapBucket | undefined): number {
    return lease === undefined ? (bucket?.ttlMs ?? 0) : 0;
  }

  /**
   * Whether the write would acquire a lock while a client may still hold it by a lease that a forced recovery has lost. That is a place in a line,
   * or a leased key that is written only if absent.
   */
  isHeldBack({ kind, key, lease, condition }: Operation, map: ClusterMap, wallMs: number): boolean {
    if (!areLocksHeld(map, wallMs) || kind === OperationKind.Restore) return false;
    if (lease === undefined) return kind === OperationKind.GrantLease && lineOf(key) !== undefined;
    return condition === ConditionKind.Absent || lineOf(key) !== undefined;
  }

  /**
   * Why the put has to wait; undefined: it need not. A client may still believe that it holds a lock of the bucket that this one
   * replaced, until its lease there has ended. Once the shard has dropped that bucket, it knows all such leases.
   */
  whyWaits(shardId: ShardId, operation: Operation, { name, replaces }: MapBucket): string | undefined {
    const { key, lease, condition } = operation;
    if (lease === undefined || replaces === undefined) return undefined;
    const line = decodeLease(lease).name.equals(key) ? lineOf(key) : undefined;
    if (line === undefined && condition !== ConditionKind.Absent) return undefined;
    const isInTheWay = (orphan: Lease): boolean => line === undefined || lineOf(orphan.name) === line;
    for (const id of replaces) {
      if (!this.store.droppedBuckets(shardId).has(id))
        return `nothing was written: bucket ${name} was replaced a moment ago`;
      for (const orphan of this.store.leasesOf(shardId).orphansBeside(id, key)) {
        if (isInTheWay(orphan))
          return `${heldLeaseWords} ${orphan.name} was held, which has to end or be revoked first`;
      }
    }
    return undefined;
  }
}
