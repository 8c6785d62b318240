/** Whether the replicas of shards hold the same, as the nodes that lead them tell. */
import { highest, isRingraftError, type NodeId, type ShardId } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import {
  type ClusterMap,
  foundingShards,
  type MapBucket,
  type NodeComparisons,
  type ReplicaDifference,
  type ShardComparison,
  type ShardComparisons,
} from '../../protocol/wire/index.js';

/** As `survey` has it. */
const maxAnswerMs = 2000;

/** By shard: the newest comparison of each, and those that are being compared. */
export type ToldComparisons = {
  readonly found: ReadonlyMap<ShardId, ShardComparison>;
  readonly underWay: ReadonlySet<ShardId>;
};

/** Replicas of buckets with a leader, and leaderless copies: they are compared apart. */
export type ComparisonKind = 'led' | 'leaderless';

export type AllComparisons = Readonly<Record<ComparisonKind, ToldComparisons>> & {
  /** Nodes of an earlier version, which compare no leaderless copies. */
  readonly unaware: readonly NodeId[];
};

export type ComparisonOrder = Partial<Readonly<Record<ComparisonKind, readonly ShardId[]>>>;

function gathered(told: readonly (ShardComparisons | undefined)[]): ToldComparisons {
  const found = new Map<ShardId, ShardComparison>();
  const underWay = new Set<ShardId>();
  for (const one of told) {
    for (const id of one?.underWay ?? []) underWay.add(id);
    for (const comparison of one?.comparisons ?? []) {
      // Who has not heard that another one leads, or compares, knows less.
      if ((found.get(comparison.shardId)?.index ?? 0) <= comparison.index) found.set(comparison.shardId, comparison);
    }
  }
  return { found, underWay };
}

/** Asks every node. Those in `order` are compared anew; then a refusal is thrown, else whoever does not answer tells nothing. */
export async function askComparisons(
  client: RingraftClient,
  { nodes }: ClusterMap,
  timeoutMs: number,
  { led = [], leaderless = [] }: ComparisonOrder = {},
): Promise<AllComparisons> {
  const isOrder = led.length + leaderless.length > 0;
  const ask = async (node: NodeId): Promise<NodeComparisons | undefined> => {
    try {
      return await client.comparisons(node, Math.min(maxAnswerMs, timeoutMs), led, leaderless);
    } catch (error) {
      const isAway = isRingraftError(error, 'UNREACHABLE') || isRingraftError(error, 'TIMEOUT');
      if (isAway || (!isOrder && isRingraftError(error, 'BAD_REQUEST'))) return undefined;
      throw error;
    }
  };
  const told = await Promise.all(nodes.map(({ id }) => ask(id)));
  return {
    led: gathered(told),
    leaderless: gathered(told.map((one) => one?.leaderless)),
    unaware: nodes.flatMap(({ id }, at) => (told[at] === undefined || told[at].leaderless !== undefined ? [] : [id])),
  };
}

/** Of the replicas of all shards, what concerns one bucket. */
export type BucketReplicas = {
  readonly shards: number;
  /** How many of them were compared. */
  readonly compared: number;
  /** The one that was compared first; null: none was. */
  readonly checkedAgoMs: number | null;
  readonly differing: readonly { readonly shard: ShardId; readonly difference: ReplicaDifference }[];
  /** Nodes whose replicas could not be compared. */
  readonly missing: readonly { readonly shard: ShardId; readonly nodes: readonly NodeId[] }[];
};

export function replicasOfBucket(
  { id: bucketId, merging }: MapBucket,
  map: ClusterMap,
  { found }: ToldComparisons,
): BucketReplicas {
  const shards = merging === undefined ? map.shards : foundingShards(map);
  const comparisons = shards.flatMap(({ id }) => found.get(id) ?? []);
  return {
    shards: shards.length,
    compared: comparisons.length,
    checkedAgoMs: comparisons.length === 0 ? null : highest(comparisons.map(({ agoMs }) => agoMs)),
    differing: comparisons.flatMap(({ shardId: shard, difference }) =>
      difference?.buckets.includes(bucketId) === true ? [{ shard, difference }] : [],
    ),
    missing: comparisons.flatMap(({ shardId: shard, missing }) =>
      missing === undefined ? [] : [{ shard, nodes: missing }],
    ),
  };
}
