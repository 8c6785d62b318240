/**
 * Describes why a run failed. A run passes if and only if there is no reason here and no problem with a fault or a
 * process.
 */

import { formatSeconds, type WorkloadName, type WorkloadReport } from '../../../src/tools/checker/index.js';
import type { KindStatistics, VacuousWindow } from './availability-summary.js';
import type { JetStreamStatistics } from './jetstream/index.js';
import type { LeaderlessRunResult } from './leaderless/index.js';
import { minAnsweredShare, responseDeadlineMs } from './leaderless/index.js';
import type { SpeedMode, WaitDurations } from './limits.js';
import { speedTargets, type WaitName, waitDescriptions } from './limits.js';
import type { WatchStatistics } from './watching/index.js';
import type { LockStatistics } from './workloads/index.js';

/** The result of a chaos run, which `report.ts` prints. */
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

type ChaosFindings = Omit<ChaosResult, 'passed'>;

export const formatAnsweredShare = ({ asked, answered }: LeaderlessRunResult['answered']): string =>
  `${((100 * answered) / Math.max(1, asked)).toFixed(2)} % of ${asked}`;

function missedShareReasons({ leaderless }: ChaosFindings): readonly string[] {
  if (leaderless?.isAnsweredEnough !== false) return [];
  const share = `${formatAnsweredShare(leaderless.answered)} reads and writes were answered within ${responseDeadlineMs / 1000} s`;
  return [`leaderless buckets: ${share}, the target is ${100 * minAnsweredShare} %`];
}

/** The speed targets that were missed without failing the run. */
export function missedTargets(findings: ChaosFindings): readonly string[] {
  const missedWaits = (Object.entries(findings.waitedMs) as [WaitName, number][])
    .filter(([wait, elapsedMs]) => elapsedMs > speedTargets[wait])
    .map(
      ([wait, elapsedMs]) =>
        `${formatSeconds(elapsedMs)} until ${waitDescriptions[wait]}, the target is ${speedTargets[wait] / 1000} s`,
    );
  return [...(findings.speed === 'report' ? missedShareReasons(findings) : []), ...missedWaits];
}

/** `page` is the path of a violation's timeline page. */
export type FailureReason = { readonly text: string; readonly page?: string | undefined };

/** Lists the violations first, limited to those that were kept, and then the other reasons. */
export function failureReasonsOf(findings: ChaosFindings): {
  readonly violations: readonly FailureReason[];
  readonly otherReasons: readonly string[];
} {
  const { found, leaderless, vacuous, idle, workloads, unanswered, speed } = findings;
  const allViolations: ChaosFindings['found'] = [...found, ...(leaderless?.found ?? [])];
  return {
    violations: allViolations.map(({ workload, what, page }) => ({ text: `VIOLATION ${workload}: ${what}`, page })),
    otherReasons: [
      ...(speed === 'enforce' ? missedShareReasons(findings) : []).map((what) => `UNSERVED ${what}`),
      ...vacuous.map(
        ({ kind, description, ok, least }) =>
          `VACUOUS ${kind} (${description}): ${ok} answers, at least ${least} wanted`,
      ),
      ...idle.map((workload) => `IDLE ${workload}: nothing was judged`),
      ...workloads
        .filter(({ undecided }) => undecided > 0)
        .map(({ workload, undecided }) => `UNDECIDED ${workload}: the checker gave up on ${undecided} of its keys`),
      ...unanswered.map((what) => `UNANSWERED ${what}`),
    ],
  };
}

/** The last line of a failed run. */
export const failureLine = (reason: string): string => `Chaos FAILED: ${reason.replace(/\s*\n\s*/g, ' ')}`;

/** Names the most serious reason and counts the others. Undefined if the run passed. */
export function failureLineOf(result: ChaosResult, problems: readonly string[]): string | undefined {
  const { violations, otherReasons } = failureReasonsOf(result);
  const firstReason = violations[0]?.text ?? (problems[0] === undefined ? otherReasons[0] : `PROBLEM ${problems[0]}`);
  if (firstReason === undefined) return undefined;
  const moreCount = result.violations + problems.length + otherReasons.length - 1;
  return failureLine(`${firstReason} (${moreCount > 0 ? `and ${moreCount} more; ` : ''}seed ${result.seed})`);
}
