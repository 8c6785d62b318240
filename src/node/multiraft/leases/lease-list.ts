/** Paginates the leases for `kvctl lease ls`, ordered by shard id and then by revision. */
import { type BucketId, userKeyOf } from '../../../base/index.js';
import type { LeasePosition, ListedLease, ListedLeases } from '../../../protocol/wire/index.js';
import type { Lease } from '../../../storage/state-machine/index.js';

const maxListed = 2000;
/**
 * The maximum total size of the names in one page. In base64 and with the other fields, they fit into a 1 MiB message.
 */
const maxNameBytes = 256 * 1024;

export type ListedShard = {
  readonly shardId: number;
  readonly leases: Iterable<Lease>;
  readonly leftMs: (lease: Lease) => number;
};

export function leasePage(
  shards: readonly ListedShard[],
  bucketId: BucketId,
  after: LeasePosition = { shard: 0, revision: 0 },
): ListedLeases {
  const found: ListedLease[] = [];
  let nameBytes = 0;
  let last = after;
  const left = shards.filter(({ shardId }) => shardId >= after.shard).sort((one, other) => one.shardId - other.shardId);
  for (const { shardId, leases, leftMs } of left) {
    const known = shardId === after.shard ? after.revision : 0;
    for (const lease of leases) {
      const { revision, ttlMs: grantedMs, keys, name } = lease;
      if (revision <= known || lease.bucketId !== bucketId || lease.isOver) continue;
      if (found.length === maxListed || nameBytes >= maxNameBytes) return { leases: found, more: true, last };
      found.push({
        name: userKeyOf(name).toString('base64'),
        revision,
        leftMs: leftMs(lease),
        grantedMs,
        keyCount: keys.size,
      });
      nameBytes += name.length;
      last = { shard: shardId, revision };
    }
  }
  return { leases: found, more: false };
}
