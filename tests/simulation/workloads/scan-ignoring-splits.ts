/** Scans a leaderless bucket as a client of release 0.2 does: it ignores all splits, and names the shards of the bootstrap. */
import { emptyBytes, keyAfter, RingraftError } from '../../../src/base/index.js';
import { isLeaderless, type LeaderlessBucket } from '../../../src/node/leaderless/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  foundingShards,
  type ScanRequest,
  type ShardScanPage,
} from '../../../src/protocol/wire/index.js';
import { PageBudget } from '../../../src/storage/state-machine/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimNode } from '../world/sim-node.js';
import { leaderlessOf, replicaNodesAmong } from './leaderless-buckets.js';

/** Small, so that the pages of several nodes are merged and cut. */
const keysPerPage = 3;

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

/** Returns the keys, sorted. Rejects with NO_LEADER if the first replica of a shard does not serve it. */
export async function scanIgnoringSplits(
  map: ClusterMap,
  nodes: readonly SimNode[],
  name: string,
  reverse = false,
): Promise<readonly string[]> {
  const bucket = map.buckets.filter(isLeaderless).find((candidate) => candidate.name === name) as LeaderlessBucket;
  const keys: string[] = [];
  for (const shard of foundingShards(map)) {
    const node = replicaNodesAmong(nodes, shard)[0] as SimNode;
    const scanTarget = { bucketId: bucket.id, shards: [shard.id], shardCount: map.shards.length, mapEpoch: map.epoch };
    const scanOptions = {
      limit: keysPerPage,
      maxBytes: 0,
      keysOnly: false,
      reverse,
      withOver: false,
      level: ConsistencyLevel.One,
    };
    for (let bounds = { gte: emptyBytes, lt: emptyBytes }; ;) {
      const { pairs, more, resumeAfter, notLed } = await pageOf(
        node,
        { ...scanTarget, ...scanOptions, ...bounds },
        bucket,
      );
      if (notLed.length > 0) throw new RingraftError('NO_LEADER', `${node.id} does not serve shard ${shard.id}`);
      if (pairs.length > keysPerPage) throw new Violation('scan', `a page of ${keysPerPage} keys has ${pairs.length}`);
      keys.push(...pairs.map(({ key }) => key.toString()));
      if (!more) break;
      bounds = reverse ? { ...bounds, lt: resumeAfter } : { ...bounds, gte: keyAfter(resumeAfter) };
    }
  }
  return keys.sort();
}
