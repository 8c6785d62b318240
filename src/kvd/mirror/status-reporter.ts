/** Writes the status of a mirror: at most once a second, and at once when there is a problem. */
import type { Clock } from '../../base/index.js';
import type { Keys } from '../../protocol/calls/index.js';
import { type FollowedMirror, type MapBucket, mirrorsBucket } from '../../protocol/wire/index.js';
import { encodeStatus, statusKeyOf } from '../../router/mirror/index.js';

const reportIntervalMs = 1000;

export type StatusReporterDeps = {
  readonly clock: Clock;
  readonly client: Pick<Keys, 'put'>;
  readonly nodeId: string;
};

type StatusReport = {
  readonly wholeMs: number;
  readonly isCopying: boolean;
  readonly changes: number;
  readonly compared?: number;
  readonly problem?: string;
  readonly isDiverged?: true;
};

export class StatusReporter {
  private report: StatusReport = { wholeMs: 0, isCopying: false, changes: 0 };
  private confirmed = 0;
  private timer: { cancel(): void } | undefined;

  constructor(
    private readonly deps: StatusReporterDeps,
    private readonly bucket: Pick<MapBucket, 'id' | 'name'>,
  ) {}

  get summary(): FollowedMirror {
    const { wholeMs, problem, isDiverged = false } = this.report;
    const behindMs = wholeMs === 0 ? null : Math.max(0, Math.round(this.deps.clock.wallMs() - wholeMs));
    return { bucket: this.bucket.name, isDiverged, behindMs, ...(problem !== undefined && { problem }) };
  }

  /** Continues from the `wholeMs` of the last stored status, which this or another node wrote. */
  resume(wholeMs: number): void {
    if (this.report.wholeMs === 0) this.report = { ...this.report, wholeMs };
  }

  recordProgress(report: StatusReport): void {
    // A follower that has just started does not know the time that the previous one reached.
    const wholeMs = report.wholeMs || this.report.wholeMs;
    if (wholeMs !== this.report.wholeMs) this.confirmed++;
    this.report = { ...report, wholeMs };
    this.timer ??= this.deps.clock.after(reportIntervalMs, () => {
      this.timer = undefined;
      void this.write();
    });
  }

  /** Reports a problem, which stays in the status until the next page arrives. */
  reportProblem(problem: string, isDiverged = this.report.isDiverged === true): Promise<void> {
    const { wholeMs, isCopying, changes, problem: previousProblem } = this.report;
    // A transient error, such as a local election, does not replace the report of a divergence.
    const keepsDivergence = this.report.isDiverged === true && isDiverged;
    this.report = {
      wholeMs,
      isCopying,
      changes,
      problem: keepsDivergence ? (previousProblem ?? problem) : problem,
      ...(isDiverged && { isDiverged }),
    };
    return this.write();
  }

  /**
   * Called when the progress shows no divergence. If there was one, an operator has requested a resync, and a full copy
   * starts.
   */
  endDivergence(): void {
    if (this.report.isDiverged) this.recordProgress({ wholeMs: 0, isCopying: true, changes: this.report.changes });
  }

  /** A failed write is ignored, because the next one replaces it. */
  private async write(): Promise<void> {
    const { clock, client, nodeId: node } = this.deps;
    const status = { node, saidMs: clock.wallMs(), confirmed: this.confirmed, ...this.report };
    await client.put(mirrorsBucket, statusKeyOf(this.bucket), encodeStatus(status)).catch(() => {});
  }

  stop(): void {
    this.timer?.cancel();
  }
}
