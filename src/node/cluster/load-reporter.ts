/**
 * Reports this node's load to the manager. It has no timer of its own.
 *
 * Invariants:
 * 1. An idle node sends only shard sizes and its machine: once a minute, and after the map has changed.
 * 2. Nothing is sent below the feature level at which every manager understands the report.
 */
import { type Clock, type ShardId, supports } from '../../base/index.js';
import {
  type ClusterMap,
  type LoadReport,
  levelOf,
  type MapShard,
  minReportedPerSecond,
  minReportedProcessorShare,
  type ShardSize,
} from '../../protocol/wire/index.js';
import type { Program, Work } from '../multiraft/index.js';

export const reportEveryMs = 4000;
/** Tolerance for the inexact timer that calls `look`. */
const earlyMs = 500;
const idleSizesEveryMs = 60_000;
/** Limits the size queries per report. A shard takes one engine query for each bucket. */
const maxSizeQueries = 64;

export type LoadReporterParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly map: () => ClusterMap;
  readonly takeWork: () => Work;
  readonly takeLagMs: () => number;
  readonly program: () => Pick<Program, 'processorMs' | 'eventLoopMs' | 'machine'>;
  readonly ledShards: () => ReadonlySet<ShardId>;
  /** Resolves with undefined if the engine cannot estimate the size. */
  readonly bytesOf: (shard: MapShard) => Promise<number | undefined>;
  /** Returns false if the report is too large for a message. */
  readonly send: (report: LoadReport) => boolean;
};

const isBusy = ({ periodMs, operations, processorMs }: LoadReport): boolean =>
  operations >= (minReportedPerSecond * periodMs) / 1000 || processorMs >= minReportedProcessorShare * periodMs;

export class LoadReporter {
  private lookedMs: number;
  private processorMs: number;
  private eventLoopMs: number;
  private sentMs = Number.NEGATIVE_INFINITY;
  private measuredMs = Number.NEGATIVE_INFINITY;
  private measuredEpoch = 0;
  /** Sizes that are measured but not yet reported. */
  private sizes: ShardSize[] = [];
  private measuredShards = 0;
  private measuring: Promise<void> | undefined;
  private stopped = false;

  constructor(private readonly parts: LoadReporterParts) {
    this.lookedMs = parts.clock.nowMs();
    const { processorMs = 0, eventLoopMs = 0 } = parts.program();
    this.processorMs = processorMs;
    this.eventLoopMs = eventLoopMs;
  }

  /** Sends a report if one is due. Call it every few seconds. */
  look(): void {
    const nowMs = this.parts.clock.nowMs();
    if (this.stopped || nowMs - this.lookedMs < reportEveryMs - earlyMs) return;
    const report = this.takeReport(nowMs);
    const map = this.parts.map();
    if (!supports(levelOf(map), 'loadReports')) return;
    const isIdle = !isBusy(report);
    // A node that leads nothing has no sizes, but the manager must know whether it could relieve the leading node.
    const isMachineDue =
      report.machine !== undefined && map.leadership?.mode === 'packed' && nowMs - this.sentMs >= idleSizesEveryMs;
    if (!isIdle || report.sizes.length > 0 || isMachineDue) {
      this.sentMs = nowMs;
      this.send(report);
    }
    if (isIdle && map.epoch === this.measuredEpoch && nowMs - this.measuredMs < idleSizesEveryMs) return;
    this.measuredEpoch = map.epoch;
    this.measuredMs = nowMs;
    this.measuring ??= this.measure(map).finally(() => {
      this.measuring = undefined;
    });
  }

  /** Resolves once the reporter no longer uses the engine. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.measuring;
  }

  private takeReport(nowMs: number): LoadReport {
    const { processorMs = 0, eventLoopMs = 0, machine } = this.parts.program();
    const lagMs = Math.round(this.parts.takeLagMs());
    const hasMachine = machine !== undefined && supports(levelOf(this.parts.map()), 'packedLeaders');
    const report = {
      periodMs: Math.round(nowMs - this.lookedMs),
      processorMs: Math.round(processorMs - this.processorMs),
      ...(hasMachine && { eventLoopMs: Math.max(0, Math.round(eventLoopMs - this.eventLoopMs)), lagMs, machine }),
      ...this.parts.takeWork(),
      sizes: this.sizes,
    };
    this.lookedMs = nowMs;
    this.processorMs = processorMs;
    this.eventLoopMs = eventLoopMs;
    this.sizes = [];
    return report;
  }

  private send(report: LoadReport): void {
    const { shards, sizes } = report;
    if (this.parts.send(report) || shards.length < 2) return;
    const middle = shards.length >> 1;
    this.send({ ...report, shards: shards.slice(0, middle), sizes: [] });
    this.send({ periodMs: report.periodMs, operations: 0, processorMs: 0, shards: shards.slice(middle), sizes });
  }

  /** Measures the next few shards that this node leads, round-robin. */
  private async measure(map: ClusterMap): Promise<void> {
    const ledIds = this.parts.ledShards();
    const led = map.shards.filter(({ id }) => ledIds.has(id));
    const count = Math.min(led.length, Math.ceil(maxSizeQueries / Math.max(1, map.buckets.length)));
    for (let done = 0; done < count && !this.stopped; done++) {
      const shard = led[this.measuredShards++ % led.length] as MapShard;
      // Sizes are optional, so ignore errors. Damaged data is reported by the reads that need it.
      const bytes = await this.parts.bytesOf(shard).catch(() => undefined);
      const { id: shardId, arcStart, arcEnd } = shard;
      if (bytes !== undefined) this.sizes.push({ shardId, arcStart, arcEnd, bytes });
    }
  }
}
