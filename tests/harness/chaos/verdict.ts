/**
 * Describes why a run failed. A run passes if and only if there is no reason here and no problem with a fault or a
 * process.
 */

import { type LeaderlessRunResult, minAnsweredShare, responseDeadlineMs } from './leaderless/index.js';
import { speedTargets, type WaitName, waitDescriptions } from './limits.js';
import { formatSeconds } from './operation-text.js';
import type { ChaosResult } from './result.js';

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
