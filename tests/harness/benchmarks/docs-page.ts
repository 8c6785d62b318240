/**
 * Generates the benchmark results in docs/internals/benchmark-report.md, and their extracts in docs/performance.md and
 * the README.
 */
import { highest } from '../../../src/base/index.js';
import { formatCount } from '../../../src/base/text/index.js';
import type { ChartMetric } from './charts.js';
import { filterSystems, groupByGuarantee, hasWeakerGuarantees, isStaleRead } from './guarantees.js';
import { basePeerOf, etcdPeerFor, type PeerName } from './peer.js';
import { formatRatio, ratioExplanation } from './ratio-table.js';
import { describeRepeats, formatMs, notesOf } from './report.js';
import {
  type BenchmarkComparison,
  type ComparisonMeta,
  type SystemResult,
  throughputRatioOf,
  type WorkloadResult,
} from './results.js';
import { busyMachineWarning, describeMachine } from './shared/machine.js';
import { markdownTable } from './shared/pages.js';
import { medianRangeOf } from './shared/statistics.js';

export function formatBenchmarksPage(
  { meta, workloads }: BenchmarkComparison,
  chartMetrics: readonly ChartMetric[],
): string {
  const systems = moveToEnd(meta.systems, ({ name }) => hasWeakerGuarantees(name));
  const shownWorkloads = moveToEnd(
    workloads.filter(({ results }) => Object.keys(results).length > 0),
    isStaleRead,
  );
  const loadResult = workloads.find(({ workload }) => workload === 'keys/load');
  const notes = [...notesOf(workloads), ...meta.skipped.map((text) => `left out: ${text}`)];
  return [
    formatSetup(meta),
    groupByGuarantee(workloads)
      .map(({ title, description }) => `- ${title}: ${description}`)
      .join('\n'),
    'Operations per second: the median, with the lowest and the highest repeat. Bold marks the fastest of the systems with equal guarantees.',
    tableOf(systems, shownWorkloads.filter(measuresThroughput), formatThroughputCell),
    ...formatRatiosToEtcd(meta, systems, shownWorkloads),
    'Latency in ms at p50 / p99 / p99.9, then the CPU time of all servers per operation, in µs:',
    tableOf(systems, shownWorkloads, formatCostCell),
    formatWaitingCores(systems, shownWorkloads),
    ...(loadResult === undefined ? [] : [formatMemory(loadResult, systems)]),
    ...chartMetrics.map((metric) => `![${metric} of each workload and system](benchmarks-${metric}.svg)`),
    notes.map((text) => `- ${text}`).join('\n'),
  ]
    .filter((part) => part !== '')
    .join('\n\n');
}

const measuresThroughput = ({ family }: WorkloadResult): boolean => family !== 'light';

/** Moves the items that match `isLast` to the end, and keeps the order otherwise. */
const moveToEnd = <Item>(items: readonly Item[], isLast: (item: Item) => boolean): readonly Item[] => [
  ...items.filter((item) => !isLast(item)),
  ...items.filter(isLast),
];

function formatSetup(meta: ComparisonMeta): string {
  const { machine, command, systems, shards, otherLoad } = meta;
  const busyWarning = busyMachineWarning(machine, otherLoad);
  const rows = systems.map(
    ({ title, version, deployment, client }) => `| ${title} | ${version} | ${deployment} | ${client} |`,
  );
  return `\`${command}\` on ${describeMachine(machine)}.
The figures are from ${describeRepeats(meta)}. Ringraft has ${shards} shards.${busyWarning === undefined ? '' : ` **Not to be quoted:** ${busyWarning}.`}

| system | version | deployment and durability | client |
|---|---|---|---|
${rows.join('\n')}`;
}

function formatRatiosToEtcd(
  { slices }: ComparisonMeta,
  systems: ComparisonMeta['systems'],
  workloads: readonly WorkloadResult[],
): readonly string[] {
  const sharedWorkloads = workloads.filter(({ results }) => results.etcd !== undefined);
  if (slices === undefined || sharedWorkloads.length === 0) return [];
  const otherSystems = systems.filter(({ name }) => basePeerOf(name) !== 'etcd');
  const tlsNote = systems.some(({ name }) => name === 'etcd-tls') ? ', which has TLS for an application' : '';
  return [
    `Ratios to etcd${tlsNote}. ${ratioExplanation}`,
    tableOf(otherSystems, sharedWorkloads, ({ results }, result, name) =>
      formatRatio(throughputRatioOf(result, results[etcdPeerFor(name)])),
    ),
  ];
}

type CellFormatter = (workload: WorkloadResult, result: SystemResult, name: PeerName) => string;

/** A table with one row per workload and one column per system that has a result. */
function tableOf(
  systems: ComparisonMeta['systems'],
  workloads: readonly WorkloadResult[],
  formatCell: CellFormatter,
): string {
  const shownSystems = systems.filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const headers = shownSystems.map(({ name, title }) => (hasWeakerGuarantees(name) ? `${title} (weaker)` : title));
  const rows = workloads.map((workloadResult) => {
    const cells = shownSystems.map(({ name }) => {
      const result = workloadResult.results[name];
      return result === undefined ? '-' : formatCell(workloadResult, result, name);
    });
    return [`${workloadResult.workload}${isStaleRead(workloadResult) ? ' (weaker)' : ''}`, ...cells];
  });
  return markdownTable(['workload', ...headers], rows);
}

const formatThroughputCell: CellFormatter = (workload, result) => {
  const [min, max] = result.range.perSecond;
  const range = min === max ? '' : ` (${formatCount(min)} to ${formatCount(max)})`;
  return `${formatRate(workload, result)}${range}`;
};

const formatCostCell: CellFormatter = (_, { p50Ms, p99Ms, p999Ms, serverMicrosPerOperation }) =>
  `${formatMs(p50Ms)} / ${formatMs(p99Ms)} / ${p999Ms === undefined ? '-' : formatMs(p999Ms)}; ${serverMicrosPerOperation.toFixed(0)}`;

/** Operations per second, in bold for the fastest of the systems with equal guarantees. */
function formatRate(workload: WorkloadResult, { perSecond }: SystemResult): string {
  const rivalRates = Object.entries(workload.results)
    .filter(([name]) => isStaleRead(workload) || !hasWeakerGuarantees(name))
    .map(([, result]) => result.perSecond);
  const isFastest = rivalRates.length > 1 && perSecond === highest(rivalRates);
  return isFastest ? `**${formatCount(perSecond)}**` : formatCount(perSecond);
}

function formatWaitingCores(systems: ComparisonMeta['systems'], workloads: readonly WorkloadResult[]): string {
  const texts = systems.flatMap(({ name, title }) => {
    const repeats = workloads.flatMap(({ results }) => results[name]?.repeats ?? []);
    const cores = repeats.flatMap(({ slices }) => slices?.waitingCores ?? []);
    return cores.length === 0 ? [] : `${title}: ${medianRangeOf(cores).median.toFixed(2)}`;
  });
  return texts.length === 0 ? '' : `Cores that the servers used between their slices: ${texts.join('; ')}.`;
}

/** The resident memory of each server process after the keys are loaded. */
function formatMemory({ results }: WorkloadResult, systems: ComparisonMeta['systems']): string {
  const lines = systems.flatMap(({ name, title }) => {
    const lastRepeat = results[name]?.repeats.at(-1);
    if (lastRepeat === undefined) return [];
    const serverTexts = Object.entries(lastRepeat.residentMb).map(([server, megabytes]) => `${server} ${megabytes}`);
    return [`${title}: ${serverTexts.join(', ')} MB`];
  });
  return `Resident memory after loading: ${lines.join('; ')}.`;
}

/** The representative workloads for the manual, with labels that need no explanation. */
const headlineLabels: Readonly<Record<string, string>> = {
  'put@1': 'put, one at a time',
  'put@16': 'put, 16 in flight',
  'put@256': 'put, 256 in flight',
  'get@1': 'get, one at a time',
  'get@256': 'get, 256 in flight',
  'batch-put@16': 'keys put in batches of 100',
  'ycsb-a@256': 'half gets, half puts',
  'ycsb-b@256': '95 % gets, 5 % puts',
  'txn-apart@256': 'transactions over shards, 256 in flight',
  'txn-hot@64': 'transactions on one key, 64 in flight',
  'put@64/64KiB': 'put of 64 KiB',
};

/** The rows of the table of latencies in docs/performance.md. */
const mainWorkloads: readonly string[] = ['put@1', 'put@16', 'put@256', 'get@1', 'get@256', 'ycsb-a@256'];

const readmeWorkloads: readonly string[] = ['put@1', 'put@256', 'get@1', 'get@256'];

const narrowToWorkloads = (
  names: readonly string[],
  { meta, workloads }: BenchmarkComparison,
): BenchmarkComparison => ({
  meta,
  workloads: workloads.filter(({ workload }) => names.includes(workload)),
});

/** Plain requests are what a service in any language gets. The other two systems sync every write, as Ringraft does. */
const readmeSystems: readonly PeerName[] = ['plain', 'etcd', 'jetstream-sync'];

/** The columns of docs/performance.md. */
const summarySystems: readonly PeerName[] = [
  'plain',
  'application',
  'ringraft',
  'etcd',
  'etcd-tls',
  'jetstream-sync',
  'jetstream',
];

/** Keeps only the given systems, in that order, so that a system without a column cannot count as the fastest. */
function narrowToSystems(names: readonly PeerName[], { meta, workloads }: BenchmarkComparison): BenchmarkComparison {
  const systems = names
    .flatMap((systemName) => meta.systems.filter(({ name }) => name === systemName))
    .filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const isShown = (name: string): boolean => systems.some((system) => system.name === name);
  return {
    meta: { ...meta, systems },
    workloads: workloads.map((workloadResult) => filterSystems(workloadResult, isShown)),
  };
}

function headlineTable(
  { meta: { systems }, workloads }: BenchmarkComparison,
  unit: string,
  formatCell: CellFormatter,
): string {
  const rows = Object.entries(headlineLabels).flatMap(([name, label]) => {
    const workloadResult = workloads.find(({ workload }) => workload === name);
    if (workloadResult === undefined) return [];
    const cells = systems.map((system) => {
      const result = workloadResult.results[system.name];
      return result === undefined ? '-' : formatCell(workloadResult, result, system.name);
    });
    return [[label, ...cells]];
  });
  const headers = systems.map(({ name, title }) => (hasWeakerGuarantees(name) ? `${title} (weaker promise)` : title));
  return markdownTable([unit, ...headers], rows);
}

function busyWarnings({ machine, otherLoad }: ComparisonMeta): readonly string[] {
  const busyWarning = busyMachineWarning(machine, otherLoad);
  return busyWarning === undefined ? [] : [`**Not to be quoted:** ${busyWarning}.`];
}

/** The README's table of operations per second. */
export function formatReadmeTable(comparison: BenchmarkComparison): string {
  const narrowed = narrowToSystems(readmeSystems, narrowToWorkloads(readmeWorkloads, comparison));
  const unit = `operations a second on ${narrowed.meta.machine.cores} cores`;
  return [headlineTable(narrowed, unit, formatRate), ...busyWarnings(narrowed.meta)].join('\n\n');
}

/** The versions, the machine, and the tables of throughput and latency for docs/performance.md. */
export function formatPerformanceSummary(comparison: BenchmarkComparison): string {
  const narrowed = narrowToSystems(summarySystems, comparison);
  const { machine, systems, repeats, shards } = narrowed.meta;
  // A title begins with the name of its product.
  const versions = new Set(systems.map(({ title, version }) => `${title.split(/[ ,]/)[0]} ${version}`));
  return [
    `- Versions: ${[...versions].join(', ')}.
- Machine: ${describeMachine(machine)}.
- Each figure is ${repeats === 1 ? 'from' : 'the median of'} ${describeRepeats(narrowed.meta)}. Ringraft has ${shards} shards.`,
    headlineTable(narrowed, 'operations a second', formatRate),
    headlineTable(
      narrowToWorkloads(mainWorkloads, narrowed),
      'latency in ms, median (p99)',
      (_, { p50Ms, p99Ms }) => `${formatMs(p50Ms)} (${formatMs(p99Ms)})`,
    ),
    ...busyWarnings(narrowed.meta),
  ].join('\n\n');
}
