/** Scans a leaderless bucket as a client of release 0.2 does: it ignores all splits, and names the shards of the bootstrap. */
import { emptyBytes, keyAfter, RingraftError } from '../../src/base/index.js';
import { isLeaderless, type LeaderlessBucket } from '../../src/node/leaderless/index.js';
import {
  type ClusterMap,
  ConsistencyLevel,
  foundingShards,
  type ScanPage,
  type ScanRequest,
} from '../../src/protocol/wire/index.js';
import { PageBudget } from '../../src/storage/state-machine/index.js';
import { Violation } from './checks.js';
import { leaderlessOf, replicasAmong } from './leaderless-buckets.js';
import type { SimNode } from './sim-node.js';

/** Small, so that the pages of several nodes are merged and cut. */
const pageKeys = 3;

function pageOf({ host, life }: SimNode, request: ScanRequest, bucket: LeaderlessBucket): Promise<ScanPage> {
  return new Promise((resolve, reject) => {
    const leaderless = host && leaderlessOf(host);
    if (leaderless === undefined || life === undefined) throw new RingraftError('BUSY', 'the node is down');
    const limits = { maxBytes: 100_000, budget: new PageBudget() };
    life.run(() => leaderless.scan(request, bucket, limits, (error, page) => (error ? reject(error) : resolve(page))));
  });
}

/** Returns the keys, sorted. Rejects with NO_LEADER if the first replica of a shard does not serve it. */
export async function foundingScan(
  map: ClusterMap,
  nodes: readonly SimNode[],
  name: string,
  reverse = false,
): Promise<readonly string[]> {
  const bucket = map.buckets.filter(isLeaderless).find((one) => one.name === name) as LeaderlessBucket;
  const keys: string[] = [];
  for (const shard of foundingShards(map)) {
    const node = replicasAmong(nodes, shard)[0] as SimNode;
    const asked = { bucketId: bucket.id, shards: [shard.id], shardCount: map.shards.length, mapEpoch: map.epoch };
    const form = {
      limit: pageKeys,
      maxBytes: 0,
      keysOnly: false,
      reverse,
      withOver: false,
      level: ConsistencyLevel.One,
    };
    for (let bounds = { gte: emptyBytes, lt: emptyBytes }; ; ) {
      const { pairs, more, resumeAfter, notLed } = await pageOf(node, { ...asked, ...form, ...bounds }, bucket);
      if (notLed.length > 0) throw new RingraftError('NO_LEADER', `${node.id} does not serve shard ${shard.id}`);
      if (pairs.length > pageKeys) throw new Violation('scan', `a page of ${pageKeys} keys has ${pairs.length}`);
      keys.push(...pairs.map(({ key }) => key.toString()));
      if (!more) break;
      bounds = reverse ? { ...bounds, lt: resumeAfter } : { ...bounds, gte: keyAfter(resumeAfter) };
    }
  }
  return keys.sort();
}
