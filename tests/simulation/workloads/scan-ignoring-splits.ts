/** Scans a leaderless bucket as a client does whose map has none of the splits. */
import { emptyBytes, RingraftError, type ShardId } from '../../../src/base/index.js';
import { isLeaderless, type LeaderlessBucket } from '../../../src/node/leaderless/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  foundingShards,
  type ScanRequest,
  type ShardScanPage,
} from '../../../src/protocol/wire/index.js';
import { PageBudget } from '../../../src/storage/state-machine/index.js';
import type { SimNode } from '../world/sim-node.js';
import { leaderlessOf, replicaNodesAmong } from './leaderless-buckets.js';

function pageOf({ host, process }: SimNode, request: ScanRequest, bucket: LeaderlessBucket): Promise<ShardScanPage> {
  return new Promise((resolve, reject) => {
    const leaderless = host && leaderlessOf(host);
    if (leaderless === undefined || process === undefined) throw new RingraftError('BUSY', 'the node is down');
    const limits = { maxBytes: 100_000, budget: new PageBudget() };
    process.run(() =>
      leaderless.scan(request, bucket, limits, (error, page) => (error ? reject(error) : resolve(page))),
    );
  });
}

/** Returns the split shards that a replica serves to such a client, which would then miss the keys of the other halves. */
export async function splitShardsServedWhole(
  map: ClusterMap,
  nodes: readonly SimNode[],
  name: string,
): Promise<readonly ShardId[]> {
  const bucket = map.buckets.filter(isLeaderless).find((candidate) => candidate.name === name) as LeaderlessBucket;
  const knownShards = foundingShards(map);
  const servedShards: ShardId[] = [];
  for (const shard of knownShards.filter(({ id }) => map.shards.some(({ split }) => split?.from === id))) {
    const request = {
      bucketId: bucket.id,
      shards: [shard.id],
      shardCount: knownShards.length,
      namesHalves: true,
      mapEpoch: 1,
      gte: emptyBytes,
      lt: emptyBytes,
      limit: 1,
      maxBytes: 0,
      keysOnly: false,
      reverse: false,
      withOver: false,
      level: ConsistencyLevel.One,
    };
    const { notLed } = await pageOf(replicaNodesAmong(nodes, shard)[0] as SimNode, request, bucket);
    if (notLed.length === 0) servedShards.push(shard.id);
  }
  return servedShards;
}
