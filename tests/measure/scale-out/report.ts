/** Presents the results of the scale-out measurement: for the terminal, and as the table and chart of the manual. */
import { highest } from '../../../src/base/index.js';
import { formatCount } from '../../../src/base/text/index.js';
import { markdownTable } from '../../harness/benchmarks/docs-page.js';
import type { ReportSection } from '../runner/program.js';
import { roundTo } from '../runner/statistics.js';
import type { LoadOptions } from './load.js';
import { type Cost, capacityOf, growthOf, loadKinds, meanOf, type Row, type RowResult } from './rows.js';

const clientLabels = { plain: 'plain requests', application: 'application', direct: 'direct client' };
const clientLines = { plain: 'solid', application: 'dashed', direct: 'dotted' };
const workloadLabels = { put: 'puts', get: 'gets', mix: 'zipfian mix' };
const workloadColors = { put: '#123f73', get: '#2aa5c9', mix: '#d9822b' };
const panelWidth = 480;
const minRateShare = 0.9;

const labelOf = ({ client, workload }: Row): string => `${workloadLabels[workload]}, ${clientLabels[client]}`;

const describeLoad = (load: Row['load'], options: LoadOptions): string =>
  load === 'rate' ? `${options.rate} operations a second` : `${options['in-flight']} calls in flight for each node`;

const groupByLoad = (results: readonly RowResult[], options: LoadOptions) =>
  loadKinds
    .map((load) => ({ title: describeLoad(load, options), results: results.filter((row) => row.load === load) }))
    .filter((group) => group.results.length > 0);

/** One sentence for each cluster that did not keep up with the fixed rate. */
export const missedRateNotes = (results: readonly RowResult[], { rate }: LoadOptions): readonly string[] =>
  results.flatMap((row) =>
    row.costs
      .filter(({ perSecond }) => row.load === 'rate' && perSecond < minRateShare * rate)
      .map(({ nodes, perSecond }) => `${nodes} nodes reached only ${Math.round(perSecond)} a second (${labelOf(row)})`),
  );

const costCells = (micros: readonly number[], messages: readonly number[]): readonly number[] => [
  roundTo(highest(micros)),
  roundTo(meanOf(micros)),
  roundTo(highest(messages), 2),
];

export function formatSections(results: readonly RowResult[], options: LoadOptions): readonly ReportSection[] {
  const costColumns = ['NODE µs', 'MEAN', 'MESSAGES', 'SERVER µs', 'MEAN', 'MESSAGES'];
  return groupByLoad(results, options).map((group) => ({
    title: `With ${group.title}: the cost of an operation on the busiest node and nats-server, and the computed capacity`,
    columns: ['ROW', 'BUILD', 'NODES', 'RATE', ...costColumns, 'CAPACITY', 'GROWTH'],
    rows: group.results.flatMap((row) =>
      row.costs.map((cost) => [
        labelOf(row),
        cost.build,
        cost.nodes,
        Math.round(cost.perSecond),
        ...costCells(cost.micros.nodes, cost.messages.nodes),
        ...costCells(cost.micros.servers, cost.messages.servers),
        Math.round(capacityOf(cost)),
        growthOf(row, cost).toFixed(2),
      ]),
    ),
  }));
}

/** The costs are those of one build. */
export function formatManualTables(results: readonly RowResult[], options: LoadOptions): string {
  const formatCell = (cost: Cost): string => formatCount(Number(capacityOf(cost).toPrecision(2)));
  const tables = groupByLoad(results, options).map((group) =>
    markdownTable(
      [`measured with ${group.title}`, ...(results[0]?.costs ?? []).map(({ nodes }) => `${nodes} nodes`), 'growth'],
      group.results.map((row) => [
        labelOf(row),
        ...row.costs.map(formatCell),
        growthOf(row, row.costs.at(-1) as Cost).toFixed(1),
      ]),
    ),
  );
  const notes = missedRateNotes(results, options).map((note) => `**Not to be quoted:** ${note}.`);
  return [...tables, ...notes].join('\n\n');
}

/** Returns an SVG document with a panel for each kind of load. The costs are those of one build. */
export async function drawCapacityChart(results: readonly RowResult[], options: LoadOptions): Promise<string> {
  const groups = groupByLoad(results, options);
  const sizes = results[0]?.costs.map(({ nodes }) => nodes) ?? [];
  const echarts = await import('echarts');
  const chart = echarts.init(null, null, { renderer: 'svg', ssr: true, width: 2 * panelWidth, height: 460 });
  const leftOf = (panel: number): number => panel * panelWidth + 70;
  chart.setOption({
    animation: false,
    backgroundColor: '#ffffff',
    title: [
      { text: 'Computed capacity in operations a second, with a core for each process', left: 20, top: 12 },
      ...groups.map(({ title }, panel) => ({
        text: `Measured with ${title}`,
        left: leftOf(panel) - 5,
        top: 104,
        textStyle: { fontSize: 13 },
      })),
    ],
    legend: { top: 42, left: 20, itemWidth: 36, itemGap: 22, itemStyle: { opacity: 0 } },
    grid: groups.map((_, panel) => ({ left: leftOf(panel), top: 140, width: panelWidth - 100, height: 270 })),
    xAxis: groups.map((_, gridIndex) => ({
      type: 'value',
      gridIndex,
      name: 'nodes',
      nameLocation: 'middle',
      nameGap: 28,
      max: sizes.at(-1),
      interval: sizes[0],
    })),
    yAxis: groups.map((_, gridIndex) => ({ type: 'value', gridIndex })),
    series: groups.flatMap((group, panel) =>
      group.results.map((row) => ({
        name: labelOf(row),
        type: 'line',
        xAxisIndex: panel,
        yAxisIndex: panel,
        color: workloadColors[row.workload],
        lineStyle: { type: clientLines[row.client] },
        data: row.costs.map((cost) => [cost.nodes, Math.round(capacityOf(cost))]),
      })),
    ),
  } as Parameters<typeof chart.setOption>[0]);
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}
