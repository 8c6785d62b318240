/**
 * Leaders follow load, calmly. The load of a node is here the operations of the shards that it is to lead.
 *
 * Invariants:
 * 1. A leader moves only from a node that was beyond its fair part in every sample of five minutes.
 * 2. One leader moves at a time. The samples from before are thrown away, so the next one moves five minutes later at the earliest.
 * 3. The node that takes a shard is afterwards clearly less loaded than the other one was before. So nothing moves back under the same
 *    load, and a shard that is too much for any node is not handed round.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, MapShard } from '../../protocol/wire/index.js';
import { followsLoad, leaderOf, ledByLoad, possibleLeaders } from './leader-choice.js';
import type { ChangeDraft } from './map-keeper.js';
import type { NodeWatch } from './node-watch.js';
import { receivers } from './planning.js';
import { type Loads, loadWindowMs } from './shard-loads.js';

const patienceMs = 300_000;
const samplesWanted = patienceMs / loadWindowMs;
/** These three are parts of a node's fair load. */
const maxLoad = 1.2;
const minGain = 0.1;
const minMoved = 0.02;
/** A node with less is not worth relieving. */
const minPerSecond = 500;

/** Operations a second. */
type Sample = ReadonlyMap<ShardId, number>;
type ByNode = ReadonlyMap<NodeId, number>;
type Choices = ReadonlyMap<ShardId, readonly NodeId[]>;
/** `peak`: the greater load of the two nodes afterwards. */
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

/** Nodes that can hand leaders to each other, directly or by way of others. A node that may lead nothing is in no circle. */
function circlesOf(choices: Choices): readonly (readonly NodeId[])[] {
  const circleOf = new Map<NodeId, readonly NodeId[]>();
  for (const nodes of choices.values()) {
    const met = [...new Set(nodes.map((node) => circleOf.get(node) ?? [node]))];
    const joined = met.length === 1 ? (met[0] as readonly NodeId[]) : met.flat();
    for (const node of met.length === 1 ? nodes : joined) circleOf.set(node, joined);
  }
  return [...new Set(circleOf.values())];
}

/** Of each node, its part by weight of the load of its circle. */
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

  /** Replicas or leaders move for other reasons: what was seen counts no more. */
  forget(): void {
    this.samples = [];
    this.sampledMs = this.parts.clock.nowMs();
  }

  get isDue(): boolean {
    return this.parts.clock.nowMs() - this.sampledMs >= loadWindowMs;
  }

  /** Takes the sample that is due, and draws up the move that it calls for. */
  next(map: ClusterMap): ChangeDraft | undefined {
    this.sampledMs = this.parts.clock.nowMs();
    const sample = this.sampleOf(map);
    this.samples = sample === undefined ? [] : [...this.samples, sample].slice(-samplesWanted);
    const draft = this.samples.length < samplesWanted ? undefined : this.relief(map);
    if (draft !== undefined) this.forget();
    return draft;
  }

  /** undefined: there is nothing to go by, or too little load to matter. */
  private sampleOf(map: ClusterMap): Sample | undefined {
    const { loads, watch } = this.parts;
    // Others lead the shards of a node that is away, whatever the map says.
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
            .filter((to) => this.hasRoom(to) && partOf(to, moved) <= partOf(from) - minGain)
            .map((to) => ({ shard, to, peak: Math.max(partOf(from, -moved), partOf(to, moved)) }));
        });
      const [best] = moves.sort((a, b) => a.peak - b.peak || partOf(a.to) - partOf(b.to));
      if (best === undefined) continue;
      const why = `${from} had ${Math.round(100 * (partOf(from) - 1))} % more than its part of the load`;
      const summary = `shard ${best.shard.id} is led by ${best.to}: ${why}`;
      return { kind: 'leadersSpread', summary, shards: [ledByLoad(best.shard, best.to)] };
    }
    return undefined;
  }

  /** In every sample. */
  private overloaded(map: ClusterMap, circles: readonly (readonly NodeId[])[]): NodeId[] {
    let nodes = circles.flat();
    for (const sample of this.samples) {
      const loads = ledLoads(map, sample);
      const fair = fairLoads(map, circles, loads);
      nodes = nodes.filter((node) => (loads.get(node) ?? 0) > Math.max(minPerSecond, maxLoad * (fair.get(node) ?? 0)));
    }
    return nodes;
  }

  private hasRoom(node: NodeId): boolean {
    return this.parts.watch.sightOf(node).facts?.diskRoom === undefined;
  }
}
