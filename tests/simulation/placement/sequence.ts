/**
 * The life cycle of one cluster, with each plan starting from the previous one: bootstrap, a node joins, a node leaves,
 * a zone leaves, weights change, nodes join and leave at random, and shards split. With hosts and regions, one of each
 * leaves, and the region returns. Every step is checked.
 */
import { type NodeId, nodeId, type ShardId } from '../../../src/base/index.js';
import {
  type PlacedShard,
  type PlacementNode,
  type PlacementPlan,
  placeShards,
  planPlacement,
  ringSize,
  spreadLeaders,
  usesHostsOrRegions,
} from '../../../src/protocol/ring/index.js';
import { fewestMoves } from '../../support/oracles/exact-plan.js';
import {
  breachesOf,
  leaderBreaches,
  leaderStatsOf,
  type PlacementStats,
  spreadOf,
  statsOf,
  zoneViolationsOf,
} from './checks.js';

export type PlacementCase = {
  readonly nodes: number;
  readonly shards: number;
  readonly zones: number;
  /** Nodes per host. Default: one. */
  readonly perHost?: number;
  /** The number of regions that hold the zones. Default: one. */
  readonly regions?: number;
  readonly weights: 'equal' | 'mixed';
  readonly seed: number;
};

export const stepNames = [
  'founding',
  'first plan',
  'from nothing',
  'node joins',
  'node leaves',
  'zone leaves',
  'weights change',
  'random join',
  'random leave',
  'shards split',
  'host leaves',
  'region leaves',
  'region returns',
] as const;
export type StepName = (typeof stepNames)[number];

export type PlacementStep = PlacementStats & {
  readonly name: StepName;
  readonly nodes: number;
  readonly planMs: number;
  readonly leadersMs: number;
  readonly leaderRange: number;
  readonly leaderFurthest: number;
  readonly breaches: readonly string[];
};

export const replication = 3;
const randomSteps = 10;
/** The maximum number of steps of a case. */
export const stepCount = 11 + randomSteps;
const mixedWeights = [1, 2, 4];
const changedFraction = 0.1;
/** The maximum ratio of actual to ideal movement when a node joins or leaves. */
const maxMovedRatio = 1.1;
/** The exact oracle runs up to this product of shards and nodes. */
const maxCellsExact = 100_000;
/** The checks that need a second plan run up to this many shards. */
const maxShardsReordered = 5000;

/** Ids may exceed a real cluster's maximum of 65,535. The planner does not care. */
const arcs = (count: number): readonly Omit<PlacedShard, 'replicas'>[] =>
  Array.from({ length: count }, (_, index) => ({
    shardId: (index + 1) as ShardId,
    start: Math.floor((index * ringSize) / count),
    end: Math.floor(((index + 1) * ringSize) / count),
  }));

/** Mulberry32: small, and the same everywhere. */
function randomFrom(seed: number): (limit: number) => number {
  let state = seed >>> 0;
  return (limit) => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return Math.floor((((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000) * limit);
  };
}

/** Processor time of all threads, which other load on the machine hardly affects. */
type Timed<T> = { readonly value: T; readonly ms: number };

function timed<T>(work: () => T): Timed<T> {
  const before = process.cpuUsage();
  const value = work();
  const { user, system } = process.cpuUsage(before);
  return { value, ms: (user + system) / 1000 };
}

class ClusterLifeCycle {
  private readonly random: (limit: number) => number;
  private members: readonly PlacementNode[];
  private shards: readonly PlacedShard[];
  private nodesCreated = 0;

  constructor(private readonly testCase: PlacementCase) {
    this.random = randomFrom(testCase.seed);
    this.members = Array.from({ length: testCase.nodes }, () => this.newNode());
    this.shards = arcs(testCase.shards).map((arc) => ({ ...arc, replicas: [] }));
  }

  /** Hosts are filled one after another. They are assigned to zones round-robin, and so are zones to regions. */
  private newNode(): PlacementNode {
    const index = this.nodesCreated++;
    const weight = this.testCase.weights === 'equal' ? 1 : (mixedWeights[this.random(mixedWeights.length)] as number);
    const { zones, perHost, regions } = this.testCase;
    const host = Math.floor(index / (perHost ?? 1));
    const zone = host % zones;
    return {
      id: nodeId(`n${index + 1}`),
      zone: `z${zone + 1}`,
      weight,
      ...(perHost === undefined ? {} : { host: `h${host + 1}` }),
      ...(regions === undefined ? {} : { region: `r${(zone % regions) + 1}` }),
    };
  }

  *steps(): Generator<PlacementStep> {
    const unplacedShards = this.shards;
    yield this.bootstrap();
    yield this.plan('first plan', this.members);
    yield this.inspect('from nothing', unplacedShards, this.members, timedPlan(unplacedShards, this.members));
    yield this.plan('node joins', [...this.members, this.newNode()]);
    yield this.plan('node leaves', this.membersWithout(this.randomMember()));
    const zone = this.randomMember().zone;
    const otherNodes = this.members.filter((node) => node.zone !== zone);
    if (otherNodes.length >= replication) yield this.plan('zone leaves', otherNodes);
    yield this.plan(
      'weights change',
      this.members.map((node) =>
        this.random(1 / changedFraction) === 0 ? { ...node, weight: node.weight * 2 } : node,
      ),
    );
    for (let index = 0; index < randomSteps; index++) {
      if (this.random(2) === 0) yield this.plan('random join', [...this.members, this.newNode()]);
      else if (this.members.length > replication)
        yield this.plan('random leave', this.membersWithout(this.randomMember()));
    }
    this.split();
    yield this.plan('shards split', this.members);
    yield* this.domainLosses();
  }

  /** Splits all shards of one node, which makes it the fullest, and some others. Both halves stay on the same nodes. */
  private split(): void {
    const hotNode = this.randomMember().id;
    let lastId = this.shards.reduce((last, { shardId }) => Math.max(last, shardId), 0);
    this.shards = this.shards.flatMap((shard) => {
      if (!shard.replicas.includes(hotNode) && this.random(1 / changedFraction) !== 0) return [shard];
      const middle = Math.floor((shard.start + shard.end) / 2);
      return [
        { ...shard, end: middle },
        { ...shard, shardId: ++lastId as ShardId, start: middle },
      ];
    });
  }

  private *domainLosses(): Generator<PlacementStep> {
    const { host } = this.randomMember();
    const otherHosts = this.members.filter((node) => node.host !== host);
    if (otherHosts.length >= replication) yield this.plan('host leaves', otherHosts);
    const [allMembers, { region }] = [this.members, this.randomMember()];
    const otherRegions = allMembers.filter((node) => node.region !== region);
    if (otherRegions.length < replication) return;
    yield this.plan('region leaves', otherRegions);
    yield this.plan('region returns', allMembers);
  }

  private randomMember(): PlacementNode {
    return this.members[this.random(this.members.length)] as PlacementNode;
  }

  private membersWithout(node: PlacementNode): readonly PlacementNode[] {
    return this.members.filter((member) => member !== node);
  }

  /** The bootstrap placement has different bounds and no lower one, so its spread is only reported. */
  private bootstrap(): PlacementStep {
    const placed = timed(() => placeShards(this.shards, this.members, replication));
    this.shards = this.shards.map((arc, index) => ({
      ...arc,
      replicas: placed.value.replicas[index] as readonly NodeId[],
    }));
    const { replicasPerNode } = planPlacement(this.shards, this.members, replication);
    const zoneViolations = zoneViolationsOf(this.shards, this.members, replication);
    const leaders = leaderStatsOf(
      new Map(this.shards.map(({ shardId, replicas }) => [shardId, replicas[0] as NodeId])),
      this.members,
    );
    return {
      name: 'founding',
      nodes: this.members.length,
      moved: 0,
      ideal: 0,
      ...spreadOf(this.shards, new Map(replicasPerNode.map(({ id, fair }) => [id, fair]))),
      zoneViolations,
      planMs: placed.ms,
      leadersMs: 0,
      leaderRange: leaders.range,
      leaderFurthest: leaders.furthest,
      breaches: zoneViolations === 0 ? [] : [`${zoneViolations} shards are founded in too few hosts, regions or zones`],
    };
  }

  private plan(name: StepName, nodes: readonly PlacementNode[]): PlacementStep {
    const before = this.shards;
    const plan = timedPlan(before, nodes);
    const leaders = timed(() => spreadLeaders(plan.value.target, nodes));
    this.members = nodes;
    this.shards = plan.value.target.map((shard) =>
      withPreferredLeader(shard, leaders.value.get(shard.shardId) as NodeId),
    );
    return this.inspect(name, before, nodes, plan, leaders);
  }

  private inspect(
    name: StepName,
    before: readonly PlacedShard[],
    nodes: readonly PlacementNode[],
    { value: plan, ms: planMs }: Timed<PlacementPlan>,
    leaders = timed(() => spreadLeaders(plan.target, nodes)),
  ): PlacementStep {
    const stats = statsOf(plan, nodes, replication);
    const { range, furthest } = leaderStatsOf(leaders.value, nodes);
    const breaches = [
      ...breachesOf(plan, before, nodes, replication),
      ...leaderBreaches(leaders.value, plan.target, nodes),
    ];
    if (/join|node leaves|random/.test(name) && !usesHostsOrRegions(nodes))
      breaches.push(...needlessMoves(stats, plan, before, nodes));
    const repeatMoveCount = planPlacement(plan.target, nodes, replication).moves.length;
    if (repeatMoveCount > 0) breaches.push(`planned again from the target, ${repeatMoveCount} replicas move`);
    if (before.length <= maxShardsReordered) {
      const reorderedPlan = planPlacement([...before].reverse(), [...nodes].reverse(), replication);
      if (JSON.stringify(reorderedPlan) !== JSON.stringify(plan))
        breaches.push('given in another order, the plan is another');
    }
    const timings = { planMs, leadersMs: leaders.ms, leaderRange: range, leaderFurthest: furthest };
    return { name, nodes: nodes.length, ...stats, ...timings, breaches };
  }
}

/**
 * Adding or removing a node must move little more than the ideal or, where the oracle can compute it, than the minimum.
 * The oracle knows only zones; `domains.test.ts` has one for hosts and regions.
 */
function needlessMoves(
  { moved, ideal }: PlacementStats,
  plan: PlacementPlan,
  before: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): readonly string[] {
  if (moved <= Math.ceil(maxMovedRatio * ideal)) return [];
  const isSmall = before.length * nodes.length <= maxCellsExact;
  if (isSmall && moved <= fewestMoves(plan, before, nodes, replication)) return [];
  return [`${moved} replicas move, ${ideal} are the ideal`];
}

const timedPlan = (shards: readonly PlacedShard[], nodes: readonly PlacementNode[]): Timed<PlacementPlan> =>
  timed(() => planPlacement(shards, nodes, replication));

const withPreferredLeader = (shard: PlacedShard, leader: NodeId): PlacedShard => {
  if (shard.replicas[0] === leader) return shard;
  return { ...shard, replicas: [leader, ...shard.replicas.filter((id) => id !== leader)] };
};

/** Call `initHash()` first. */
export const runCase = (testCase: PlacementCase): Generator<PlacementStep> => new ClusterLifeCycle(testCase).steps();
