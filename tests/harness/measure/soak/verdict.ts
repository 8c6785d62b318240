/**
 * Judges a soak run by its records. Sessions and the removals that watchers need are kept for an hour, so a cluster may
 * grow until the first session expires. The rest of the run is halved, and the late window is compared with the early one.
 */
import { highest, lowest } from '../../../../src/base/index.js';
import { defaultSessionLimits } from '../../../../src/storage/state-machine/sessions/sessions.js';
import { formatErrors, summaryOf } from '../../benchmarks/shared/statistics.js';
import type { SpeedMode } from '../../chaos/limits.js';
import { emptyOutcomes, type Outcomes, type ProcessSample, type SoakRecord, type SoakSample } from './samples.js';

export const nodeNames = ['n1', 'n2', 'n3'];
/** A restart would hide a leak, so faults kill no other node, and this node's memory is not judged. */
export const killedNode = 'n3';
const lastingNodes = nodeNames.filter((name) => name !== killedNode);
const lastingProcesses = [...lastingNodes, 'client', 'archiver'];

const sessionMinutes = defaultSessionLimits.idleMs / 60_000;
/** A window must hold several faults and a compaction. */
const minWindowMinutes = 10;
/** Of the applications' calls outside of faults. */
const maxFailedPercent = 1;
export const mebibyte = 1024 * 1024;

type Figure = {
  readonly unit: string;
  readonly unitSize: number;
  /** Reduces the samples of a window to one number. */
  readonly reduce: (values: readonly number[]) => number;
  /** The late window may exceed the early one by this share, plus `slack` units. */
  readonly share: number;
  readonly slack: number;
};

const median = (values: readonly number[]): number => summaryOf(values).p50;

const figures = {
  resident: { unit: 'MiB', unitSize: mebibyte, reduce: median, share: 0.05, slack: 2 },
  heap: { unit: 'MiB', unitSize: mebibyte, reduce: lowest, share: 0.05, slack: 1 },
  // Disk use rises until a compaction, so only its peaks are comparable. Request ids accumulate for two hours.
  disk: { unit: 'MiB', unitSize: mebibyte, reduce: highest, share: 0.1, slack: 4 },
  files: { unit: '', unitSize: 1, reduce: median, share: 0, slack: 4 },
  sessions: { unit: '', unitSize: 1, reduce: median, share: 0.05, slack: 0 },
  p99: { unit: 'ms', unitSize: 1, reduce: median, share: 0.5, slack: 2 },
} satisfies Record<string, Figure>;

type Series = {
  readonly name: string;
  readonly figure: Figure;
  readonly read: (sample: SoakSample) => number | null | undefined;
};

const seriesOf = (names: readonly string[], label: string, figure: Figure, field: keyof ProcessSample): Series[] =>
  names.map((name) => ({ name: `${name} ${label}`, figure, read: ({ processes }) => processes[name]?.[field] }));

const allSeries: readonly Series[] = [
  ...seriesOf(lastingProcesses, 'resident memory', figures.resident, 'residentBytes'),
  ...seriesOf([...lastingNodes, 'client'], 'heap', figures.heap, 'heapBytes'),
  ...seriesOf(nodeNames, 'disk', figures.disk, 'diskBytes'),
  ...seriesOf(lastingProcesses, 'open files', figures.files, 'openFiles'),
  { name: 'sessions', figure: figures.sessions, read: ({ sessions }) => sessions?.count },
  { name: 'p99', figure: figures.p99, read: ({ p99Ms }) => p99Ms },
];

/** `early` and `late` are NaN if more than half of the window's samples lack the figure. */
type Comparison = {
  readonly name: string;
  readonly unit: string;
  readonly early: number;
  readonly late: number;
  readonly limit: number;
};

type Window = { readonly fromMinute: number; readonly toMinute: number };

export type SoakVerdict = {
  /** The run has passed if there is none. */
  readonly failures: readonly { readonly code: FailureCode; readonly text: string }[];
  /** What would have been a failure with `--speed enforce`. */
  readonly missedTargets: readonly string[];
  /** What the records cannot show. */
  readonly unchecked: readonly string[];
  /** Empty if the run was too short, like `comparisons`. */
  readonly windows: readonly Window[];
  readonly comparisons: readonly Comparison[];
};

type FailureCode =
  'PROBLEM' | 'FAILED_CALLS' | 'UNFINISHED' | 'TOO_SHORT' | 'NO_EXPIRY' | 'RESTARTED' | 'IDLE' | 'UNMEASURED' | 'GROWS';
type Failure = SoakVerdict['failures'][number];

const within = <T extends SoakRecord>(records: readonly T[], { fromMinute, toMinute }: Window): readonly T[] =>
  records.filter(({ minute }) => minute > fromMinute && minute <= toMinute);

const samplesOf = (records: readonly SoakRecord[]): readonly SoakSample[] =>
  records.filter((record) => record.type === 'sample');

function compare(
  { name, figure, read }: Series,
  samples: readonly SoakSample[],
  windows: readonly Window[],
): Comparison {
  const [early = Number.NaN, late = Number.NaN] = windows.map((window) => {
    const windowSamples = within(samples, window);
    const values = windowSamples.flatMap((sample) => read(sample) ?? []);
    return 2 * values.length > windowSamples.length ? figure.reduce(values) / figure.unitSize : Number.NaN;
  });
  return { name, unit: figure.unit, early, late, limit: early * (1 + figure.share) + figure.slack };
}

/** Level figures prove nothing about a window in which the cluster had no work or no fault. */
function idleFailures(records: readonly SoakRecord[], window: Window): readonly Failure[] {
  const windowRecords = within(records, window);
  const samples = samplesOf(windowRecords);
  const workNames = new Set(samplesOf(records).flatMap(({ progress }) => Object.keys(progress)));
  const holdsMostly = (holds: (sample: SoakSample) => boolean): boolean =>
    2 * samples.filter(holds).length > samples.length;
  const hasFault = windowRecords.some((record) => record.type === 'round' && record.fault !== null);
  return [
    ...(hasFault ? [] : ['no fault took effect']),
    ...[...workNames]
      .filter((name) => !holdsMostly(({ progress }) => (progress[name] ?? 0) > 0))
      .map((name) => `half of the samples or more have no ${name}`),
    ...lastingNodes
      .filter((name) => !holdsMostly(({ processes }) => (processes[name]?.ledShards ?? 0) > 0))
      .map((name) => `${name} led no shard in half of the samples or more`),
  ].map((text) => ({ code: 'IDLE', text: `${text} in ${formatWindow(window)}` }));
}

export const formatWindow = ({ fromMinute, toMinute }: Window): string =>
  `minutes ${fromMinute.toFixed(0)} to ${toMinute.toFixed(0)}`;

export function totalOutcomesOf(records: readonly SoakRecord[]): Outcomes {
  const totals = emptyOutcomes();
  for (const { outcomes } of samplesOf(records))
    for (const period of ['outsideFaults', 'duringFaults'] as const)
      for (const [outcome, count] of Object.entries(outcomes?.[period] ?? {}))
        totals[period][outcome] = (totals[period][outcome] ?? 0) + count;
  return totals;
}

function callFailures(records: readonly SoakRecord[]): readonly Failure[] {
  const { ok = 0, ...errors } = totalOutcomesOf(records).outsideFaults;
  const failed = Object.values(errors).reduce((sum, count) => sum + count, 0);
  if (100 * failed <= maxFailedPercent * (ok + failed)) return [];
  const text = `${failed} of ${ok + failed} calls outside of faults failed, more than ${maxFailedPercent} %`;
  return [{ code: 'FAILED_CALLS', text: `${text}: ${formatErrors(errors)}` }];
}

function runFailures(records: readonly SoakRecord[]): Failure[] {
  const failures = records.flatMap((record): Failure[] =>
    record.type === 'problem' ? [{ code: 'PROBLEM', text: `minute ${record.minute.toFixed(1)}: ${record.text}` }] : [],
  );
  if (!records.some(({ type }) => type === 'end'))
    failures.push({ code: 'UNFINISHED', text: 'the run has not made its final checks' });
  for (const name of lastingProcesses) {
    const pids = new Set(samplesOf(records).flatMap(({ processes }) => processes[name]?.pid ?? []));
    if (pids.size > 1) failures.push({ code: 'RESTARTED', text: `${name} was restarted, which would hide a leak` });
  }
  return failures;
}

export function judge(records: readonly SoakRecord[], speed: SpeedMode): SoakVerdict {
  const samples = samplesOf(records);
  const failures = [...runFailures(records), ...callFailures(records)];
  const unchecked = samples.some(({ outcomes }) => outcomes === undefined)
    ? ['the samples count neither failed calls nor large writes, so these could not be checked']
    : [];
  const endMinute = samples.at(-1)?.minute ?? 0;
  const expiryMinute = samples.find(
    ({ minute, sessions }) => minute >= sessionMinutes && (sessions?.expired ?? 0) > 0,
  )?.minute;
  const neededMinutes = (expiryMinute ?? sessionMinutes) + 2 * minWindowMinutes;
  if (expiryMinute === undefined || endMinute < neededMinutes) {
    const lasted = `${endMinute.toFixed(1)} minutes`;
    const needed = `${2 * minWindowMinutes} minutes after the first session has expired, which takes ${sessionMinutes}`;
    failures.push(
      endMinute < neededMinutes
        ? { code: 'TOO_SHORT', text: `${lasted} cannot show that the cluster stays level: that needs ${needed}` }
        : { code: 'NO_EXPIRY', text: `no session expired in ${lasted}` },
    );
    failures.push(...idleFailures(records, { fromMinute: 0, toMinute: records.at(-1)?.minute ?? 0 }));
    return { failures, missedTargets: [], unchecked, windows: [], comparisons: [] };
  }
  const middleMinute = (expiryMinute + endMinute) / 2;
  const windows = [
    { fromMinute: expiryMinute, toMinute: middleMinute },
    { fromMinute: middleMinute, toMinute: endMinute },
  ];
  const comparisons = allSeries.map((series) => compare(series, samples, windows));
  const missedTargets: string[] = [];
  for (const { name, unit, early, late, limit } of comparisons) {
    const text = `${name} rose from ${early.toFixed(1)} to ${late.toFixed(1)} ${unit}`.trimEnd();
    if (Number.isNaN(early + late)) failures.push({ code: 'UNMEASURED', text: `too few samples have ${name}` });
    else if (late > limit && name === 'p99' && speed === 'report') missedTargets.push(text);
    else if (late > limit) failures.push({ code: 'GROWS', text });
  }
  const idle = windows.flatMap((window) => idleFailures(records, window));
  return { failures: [...failures, ...idle], missedTargets, unchecked, windows, comparisons };
}
