/** Black-box invariants of placement plans, and metrics of their quality. */
import type { NodeId, ShardId } from '../../../src/base/index.js';
import type { PlacedShard, PlacementNode, PlacementPlan } from '../../../src/protocol/ring/index.js';

export type PlacementStats = {
  readonly moved: number;
  /**
   * The replicas that every plan must move: those without a node, above an upper bound, or missing below a lower bound.
   */
  readonly ideal: number;
  /** Loads relative to the fair load. */
  readonly highest: number;
  readonly lowest: number;
  readonly deviation: number;
  readonly zoneViolations: number;
};

const tolerance = 1e-6;
const maxReported = 5;

const sumOf = (values: Iterable<number>): number => {
  let sum = 0;
  for (const value of values) sum += value;
  return sum;
};

/** The spread of the shards over these nodes. The fair loads come from a plan. */
export function spreadOf(shards: readonly PlacedShard[], fair: ReadonlyMap<NodeId, number>) {
  const load = new Map<NodeId, number>();
  for (const { replicas } of shards) for (const id of replicas) load.set(id, (load.get(id) ?? 0) + 1);
  const ratios = [...fair].map(([id, share]) => (load.get(id) ?? 0) / share);
  const mean = sumOf(ratios) / ratios.length;
  const variance = sumOf(ratios.map((ratio) => (ratio - mean) ** 2)) / ratios.length;
  return { highest: Math.max(...ratios), lowest: Math.min(...ratios), deviation: Math.sqrt(variance) };
}

/** The shards that span fewer hosts, regions, or zones of a region than they could. Assumes at most three replicas. */
export function zoneViolationsOf(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
): number {
  const distinctCount = (subset: readonly PlacementNode[], kind: 'host' | 'region' | 'zone'): number =>
    new Set(subset.map((node) => node[kind] ?? (kind === 'host' ? node.id : ''))).size;
  const nodesInRegion = (subset: readonly PlacementNode[], region: string | undefined) =>
    subset.filter((node) => node.region === region);
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const [hosts, regions] = [distinctCount(nodes, 'host'), distinctCount(nodes, 'region')];
  const zones = [...new Set(nodes.map(({ region }) => region))].map((region) => ({
    region,
    zoneCount: distinctCount(nodesInRegion(nodes, region), 'zone'),
  }));
  return shards.filter(({ replicas }) => {
    const replicaNodes = replicas.flatMap((id) => byId.get(id) ?? []);
    return (
      distinctCount(replicaNodes, 'host') < Math.min(replication, hosts) ||
      distinctCount(replicaNodes, 'region') < Math.min(replication, regions) ||
      zones.some(
        ({ region, zoneCount }) =>
          distinctCount(nodesInRegion(replicaNodes, region), 'zone') <
          Math.min(nodesInRegion(replicaNodes, region).length, zoneCount),
      )
    );
  }).length;
}

/** The nodes that stay or join. Leaving nodes have no share. */
const stayingLoads = ({ replicasPerNode }: PlacementPlan) => replicasPerNode.filter(({ fair }) => fair > 0);

export function statsOf(plan: PlacementPlan, nodes: readonly PlacementNode[], replication: number): PlacementStats {
  const loads = stayingLoads(plan);
  const excessReplicas = sumOf(loads.map(({ before, maxReplicas }) => Math.max(0, before - maxReplicas)));
  const orphanedReplicas = sumOf(plan.replicasPerNode.map(({ before, fair }) => (fair > 0 ? 0 : before)));
  const missingReplicas = sumOf(loads.map(({ before, minReplicas }) => Math.max(0, minReplicas - before)));
  return {
    moved: plan.moves.filter(({ to }) => to !== null).length,
    ideal: Math.max(plan.idealMoves, orphanedReplicas + excessReplicas, missingReplicas),
    ...spreadOf(plan.target, new Map(loads.map(({ id, fair }) => [id, fair]))),
    zoneViolations: zoneViolationsOf(plan.target, nodes, replication),
  };
}

/** The plan's violations of the placement rules, the first few of each rule. */
export function breachesOf(
  plan: PlacementPlan,
  current: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
): readonly string[] {
  const knownNodes = new Set(nodes.map(({ id }) => id));
  const invalidShards = plan.target.filter(
    ({ replicas }) => new Set(replicas).size !== replication || !replicas.every((id) => knownNodes.has(id)),
  );
  const breaches = invalidShards
    .slice(0, maxReported)
    .map(({ shardId, replicas }) => `shard ${shardId} is on ${replicas.join(' ')}`);
  const zoneViolations = zoneViolationsOf(plan.target, nodes, replication);
  if (zoneViolations > 0) breaches.push(`${zoneViolations} shards are in too few hosts, regions or zones`);
  for (const { id, after, minReplicas, maxReplicas } of plan.replicasPerNode) {
    if (after < minReplicas || after > maxReplicas)
      breaches.push(`${id} holds ${after}, bounds are ${minReplicas} and ${maxReplicas}`);
  }
  return [...breaches, ...moveBreaches(plan, current)];
}

/** Checks that the moves turn the current placement into the planned one. */
function moveBreaches(plan: PlacementPlan, current: readonly PlacedShard[]): readonly string[] {
  const simulatedPlacement = new Map(current.map(({ shardId, replicas }) => [shardId, new Set(replicas)]));
  const breaches: string[] = [];
  for (const { shardId, from } of plan.moves) {
    if (from !== null && simulatedPlacement.get(shardId)?.delete(from) !== true)
      breaches.push(`shard ${shardId} was not on ${from}`);
  }
  for (const { shardId, to } of plan.moves) if (to !== null) simulatedPlacement.get(shardId)?.add(to);
  for (const { shardId, replicas } of plan.target) {
    const nodes = simulatedPlacement.get(shardId);
    const isSame = nodes?.size === replicas.length && replicas.every((id) => nodes.has(id));
    if (!isSame) breaches.push(`the moves do not lead shard ${shardId} to where it should be`);
  }
  return breaches.slice(0, maxReported);
}

export type LeaderStats = {
  /** The maximum minus the minimum number of leaders on a node. */
  readonly range: number;
  /** The largest deviation of a node from its weighted share. */
  readonly furthest: number;
};

export function leaderStatsOf(leaders: ReadonlyMap<ShardId, NodeId>, nodes: readonly PlacementNode[]): LeaderStats {
  const total = sumOf(nodes.map(({ weight }) => weight));
  const leaderCounts = new Map<NodeId, number>();
  for (const leader of leaders.values()) leaderCounts.set(leader, (leaderCounts.get(leader) ?? 0) + 1);
  const counts = nodes.map(({ id }) => leaderCounts.get(id) ?? 0);
  const distances = nodes.map(({ weight }, index) =>
    Math.abs((counts[index] as number) - (leaders.size * weight) / total),
  );
  return { range: Math.max(...counts) - Math.min(...counts), furthest: Math.max(...distances) };
}

/** Checks that leaders are replicas of their shards, and that each node is within one of its weighted share. */
export function leaderBreaches(
  leaders: ReadonlyMap<ShardId, NodeId>,
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): readonly string[] {
  const invalidShards = shards.filter(({ shardId, replicas }) => !replicas.includes(leaders.get(shardId) as NodeId));
  const breaches = invalidShards
    .slice(0, maxReported)
    .map(({ shardId }) => `shard ${shardId} is led by no replica of it`);
  const { furthest } = leaderStatsOf(leaders, nodes);
  if (furthest > 1 + tolerance) breaches.push(`a node leads ${furthest.toFixed(2)} more or fewer shards than its part`);
  return breaches;
}
