/**
 * The manager's view of shard and node load: the nodes' reports, averaged over the last `loadWindowMs`. It is kept only
 * in memory, so a new manager starts empty. A node that does not report counts as idle.
 *
 * Invariant: `loadOf` returns nothing until the shard has had its current arc for a whole window, so a half is never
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
import { reportIntervalMs } from './load-reporter.js';

export const loadWindowMs = 20_000;
/** A node that has not reported for longer than this counts as idle. */
const maxSilenceMs = 1.5 * reportIntervalMs;
/** Averages are cached for this long. */
const averagesCacheMs = 1000;
const maxViewedShards = 32;

/** The interface for components that make load-based decisions. */
export type ShardLoadSource = {
  /** Undefined if the shard does not exist or has not been observed for a whole window. */
  loadOf(shardId: ShardId): ShardLoad | undefined;
};

type ReceivedReport = LoadReport & { readonly atMs: number };
type WatchedArc = Pick<MapShard, 'arcStart' | 'arcEnd'> & { readonly sinceMs: number; bytes: number | null };
/** All values are per second. */
type ShardRates = { reads: number; writes: number; readonly byPosition: Map<number, number> };
/** `busyShare` is from 0 to 1. */
type EventLoopLoad = { readonly busyShare: number; readonly lagMs: number };
type LoadAverages = {
  readonly atMs: number;
  readonly nodes: ReadonlyMap<NodeId, NodeLoad>;
  readonly eventLoops: ReadonlyMap<NodeId, EventLoopLoad>;
  readonly shards: ReadonlyMap<ShardId, ShardRates>;
};

const isSameArc = (arc: Pick<MapShard, 'arcStart' | 'arcEnd'>, other: typeof arc): boolean =>
  arc.arcStart === other.arcStart && arc.arcEnd === other.arcEnd;

/**
 * The factor that converts a count in this report to its contribution to the per-second average of the window ending at
 * `endMs`.
 */
function perSecondWeightOf({ atMs, periodMs }: ReceivedReport, endMs: number): number {
  const overlapMs = Math.min(periodMs, atMs - (endMs - loadWindowMs));
  return (Math.max(0, overlapMs) / periodMs) * (1000 / loadWindowMs);
}

function addShardRates(shards: Map<ShardId, ShardRates>, report: LoadReport, weight: number): void {
  for (const { shardId, reads, writes, hottestPosition, hottestOperations } of report.shards) {
    const rates = shards.getOrInsert(shardId, { reads: 0, writes: 0, byPosition: new Map() });
    rates.reads += weight * reads;
    rates.writes += weight * writes;
    rates.byPosition.set(hottestPosition, (rates.byPosition.get(hottestPosition) ?? 0) + weight * hottestOperations);
  }
}

export class ShardLoads implements ShardLoadSource {
  /** The mean of the sizes that were reported, or 0 if there are none. */
  meanShardBytes = 0;
  private readonly startedMs: number;
  /** Each node's reports, oldest first. */
  private readonly reports = new Map<NodeId, readonly ReceivedReport[]>();
  private arcs = new Map<ShardId, WatchedArc>();
  private syncedMap: ClusterMap | undefined;
  private averages: LoadAverages | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly map: () => ClusterMap,
  ) {
    this.startedMs = clock.nowMs();
    this.syncWithMap();
  }

  recordReport(node: NodeId, report: LoadReport): void {
    if (!this.syncWithMap().nodes.some(({ id }) => id === node)) return;
    const atMs = this.clock.nowMs();
    const recentReports = (this.reports.get(node) ?? []).filter(
      (earlierReport) => earlierReport.atMs > atMs - loadWindowMs,
    );
    this.reports.set(node, [...recentReports, { ...report, atMs }]);
    for (const size of report.sizes) {
      const arc = this.arcs.get(size.shardId);
      if (arc !== undefined && isSameArc(arc, size)) arc.bytes = size.bytes;
    }
    const sizes = [...this.arcs.values()].flatMap(({ bytes }) => bytes ?? []);
    if (sizes.length > 0) this.meanShardBytes = Math.round(sizes.reduce((sum, bytes) => sum + bytes) / sizes.length);
  }

  /** A shard whose size has not been reported yet counts as an average one. */
  estimatedBytes(shardId: ShardId): number {
    this.syncWithMap();
    return shardId === systemShardId ? 0 : (this.arcs.get(shardId)?.bytes ?? this.meanShardBytes);
  }

  loadOf(shardId: ShardId): ShardLoad | undefined {
    this.syncWithMap();
    const arc = this.arcs.get(shardId);
    return arc !== undefined && this.hasFullWindowSince(arc.sinceMs) ? this.shardLoad(shardId) : undefined;
  }

  /** The rate of all nodes together. */
  get operationsPerSecond(): number {
    return [...this.currentAverages().nodes.values()].reduce((sum, load) => sum + load.operationsPerSecond, 0);
  }

  eventLoopOf(node: NodeId): EventLoopLoad {
    return this.currentAverages().eventLoops.get(node) ?? { busyShare: 0, lagMs: 0 };
  }

  machineOf(node: NodeId): NodeMachine | undefined {
    return this.reports.get(node)?.findLast(({ machine }) => machine !== undefined)?.machine;
  }

  get view(): LoadView {
    const { nodes, shards } = this.syncWithMap();
    return {
      windowMs: loadWindowMs,
      isComplete: this.hasFullWindowSince(this.startedMs),
      nodes: nodes.map(({ id }) => this.nodeLoad(id)),
      shards: shards
        .map(({ id }) => this.shardLoad(id))
        .filter(({ operationsPerSecond, bytes }) => operationsPerSecond > 0 || (bytes ?? 0) > 0)
        .sort((a, b) => b.operationsPerSecond - a.operationsPerSecond || (b.bytes ?? 0) - (a.bytes ?? 0))
        .slice(0, maxViewedShards),
    };
  }

  /** Whether every node's window lies entirely after `sinceMs`. */
  private hasFullWindowSince(sinceMs: number): boolean {
    return this.clock.nowMs() - sinceMs >= loadWindowMs + maxSilenceMs;
  }

  private nodeLoad(node: NodeId): NodeLoad {
    return this.currentAverages().nodes.get(node) ?? { node, operationsPerSecond: 0, processorShare: 0 };
  }

  private shardLoad(shardId: ShardId): ShardLoad {
    const { reads = 0, writes = 0, byPosition } = this.currentAverages().shards.get(shardId) ?? {};
    const hottestRate = [...(byPosition?.values() ?? [])].reduce((max, rate) => Math.max(max, rate), 0);
    return {
      shardId,
      operationsPerSecond: Math.round(reads + writes),
      writesPerSecond: Math.round(writes),
      hottestShare: reads + writes === 0 ? 0 : Math.min(1, Math.round((100 * hottestRate) / (reads + writes)) / 100),
      bytes: this.arcs.get(shardId)?.bytes ?? null,
    };
  }

  /** Updates the tracked arcs and nodes to the current map, and returns that map. */
  private syncWithMap(): ClusterMap {
    const map = this.map();
    if (map === this.syncedMap) return map;
    this.syncedMap = map;
    const sinceMs = this.clock.nowMs();
    const toWatchedArc = ({ id, arcStart, arcEnd }: MapShard): WatchedArc => {
      const existingArc = this.arcs.get(id);
      const isSame = existingArc !== undefined && isSameArc(existingArc, { arcStart, arcEnd });
      return isSame ? existingArc : { arcStart, arcEnd, sinceMs, bytes: null };
    };
    this.arcs = new Map(map.shards.map((shard) => [shard.id, toWatchedArc(shard)]));
    const members = new Set(map.nodes.map(({ id }) => id));
    for (const node of this.reports.keys()) if (!members.has(node)) this.reports.delete(node);
    return map;
  }

  private currentAverages(): LoadAverages {
    const nowMs = this.clock.nowMs();
    if (this.averages !== undefined && nowMs - this.averages.atMs < averagesCacheMs) return this.averages;
    const nodes = new Map<NodeId, NodeLoad>();
    const eventLoops = new Map<NodeId, EventLoopLoad>();
    const shards = new Map<ShardId, ShardRates>();
    for (const [node, reports] of this.reports) {
      // The time since the node's last report does not count as idle yet, because the next report will cover it.
      const endMs = Math.max(reports.at(-1)?.atMs ?? 0, nowMs - maxSilenceMs);
      let [operations, processorMs, eventLoopMs, lagMs] = [0, 0, 0, 0];
      for (const report of reports) {
        const weight = perSecondWeightOf(report, endMs);
        operations += weight * report.operations;
        processorMs += weight * report.processorMs;
        eventLoopMs += weight * (report.eventLoopMs ?? 0);
        lagMs += (weight * report.periodMs * (report.lagMs ?? 0)) / 1000;
        addShardRates(shards, report, weight);
      }
      eventLoops.set(node, { busyShare: eventLoopMs / 1000, lagMs });
      const processorShare = Math.round(processorMs) / 1000;
      nodes.set(node, { node, operationsPerSecond: Math.round(operations), processorShare });
    }
    this.averages = { atMs: nowMs, nodes, eventLoops, shards };
    return this.averages;
  }
}
