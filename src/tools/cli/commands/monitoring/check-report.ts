/** The output of `kvctl check`: its progress lines, and its result as text and as JSON. */
import { formatAge, formatCount, pluralize } from '../../../../base/text/index.js';
import {
  type CheckProgress,
  type ClusterCheckResult,
  describeOperation,
  formatSeconds,
  type HistoryViolation,
} from '../../../checker/index.js';
import type { Context } from '../../frame/context.js';

const maxShownViolations = 3;
const maxShownOperations = 12;

const formatCounts = ({ ok, failed, unknown }: ClusterCheckResult['operations']): string =>
  `${formatCount(ok)} ok, ${formatCount(failed)} failed, ${formatCount(unknown)} unknown`;

export function formatProgress(progress: CheckProgress): string {
  const { elapsedMs, stalledClients, violationCount } = progress;
  const parts = [
    formatCounts(progress),
    ...(stalledClients.length === 0 ? [] : [`stalled: ${stalledClients.join(', ')}`]),
    ...(violationCount === 0 ? [] : [`${pluralize(violationCount, 'violation')} so far`]),
  ];
  return `${String(Math.round(elapsedMs / 1000)).padStart(4)} s  ${parts.join('; ')}\n`;
}

function violationLines({ description, operations }: HistoryViolation): readonly string[] {
  const lines = operations.slice(0, maxShownOperations).map((operation) => {
    const { startMs, endMs, client } = operation;
    return `  ${formatSeconds(startMs)} to ${formatSeconds(endMs)}  ${client}  ${describeOperation(operation)}`;
  });
  const omittedCount = operations.length - lines.length;
  return [description, ...lines, ...(omittedCount > 0 ? [`  and ${omittedCount} more; -o json lists them`] : []), ''];
}

function verdictLine({ verdict, violationCount, violatedWorkloads, consistency }: ClusterCheckResult): string {
  if (verdict === 'passed')
    return 'Passed: reads and writes were linearizable, no write was lost or applied twice, and transactions were atomic.';
  if (verdict === 'inconclusive') return 'Inconclusive: no violation was found, but not everything could be checked.';
  // Only these workloads read at the chosen level.
  const mayBeStaleReads = violatedWorkloads.every((workload) => workload === 'register' || workload === 'counter');
  const note =
    consistency === 'one' && mayBeStaleReads
      ? ' Reads at consistency level one may be stale, so the check is expected to fail.'
      : '';
  return `Failed: ${pluralize(violationCount, 'violation')}.${note}`;
}

/** The verdict comes last, where it stays on the screen. */
export function formatResult(context: Context, result: ClusterCheckResult, leftOutCount: number): string {
  const figures = ['OK', 'FAILED', 'UNKNOWN', 'LONGEST WITHOUT A WRITE'].map((name) => ({ name, right: true }));
  const rows = result.clients.map(({ name, server, ok, failed, unknown, longestWithoutWriteMs }) => [
    name,
    server,
    ...[ok, failed, unknown].map(formatCount),
    formatAge(longestWithoutWriteMs),
  ]);
  const shownViolations = result.violations.slice(0, maxShownViolations);
  const omittedCount = result.violationCount - shownViolations.length;
  const errors = Object.entries(result.errors).map(([code, count]) => `${formatCount(count)} ${code}`);
  return [
    context.table([{ name: 'CLIENT' }, { name: 'SERVER' }, ...figures], rows),
    ...shownViolations.flatMap(violationLines),
    ...(omittedCount > 0 ? [`Not shown: ${pluralize(omittedCount, 'more violation')}.\n`] : []),
    ...(errors.length === 0 ? [] : [`Errors: ${errors.join(', ')}.`]),
    `Operations in ${formatAge(result.durationMs)}: ${formatCounts(result.operations)}.`,
    `Longest time without a successful write: ${formatAge(result.longestWithoutWriteMs)}.`,
    ...(leftOutCount > 0 ? [`${pluralize(leftOutCount, 'client')} could not connect, and took no part.`] : []),
    ...result.unchecked,
    `${verdictLine(result)}\n`,
  ].join('\n');
}

/** Leaves out the checkers' own records, which would otherwise become a format that must stay. */
export const toJsonResult = ({ isReadBack: _, violatedWorkloads: __, violations, ...result }: ClusterCheckResult) => ({
  ...result,
  violations: violations.map(({ workload, key, description, operations }) => ({
    workload,
    key,
    description,
    operations: operations.map((operation) => {
      const { client, startMs, endMs } = operation;
      return { client, startMs, endMs, operation: describeOperation(operation) };
    }),
  })),
});
