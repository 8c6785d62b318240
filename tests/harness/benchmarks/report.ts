/** Formats a comparison as tables for a terminal. */

import { formatCount } from '../../../src/base/text/index.js';
import { type Colors, table } from '../../../src/tools/terminal/index.js';
import { maxClientUtilization } from './driver-setting.js';
import { groupByGuarantee } from './guarantees.js';
import type { RatioEstimate } from './ratio-estimate.js';
import { formatRatio, ratioExplanation, ratioTableOf } from './ratio-table.js';
import type { BenchmarkComparison, ComparisonMeta, SystemResult, WorkloadResult } from './results.js';
import { busyMachineWarning } from './shared/machine.js';
import { medianRangeOf, roundSignificant } from './shared/statistics.js';

const columns = [
  'WORKLOAD',
  'SYSTEM',
  'PER SECOND',
  'MIN-MAX',
  'P50 ms',
  'P99 ms',
  'P99.9 ms',
  'DIRECT CLIENT IS',
  'CLIENT',
  'SERVERS',
  'WAITING',
  'us/OP',
  'ERRORS',
];

export const formatMs = (value: number): string =>
  value >= 100 ? value.toFixed(0) : value.toFixed(value >= 10 ? 1 : 2);

/** How the figures of a run were measured, as a noun phrase. */
export function describeRepeats({ repeats, seconds, slices }: ComparisonMeta): string {
  const length =
    slices === undefined ? `${seconds} s` : `${slices} alternating slices of ${roundSignificant(seconds / slices)} s`;
  return `${repeats === 1 ? 'one run' : `${repeats} repeats`} of ${length}`;
}

export function formatTables({ meta, workloads }: BenchmarkComparison, colors: Colors): string {
  const titles = new Map(meta.systems.map(({ name, title }) => [name, title]));
  const rowsOf = (shownWorkloads: readonly WorkloadResult[]): readonly (readonly string[])[] =>
    shownWorkloads.flatMap((workloadResult) =>
      meta.systems.flatMap(({ name }) => {
        const result = workloadResult.results[name];
        return result === undefined
          ? []
          : [rowOf(workloadResult, titles.get(name) ?? name, result, workloadResult.ratios[name])];
      }),
    );
  const headers = columns.map((name, index) => ({ name, right: index > 1 }));
  const systems = meta.systems.map(
    ({ title, version, deployment, client }) => `${title} ${version}: ${deployment}; client: ${client}`,
  );
  const { processor, cores, memoryGb, system, disk, node } = meta.machine;
  const sections = groupByGuarantee(workloads).flatMap(({ title, description, workloads: shownWorkloads }) => [
    `${title.toUpperCase()}: ${description}`,
    table(headers, withoutRepeatedNames(rowsOf(shownWorkloads)), colors),
  ]);
  const busyWarning = busyMachineWarning(meta.machine, meta.otherLoad);
  return [
    ...sections,
    ...ratioTableOf({ meta, workloads }, colors),
    `${meta.command}, ${meta.date}; ${describeRepeats(meta)}; Ringraft with ${meta.shards} shards`,
    `${processor}, ${cores} cores, ${memoryGb} GB, ${system}, ${disk}, Node ${node}`,
    ...systems,
    ...meta.skipped.map((text) => `left out: ${text}`),
    ...(busyWarning === undefined ? [] : [`note: ${busyWarning}`]),
    'CLIENT and SERVERS are cores in use, WAITING those of the servers between their slices; us/OP is CPU time of all servers for one operation',
    ...(meta.slices === undefined ? [] : [ratioExplanation]),
    ...notesOf(workloads).map((text) => `note: ${text}`),
    '',
  ].join('\n');
}

function rowOf(
  { workload }: WorkloadResult,
  title: string,
  result: SystemResult,
  ratio: Partial<RatioEstimate> | undefined,
): readonly string[] {
  const { perSecond, p50Ms, p99Ms, p999Ms, range, clientCores, serverCores, serverMicrosPerOperation, errors, missed } =
    result;
  const [min, max] = range.perSecond;
  const isSingleRepeat = result.repeats.length === 1;
  const waitingCores = result.repeats.flatMap(({ slices }) => slices?.waitingCores ?? []);
  return [
    workload,
    title,
    formatCount(perSecond),
    isSingleRepeat ? '-' : `${formatCount(min)}-${formatCount(max)}`,
    formatMs(p50Ms),
    formatMs(p99Ms),
    p999Ms === undefined ? '-' : formatMs(p999Ms),
    formatRatio(ratio),
    clientCores.toFixed(2),
    serverCores.toFixed(2),
    waitingCores.length === 0 ? '-' : medianRangeOf(waitingCores).median.toFixed(2),
    serverMicrosPerOperation.toFixed(0),
    missed > 0 ? `${errors}, ${missed} missed` : String(errors),
  ];
}

const withoutRepeatedNames = (rows: readonly (readonly string[])[]): readonly (readonly string[])[] =>
  rows.map((row, index) => (rows[index - 1]?.[0] === row[0] ? ['', ...row.slice(1)] : row));

const clientBoundMessage =
  'its load processes were saturated and used much of the CPU, so they may have limited the result';

/**
 * High utilization alone proves nothing: when the servers take nearly all the CPU, clients look busy because they wait
 * for it.
 */
const isClientBound = ({ clientBusy, clientCores, serverCores }: SystemResult): boolean =>
  clientBusy > maxClientUtilization && clientCores > serverCores / 2;

/** A note that applies to several workloads is listed once. */
export function notesOf(workloads: readonly WorkloadResult[]): readonly string[] {
  const workloadsByNote = new Map<string, string[]>();
  const addNote = (text: string, workload: string): void => {
    workloadsByNote.set(text, [...(workloadsByNote.get(text) ?? []), workload]);
  };
  for (const { workload, notes, results } of workloads) {
    for (const text of notes) addNote(text, workload);
    for (const [name, result] of Object.entries(results)) {
      const { remark, errors, missed, repeats } = result;
      if (remark !== undefined) addNote(`${name}: ${remark}`, workload);
      if (isClientBound(result)) addNote(`${name}: ${clientBoundMessage}`, workload);
      const codes = [...new Set(repeats.flatMap((repeat) => Object.keys(repeat.errors)))];
      if (errors > 0) addNote(`${name}: errors were ${codes.join(', ')}`, workload);
      if (missed > 0) addNote(`${name}: reads did not find what had been written`, workload);
    }
  }
  return [...workloadsByNote].map(([text, names]) => `${text} (${names.join(', ')})`);
}
