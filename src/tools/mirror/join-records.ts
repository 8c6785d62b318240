/**
 * Records which local buckets have been joined with a leaderless bucket of another site. From then on the remote bucket
 * has writes from this cluster's nodes. The nodes' logical clocks are shared by all local buckets, so every local
 * bucket claims forever to have seen those writes.
 *
 * Invariant: no other local bucket with writes of its own is joined with that remote bucket. It would treat those
 * writes as deleted, and replicate the deletions to the other site.
 */
import { RingraftError } from '../../base/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import { type MapBucket, type Mirroring, mirrorsBucket } from '../../protocol/wire/index.js';

const joinKeyPrefixOf = ({ bucket }: Mirroring): string => `joined/${bucket}/`;

export async function recordJoin(client: DirectClient, { id }: MapBucket, mirror: Mirroring): Promise<void> {
  await client.put(mirrorsBucket, `${joinKeyPrefixOf(mirror)}${id}`, mirror.from);
}

/**
 * Throws CONFLICT if this bucket has writes of its own and another local bucket was joined with the same remote bucket
 * before. `liveBuckets` is all local buckets. A site can have several addresses, so the record of a removed bucket counts
 * whichever address it names.
 */
export async function refuseSecondJoin(
  client: DirectClient,
  { id, name, merging }: MapBucket,
  mirror: Mirroring,
  liveBuckets: readonly MapBucket[],
): Promise<void> {
  if (merging === undefined || merging.sharedSince === merging.since) return;
  const prefix = joinKeyPrefixOf(mirror);
  for await (const { key, value } of client.scan(mirrorsBucket, { prefix: Buffer.from(prefix), available: false })) {
    const otherId = Number(key.toString().slice(prefix.length));
    const isOtherRemote = value.toString() !== mirror.from && liveBuckets.some((bucket) => bucket.id === otherId);
    if (otherId === id || isOtherRemote) continue;
    const reason = `another bucket of this cluster has replicated with ${mirror.bucket} before, so mirroring it into ${name} would delete that bucket's writes on both sites`;
    const remedy = `export the keys that only ${name} has, remove ${name}, and run: kvctl mirror create ${name} --from ${mirror.from} --merge ${merging.kind}`;
    throw new RingraftError('CONFLICT', `${reason}. Instead, ${remedy}`, { happened: 'no' });
  }
}
