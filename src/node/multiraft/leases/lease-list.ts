/** Paginates the leases for `kvctl lease ls`, ordered by shard id and then by revision. */
import { type BucketId, userKeyOf } from '../../../base/index.js';
import type { LeasePosition, ListedLease, ListedLeases } from '../../../protocol/wire/index.js';
import type { ShardLease } from '../../../storage/state-machine/index.js';

const maxLeasesPerPage = 2000;
/**
 * The maximum total size of the names in one page. In base64 and with the other fields, they fit into a 1 MiB message.
 */
const maxNameBytes = 256 * 1024;

export type ListedShard = {
  readonly shardId: number;
  readonly leases: Iterable<ShardLease>;
  readonly leftMs: (lease: ShardLease) => number;
};

export function leasePage(
  shards: readonly ListedShard[],
  bucketId: BucketId,
  after: LeasePosition = { shard: 0, revision: 0 },
): ListedLeases {
  const listedLeases: ListedLease[] = [];
  let nameBytes = 0;
  let lastPosition = after;
  const remainingShards = shards.filter(({ shardId }) => shardId >= after.shard).sort((a, b) => a.shardId - b.shardId);
  for (const { shardId, leases, leftMs } of remainingShards) {
    const afterRevision = shardId === after.shard ? after.revision : 0;
    for (const lease of leases) {
      const { revision, ttlMs: grantedMs, keys, name } = lease;
      if (revision <= afterRevision || lease.bucketId !== bucketId || lease.isEnded) continue;
      if (listedLeases.length === maxLeasesPerPage || nameBytes >= maxNameBytes)
        return { leases: listedLeases, more: true, last: lastPosition };
      listedLeases.push({
        name: userKeyOf(name).toString('base64'),
        revision,
        leftMs: leftMs(lease),
        grantedMs,
        keyCount: keys.size,
      });
      nameBytes += name.length;
      lastPosition = { shard: shardId, revision };
    }
  }
  return { leases: listedLeases, more: false };
}
