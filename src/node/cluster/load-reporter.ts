/**
 * Tells the manager what this node has to do. It has no timer of its own.
 *
 * Invariants:
 * 1. A node that is idle sends nothing, and asks its engine nothing, unless the manager needs the sizes of shards.
 * 2. Nothing is sent below the feature level at which every manager understands it.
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
import type { Work } from '../multiraft/index.js';

export const reportEveryMs = 4000;
/** Looks come by a timer, which is not exact. */
const earlyMs = 500;
const idleSizesEveryMs = 60_000;
/** The engine is asked once for each bucket of a shard. */
const maxSizeQuestions = 64;

export type LoadReporterParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly map: () => ClusterMap;
  readonly takeWork: () => Work;
  /** Since the process began. */
  readonly processorMs: () => number;
  readonly ledShards: () => ReadonlySet<ShardId>;
  /** undefined: the engine cannot tell. */
  readonly bytesOf: (shard: MapShard) => Promise<number | undefined>;
  /** False: it is too large for a message. */
  readonly send: (report: LoadReport) => boolean;
};

/** A shard may be too large though nobody asks for it. */
const needsSizes = ({ settings }: ClusterMap): boolean => settings.autoSplit === true;

const isBusy = ({ periodMs, operations, processorMs }: LoadReport): boolean =>
  operations >= (minReportedPerSecond * periodMs) / 1000 || processorMs >= minReportedProcessorShare * periodMs;

export class LoadReporter {
  private lookedMs: number;
  private processorMs: number;
  private measuredMs = Number.NEGATIVE_INFINITY;
  /** Measured, and not told yet. */
  private sizes: ShardSize[] = [];
  private measuredShards = 0;
  private measuring: Promise<void> | undefined;
  private stopped = false;

  constructor(private readonly parts: LoadReporterParts) {
    this.lookedMs = parts.clock.nowMs();
    this.processorMs = parts.processorMs();
  }

  /** To be called every few seconds. */
  look(): void {
    const nowMs = this.parts.clock.nowMs();
    if (this.stopped || nowMs - this.lookedMs < reportEveryMs - earlyMs) return;
    const report = this.takeReport(nowMs);
    const map = this.parts.map();
    if (!supports(levelOf(map), 'loadReports')) return;
    const isIdle = !isBusy(report);
    if (!isIdle || (needsSizes(map) && report.sizes.length > 0)) this.send(report);
    if (isIdle && !(needsSizes(map) && nowMs - this.measuredMs >= idleSizesEveryMs)) return;
    this.measuredMs = nowMs;
    this.measuring ??= this.measure(map).finally(() => {
      this.measuring = undefined;
    });
  }

  /** Resolves once it does not touch the engine any more. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.measuring;
  }

  private takeReport(nowMs: number): LoadReport {
    const processorMs = this.parts.processorMs();
    const report = {
      periodMs: Math.round(nowMs - this.lookedMs),
      processorMs: Math.round(processorMs - this.processorMs),
      ...this.parts.takeWork(),
      sizes: this.sizes,
    };
    this.lookedMs = nowMs;
    this.processorMs = processorMs;
    this.sizes = [];
    return report;
  }

  private send(report: LoadReport): void {
    const { shards, sizes } = report;
    if (this.parts.send(report) || shards.length < 2) return;
    const middle = shards.length >> 1;
    this.send({ ...report, shards: shards.slice(0, middle), sizes: [] });
    this.send({ ...report, operations: 0, processorMs: 0, shards: shards.slice(middle), sizes });
  }

  /** The next few of the shards that are led here. */
  private async measure(map: ClusterMap): Promise<void> {
    const ledIds = this.parts.ledShards();
    const led = map.shards.filter(({ id }) => ledIds.has(id));
    const count = Math.min(led.length, Math.ceil(maxSizeQuestions / Math.max(1, map.buckets.length)));
    for (let done = 0; done < count && !this.stopped; done++) {
      const shard = led[this.measuredShards++ % led.length] as MapShard;
      // Who reads what does not read tells of it; a size is never needed.
      const bytes = await this.parts.bytesOf(shard).catch(() => undefined);
      const { id: shardId, arcStart, arcEnd } = shard;
      if (bytes !== undefined) this.sizes.push({ shardId, arcStart, arcEnd, bytes });
    }
  }
}
