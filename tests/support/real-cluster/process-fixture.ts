/** For tests of a kvd that runs several nodes: keys that must survive, and waiting until each node has replicas. */

import type { DirectClient } from '../../../src/client/direct/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import { until } from '../until.js';

export const hangTimeoutMs = 120_000;
export const keys = Array.from({ length: 40 }, (_, at) => `key-${at}`);

/** Waits until the map has these nodes, as `id@host`, each with a replica, and no move is in progress. */
export async function untilSpread(client: DirectClient, expectedNodes: string): Promise<void> {
  await until(expectedNodes, async () => {
    const { map } = (await client.admin.manage({ op: 'map' })) as { map: ClusterMap };
    const nodesWithReplicas = new Set(map.shards.flatMap(({ replicas }) => replicas.map(({ nodeId }) => nodeId)));
    const isStable =
      map.shards.every(({ leaving }) => leaving.length === 0) && nodesWithReplicas.size === map.nodes.length;
    return isStable && map.nodes.map(({ id, host }) => `${id}@${host}`).join(' ') === expectedNodes;
  });
}

export const valuesIn = (client: DirectClient) =>
  Promise.all(keys.map(async (key) => (await client.get('default', key))?.value.toString()));
