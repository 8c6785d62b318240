/** Collects the results of replica comparisons (consistency checks) from the nodes that ran them. */
import { hasCode, highest, type NodeId, noResponseCodes, type ShardId } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import {
  type ClusterMap,
  leaderlessShards,
  type MapBucket,
  type NodeComparisons,
  type ReplicaDifference,
  type ShardComparison,
  type ShardComparisons,
} from '../../protocol/wire/index.js';

/** The maximum wait for a node's response, the same as in `surveyNodes`. */
const responseTimeoutMs = 2000;

/** The latest comparison of each shard, and the shards whose comparison is in progress. */
export type ReportedComparisons = {
  readonly latestByShard: ReadonlyMap<ShardId, ShardComparison>;
  readonly underWay: ReadonlySet<ShardId>;
};

/** The replicas of Raft buckets (`led`) and those of leaderless buckets are compared separately. */
export type ComparisonKind = 'led' | 'leaderless';

export type AllComparisons = Readonly<Record<ComparisonKind, ReportedComparisons>>;

export type ComparisonSelection = Partial<Readonly<Record<ComparisonKind, readonly ShardId[]>>>;

function mergeComparisons(reports: readonly (ShardComparisons | undefined)[]): ReportedComparisons {
  const latestByShard = new Map<ShardId, ShardComparison>();
  const underWay = new Set<ShardId>();
  for (const report of reports) {
    for (const id of report?.underWay ?? []) underWay.add(id);
    for (const comparison of report?.comparisons ?? []) {
      // The highest index wins: a node that no longer leads or compares the shard may report a stale result.
      if ((latestByShard.get(comparison.shardId)?.index ?? 0) <= comparison.index)
        latestByShard.set(comparison.shardId, comparison);
    }
  }
  return { latestByShard, underWay };
}

/**
 * Queries every node, and starts a new comparison of the shards in the last argument. Unreachable nodes are skipped.
 */
export async function fetchComparisons(
  client: ClusterClient,
  { nodes }: ClusterMap,
  timeoutMs: number,
  { led = [], leaderless = [] }: ComparisonSelection = {},
): Promise<AllComparisons> {
  const queryNode = async (node: NodeId): Promise<NodeComparisons | undefined> => {
    try {
      return await client.admin.comparisons(node, Math.min(responseTimeoutMs, timeoutMs), led, leaderless);
    } catch (error) {
      if (hasCode(error, noResponseCodes)) return undefined;
      throw error;
    }
  };
  const reports = await Promise.all(nodes.map(({ id }) => queryNode(id)));
  return {
    led: mergeComparisons(reports),
    leaderless: mergeComparisons(reports.map((report) => report?.leaderless)),
  };
}

/** The comparison results of all shards, as they concern one bucket. */
export type BucketReplicas = {
  readonly shards: number;
  /** The number of shards that were compared. */
  readonly compared: number;
  /** The age of the oldest comparison, or null if there is none. */
  readonly checkedAgoMs: number | null;
  readonly differing: readonly { readonly shard: ShardId; readonly difference: ReplicaDifference }[];
  /** Nodes whose replicas could not be compared. */
  readonly missing: readonly { readonly shard: ShardId; readonly nodes: readonly NodeId[] }[];
};

export function bucketComparisonSummary(
  { id: bucketId, merging }: MapBucket,
  map: ClusterMap,
  { latestByShard }: ReportedComparisons,
): BucketReplicas {
  const shards = merging === undefined ? map.shards : leaderlessShards(map);
  const comparisons = shards.flatMap(({ id }) => latestByShard.get(id) ?? []);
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
