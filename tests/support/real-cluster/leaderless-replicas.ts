/** A leaderless write succeeds without its quorum if a replica is slow, and a scan reads only one replica. */
import { isDeepStrictEqual } from 'node:util';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { until } from '../until.js';

/** Waits until all nodes have the same keys and values. Every node must have a replica of every shard. */
export async function untilReplicasAgree(client: DirectClient, bucket: string): Promise<void> {
  const { nodes, shards } = (await client.map()).map;
  const pairsAt = async (node: string) => {
    const pairs = [];
    for await (const { key, value } of client.scanReplicas(bucket, node, shards)) pairs.push([key, value]);
    return pairs;
  };
  await until(`the replicas of ${bucket} agree`, async () => {
    const [first, ...others] = await Promise.all(nodes.map(({ id }) => pairsAt(id)));
    return others.every((pairs) => isDeepStrictEqual(pairs, first));
  });
}
