/** The result of a run, as a JSON object and as a text summary. */

import { pluralize } from '../../../src/base/text/index.js';
import type { HistoryViolation, WorkloadReport } from '../../../src/tools/checker/index.js';
import { colorsFor, type TerminalColumn, table } from '../../../src/tools/terminal/index.js';
import { type FaultSide, type ProbeShare, probeKinds, sides, type WindowStatistics } from './availability.js';
import {
  type DurationPercentiles,
  type KindStatistics,
  unavailabilityByKind,
  vacuousWindows,
} from './availability-summary.js';
import type { JetStreamStatistics } from './jetstream/index.js';
import type { LeaderlessRunResult } from './leaderless/index.js';
import { type SpeedMode, speedTargets, type WaitDurations, type WaitName, waitDescriptions } from './limits.js';
import { lockBucketTtlMs } from './locking/index.js';
import type { ChaosResult } from './verdict.js';
import { failureReasonsOf, formatAnsweredShare, missedTargets } from './verdict.js';
import type { WatchStatistics } from './watching/index.js';
import type { LockStatistics } from './workloads/index.js';

export type ChaosResultInput = {
  readonly seed: number;
  readonly durationMs: number;
  readonly operations: ChaosResult['operations'];
  readonly violationCount: number;
  readonly found: readonly { readonly violation: HistoryViolation; readonly page?: string }[];
  readonly windows: readonly WindowStatistics[];
  readonly workloads: readonly WorkloadReport[];
  /** The minimum number of operations that must complete during a fault of this kind. */
  readonly minOk: (kind: string) => number;
  readonly leaderless?: LeaderlessRunResult | undefined;
  readonly watches?: WatchStatistics | undefined;
  readonly jetStream?: JetStreamStatistics | undefined;
  readonly locks?: LockStatistics | undefined;
  readonly speed: SpeedMode;
  readonly waitedMs: WaitDurations;
};

export function resultOf(input: ChaosResultInput): ChaosResult {
  const { seed, durationMs, operations, windows, workloads, leaderless, watches, locks, speed, waitedMs } = input;
  const violations = input.violationCount + (leaderless?.violations ?? 0);
  const faults: Record<string, number> = {};
  for (const { fault } of windows) faults[fault.kind] = (faults[fault.kind] ?? 0) + 1;
  const vacuous = vacuousWindows(windows, input.minOk);
  const unanswered = workloads.flatMap((report) => report.unanswered);
  const idle = workloads.filter(({ ok, keysJudged }) => ok === 0 || keysJudged === 0).map(({ workload }) => workload);
  const findings = {
    violations,
    faults,
    operations: { ...operations },
    unavailability: unavailabilityByKind(windows),
    seed,
    durationMs: Math.round(durationMs),
    vacuous,
    unanswered,
    workloads,
    idle,
    found: input.found.map(({ violation: { workload, description }, page }) => ({
      workload,
      what: description,
      ...(page === undefined ? {} : { page }),
    })),
    ...(leaderless === undefined ? {} : { leaderless }),
    ...(watches === undefined ? {} : { watches }),
    ...(input.jetStream === undefined ? {} : { jetStream: input.jetStream }),
    ...(locks === undefined ? {} : { locks }),
    speed,
    waitedMs,
  };
  return { ...findings, passed: violations === 0 && failureReasonsOf(findings).otherReasons.length === 0 };
}

/** The four summary fields of a run, as one line of JSON. */
export const summaryJsonLine = ({ violations, faults, operations, unavailability }: ChaosResult): string =>
  JSON.stringify({ violations, faults, operations, unavailability });

const noColors = colorsFor({}, {});
const rightAligned = (name: string): TerminalColumn => ({ name, right: true });

/** The text summary. It has no colours unless `colors` is given. */
export function formatSummary(result: ChaosResult, colors = noColors): string {
  const { operations, violations, durationMs, seed } = result;
  const operationCount = operations.ok + operations.failed + operations.unknown;
  const verdict = result.passed ? colors.green('passed') : colors.red('FAILED');
  const headline =
    `Chaos ${verdict}: ${pluralize(violations, 'violation')}, ${pluralize(operationCount, 'operation')} in ${Math.round(durationMs / 1000)} s ` +
    `(${operations.ok} ok, ${operations.failed} failed, ${operations.unknown} unknown), seed ${seed}.\n`;
  const sections = [
    headline,
    result.workloads.length === 0 ? '' : workloadTable(result.workloads, colors),
    result.leaderless === undefined ? '' : leaderlessSection(result.leaderless, colors),
    result.watches === undefined ? '' : watchesSection(result.watches),
    result.jetStream === undefined ? '' : jetStreamSection(result.jetStream),
    result.locks === undefined ? '' : locksSection(result.locks),
    timesTable(result, colors),
    sharesTable(result.unavailability, colors),
    waitsTable(result.waitedMs, colors),
    failuresSection(result),
  ];
  return sections.filter((section) => section !== '').join('\n');
}

function workloadTable(workloads: readonly WorkloadReport[], colors: typeof noColors): string {
  const columns = [
    { name: 'workload' },
    ...['ok', 'failed', 'unknown', 'keys judged', 'operations judged', 'read again', 'undecided'].map(rightAligned),
  ];
  const rows = workloads.map((report) => [
    report.workload,
    report.ok,
    report.failed,
    report.unknown,
    report.keysJudged,
    report.operationsJudged,
    report.keysReadAgain,
    report.undecided,
  ]);
  return table(columns, rows, colors);
}

function leaderlessSection(result: LeaderlessRunResult, colors: typeof noColors): string {
  const columns = [
    { name: 'leaderless bucket' },
    ...['ok', 'failed', 'unknown', 'keys judged', 'with values that may return'].map(rightAligned),
  ];
  const rows = result.workloads.map((report) => [
    report.workload,
    report.ok,
    report.failed,
    report.unknown,
    report.keysJudged,
    report.returned,
  ]);
  const { answered, incrementsAnswered, equalAfterMs } = result;
  return (
    `${table(columns, rows, colors)}Answered within 2 s to whoever reached a live node: ${formatAnsweredShare(answered)} reads and writes, ` +
    `${formatAnsweredShare(incrementsAnswered)} increments.\nAll copies were equal ${(equalAfterMs / 1000).toFixed(1)} s after the end.\n`
  );
}

const formatPercentiles = (percentiles: DurationPercentiles | null): string =>
  percentiles === null ? '-' : `${percentiles.median} / ${percentiles.p99} / ${percentiles.max}`;

const watchesSection = ({
  watchers,
  events,
  caughtUp,
  fresh,
  resets,
  expiries,
  overQuota,
  behindMs,
}: WatchStatistics): string =>
  `${pluralize(watchers, 'watcher')} heard ${pluralize(events, 'event')} and ${pluralize(resets, 'reset')}, and had all that there was ` +
  `${caughtUp} times, ${fresh} of them asked for.\nThey heard of writes after ${formatPercentiles(behindMs)} ms. ` +
  `Expiries among the events: ${expiries}. Writes refused by a quota: ${overQuota}.\n`;

function jetStreamSection(stats: JetStreamStatistics): string {
  const { watchers, events, revisions, superseded, recreated, resumed, behindMs } = stats;
  const endTexts = Object.entries(resumed).map(([reason, times]) => `${times} (${reason})`);
  return (
    `${pluralize(watchers, 'JetStream watcher')} heard ${pluralize(events, 'event')} of ${pluralize(revisions, 'revision')}, ` +
    `and skipped ${superseded} that the history no longer retained.\nThey heard of writes after ${formatPercentiles(behindMs)} ms. ` +
    `Consumers that the client recreated: ${recreated}.\nWatches that it ended, and that were resumed: ${endTexts.join(', ') || 0}.\n`
  );
}

const locksSection = ({ held, outlasted, longHolds, uses, refusedUses }: LockStatistics): string =>
  `Locks were held ${held} times, ${outlasted} of them until the lease was over, ${longHolds} for more than ${lockBucketTtlMs} ms. ` +
  `${refusedUses} of ${pluralize(uses, 'use')} were refused, since the next one had come.\n`;

const timesLegend = `failover: from the start of the fault until every shard has accepted a write
recovery: from the end of the fault until every shard has accepted a write, or every client has made one
outage: the longest time in which one shard, or the whole cluster, accepted no write
`;

function timesTable({ unavailability: kinds, watches }: ChaosResult, colors: typeof noColors): string {
  if (Object.keys(kinds).length === 0) return '';
  const columns = [
    { name: 'fault' },
    ...['count', 'failover', 'shard recovery', 'client recovery', 'shard outage', 'total outage'].map(rightAligned),
    ...(watches === undefined ? [] : [rightAligned('watch delay')]),
    rightAligned('operations ok'),
  ];
  const rows = Object.entries(kinds).map(([kind, kindStats]) => [
    kind,
    kindStats.windows,
    `${formatPercentiles(kindStats.failOverMs)}${kindStats.notFailedOver > 0 ? ` (${kindStats.notFailedOver} unfinished)` : ''}`,
    `${formatPercentiles(kindStats.recoveryMs)}${kindStats.notRecovered > 0 ? ` (${kindStats.notRecovered} unfinished)` : ''}`,
    formatPercentiles(kindStats.hostsRecoveryMs),
    formatPercentiles(kindStats.longestShardMs),
    formatPercentiles(kindStats.longestMs),
    ...(watches === undefined ? [] : [formatPercentiles(watches.behindByFaultMs[kind] ?? null)]),
    kindStats.okOperations,
  ]);
  return `Milliseconds, median / p99 / longest:\n${table(columns, rows, colors)}${timesLegend}`;
}

const formatShare = (share: ProbeShare | undefined): string =>
  share === undefined ? '-' : `${((100 * share.ok) / share.all).toFixed(1)} %`;

function sharesTable(kinds: Readonly<Record<string, KindStatistics>>, colors: typeof noColors): string {
  const columns = [{ name: 'fault' }, { name: 'side' }, ...probeKinds.map(rightAligned)];
  const rows = Object.entries(kinds).flatMap(([kind, { shares }]) =>
    sides
      .filter((side: FaultSide) => probeKinds.some((probe) => shares[probe]?.[side] !== undefined))
      .map((side) => [kind, side, ...probeKinds.map((probe) => formatShare(shares[probe]?.[side]))]),
  );
  return rows.length === 0 ? '' : `Probes answered meanwhile:\n${table(columns, rows, colors)}`;
}

function waitsTable(waitedMs: WaitDurations, colors: typeof noColors): string {
  const columns = [{ name: 'waited until' }, rightAligned('longest, ms'), rightAligned('target, ms')];
  const waits = Object.entries(waitedMs) as [WaitName, number][];
  const rows = waits.map(([wait, elapsedMs]) => [waitDescriptions[wait], Math.round(elapsedMs), speedTargets[wait]]);
  return rows.length === 0 ? '' : table(columns, rows, colors);
}

const maxShownViolations = 10;

function failuresSection(result: ChaosResult): string {
  const { violations, otherReasons } = failureReasonsOf(result);
  const shownViolations = violations.slice(0, maxShownViolations);
  const lines = [
    ...missedTargets(result).map((description) => `SLOW ${description}`),
    ...shownViolations.map(({ text, page }) => (page ? `${text}\n  ${page}` : text)),
    ...(result.violations > shownViolations.length
      ? [`... and ${result.violations - shownViolations.length} more violations`]
      : []),
    ...otherReasons.slice(0, 3 * maxShownViolations),
    ...(otherReasons.length > 3 * maxShownViolations
      ? [`... and ${otherReasons.length - 3 * maxShownViolations} more`]
      : []),
  ];
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`;
}
