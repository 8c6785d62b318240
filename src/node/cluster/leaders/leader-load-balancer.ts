/**
 * Load-based leader balancing, with hysteresis. A node's load is the operation rate of the shards whose preferred
 * leader it is.
 *
 * Invariants:
 * 1. A leader moves only from a node that exceeded its fair share in every sample of five minutes.
 * 2. One leader moves at a time. The earlier samples are then discarded, so the next move is at least five minutes
 *    later.
 * 3. The receiving node ends up clearly less loaded than the source node was. So nothing moves back under the same
 *    load, and a shard that is too hot for any node is not passed around.
 */
import type { Clock, NodeId, ShardId } from '../../../base/index.js';
import type { ClusterMap, MapShard } from '../../../protocol/wire/index.js';
import type { ChangeDraft } from '../map/map-keeper.js';
import type { NodeWatch } from '../node-watch.js';
import { upNodesOf } from '../placement/planning.js';
import { loadWindowMs, type ShardLoadSource } from '../shard-loads.js';
import { balancesByLoad, leaderOf, possibleLeaders, withLoadChosenLeader } from './leader-choice.js';

const observationMs = 300_000;
const requiredSamples = observationMs / loadWindowMs;
/**
 * These three thresholds are multiples of a node's fair share of the load: the load above which it is overloaded, how
 * much less loaded the receiver must end up, and the least load worth moving.
 */
const overloadFactor = 1.2;
const minGain = 0.1;
const minMovedShare = 0.02;
/** A node with fewer operations per second is not worth relieving. */
const minOperationsPerSecond = 500;

/** Operations per second, by shard. */
type LoadSample = ReadonlyMap<ShardId, number>;
type LoadByNode = ReadonlyMap<NodeId, number>;
type LeaderCandidates = ReadonlyMap<ShardId, readonly NodeId[]>;
/** `peakLoad` is the higher relative load of the two nodes after the move. */
type LeaderMove = { readonly shard: MapShard; readonly to: NodeId; readonly peakLoad: number };

export type LeaderLoadBalancerDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly loads: Pick<ShardLoadSource, 'loadOf'>;
  readonly nodeWatch: NodeWatch;
};

const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, value) => sum + value, 0);

function loadsByLeader({ shards }: ClusterMap, sample: LoadSample): LoadByNode {
  const loads = new Map<NodeId, number>();
  for (const shard of shards)
    loads.set(leaderOf(shard), (loads.get(leaderOf(shard)) ?? 0) + (sample.get(shard.id) ?? 0));
  return loads;
}

/**
 * Returns the connected components of nodes that can pass leaderships to each other, directly or
 * indirectly. A node that may lead no shard is in none.
 */
function connectedComponents(candidates: LeaderCandidates): readonly (readonly NodeId[])[] {
  const componentByNode = new Map<NodeId, readonly NodeId[]>();
  for (const nodes of candidates.values()) {
    const touchedComponents = [...new Set(nodes.map((node) => componentByNode.get(node) ?? [node]))];
    const mergedComponent =
      touchedComponents.length === 1 ? (touchedComponents[0] as readonly NodeId[]) : touchedComponents.flat();
    for (const node of touchedComponents.length === 1 ? nodes : mergedComponent)
      componentByNode.set(node, mergedComponent);
  }
  return [...new Set(componentByNode.values())];
}

/** Returns each node's fair load: its weighted share of the load of its connected component (see `connectedComponents`). */
function fairLoads(map: ClusterMap, components: readonly (readonly NodeId[])[], loads: LoadByNode): LoadByNode {
  const weights = new Map(map.nodes.map(({ id, weight }) => [id, weight]));
  const weightOf = (node: NodeId): number => weights.get(node) ?? 0;
  return new Map(
    components.flatMap((component) => {
      const loadPerWeight = sumOf(component.map((node) => loads.get(node) ?? 0)) / sumOf(component.map(weightOf));
      return component.map((node) => [node, loadPerWeight * weightOf(node)] as const);
    }),
  );
}

export class LeaderLoadBalancer {
  private samples: LoadSample[] = [];
  private lastSampleMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: LeaderLoadBalancerDeps) {}

  /** Discards the samples, which are obsolete once replicas or leaders move. */
  discardSamples(): void {
    this.samples = [];
    this.lastSampleMs = this.deps.clock.nowMs();
  }

  get isSampleDue(): boolean {
    return this.deps.clock.nowMs() - this.lastSampleMs >= loadWindowMs;
  }

  /** Takes the sample that is due, and drafts a leader move if one is needed. */
  draftChange(map: ClusterMap): ChangeDraft | undefined {
    this.lastSampleMs = this.deps.clock.nowMs();
    const sample = this.sampleOf(map);
    this.samples = sample === undefined ? [] : [...this.samples, sample].slice(-requiredSamples);
    const draft = this.samples.length < requiredSamples ? undefined : this.draftLeaderMove(map);
    if (draft !== undefined) this.discardSamples();
    return draft;
  }

  /** Returns undefined if there is no usable data, or too little load to matter. */
  private sampleOf(map: ClusterMap): LoadSample | undefined {
    const { loads, nodeWatch } = this.deps;
    // While a node is unavailable, other nodes lead its shards regardless of the map, so the sample would mislead.
    if (!balancesByLoad(map) || upNodesOf(map).some(({ id }) => nodeWatch.livenessOf(id).state !== 'alive'))
      return undefined;
    const sample = new Map<ShardId, number>();
    for (const { id } of map.shards) {
      const load = loads.loadOf(id);
      if (load === undefined) return undefined;
      sample.set(id, load.operationsPerSecond);
    }
    return sumOf([...sample.values()]) < minOperationsPerSecond ? undefined : sample;
  }

  private draftLeaderMove(map: ClusterMap): ChangeDraft | undefined {
    const { samples } = this;
    const meanOf = (id: ShardId): number => sumOf(samples.map((sample) => sample.get(id) ?? 0)) / samples.length;
    const meanSample: LoadSample = new Map(map.shards.map(({ id }) => [id, meanOf(id)]));
    const candidates: LeaderCandidates = new Map(map.shards.map((shard) => [shard.id, possibleLeaders(map, shard)]));
    const components = connectedComponents(candidates);
    const loads = loadsByLeader(map, meanSample);
    const fairLoadByNode = fairLoads(map, components, loads);
    const relativeLoad = (node: NodeId, extraLoad = 0): number =>
      ((loads.get(node) ?? 0) + extraLoad) / (fairLoadByNode.get(node) as number);
    for (const from of this.overloadedNodes(map, components).sort((a, b) => relativeLoad(b) - relativeLoad(a))) {
      const moves = map.shards
        .filter((shard) => leaderOf(shard) === from)
        .flatMap((shard): readonly LeaderMove[] => {
          const shardLoad = meanSample.get(shard.id) as number;
          if (shardLoad < minMovedShare * (fairLoadByNode.get(from) as number)) return [];
          return (candidates.get(shard.id) ?? [])
            .filter((to) => this.hasDiskSpace(to) && relativeLoad(to, shardLoad) <= relativeLoad(from) - minGain)
            .map((to) => ({
              shard,
              to,
              peakLoad: Math.max(relativeLoad(from, -shardLoad), relativeLoad(to, shardLoad)),
            }));
        });
      const [bestMove] = moves.sort((a, b) => a.peakLoad - b.peakLoad || relativeLoad(a.to) - relativeLoad(b.to));
      if (bestMove === undefined) continue;
      const reason = `${from} had ${Math.round(100 * (relativeLoad(from) - 1))} % more than its share of the load`;
      const summary = `shard ${bestMove.shard.id} is led by ${bestMove.to}: ${reason}`;
      return { kind: 'leadersSpread', summary, shards: [withLoadChosenLeader(bestMove.shard, bestMove.to)] };
    }
    return undefined;
  }

  /** Returns the nodes that are overloaded in every sample. */
  private overloadedNodes(map: ClusterMap, components: readonly (readonly NodeId[])[]): NodeId[] {
    let nodes = components.flat();
    for (const sample of this.samples) {
      const loads = loadsByLeader(map, sample);
      const fairLoadByNode = fairLoads(map, components, loads);
      nodes = nodes.filter(
        (node) =>
          (loads.get(node) ?? 0) > Math.max(minOperationsPerSecond, overloadFactor * (fairLoadByNode.get(node) ?? 0)),
      );
    }
    return nodes;
  }

  private hasDiskSpace(node: NodeId): boolean {
    return this.deps.nodeWatch.livenessOf(node).metadata?.diskRoom === undefined;
  }
}
