/**
 * Describes why a run failed. A run passes if and only if there is no reason here and no problem with a fault or a
 * process.
 */
import { speedTargets, type Wait, waitNames } from './limits.js';
import { inTimeMs, leastShare, type MergingResult } from './merging/index.js';
import { seconds } from './operation-text.js';
import type { ChaosResult } from './result.js';

type Findings = Omit<ChaosResult, 'passed'>;

export const shareOf = ({ asked, answered }: MergingResult['answered']): string =>
  `${((100 * answered) / Math.max(1, asked)).toFixed(2)} % of ${asked}`;

function missedShare({ leaderless }: Findings): readonly string[] {
  if (leaderless?.isAnsweredEnough !== false) return [];
  const share = `${shareOf(leaderless.answered)} reads and writes were answered within ${inTimeMs / 1000} s`;
  return [`leaderless buckets: ${share}, the target is ${100 * leastShare} %`];
}

/** The speed targets that were missed without failing the run. */
export function missedTargets(findings: Findings): readonly string[] {
  const waits = (Object.entries(findings.waitedMs) as [Wait, number][])
    .filter(([wait, tookMs]) => tookMs > speedTargets[wait])
    .map(
      ([wait, tookMs]) => `${seconds(tookMs)} until ${waitNames[wait]}, the target is ${speedTargets[wait] / 1000} s`,
    );
  return [...(findings.speed === 'report' ? missedShare(findings) : []), ...waits];
}

/** `page` is the path of a violation's timeline page. */
export type Reason = { readonly text: string; readonly page?: string | undefined };

/** Lists the violations first, limited to those that were kept, and then the other reasons. */
export function reasonsOf(findings: Findings): {
  readonly violations: readonly Reason[];
  readonly others: readonly string[];
} {
  const { found, leaderless, vacuous, idle, workloads, unanswered, speed } = findings;
  const all: Findings['found'] = [...found, ...(leaderless?.found ?? [])];
  return {
    violations: all.map(({ workload, what, page }) => ({ text: `VIOLATION ${workload}: ${what}`, page })),
    others: [
      ...(speed === 'enforce' ? missedShare(findings) : []).map((what) => `UNSERVED ${what}`),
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
export const failureLine = (why: string): string => `Chaos FAILED: ${why.replace(/\s*\n\s*/g, ' ')}`;

/** Names the most serious reason and counts the others. Undefined if the run passed. */
export function lastLineOf(result: ChaosResult, problems: readonly string[]): string | undefined {
  const { violations, others } = reasonsOf(result);
  const first = violations[0]?.text ?? (problems[0] === undefined ? others[0] : `PROBLEM ${problems[0]}`);
  if (first === undefined) return undefined;
  const more = result.violations + problems.length + others.length - 1;
  return failureLine(`${first} (${more > 0 ? `and ${more} more; ` : ''}seed ${result.seed})`);
}
