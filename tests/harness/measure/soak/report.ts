/** The text that a soak run prints: a line for each sample, and the verdict. */
import { colorsFor, table } from '../../../../src/tools/terminal/index.js';
import { formatErrors, formatMs } from '../../benchmarks/shared/statistics.js';
import type { ProcessSample, SoakRecord, SoakSample } from './samples.js';
import { formatWindow, mebibyte, nodeNames, type SoakVerdict, totalOutcomesOf } from './verdict.js';

export function formatSample({ processes, sessions, p99Ms }: SoakSample): string {
  const list = (names: readonly string[], field: keyof ProcessSample, unitSize: number): string =>
    names
      .map((name) => (processes[name] === undefined ? '-' : ((processes[name][field] ?? 0) / unitSize).toFixed(0)))
      .join('/');
  const allNames = [...nodeNames, 'client', 'archiver'];
  return [
    `${allNames.join('/')}: resident ${list(allNames, 'residentBytes', mebibyte)} MiB`,
    `heap ${list([...nodeNames, 'client'], 'heapBytes', mebibyte)} MiB`,
    `disk ${list(nodeNames, 'diskBytes', mebibyte)} MiB`,
    `files ${list(allNames, 'openFiles', 1)}`,
    sessions === null ? 'sessions -' : `sessions ${sessions.count} (${sessions.expired} expired)`,
    `p99 ${formatMs(p99Ms ?? Number.NaN)}`,
  ].join(', ');
}

export function totalsOf(records: readonly SoakRecord[]) {
  const [work, faults]: [Record<string, number>, Record<string, number>] = [{}, {}];
  let [checkedOperations, expiredSessions] = [0, 0];
  for (const record of records) {
    if (record.type === 'sample') {
      expiredSessions += record.sessions?.expired ?? 0;
      for (const [name, count] of Object.entries(record.progress)) work[name] = (work[name] ?? 0) + count;
    } else if (record.type === 'round') {
      checkedOperations += record.checkedOperations;
      if (record.fault !== null) faults[record.fault] = (faults[record.fault] ?? 0) + 1;
    }
  }
  return { work, faults, checkedOperations, expiredSessions, outcomes: totalOutcomesOf(records) };
}

export function formatVerdict(records: readonly SoakRecord[], verdict: SoakVerdict): string {
  const { failures, missedTargets, unchecked, windows, comparisons } = verdict;
  const { work, faults, checkedOperations, expiredSessions, outcomes } = totalsOf(records);
  const columns = [...windows.map(formatWindow), 'limit'].map((name) => ({ name, right: true }));
  const rows = comparisons.map(({ name, unit, early, late, limit }) => [
    unit === '' ? name : `${name}, ${unit}`,
    ...[early, late, limit].map((value) => value.toFixed(unit === '' ? 0 : 1)),
  ]);
  const lines = [
    ...(rows.length === 0
      ? []
      : [table([{ name: 'figure' }, ...columns], rows, colorsFor(process.stdout, process.env))]),
    `Work: ${formatErrors(work)}.`,
    ...(unchecked.length > 0
      ? unchecked.map((text) => `UNCHECKED ${text}`)
      : [
          `Calls outside of faults: ${formatErrors(outcomes.outsideFaults)}.`,
          `Calls during faults: ${formatErrors(outcomes.duringFaults)}.`,
        ]),
    `Faults: ${formatErrors(faults)}.`,
    `Checked operations and events: ${checkedOperations}. Expired sessions: ${expiredSessions}.`,
    ...missedTargets.map((text) => `SLOW ${text}`),
    ...failures.map(({ code, text }) => `${code} ${text}`),
    failures.length === 0 ? 'Soak passed.' : 'Soak FAILED.',
  ];
  return `${lines.join('\n')}\n`;
}
