/** The leaderless buckets of simulation runs, and accessors for the nodes' replicas of them. */
import { type BucketId, newestFeatureLevel, type ShardId } from '../../src/base/index.js';
import type { ClusterTime, Leaderless } from '../../src/node/leaderless/index.js';
import type { StoredReplica } from '../../src/node/leaderless/replicas/stored-replica.js';
import type { Host } from '../../src/node/multiraft/index.js';
import {
  type ClusterMap,
  type MapBucket,
  type MapShard,
  mergeKinds,
  type RequestedBucketSettings,
  wholeBucket,
} from '../../src/protocol/wire/index.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

const firstId = 11;

/** Draws the quorums from the seed, and adds a bucket of maps with a TTL. */
export function drawBuckets(world: World): readonly MapBucket[] {
  const [writeQuorum, readQuorum] = [world.pick([1, 2, 2, 3]), world.pick([1, 2, 2])];
  const usual = bucketsWith(writeQuorum, readQuorum);
  const merging = { kind: 'map', writeQuorum, readQuorum, isStrict: false } as const;
  const id = (firstId + usual.length) as BucketId;
  return [...usual, wholeBucket({ id, name: 'carts', mode: 'leaderless', merging, ttlMs: world.pick([400, 1500]) })];
}

/** One bucket of each merge kind, and a strict one. */
export function bucketsWith(writeQuorum: number, readQuorum: number): readonly MapBucket[] {
  const usual = mergeKinds.map((kind) => ({ name: kind, merging: { kind, writeQuorum, readQuorum, isStrict: false } }));
  const strict = {
    name: 'strict',
    merging: { kind: 'siblings', writeQuorum: 2, readQuorum: 2, isStrict: true },
  } as const;
  return [...usual, strict].map((bucket, at) =>
    wholeBucket({ ...bucket, id: (firstId + at) as BucketId, mode: 'leaderless' }),
  );
}

/** Marks the buckets as created in epoch 1 and shared with another site since `epoch`. */
export const sharedSince = (buckets: readonly MapBucket[], epoch: number): readonly MapBucket[] =>
  buckets.map(({ merging, ...bucket }) => ({
    ...bucket,
    ...(merging && { merging: { ...merging, since: 1, sharedSince: epoch } }),
  }));

/** The buckets in the form that an admin command or a configuration uses. */
export const wishesOf = (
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
  level: newestFeatureLevel,
  buckets: [...map.buckets, ...buckets],
});

/** The node's leaderless subsystem, or undefined if it has not started yet. */
export const leaderlessOf = (host: Host): Leaderless | undefined =>
  Reflect.get(host, 'leaderless') as Leaderless | undefined;

/** The node's cluster time. */
export const timeOf = (host: Host): ClusterTime =>
  (Reflect.get(host, 'parts') as { readonly clock: ClusterTime }).clock;

/** The node's leaderless replicas, by shard. */
export function copiesOf(host: Host | undefined): ReadonlyMap<ShardId, StoredReplica> {
  const part = host === undefined ? undefined : leaderlessOf(host);
  if (part === undefined) return new Map();
  const copies = Reflect.get(part, 'copies') as Iterable<StoredReplica>;
  return new Map([...copies].map((copy) => [copy.shardId, copy]));
}

export const replicasAmong = (nodes: readonly SimNode[], shard: MapShard): readonly SimNode[] =>
  nodes.filter(({ id }) => shard.replicas.some(({ nodeId }) => nodeId === id));

/**
 * Describes what remains until every replica is on its node and each shard has converged. Undefined if nothing does.
 */
export function leftOfCopies({ shards }: ClusterMap, nodes: readonly SimNode[]): string | undefined {
  for (const shard of shards) {
    const homes = replicasAmong(nodes, shard);
    const held = nodes.flatMap((node) => {
      const copy = copiesOf(node.host).get(shard.id);
      return copy === undefined ? [] : [{ node, copy }];
    });
    const guest = held.find(({ node }) => !homes.includes(node));
    if (guest !== undefined) return `${guest.node.id} holds a copy of shard ${shard.id} still`;
    if (held.length > 0 && held.length < homes.length) return `a replica of shard ${shard.id} has no copy`;
    for (const { node, copy } of held) {
      if (!copy.isWhole) return `the copy of shard ${shard.id} on ${node.id} is not whole`;
      for (const other of held) {
        if (copy.copy.clock.includes(other.copy.copy.clock)) continue;
        return `${node.id} lacks something of shard ${shard.id} that ${other.node.id} has`;
      }
    }
  }
  return undefined;
}
