/** The leaderless buckets of simulation runs, and accessors for the nodes' replicas of them. */
import type { BucketId, ShardId } from '../../../src/base/index.js';
import type { ClusterTime, LeaderlessService } from '../../../src/node/leaderless/index.js';
import type { StoredReplica } from '../../../src/node/leaderless/replicas/stored-replica.js';
import type { Host } from '../../../src/node/multiraft/index.js';
import {
  type ClusterMap,
  type MapBucket,
  type MapShard,
  mergeKinds,
  normalizeBucket,
  type RequestedBucketSettings,
} from '../../../src/protocol/wire/index.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimWorld } from '../world/world.js';

const firstBucketId = 11;

/** Draws the quorums from the seed, and adds a bucket of maps with a TTL. */
export function drawBuckets(world: SimWorld): readonly MapBucket[] {
  const [writeQuorum, readQuorum] = [world.pick([1, 2, 2, 3]), world.pick([1, 2, 2])];
  const baseBuckets = bucketsWith(writeQuorum, readQuorum);
  const merging = { kind: 'map', writeQuorum, readQuorum, isStrict: false } as const;
  const id = (firstBucketId + baseBuckets.length) as BucketId;
  return [
    ...baseBuckets,
    normalizeBucket({ id, name: 'carts', mode: 'leaderless', merging, ttlMs: world.pick([400, 1500]) }),
  ];
}

/** One bucket of each merge kind, and a strict one. */
export function bucketsWith(writeQuorum: number, readQuorum: number): readonly MapBucket[] {
  const baseBuckets = mergeKinds.map((kind) => ({
    name: kind,
    merging: { kind, writeQuorum, readQuorum, isStrict: false },
  }));
  const strict = {
    name: 'strict',
    merging: { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: true },
  } as const;
  return [...baseBuckets, strict].map((bucket, index) =>
    normalizeBucket({ ...bucket, id: (firstBucketId + index) as BucketId, mode: 'leaderless' }),
  );
}

/** Marks the buckets as created in epoch 1 and shared with another site since `epoch`. */
export const markShared = (buckets: readonly MapBucket[], epoch: number): readonly MapBucket[] =>
  buckets.map(({ merging, ...bucket }) => ({
    ...bucket,
    ...(merging && { merging: { ...merging, since: 1, sharedSince: epoch } }),
  }));

/** The buckets in the form that an admin command or a configuration uses. */
export const bucketRequestsOf = (
  buckets: readonly MapBucket[],
): readonly ({ readonly name: string; readonly id: number } & RequestedBucketSettings)[] =>
  buckets.flatMap(({ name, id, merging, ttlMs }) =>
    merging === undefined
      ? []
      : [
          {
            name,
            id,
            ttlMs,
            mode: 'leaderless' as const,
            merge: merging.kind,
            writeQuorum: merging.writeQuorum,
            readQuorum: merging.readQuorum,
            strict: merging.isStrict,
          },
        ],
  );

export const withBuckets = (map: ClusterMap, buckets: readonly MapBucket[]): ClusterMap => ({
  ...map,
  buckets: [...map.buckets, ...buckets],
});

/** The node's leaderless subsystem, or undefined if it has not started yet. */
export const leaderlessOf = (host: Host): LeaderlessService | undefined => host['leaderless'];

/** The node's cluster time. */
export const clusterTimeOf = (host: Host): ClusterTime => host['deps'].clock;

/** The node's leaderless replicas, by shard. */
export function leaderlessReplicasOf(host: Host | undefined): ReadonlyMap<ShardId, StoredReplica> {
  const leaderless = host === undefined ? undefined : leaderlessOf(host);
  if (leaderless === undefined) return new Map();
  return new Map([...leaderless.localReplicas].map((replica) => [replica.shardId, replica]));
}

export const replicaNodesAmong = (nodes: readonly SimNode[], shard: MapShard): readonly SimNode[] =>
  nodes.filter(({ id }) => shard.replicas.some(({ nodeId }) => nodeId === id));

/**
 * Describes what remains until every replica is on its node and each shard has converged. Undefined if nothing does.
 */
export function leaderlessUnsettledReason({ shards }: ClusterMap, nodes: readonly SimNode[]): string | undefined {
  for (const shard of shards) {
    const replicaNodes = replicaNodesAmong(nodes, shard);
    const holders = nodes.flatMap((node) => {
      const replica = leaderlessReplicasOf(node.host).get(shard.id);
      return replica === undefined ? [] : [{ node, replica }];
    });
    const fallback = holders.find(({ node }) => !replicaNodes.includes(node));
    if (fallback !== undefined) return `${fallback.node.id} holds a copy of shard ${shard.id} still`;
    if (holders.length > 0 && holders.length < replicaNodes.length) return `a replica of shard ${shard.id} has no copy`;
    for (const { node, replica } of holders) {
      if (!replica.isComplete) return `the copy of shard ${shard.id} on ${node.id} is not whole`;
      for (const other of holders) {
        if (replica.state.clock.includes(other.replica.state.clock)) continue;
        return `${node.id} lacks something of shard ${shard.id} that ${other.node.id} has`;
      }
    }
  }
  return undefined;
}
