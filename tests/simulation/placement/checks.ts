/** Black-box invariants of placement plans, and metrics of their quality. */
import type { NodeId, ShardId } from '../../../src/base/index.js';
import type { PlacedShard, PlacementNode, PlacementPlan } from '../../../src/protocol/ring/index.js';

export type Figures = {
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

const slack = 1e-6;
const kept = 5;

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
  const count = (some: readonly PlacementNode[], kind: 'host' | 'region' | 'zone'): number =>
    new Set(some.map((node) => node[kind] ?? (kind === 'host' ? node.id : ''))).size;
  const within = (some: readonly PlacementNode[], region: string | undefined) =>
    some.filter((node) => node.region === region);
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const [hosts, regions] = [count(nodes, 'host'), count(nodes, 'region')];
  const zones = [...new Set(nodes.map(({ region }) => region))].map((region) => ({
    region,
    all: count(within(nodes, region), 'zone'),
  }));
  return shards.filter(({ replicas }) => {
    const homes = replicas.flatMap((id) => byId.get(id) ?? []);
    return (
      count(homes, 'host') < Math.min(replication, hosts) ||
      count(homes, 'region') < Math.min(replication, regions) ||
      zones.some(
        ({ region, all }) => count(within(homes, region), 'zone') < Math.min(within(homes, region).length, all),
      )
    );
  }).length;
}

/** The nodes that stay or join. Leaving nodes have no share. */
const staying = ({ replicasPerNode }: PlacementPlan) => replicasPerNode.filter(({ fair }) => fair > 0);

export function figuresOf(plan: PlacementPlan, nodes: readonly PlacementNode[], replication: number): Figures {
  const loads = staying(plan);
  const above = sumOf(loads.map(({ before, most }) => Math.max(0, before - most)));
  const homeless = sumOf(plan.replicasPerNode.map(({ before, fair }) => (fair > 0 ? 0 : before)));
  const below = sumOf(loads.map(({ before, least }) => Math.max(0, least - before)));
  return {
    moved: plan.moves.filter(({ to }) => to !== null).length,
    ideal: Math.max(plan.idealMoves, homeless + above, below),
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
  const known = new Set(nodes.map(({ id }) => id));
  const wrong = plan.target.filter(
    ({ replicas }) => new Set(replicas).size !== replication || !replicas.every((id) => known.has(id)),
  );
  const found = wrong.slice(0, kept).map(({ shardId, replicas }) => `shard ${shardId} is on ${replicas.join(' ')}`);
  const zoneViolations = zoneViolationsOf(plan.target, nodes, replication);
  if (zoneViolations > 0) found.push(`${zoneViolations} shards are in too few hosts, regions or zones`);
  for (const { id, after, least, most } of plan.replicasPerNode) {
    if (after < least || after > most) found.push(`${id} holds ${after}, bounds are ${least} and ${most}`);
  }
  return [...found, ...moveBreaches(plan, current)];
}

/** Checks that the moves turn the current placement into the planned one. */
function moveBreaches(plan: PlacementPlan, current: readonly PlacedShard[]): readonly string[] {
  const reached = new Map(current.map(({ shardId, replicas }) => [shardId, new Set(replicas)]));
  const found: string[] = [];
  for (const { shardId, from } of plan.moves) {
    if (from !== null && reached.get(shardId)?.delete(from) !== true) found.push(`shard ${shardId} was not on ${from}`);
  }
  for (const { shardId, to } of plan.moves) if (to !== null) reached.get(shardId)?.add(to);
  for (const { shardId, replicas } of plan.target) {
    const nodes = reached.get(shardId);
    const isSame = nodes?.size === replicas.length && replicas.every((id) => nodes.has(id));
    if (!isSame) found.push(`the moves do not lead shard ${shardId} to where it should be`);
  }
  return found.slice(0, kept);
}

export type LeaderFigures = {
  /** The maximum minus the minimum number of leaders on a node. */
  readonly range: number;
  /** The largest deviation of a node from its weighted share. */
  readonly furthest: number;
};

export function leaderFigures(leaders: ReadonlyMap<ShardId, NodeId>, nodes: readonly PlacementNode[]): LeaderFigures {
  const total = sumOf(nodes.map(({ weight }) => weight));
  const led = new Map<NodeId, number>();
  for (const leader of leaders.values()) led.set(leader, (led.get(leader) ?? 0) + 1);
  const counts = nodes.map(({ id }) => led.get(id) ?? 0);
  const distances = nodes.map(({ weight }, at) => Math.abs((counts[at] as number) - (leaders.size * weight) / total));
  return { range: Math.max(...counts) - Math.min(...counts), furthest: Math.max(...distances) };
}

/** Checks that leaders are replicas of their shards, and that each node is within one of its weighted share. */
export function leaderBreaches(
  leaders: ReadonlyMap<ShardId, NodeId>,
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): readonly string[] {
  const wrong = shards.filter(({ shardId, replicas }) => !replicas.includes(leaders.get(shardId) as NodeId));
  const found = wrong.slice(0, kept).map(({ shardId }) => `shard ${shardId} is led by no replica of it`);
  const { furthest } = leaderFigures(leaders, nodes);
  if (furthest > 1 + slack) found.push(`a node leads ${furthest.toFixed(2)} more or fewer shards than its part`);
  return found;
}
