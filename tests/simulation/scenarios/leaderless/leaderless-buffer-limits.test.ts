/** Goal: what a node buffers and sends for watchers and for another site is bounded. Method: `LeaderlessBench`. */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import type { WatchReadResult } from '../../../../src/node/leaderless/watching/watched-replicas.js';
import { OperationKind } from '../../../../src/protocol/wire/index.js';
import { leaderlessOf, leaderlessReplicasOf } from '../../workloads/leaderless-buckets.js';
import type { SimNode } from '../../world/sim-node.js';
import { benchBucket, LeaderlessBench } from './leaderless-bench.js';

test.serial('changes that exceed one message are reported as forgotten, not skipped silently', async (t) => {
  const bench = await LeaderlessBench.start({ nodes: 5 });
  const shard = bench.map.shards[0] as (typeof bench.map.shards)[number];
  const stranger = bench.nodes.find(({ id }) => shard.replicas.every(({ nodeId }) => nodeId !== id)) as SimNode;
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`).filter((key) => bench.isKeyInShard(shard, key));
  const find = async (): Promise<WatchReadResult> => {
    let found: WatchReadResult | undefined;
    const asked = {
      keys: { bucketId: benchBucket, prefix: emptyBytes, isExact: false },
      shards: [{ shardId: shard.id, seen: new Map() }],
      after: undefined,
    };
    stranger.process?.run(async () => {
      found = await leaderlessOf(stranger.host as never)?.watchedReplicas.read(asked);
    });
    await bench.until(() => found !== undefined, 10_000);
    return found as WatchReadResult;
  };
  const put = async (some: readonly string[]): Promise<void> => {
    for (const key of some) await bench.put(stranger, key, 'x'.repeat(5000));
  };
  await put(keys.slice(0, 2));
  t.like(await find(), { keys: { length: 2 }, shards: [{ needsFullListing: false }] });
  await put(keys.slice(2, 30));
  t.like(await find(), { keys: { length: 0 }, shards: [{ needsFullListing: true }] });
});

test.serial(
  'deletions in a two-site bucket are not queued for tombstone collection, which would never drain them',
  async (t) => {
    const marksAfterDeletion = async (isShared: boolean): Promise<number> => {
      const bench = await LeaderlessBench.start({ merge: 'newest', isShared });
      const [node] = bench.nodes as [SimNode];
      await bench.put(node, 'k', 'v');
      await bench.execute(node, [{ kind: OperationKind.Delete, key: Buffer.from('k'), value: emptyBytes }]);
      return [...leaderlessReplicasOf(node.host).values()].reduce(
        (sum, { tombstoneKeys }) => sum + tombstoneKeys.size,
        0,
      );
    };
    t.is(await marksAfterDeletion(false), 1);
    t.is(await marksAfterDeletion(true), 0);
  },
);
