/**
 * Keeps leases within their share of the node's memory limit. Every replica holds all leases of its shard in memory,
 * and they cannot be evicted. A leader counts the leases of all replicas on its node. Renewals, revocations and writes
 * to keys that are already leased are never refused.
 */
import type { Clock, ShardId } from '../../../../base/index.js';
import { type Operation, OperationKind } from '../../../../protocol/wire/index.js';
import type { StateMachine } from '../../../../storage/state-machine/index.js';
import type { HostLimits } from '../../groups/options.js';

/** How long the sum over all replicas is cached, so that it is not computed for every write. */
const recountIntervalMs = 20;

export type LeaseMemoryDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly store: Pick<StateMachine, 'leasesOf'>;
  readonly groups: Iterable<{ readonly shardId: ShardId; readonly isReadable: boolean }>;
  readonly options: { readonly limits: Pick<HostLimits, 'maxLeaseBytes'> };
};

export class LeaseMemory {
  private cachedBytes = 0;
  private lastCountMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: LeaseMemoryDeps,
    private readonly counters: { leasesRefused: number },
  ) {}

  /** Returns undefined if the write adds no lease or leased key, or if there is enough memory for it. */
  checkLeaseMemoryLimit(shardId: ShardId, { kind, lease, bucketId, key }: Operation): string | undefined {
    const isGrant = kind === OperationKind.GrantLease;
    if (!isGrant && lease === undefined) return undefined;
    const { store, options } = this.deps;
    const { maxLeaseBytes } = options.limits;
    if (maxLeaseBytes === undefined || this.totalLeaseBytes() < maxLeaseBytes) return undefined;
    const leases = store.leasesOf(shardId);
    if ((isGrant ? leases.find(bucketId, key) : leases.attachmentOf(bucketId, key)) !== undefined) return undefined;
    this.counters.leasesRefused++;
    return `leases and their keys have used up their ${maxLeaseBytes} bytes of this node's memory limit; revoke leases, or raise the limit`;
  }

  private totalLeaseBytes(): number {
    const { clock, store, groups } = this.deps;
    const nowMs = clock.nowMs();
    if (nowMs - this.lastCountMs < recountIntervalMs) return this.cachedBytes;
    this.lastCountMs = nowMs;
    this.cachedBytes = 0;
    for (const { shardId, isReadable } of groups) if (isReadable) this.cachedBytes += store.leasesOf(shardId).bytes;
    return this.cachedBytes;
  }
}
