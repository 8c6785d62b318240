/** The result of a chaos run, which `verdict.ts` judges and `report.ts` prints. */

import type { KindStatistics, VacuousWindow } from './availability-summary.js';
import type { JetStreamStatistics } from './jetstream/index.js';
import type { LeaderlessRunResult } from './leaderless/index.js';
import type { SpeedMode, WaitDurations } from './limits.js';
import type { WorkloadName } from './operation.js';
import type { WatchStatistics } from './watching/index.js';
import type { WorkloadReport } from './workload.js';
import type { LockStatistics } from './workloads/index.js';

export type ChaosResult = {
  readonly violations: number;
  /** The number of faults of each kind. */
  readonly faults: Readonly<Record<string, number>>;
  readonly operations: { readonly ok: number; readonly failed: number; readonly unknown: number };
  readonly unavailability: Readonly<Record<string, KindStatistics>>;
  readonly seed: number;
  readonly durationMs: number;
  readonly vacuous: readonly VacuousWindow[];
  /** Requests that got no response in time even with all faults healed. Their keys were not verified. */
  readonly unanswered: readonly string[];
  readonly workloads: readonly WorkloadReport[];
  /** The workloads in which nothing was checked. */
  readonly idle: readonly WorkloadName[];
  /** The first violations, each with the path of its timeline page. */
  readonly found: readonly { readonly workload: string; readonly what: string; readonly page?: string }[];
  /** Present if the run had leaderless buckets. */
  readonly leaderless?: LeaderlessRunResult;
  /** The metrics of the `watch` workload. */
  readonly watches?: WatchStatistics;
  /** The metrics of the `jetstream` workload. */
  readonly jetStream?: JetStreamStatistics;
  /** The metrics of the `lock` workload. */
  readonly locks?: LockStatistics;
  /** Whether a missed speed target fails the run. */
  readonly speed: SpeedMode;
  readonly waitedMs: WaitDurations;
  /**
   * True if there was no violation and nothing was vacuous, unanswered, idle or undecided, so that all work was
   * verified.
   */
  readonly passed: boolean;
};
