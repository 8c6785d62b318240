/**
 * The manager's view of shard and node load: the nodes' reports, averaged over the last `loadWindowMs`. It is kept only
 * in memory, so a new manager starts empty. A node that does not report counts as idle.
 *
 * Invariant: `ofShard` returns nothing until the shard has had its current arc for a whole window, so a half is never
 * split again for the load of its parent.
 */
import { type Clock, type NodeId, type ShardId, systemShardId } from '../../base/index.js';
import type {
  ClusterMap,
  LoadReport,
  LoadView,
  MapShard,
  NodeLoad,
  NodeMachine,
  ShardLoad,
} from '../../protocol/wire/index.js';
import { reportEveryMs } from './load-reporter.js';

export const loadWindowMs = 20_000;
/** A node that has not reported for longer than this counts as idle. */
const maxSilenceMs = 1.5 * reportEveryMs;
/** Averages are cached for this long. */
const freshMs = 1000;
const maxViewedShards = 32;

/** The interface for components that make load-based decisions. */
export type Loads = {
  /** Undefined if the shard does not exist or has not been observed for a whole window. */
  ofShard(shardId: ShardId): ShardLoad | undefined;
};

type ReceivedReport = LoadReport & { readonly atMs: number };
type WatchedArc = Pick<MapShard, 'arcStart' | 'arcEnd'> & { readonly sinceMs: number; bytes: number | null };
/** All values are per second. */
type ShardRates = { reads: number; writes: number; readonly byPosition: Map<number, number> };
/** `busyShare` is from 0 to 1. */
type EventLoopLoad = { readonly busyShare: number; readonly lagMs: number };
type Means = {
  readonly atMs: number;
  readonly nodes: ReadonlyMap<NodeId, NodeLoad>;
  readonly eventLoops: ReadonlyMap<NodeId, EventLoopLoad>;
  readonly shards: ReadonlyMap<ShardId, ShardRates>;
};

const isSameArc = (one: Pick<MapShard, 'arcStart' | 'arcEnd'>, other: typeof one): boolean =>
  one.arcStart === other.arcStart && one.arcEnd === other.arcEnd;

/**
 * The factor that converts a count in this report to its contribution to the per-second average of the window ending at
 * `endMs`.
 */
function weightOf({ atMs, periodMs }: ReceivedReport, endMs: number): number {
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
  /** The mean of the sizes that were reported, or 0 if there are none. */
  meanShardBytes = 0;
  private readonly beganMs: number;
  /** Each node's reports, oldest first. */
  private readonly reports = new Map<NodeId, readonly ReceivedReport[]>();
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
    const sizes = [...this.arcs.values()].flatMap(({ bytes }) => bytes ?? []);
    if (sizes.length > 0) this.meanShardBytes = Math.round(sizes.reduce((sum, bytes) => sum + bytes) / sizes.length);
  }

  /** A shard whose size has not been reported yet counts as an average one. */
  estimatedBytes(shardId: ShardId): number {
    this.follow();
    return shardId === systemShardId ? 0 : (this.arcs.get(shardId)?.bytes ?? this.meanShardBytes);
  }

  ofShard(shardId: ShardId): ShardLoad | undefined {
    this.follow();
    const arc = this.arcs.get(shardId);
    return arc !== undefined && this.isWholeSince(arc.sinceMs) ? this.shardLoad(shardId) : undefined;
  }

  /** The rate of all nodes together. */
  get operationsPerSecond(): number {
    return [...this.currentMeans().nodes.values()].reduce((sum, load) => sum + load.operationsPerSecond, 0);
  }

  eventLoopOf(node: NodeId): EventLoopLoad {
    return this.currentMeans().eventLoops.get(node) ?? { busyShare: 0, lagMs: 0 };
  }

  machineOf(node: NodeId): NodeMachine | undefined {
    return this.reports.get(node)?.findLast(({ machine }) => machine !== undefined)?.machine;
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

  /** Whether every node's window lies entirely after `sinceMs`. */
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

  /** Updates the tracked arcs and nodes to the current map, and returns that map. */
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
    const eventLoops = new Map<NodeId, EventLoopLoad>();
    const shards = new Map<ShardId, ShardRates>();
    for (const [node, reports] of this.reports) {
      // The time since the node's last report does not count as idle yet, because the next report will cover it.
      const endMs = Math.max(reports.at(-1)?.atMs ?? 0, nowMs - maxSilenceMs);
      let [operations, processorMs, eventLoopMs, lagMs] = [0, 0, 0, 0];
      for (const report of reports) {
        const weight = weightOf(report, endMs);
        operations += weight * report.operations;
        processorMs += weight * report.processorMs;
        eventLoopMs += weight * (report.eventLoopMs ?? 0);
        lagMs += (weight * report.periodMs * (report.lagMs ?? 0)) / 1000;
        addShards(shards, report, weight);
      }
      eventLoops.set(node, { busyShare: eventLoopMs / 1000, lagMs });
      const processorShare = Math.round(processorMs) / 1000;
      nodes.set(node, { node, operationsPerSecond: Math.round(operations), processorShare });
    }
    this.means = { atMs: nowMs, nodes, eventLoops, shards };
    return this.means;
  }
}
