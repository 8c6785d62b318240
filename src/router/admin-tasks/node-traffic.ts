/** Collects the traffic statistics (hot keys and slow operations) of all nodes. */
import { isRingraftError } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ClusterMap, NodeTraffic } from '../../protocol/wire/index.js';

export type ClusterTraffic = {
  readonly map: ClusterMap;
  readonly nodes: readonly (NodeTraffic & { readonly node: string })[];
  /** The nodes that did not respond. */
  readonly silent: readonly string[];
};

/** Leaves out the keys of the store's own bucket, such as the gates of unique indexes, and those of removed buckets. */
function usersTraffic(map: ClusterMap, { keys, tags, slow, ...traffic }: NodeTraffic): NodeTraffic {
  const bucketIds = new Set<number>(map.buckets.filter(({ isRemoved }) => !isRemoved).map(({ id }) => id));
  const isUsers = ({ bucketId }: { readonly bucketId: number }): boolean => bucketIds.has(bucketId);
  return {
    ...traffic,
    keys: keys.filter(isUsers),
    ...(tags && { tags: tags.filter(isUsers) }),
    slow: slow.filter(isUsers),
  };
}

export async function fetchTraffic(client: ClusterClient, timeoutMs: number): Promise<ClusterTraffic> {
  const { map } = await client.map(timeoutMs);
  const silent: string[] = [];
  const requests = map.nodes.map(async ({ id: node }) => {
    try {
      return [{ ...usersTraffic(map, await client.admin.traffic(node, timeoutMs)), node }];
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      silent.push(node);
      return [];
    }
  });
  return { map, nodes: (await Promise.all(requests)).flat(), silent };
}

export const bucketNameById = ({ buckets }: ClusterMap, id: number): string =>
  buckets.find((bucket) => Number(bucket.id) === id)?.name ?? `bucket ${id}`;
