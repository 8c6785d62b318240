/** Collects the leases of a bucket from the leaders of its shards. */

import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ListedLease } from '../../protocol/wire/index.js';
import { hasBucket } from './buckets.js';

export type BucketLeases = {
  /** Sorted by name. */
  readonly leases: readonly (Omit<ListedLease, 'name'> & { readonly name: Buffer })[];
  /** The nodes that did not respond. The leases of the shards that they lead are missing. */
  readonly silent: readonly string[];
  /** Whether a node has more leases than it can list. */
  readonly isTruncated: boolean;
};

export async function fetchLeases(client: ClusterClient, bucket: string, timeoutMs: number): Promise<BucketLeases> {
  const map = await client.latestMap(hasBucket(bucket), timeoutMs);
  const { id } = await client.bucketNamed(bucket);
  const nodes = [
    ...new Set(map.shards.flatMap(({ replicas, leaving }) => [...replicas.map(({ nodeId }) => nodeId), ...leaving])),
  ];
  const outcomes = await Promise.allSettled(nodes.map((node) => client.admin.leases(node, id, timeoutMs)));
  const responses = outcomes.flatMap((response) => (response.status === 'fulfilled' ? [response.value] : []));
  const leases = responses
    .flatMap((response) => response.leases)
    .map(({ name, ...leaseInfo }) => ({ name: Buffer.from(name, 'base64'), ...leaseInfo }))
    .sort((left, right) => Buffer.compare(left.name, right.name));
  const silent = nodes.filter((_, index) => outcomes[index]?.status === 'rejected');
  return { leases, silent, isTruncated: responses.some(({ more }) => more) };
}
