/** Collects the traffic statistics (hot keys and slow operations) of all nodes. */
import { isRingraftError } from '../../base/index.js';
import type { ClusterMap, NodeTraffic } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';

export type ClusterTraffic = {
  readonly map: ClusterMap;
  readonly nodes: readonly (NodeTraffic & { readonly node: string })[];
  /** The nodes that did not respond, or that run an older release without these statistics. */
  readonly silent: readonly string[];
};

export async function fetchTraffic(client: RingraftClient, timeoutMs: number): Promise<ClusterTraffic> {
  const { map } = await client.map(timeoutMs);
  const silent: string[] = [];
  const requests = map.nodes.map(async ({ id: node }) => {
    try {
      return [{ ...(await client.traffic(node, timeoutMs)), node }];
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
