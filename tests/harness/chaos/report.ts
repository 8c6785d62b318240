/** The result of a run, as a JSON object and as a text summary. */
import { type Column, colorsFor, table } from '../../../src/tools/terminal/index.js';
import { probeKinds, type Share, type Side, sides, type WindowStatistics } from './availability.js';
import type { JetStreamStatistics } from './jetstream/index.js';
import { type SpeedMode, speedTargets, type Wait, type Waited, waitNames } from './limits.js';
import { lockBucketTtlMs } from './locking/index.js';
import type { MergingResult } from './merging/index.js';
import type { Violation } from './operation.js';
import { count } from './operation-text.js';
import type { ChaosResult } from './result.js';
import { type KindStatistics, type Spread, unavailabilityByKind, vacuousWindows } from './unavailability.js';
import { missedTargets, reasonsOf, shareOf } from './verdict.js';
import type { WatchStatistics } from './watching/index.js';
import type { WorkloadReport } from './workload.js';
import type { LockStatistics } from './workloads/index.js';

export type ResultParts = {
  readonly seed: number;
  readonly durationMs: number;
  readonly operations: ChaosResult['operations'];
  readonly violationCount: number;
  readonly found: readonly { readonly violation: Violation; readonly page?: string }[];
  readonly windows: readonly WindowStatistics[];
  readonly workloads: readonly WorkloadReport[];
  /** The minimum number of operations that must complete during a fault of this kind. */
  readonly minOk: (kind: string) => number;
  readonly leaderless?: MergingResult | undefined;
  readonly watches?: WatchStatistics | undefined;
  readonly jetStream?: JetStreamStatistics | undefined;
  readonly locks?: LockStatistics | undefined;
  readonly speed: SpeedMode;
  readonly waitedMs: Waited;
};

export function resultOf(parts: ResultParts): ChaosResult {
  const { seed, durationMs, operations, windows, workloads, leaderless, watches, locks, speed, waitedMs } = parts;
  const violations = parts.violationCount + (leaderless?.violations ?? 0);
  const faults: Record<string, number> = {};
  for (const { fault } of windows) faults[fault.kind] = (faults[fault.kind] ?? 0) + 1;
  const vacuous = vacuousWindows(windows, parts.minOk);
  const unanswered = workloads.flatMap((each) => each.unanswered);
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
    found: parts.found.map(({ violation: { workload, what }, page }) => ({
      workload,
      what,
      ...(page === undefined ? {} : { page }),
    })),
    ...(leaderless === undefined ? {} : { leaderless }),
    ...(watches === undefined ? {} : { watches }),
    ...(parts.jetStream === undefined ? {} : { jetStream: parts.jetStream }),
    ...(locks === undefined ? {} : { locks }),
    speed,
    waitedMs,
  };
  return { ...findings, passed: violations === 0 && reasonsOf(findings).others.length === 0 };
}

/** The four summary fields of a run, as one line of JSON. */
export const closingLine = ({ violations, faults, operations, unavailability }: ChaosResult): string =>
  JSON.stringify({ violations, faults, operations, unavailability });

const plain = colorsFor({}, {});
const right = (name: string): Column => ({ name, right: true });

/** The text summary. It has no colours unless `colors` is given. */
export function summaryOf(result: ChaosResult, colors = plain): string {
  const { operations, violations, durationMs, seed } = result;
  const all = operations.ok + operations.failed + operations.unknown;
  const verdict = result.passed ? colors.green('passed') : colors.red('FAILED');
  const head =
    `Chaos ${verdict}: ${count(violations, 'violation')}, ${count(all, 'operation')} in ${Math.round(durationMs / 1000)} s ` +
    `(${operations.ok} ok, ${operations.failed} failed, ${operations.unknown} unknown), seed ${seed}.\n`;
  const parts = [
    head,
    result.workloads.length === 0 ? '' : workloadTable(result.workloads, colors),
    result.leaderless === undefined ? '' : leaderlessPart(result.leaderless, colors),
    result.watches === undefined ? '' : watchesPart(result.watches),
    result.jetStream === undefined ? '' : jetStreamPart(result.jetStream),
    result.locks === undefined ? '' : locksPart(result.locks),
    timesTable(result, colors),
    sharesTable(result.unavailability, colors),
    waitsTable(result.waitedMs, colors),
    troubles(result),
  ];
  return parts.filter((part) => part !== '').join('\n');
}

function workloadTable(workloads: readonly WorkloadReport[], colors: typeof plain): string {
  const columns = [
    { name: 'workload' },
    ...['ok', 'failed', 'unknown', 'keys judged', 'operations judged', 'read again', 'undecided'].map(right),
  ];
  const rows = workloads.map((each) => [
    each.workload,
    each.ok,
    each.failed,
    each.unknown,
    each.keysJudged,
    each.operationsJudged,
    each.keysReadAgain,
    each.undecided,
  ]);
  return table(columns, rows, colors);
}

function leaderlessPart(result: MergingResult, colors: typeof plain): string {
  const columns = [
    { name: 'leaderless bucket' },
    ...['ok', 'failed', 'unknown', 'keys judged', 'with values that may return'].map(right),
  ];
  const rows = result.workloads.map((each) => [
    each.workload,
    each.ok,
    each.failed,
    each.unknown,
    each.keysJudged,
    each.returned,
  ]);
  const { answered, incrementsAnswered, equalAfterMs } = result;
  return (
    `${table(columns, rows, colors)}Answered within 2 s to whoever reached a live node: ${shareOf(answered)} reads and writes, ` +
    `${shareOf(incrementsAnswered)} increments.\nAll copies were equal ${(equalAfterMs / 1000).toFixed(1)} s after the end.\n`
  );
}

const spreadText = (spread: Spread | null): string =>
  spread === null ? '-' : `${spread.median} / ${spread.p99} / ${spread.max}`;

const watchesPart = ({
  watchers,
  events,
  caughtUp,
  fresh,
  resets,
  expiries,
  overQuota,
  behindMs,
}: WatchStatistics): string =>
  `${count(watchers, 'watcher')} heard ${count(events, 'event')} and ${count(resets, 'reset')}, and had all that there was ` +
  `${caughtUp} times, ${fresh} of them asked for.\nThey heard of writes after ${spreadText(behindMs)} ms. ` +
  `Expiries among the events: ${expiries}. Writes refused by a quota: ${overQuota}.\n`;

function jetStreamPart(figures: JetStreamStatistics): string {
  const { watchers, events, revisions, superseded, recreated, resumed, behindMs } = figures;
  const ends = Object.entries(resumed).map(([why, times]) => `${times} (${why})`);
  return (
    `${count(watchers, 'JetStream watcher')} heard ${count(events, 'event')} of ${count(revisions, 'revision')}, ` +
    `and skipped ${superseded} that the history no longer retained.\nThey heard of writes after ${spreadText(behindMs)} ms. ` +
    `Consumers that the client recreated: ${recreated}.\nWatches that it ended, and that were resumed: ${ends.join(', ') || 0}.\n`
  );
}

const locksPart = ({ held, outlasted, longHolds, uses, refusedUses }: LockStatistics): string =>
  `Locks were held ${held} times, ${outlasted} of them until the lease was over, ${longHolds} for more than ${lockBucketTtlMs} ms. ` +
  `${refusedUses} of ${count(uses, 'use')} were refused, since the next one had come.\n`;

function timesTable({ unavailability: kinds, watches }: ChaosResult, colors: typeof plain): string {
  if (Object.keys(kinds).length === 0) return '';
  const columns = [
    { name: 'fault' },
    ...['times', 'until writes go on', 'after the end', 'every host', 'no write to a shard', 'to any'].map(right),
    ...(watches === undefined ? [] : [right('a watcher behind')]),
    right('ok'),
  ];
  const rows = Object.entries(kinds).map(([kind, each]) => [
    kind,
    each.windows,
    `${spreadText(each.failOverMs)}${each.notFailedOver > 0 ? ` (${each.notFailedOver} not)` : ''}`,
    `${spreadText(each.recoveryMs)}${each.notRecovered > 0 ? ` (${each.notRecovered} not)` : ''}`,
    spreadText(each.hostsRecoveryMs),
    spreadText(each.longestShardMs),
    spreadText(each.longestMs),
    ...(watches === undefined ? [] : [spreadText(watches.behindByFaultMs[kind] ?? null)]),
    each.okOperations,
  ]);
  return `Milliseconds, median / p99 / longest:\n${table(columns, rows, colors)}`;
}

const shareText = (share: Share | undefined): string =>
  share === undefined ? '-' : `${((100 * share.ok) / share.all).toFixed(1)} %`;

function sharesTable(kinds: Readonly<Record<string, KindStatistics>>, colors: typeof plain): string {
  const columns = [{ name: 'fault' }, { name: 'side' }, ...probeKinds.map(right)];
  const rows = Object.entries(kinds).flatMap(([kind, { shares }]) =>
    sides
      .filter((side: Side) => probeKinds.some((probe) => shares[probe]?.[side] !== undefined))
      .map((side) => [kind, side, ...probeKinds.map((probe) => shareText(shares[probe]?.[side]))]),
  );
  return rows.length === 0 ? '' : `Probes answered meanwhile:\n${table(columns, rows, colors)}`;
}

function waitsTable(waitedMs: Waited, colors: typeof plain): string {
  const columns = [{ name: 'waited until' }, right('longest, ms'), right('target, ms')];
  const waits = Object.entries(waitedMs) as [Wait, number][];
  const rows = waits.map(([wait, tookMs]) => [waitNames[wait], Math.round(tookMs), speedTargets[wait]]);
  return rows.length === 0 ? '' : table(columns, rows, colors);
}

const maxShown = 10;

function troubles(result: ChaosResult): string {
  const { violations, others } = reasonsOf(result);
  const shown = violations.slice(0, maxShown);
  const lines = [
    ...missedTargets(result).map((what) => `SLOW ${what}`),
    ...shown.map(({ text, page }) => (page ? `${text}\n  ${page}` : text)),
    ...(result.violations > shown.length ? [`... and ${result.violations - shown.length} more violations`] : []),
    ...others.slice(0, 3 * maxShown),
    ...(others.length > 3 * maxShown ? [`... and ${others.length - 3 * maxShown} more`] : []),
  ];
  return lines.length === 0 ? '' : `${lines.join('\n')}\n`;
}
