/**
 * What the manager knows of the load of shards and nodes: means over the last `loadWindowMs` of what nodes report. It is in memory alone,
 * so a new manager begins with nothing. A node that does not report is idle.
 *
 * Invariant: `ofShard` tells nothing of a shard until it has had its present arc for a whole window. So nobody splits a half for the
 * load of the whole.
 */
import type { Clock, NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, LoadReport, LoadView, MapShard, NodeLoad, ShardLoad } from '../../protocol/wire/index.js';
import { reportEveryMs } from './load-reporter.js';

export const loadWindowMs = 20_000;
/** A node that was silent for longer has become idle. */
const maxSilenceMs = 1.5 * reportEveryMs;
/** Means are worked out no more often. */
const freshMs = 1000;
const maxViewedShards = 32;

/** For whoever decides by load. */
export type Loads = {
  /** undefined: there is no such shard, or it was not watched for a whole window. */
  ofShard(shardId: ShardId): ShardLoad | undefined;
  /** undefined: the manager has not listened for a whole window. */
  ofNode(node: NodeId): NodeLoad | undefined;
};

type HeardReport = LoadReport & { readonly atMs: number };
type WatchedArc = Pick<MapShard, 'arcStart' | 'arcEnd'> & { readonly sinceMs: number; bytes: number | null };
/** All of them a second. */
type ShardRates = { reads: number; writes: number; readonly byPosition: Map<number, number> };
type Means = {
  readonly atMs: number;
  readonly nodes: ReadonlyMap<NodeId, NodeLoad>;
  readonly shards: ReadonlyMap<ShardId, ShardRates>;
};

const isSameArc = (one: Pick<MapShard, 'arcStart' | 'arcEnd'>, other: typeof one): boolean =>
  one.arcStart === other.arcStart && one.arcEnd === other.arcEnd;

/** What a count of the report adds to the mean of a second, in the window that ends then. */
function weightOf({ atMs, periodMs }: HeardReport, endMs: number): number {
  const insideMs = Math.min(periodMs, atMs - (endMs - loadWindowMs));
  return (Math.max(0, insideMs) / periodMs) * (1000 / loadWindowMs);
}

function addShards(shards: Map<ShardId, ShardRates>, report: LoadReport, weight: number): void {
  for (const { shardId, reads, writes, hottestPosition, hottestOperations } of report.shards) {
    const rates = shards.get(shardId) ?? { reads: 0, writes: 0, byPosition: new Map() };
    shards.set(shardId, rates);
    rates.reads += weight * reads;
    rates.writes += weight * writes;
    rates.byPosition.set(hottestPosition, (rates.byPosition.get(hottestPosition) ?? 0) + weight * hottestOperations);
  }
}

export class ShardLoads implements Loads {
  private readonly beganMs: number;
  /** Oldest first. */
  private readonly reports = new Map<NodeId, readonly HeardReport[]>();
  private arcs = new Map<ShardId, WatchedArc>();
  private followed: ClusterMap | undefined;
  private means: Means | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly map: () => ClusterMap,
  ) {
    this.beganMs = clock.nowMs();
    this.follow();
  }

  take(node: NodeId, report: LoadReport): void {
    if (!this.follow().nodes.some(({ id }) => id === node)) return;
    const atMs = this.clock.nowMs();
    const kept = (this.reports.get(node) ?? []).filter((known) => known.atMs > atMs - loadWindowMs);
    this.reports.set(node, [...kept, { ...report, atMs }]);
    for (const size of report.sizes) {
      const arc = this.arcs.get(size.shardId);
      if (arc !== undefined && isSameArc(arc, size)) arc.bytes = size.bytes;
    }
  }

  ofShard(shardId: ShardId): ShardLoad | undefined {
    this.follow();
    const arc = this.arcs.get(shardId);
    return arc !== undefined && this.isWholeSince(arc.sinceMs) ? this.shardLoad(shardId) : undefined;
  }

  ofNode(node: NodeId): NodeLoad | undefined {
    return this.isWholeSince(this.beganMs) ? this.nodeLoad(node) : undefined;
  }

  get view(): LoadView {
    const { nodes, shards } = this.follow();
    return {
      windowMs: loadWindowMs,
      isComplete: this.isWholeSince(this.beganMs),
      nodes: nodes.map(({ id }) => this.nodeLoad(id)),
      shards: shards
        .map(({ id }) => this.shardLoad(id))
        .filter(({ operationsPerSecond, bytes }) => operationsPerSecond > 0 || (bytes ?? 0) > 0)
        .sort((a, b) => b.operationsPerSecond - a.operationsPerSecond || (b.bytes ?? 0) - (a.bytes ?? 0))
        .slice(0, maxViewedShards),
    };
  }

  /** Whether no window reaches further back. */
  private isWholeSince(sinceMs: number): boolean {
    return this.clock.nowMs() - sinceMs >= loadWindowMs + maxSilenceMs;
  }

  private nodeLoad(node: NodeId): NodeLoad {
    return this.currentMeans().nodes.get(node) ?? { node, operationsPerSecond: 0, processorShare: 0 };
  }

  private shardLoad(shardId: ShardId): ShardLoad {
    const { reads = 0, writes = 0, byPosition } = this.currentMeans().shards.get(shardId) ?? {};
    const hottest = [...(byPosition?.values() ?? [])].reduce((max, rate) => Math.max(max, rate), 0);
    return {
      shardId,
      operationsPerSecond: Math.round(reads + writes),
      writesPerSecond: Math.round(writes),
      hottestShare: reads + writes === 0 ? 0 : Math.min(1, Math.round((100 * hottest) / (reads + writes)) / 100),
      bytes: this.arcs.get(shardId)?.bytes ?? null,
    };
  }

  /** Gives the map of now. */
  private follow(): ClusterMap {
    const map = this.map();
    if (map === this.followed) return map;
    this.followed = map;
    const sinceMs = this.clock.nowMs();
    const watched = ({ id, arcStart, arcEnd }: MapShard): WatchedArc => {
      const known = this.arcs.get(id);
      const isSame = known !== undefined && isSameArc(known, { arcStart, arcEnd });
      return isSame ? known : { arcStart, arcEnd, sinceMs, bytes: null };
    };
    this.arcs = new Map(map.shards.map((shard) => [shard.id, watched(shard)]));
    const members = new Set(map.nodes.map(({ id }) => id));
    for (const node of this.reports.keys()) if (!members.has(node)) this.reports.delete(node);
    return map;
  }

  private currentMeans(): Means {
    const nowMs = this.clock.nowMs();
    if (this.means !== undefined && nowMs - this.means.atMs < freshMs) return this.means;
    const nodes = new Map<NodeId, NodeLoad>();
    const shards = new Map<ShardId, ShardRates>();
    for (const [node, reports] of this.reports) {
      // The time since its last report is not idleness yet: the next one will tell of it.
      const endMs = Math.max(reports.at(-1)?.atMs ?? 0, nowMs - maxSilenceMs);
      let [operations, processorMs] = [0, 0];
      for (const report of reports) {
        const weight = weightOf(report, endMs);
        operations += weight * report.operations;
        processorMs += weight * report.processorMs;
        addShards(shards, report, weight);
      }
      const processorShare = Math.round(processorMs) / 1000;
      nodes.set(node, { node, operationsPerSecond: Math.round(operations), processorShare });
    }
    this.means = { atMs: nowMs, nodes, shards };
    return this.means;
  }
}
