/**
 * Reports this node's load to the manager. It has no timer of its own.
 *
 * Invariant: an idle node sends only shard sizes and its machine: once a minute, and after the map has changed.
 */
import type { Clock, ShardId } from '../../base/index.js';
import {
  type ClusterMap,
  type LoadReport,
  type MapShard,
  minReportedOpsPerSecond,
  minReportedProcessorShare,
  type ShardSize,
} from '../../protocol/wire/index.js';
import type { NodeWorkload, ProcessStats } from '../multiraft/index.js';

export const reportIntervalMs = 4000;
/** Tolerance for the inexact timer that calls `reportIfDue`. */
const timerToleranceMs = 500;
const idleSizesIntervalMs = 60_000;
/** Limits the size queries per report. A shard takes one engine query for each bucket. */
const maxSizeQueries = 64;

export type LoadReporterDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly map: () => ClusterMap;
  readonly takeWorkload: () => NodeWorkload;
  readonly takeLagMs: () => number;
  readonly processStats: () => Pick<ProcessStats, 'processorMs' | 'eventLoopMs' | 'machine'>;
  readonly ledShards: () => ReadonlySet<ShardId>;
  /** Resolves with undefined if the engine cannot estimate the size. */
  readonly bytesOf: (shard: MapShard) => Promise<number | undefined>;
  /** Returns false if the report is too large for a message. */
  readonly send: (report: LoadReport) => boolean;
};

const isBusy = ({ periodMs, operations, processorMs }: LoadReport): boolean =>
  operations >= (minReportedOpsPerSecond * periodMs) / 1000 || processorMs >= minReportedProcessorShare * periodMs;

export class LoadReporter {
  private periodStartMs: number;
  private processorMs: number;
  private eventLoopMs: number;
  private lastSentMs = Number.NEGATIVE_INFINITY;
  private lastMeasuredMs = Number.NEGATIVE_INFINITY;
  private measuredEpoch = 0;
  /** Sizes that are measured but not yet reported. */
  private sizes: ShardSize[] = [];
  private nextShardCursor = 0;
  private pendingMeasurement: Promise<void> | undefined;
  private stopped = false;

  constructor(private readonly deps: LoadReporterDeps) {
    this.periodStartMs = deps.clock.nowMs();
    const { processorMs = 0, eventLoopMs = 0 } = deps.processStats();
    this.processorMs = processorMs;
    this.eventLoopMs = eventLoopMs;
  }

  /** Sends a report if one is due. Call it every few seconds. */
  reportIfDue(): void {
    const nowMs = this.deps.clock.nowMs();
    if (this.stopped || nowMs - this.periodStartMs < reportIntervalMs - timerToleranceMs) return;
    const report = this.buildReport(nowMs);
    const map = this.deps.map();
    const isIdle = !isBusy(report);
    // A node that leads nothing has no sizes, but the manager must know whether it could relieve the leading node.
    const isMachineDue =
      report.machine !== undefined &&
      map.leadership?.mode === 'packed' &&
      nowMs - this.lastSentMs >= idleSizesIntervalMs;
    if (!isIdle || report.sizes.length > 0 || isMachineDue) {
      this.lastSentMs = nowMs;
      this.send(report);
    }
    if (isIdle && map.epoch === this.measuredEpoch && nowMs - this.lastMeasuredMs < idleSizesIntervalMs) return;
    this.measuredEpoch = map.epoch;
    this.lastMeasuredMs = nowMs;
    this.pendingMeasurement ??= this.measureShardSizes(map).finally(() => {
      this.pendingMeasurement = undefined;
    });
  }

  /** Resolves once the reporter no longer uses the engine. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.pendingMeasurement;
  }

  private buildReport(nowMs: number): LoadReport {
    const { processorMs = 0, eventLoopMs = 0, machine } = this.deps.processStats();
    const lagMs = Math.round(this.deps.takeLagMs());
    const report = {
      periodMs: Math.round(nowMs - this.periodStartMs),
      processorMs: Math.round(processorMs - this.processorMs),
      ...(machine && { eventLoopMs: Math.max(0, Math.round(eventLoopMs - this.eventLoopMs)), lagMs, machine }),
      ...this.deps.takeWorkload(),
      sizes: this.sizes,
    };
    this.periodStartMs = nowMs;
    this.processorMs = processorMs;
    this.eventLoopMs = eventLoopMs;
    this.sizes = [];
    return report;
  }

  private send(report: LoadReport): void {
    const { shards, sizes } = report;
    if (this.deps.send(report) || shards.length < 2) return;
    const middle = shards.length >> 1;
    this.send({ ...report, shards: shards.slice(0, middle), sizes: [] });
    this.send({ periodMs: report.periodMs, operations: 0, processorMs: 0, shards: shards.slice(middle), sizes });
  }

  /** Measures the next few shards that this node leads, round-robin. */
  private async measureShardSizes(map: ClusterMap): Promise<void> {
    const ledIds = this.deps.ledShards();
    const ledShards = map.shards.filter(({ id }) => ledIds.has(id));
    const count = Math.min(ledShards.length, Math.ceil(maxSizeQueries / Math.max(1, map.buckets.length)));
    for (let measuredCount = 0; measuredCount < count && !this.stopped; measuredCount++) {
      const shard = ledShards[this.nextShardCursor++ % ledShards.length] as MapShard;
      // Sizes are optional, so ignore errors. Damaged data is reported by the reads that need it.
      const bytes = await this.deps.bytesOf(shard).catch(() => undefined);
      const { id: shardId, arcStart, arcEnd } = shard;
      if (bytes !== undefined) this.sizes.push({ shardId, arcStart, arcEnd, bytes });
    }
  }
}
