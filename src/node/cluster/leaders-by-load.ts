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
import type { Clock, NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, MapShard } from '../../protocol/wire/index.js';
import { followsLoad, leaderOf, ledByLoad, possibleLeaders } from './leader-choice.js';
import type { ChangeDraft } from './map-keeper.js';
import type { NodeWatch } from './node-watch.js';
import { receivers } from './planning.js';
import { type Loads, loadWindowMs } from './shard-loads.js';

const observationMs = 300_000;
const samplesWanted = observationMs / loadWindowMs;
/**
 * These three thresholds are multiples of a node's fair share of the load: the load above which it is overloaded, how
 * much less loaded the receiver must end up, and the least load worth moving.
 */
const maxLoad = 1.2;
const minGain = 0.1;
const minMoved = 0.02;
/** A node with fewer operations per second is not worth relieving. */
const minPerSecond = 500;

/** Operations per second, by shard. */
type Sample = ReadonlyMap<ShardId, number>;
type ByNode = ReadonlyMap<NodeId, number>;
type Choices = ReadonlyMap<ShardId, readonly NodeId[]>;
/** `peak` is the higher relative load of the two nodes after the move. */
type Move = { readonly shard: MapShard; readonly to: NodeId; readonly peak: number };

export type LeadersByLoadParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly loads: Pick<Loads, 'ofShard'>;
  readonly watch: NodeWatch;
};

const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, each) => sum + each, 0);

function ledLoads({ shards }: ClusterMap, sample: Sample): ByNode {
  const loads = new Map<NodeId, number>();
  for (const shard of shards)
    loads.set(leaderOf(shard), (loads.get(leaderOf(shard)) ?? 0) + (sample.get(shard.id) ?? 0));
  return loads;
}

/**
 * Returns the connected components ("circles") of nodes that can pass leaderships to each other, directly or
 * indirectly. A node that may lead no shard is in none.
 */
function circlesOf(choices: Choices): readonly (readonly NodeId[])[] {
  const circleOf = new Map<NodeId, readonly NodeId[]>();
  for (const nodes of choices.values()) {
    const met = [...new Set(nodes.map((node) => circleOf.get(node) ?? [node]))];
    const joined = met.length === 1 ? (met[0] as readonly NodeId[]) : met.flat();
    for (const node of met.length === 1 ? nodes : joined) circleOf.set(node, joined);
  }
  return [...new Set(circleOf.values())];
}

/** Returns each node's fair load: its weighted share of the load of its connected component (see `circlesOf`). */
function fairLoads(map: ClusterMap, circles: readonly (readonly NodeId[])[], loads: ByNode): ByNode {
  const weights = new Map(map.nodes.map(({ id, weight }) => [id, weight]));
  const weightOf = (node: NodeId): number => weights.get(node) ?? 0;
  return new Map(
    circles.flatMap((circle) => {
      const perWeight = sumOf(circle.map((node) => loads.get(node) ?? 0)) / sumOf(circle.map(weightOf));
      return circle.map((node) => [node, perWeight * weightOf(node)] as const);
    }),
  );
}

export class LeadersByLoad {
  private samples: Sample[] = [];
  private sampledMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: LeadersByLoadParts) {}

  /** Discards the samples, which are obsolete once replicas or leaders move. */
  forget(): void {
    this.samples = [];
    this.sampledMs = this.parts.clock.nowMs();
  }

  get isDue(): boolean {
    return this.parts.clock.nowMs() - this.sampledMs >= loadWindowMs;
  }

  /** Takes the sample that is due, and drafts a leader move if one is needed. */
  next(map: ClusterMap): ChangeDraft | undefined {
    this.sampledMs = this.parts.clock.nowMs();
    const sample = this.sampleOf(map);
    this.samples = sample === undefined ? [] : [...this.samples, sample].slice(-samplesWanted);
    const draft = this.samples.length < samplesWanted ? undefined : this.relief(map);
    if (draft !== undefined) this.forget();
    return draft;
  }

  /** Returns undefined if there is no usable data, or too little load to matter. */
  private sampleOf(map: ClusterMap): Sample | undefined {
    const { loads, watch } = this.parts;
    // While a node is unavailable, other nodes lead its shards regardless of the map, so the sample would mislead.
    if (!followsLoad(map) || receivers(map).some(({ id }) => watch.sightOf(id).state !== 'alive')) return undefined;
    const sample = new Map<ShardId, number>();
    for (const { id } of map.shards) {
      const load = loads.ofShard(id);
      if (load === undefined) return undefined;
      sample.set(id, load.operationsPerSecond);
    }
    return sumOf([...sample.values()]) < minPerSecond ? undefined : sample;
  }

  private relief(map: ClusterMap): ChangeDraft | undefined {
    const { samples } = this;
    const meanOf = (id: ShardId): number => sumOf(samples.map((sample) => sample.get(id) ?? 0)) / samples.length;
    const mean: Sample = new Map(map.shards.map(({ id }) => [id, meanOf(id)]));
    const choices: Choices = new Map(map.shards.map((shard) => [shard.id, possibleLeaders(map, shard)]));
    const circles = circlesOf(choices);
    const loads = ledLoads(map, mean);
    const fair = fairLoads(map, circles, loads);
    const partOf = (node: NodeId, more = 0): number => ((loads.get(node) ?? 0) + more) / (fair.get(node) as number);
    for (const from of this.overloaded(map, circles).sort((a, b) => partOf(b) - partOf(a))) {
      const moves = map.shards
        .filter((shard) => leaderOf(shard) === from)
        .flatMap((shard): readonly Move[] => {
          const moved = mean.get(shard.id) as number;
          if (moved < minMoved * (fair.get(from) as number)) return [];
          return (choices.get(shard.id) ?? [])
            .filter((to) => this.hasCapacity(to) && partOf(to, moved) <= partOf(from) - minGain)
            .map((to) => ({ shard, to, peak: Math.max(partOf(from, -moved), partOf(to, moved)) }));
        });
      const [best] = moves.sort((a, b) => a.peak - b.peak || partOf(a.to) - partOf(b.to));
      if (best === undefined) continue;
      const why = `${from} had ${Math.round(100 * (partOf(from) - 1))} % more than its share of the load`;
      const summary = `shard ${best.shard.id} is led by ${best.to}: ${why}`;
      return { kind: 'leadersSpread', summary, shards: [ledByLoad(best.shard, best.to)] };
    }
    return undefined;
  }

  /** Returns the nodes that are overloaded in every sample. */
  private overloaded(map: ClusterMap, circles: readonly (readonly NodeId[])[]): NodeId[] {
    let nodes = circles.flat();
    for (const sample of this.samples) {
      const loads = ledLoads(map, sample);
      const fair = fairLoads(map, circles, loads);
      nodes = nodes.filter((node) => (loads.get(node) ?? 0) > Math.max(minPerSecond, maxLoad * (fair.get(node) ?? 0)));
    }
    return nodes;
  }

  private hasCapacity(node: NodeId): boolean {
    return this.parts.watch.sightOf(node).facts?.diskRoom === undefined;
  }
}
