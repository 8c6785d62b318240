/**
 * Generates the benchmark results in docs/internals/benchmarks.md, and their extracts in docs/performance.md and the
 * README. Only the text between two markers is generated.
 */
import { highest, RingraftError } from '../../../src/base/index.js';
import { formatCount } from '../../../src/base/text/index.js';
import type { Figure } from './charts.js';
import { busyWords } from './machine.js';
import type { PeerName } from './peer.js';
import { isWeaker, partsOf, readsAnywhere, withOnly } from './promises.js';
import { notesOf, shownMs } from './report.js';
import type { Comparison, Meta, SystemResult, WorkloadResult } from './results.js';

export const beginMark = '<!-- figures: written by bench:compare -- --docs -->';
export const endMark = '<!-- end of figures -->';

/** Returns the page with the text between the markers replaced. */
export function withFigures(page: string, figures: string): string {
  const [from, to] = [page.indexOf(beginMark), page.indexOf(endMark)];
  if (from < 0 || to < from) throw new RingraftError('BAD_REQUEST', `the page has no place for figures (${beginMark})`);
  return `${page.slice(0, from + beginMark.length)}\n\n${figures.trim()}\n\n${page.slice(to)}`;
}

export function figuresOf({ meta, workloads }: Comparison, pictures: readonly Figure[]): string {
  const systems = inOrder(meta.systems, ({ name }) => isWeaker(name));
  const shown = inOrder(
    workloads.filter(({ results }) => Object.keys(results).length > 0),
    readsAnywhere,
  );
  const loaded = workloads.find(({ workload }) => workload === 'keys/load');
  const notes = [...notesOf(workloads), ...meta.skipped.map((text) => `left out: ${text}`)];
  return [
    measuredOn(meta),
    partsOf(workloads)
      .map(({ title, words }) => `- ${title}: ${words}`)
      .join('\n'),
    'Operations per second: the median, with the lowest and the highest repeat. Bold marks the fastest of the systems with equal guarantees.',
    tableOf(systems, shown, throughputIn),
    'Latency in ms at p50 / p99 / p99.9, then the CPU time of all servers per operation, in µs:',
    tableOf(systems, shown, costIn),
    ...(loaded === undefined ? [] : [memoryOf(loaded, systems)]),
    ...pictures.map((figure) => `![${figure} of each workload and system](benchmarks-${figure}.svg)`),
    notes.map((text) => `- ${text}`).join('\n'),
  ]
    .filter((part) => part !== '')
    .join('\n\n');
}

/** Moves the items that match `isLast` to the end, and keeps the order otherwise. */
const inOrder = <Item>(items: readonly Item[], isLast: (item: Item) => boolean): readonly Item[] => [
  ...items.filter((item) => !isLast(item)),
  ...items.filter(isLast),
];

const describeMachine = ({ processor, cores, memoryGb, system, disk, node }: Meta['machine']): string =>
  `${processor}, ${cores} cores, ${memoryGb} GB, ${system}, ${disk}, Node ${node}`;

function measuredOn({ machine, command, systems, repeats, seconds, shards, otherLoad }: Meta): string {
  const busy = busyWords(machine, otherLoad);
  const rows = systems.map(
    ({ title, version, deployment, client }) => `| ${title} | ${version} | ${deployment} | ${client} |`,
  );
  return `\`${command}\` on ${describeMachine(machine)}.
${repeats === 1 ? 'One run' : `${repeats} interleaved repeats`} of ${seconds} s; Ringraft with ${shards} shards.${busy === undefined ? '' : ` **Not to be quoted:** ${busy}.`}

| system | version | deployment and durability | client |
|---|---|---|---|
${rows.join('\n')}`;
}

type CellWriter = (workload: WorkloadResult, result: SystemResult) => string;

/** A table with one row per workload and one column per system that has a result. */
function tableOf(systems: Meta['systems'], workloads: readonly WorkloadResult[], cellOf: CellWriter): string {
  const shown = systems.filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const heads = shown.map(({ name, title }) => (isWeaker(name) ? `${title} (weaker)` : title));
  const rows = workloads.map((one) => {
    const cells = shown.map(({ name }) => {
      const result = one.results[name];
      return result === undefined ? '-' : cellOf(one, result);
    });
    return [`${one.workload}${readsAnywhere(one) ? ' (weaker)' : ''}`, ...cells];
  });
  return markdownTable(['workload', ...heads], rows);
}

const markdownTable = (heads: readonly string[], rows: readonly (readonly string[])[]): string =>
  [
    `| ${heads.join(' | ')} |`,
    `|${heads.map((_, at) => (at === 0 ? '---|' : '--:|')).join('')}`,
    ...rows.map((cells) => `| ${cells.join(' | ')} |`),
  ].join('\n');

const throughputIn: CellWriter = (workload, result) => {
  const [min, max] = result.range.perSecond;
  const range = min === max ? '' : ` (${formatCount(min)} to ${formatCount(max)})`;
  return `${emphasized(workload, result)}${range}`;
};

const costIn: CellWriter = (_, { p50Ms, p99Ms, p999Ms, serverMicrosPerOperation }) =>
  `${shownMs(p50Ms)} / ${shownMs(p99Ms)} / ${p999Ms === undefined ? '-' : shownMs(p999Ms)}; ${serverMicrosPerOperation.toFixed(0)}`;

/** Operations per second, in bold for the fastest of the systems with equal guarantees. */
function emphasized(workload: WorkloadResult, { perSecond }: SystemResult): string {
  const rivals = Object.entries(workload.results)
    .filter(([name]) => readsAnywhere(workload) || !isWeaker(name))
    .map(([, result]) => result.perSecond);
  const isFastest = rivals.length > 1 && perSecond === highest(rivals);
  return isFastest ? `**${formatCount(perSecond)}**` : formatCount(perSecond);
}

/** The resident memory of each server process after the keys are loaded. */
function memoryOf({ results }: WorkloadResult, systems: Meta['systems']): string {
  const lines = systems.flatMap(({ name, title }) => {
    const last = results[name]?.repeats.at(-1);
    if (last === undefined) return [];
    const each = Object.entries(last.residentMb).map(([server, megabytes]) => `${server} ${megabytes}`);
    return [`${title}: ${each.join(', ')} MB`];
  });
  return `Resident memory after loading: ${lines.join('; ')}.`;
}

/** The representative workloads for the manual, with labels that need no explanation. */
const headlines: Readonly<Record<string, string>> = {
  'put@1': 'put, one at a time',
  'put@16': 'put, 16 in flight',
  'put@256': 'put, 256 in flight',
  'get@1': 'get, one at a time',
  'get@256': 'get, 256 in flight',
  'batch-put@16': 'keys put in batches of 100',
  'ycsb-a@256': 'half gets, half puts',
  'ycsb-b@256': '95 % gets, 5 % puts',
  'put@64/64KiB': 'put of 64 KiB',
};

/** The README's columns. Plain requests lead, because they are what a service in any language gets. */
const headlineSystems: readonly PeerName[] = ['plain', 'ringraft', 'etcd', 'jetstream-sync', 'jetstream'];

/** The columns of docs/performance.md. */
const summarySystems: readonly PeerName[] = ['plain', 'application', 'ringraft', 'etcd', 'jetstream-sync', 'jetstream'];

/** Keeps only the given systems, in that order, so that a system without a column cannot count as the fastest. */
function narrowedTo(names: readonly PeerName[], { meta, workloads }: Comparison): Comparison {
  const systems = names
    .flatMap((wanted) => meta.systems.filter(({ name }) => name === wanted))
    .filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const isShown = (name: string): boolean => systems.some((system) => system.name === name);
  return { meta: { ...meta, systems }, workloads: workloads.map((one) => withOnly(one, isShown)) };
}

function headlineTable({ meta: { systems }, workloads }: Comparison, unit: string, cellOf: CellWriter): string {
  const rows = Object.entries(headlines).flatMap(([name, words]) => {
    const one = workloads.find(({ workload }) => workload === name);
    if (one === undefined) return [];
    const cells = systems.map((system) => {
      const result = one.results[system.name];
      return result === undefined ? '-' : cellOf(one, result);
    });
    return [[words, ...cells]];
  });
  const heads = systems.map(({ name, title }) => (isWeaker(name) ? `${title} (weaker promise)` : title));
  return markdownTable([unit, ...heads], rows);
}

function busyWarnings({ machine, otherLoad }: Meta): readonly string[] {
  const busy = busyWords(machine, otherLoad);
  return busy === undefined ? [] : [`**Not to be quoted:** ${busy}.`];
}

/** The README's table of operations per second. */
export function headlinesOf(comparison: Comparison): string {
  const shown = narrowedTo(headlineSystems, comparison);
  const unit = `operations a second on ${shown.meta.machine.cores} cores`;
  return [headlineTable(shown, unit, emphasized), ...busyWarnings(shown.meta)].join('\n\n');
}

/** The versions, the machine, and the tables of throughput and latency for docs/performance.md. */
export function summaryOf(comparison: Comparison): string {
  const shown = narrowedTo(summarySystems, comparison);
  const { machine, systems, repeats, seconds, shards } = shown.meta;
  // A title begins with the name of its product.
  const versions = new Set(systems.map(({ title, version }) => `${title.split(/[ ,]/)[0]} ${version}`));
  return [
    `- Versions: ${[...versions].join(', ')}.
- Machine: ${describeMachine(machine)}.
- Each figure is ${repeats === 1 ? 'from one run' : `the median of ${repeats} repeats`} of ${seconds} s. Ringraft has ${shards} shards.`,
    headlineTable(shown, 'operations a second', emphasized),
    headlineTable(
      shown,
      'latency in ms, median (p99)',
      (_, { p50Ms, p99Ms }) => `${shownMs(p50Ms)} (${shownMs(p99Ms)})`,
    ),
    ...busyWarnings(shown.meta),
  ].join('\n\n');
}
