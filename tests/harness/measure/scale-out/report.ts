/** Presents the results of the scale-out measurement: for the terminal, and as the table and chart of the manual. */
import { highest, lowest } from '../../../../src/base/index.js';
import { formatCount } from '../../../../src/base/text/index.js';
import { markdownTable, renderChart } from '../../benchmarks/shared/pages.js';
import { roundTo } from '../../benchmarks/shared/statistics.js';
import type { ReportSection } from '../runner/program.js';
import { type Cell, growthOf, perOperation, type Row, type RowResult, rateOf, totalOf } from './rows.js';

const clientLabels = { plain: 'plain requests', application: 'application', direct: 'direct client' };
const clientLines = { plain: 'solid', application: 'dashed', direct: 'dotted' };
const workloadLabels = { put: 'puts', get: 'gets', mix: 'zipfian mix' };
const clientColors = { plain: '#123f73', application: '#d9822b', direct: '#2aa5c9' };
const panelWidth = 480;

const labelOf = ({ client, workload }: Row): string => `${workloadLabels[workload]}, ${clientLabels[client]}`;

/** The share of their quota that the nodes have used. */
const busyShareOf = ({ nodes, slices }: Cell): number =>
  totalOf(slices, 'nodeSeconds') / (nodes * totalOf(slices, 'seconds'));

const percent = (share: number): string => `${Math.round(100 * share)} %`;

const microsOf = (cell: Cell, name: 'nodeSeconds' | 'serverSeconds'): number => roundTo(1e6 * perOperation(cell, name));

export function formatSection(results: readonly RowResult[]): ReportSection {
  const rows = results.flatMap((row) =>
    row.cells.map((cell) => {
      const rates = cell.slices.map((slice) => Math.round(rateOf([slice])));
      return [
        labelOf(row),
        cell.build,
        cell.nodes,
        Math.round(rateOf(cell.slices)),
        `${lowest(rates)} to ${highest(rates)}`,
        growthOf(row, cell).toFixed(2),
        percent(busyShareOf(cell)),
        percent(perOperation(cell, 'v8Seconds') / perOperation(cell, 'nodeSeconds')),
        microsOf(cell, 'nodeSeconds'),
        microsOf(cell, 'serverSeconds'),
        roundTo(perOperation(cell, 'nodeMessages'), 2),
      ];
    }),
  );
  return {
    title: "Operations a second by the nodes' clocks, and what one costs all nodes and all nats-servers",
    columns: ['ROW', 'BUILD', 'NODES', 'RATE', 'SLICES', 'GROWTH', 'BUSY', 'V8', 'NODES µs', 'SERVERS µs', 'MESSAGES'],
    rows,
  };
}

/** The cells are those of one build. */
export function formatManualTable(results: readonly RowResult[]): string {
  const formatCell = (cell: Cell): string =>
    `${formatCount(Number(rateOf(cell.slices).toPrecision(2)))} (${(perOperation(cell, 'serverSeconds') * rateOf(cell.slices)).toFixed(1)})`;
  return markdownTable(
    [
      'operations a second (cores of nats-servers)',
      ...(results[0]?.cells ?? []).map(({ nodes }) => `${nodes} nodes`),
      'growth',
    ],
    results.map((row) => [
      labelOf(row),
      ...row.cells.map(formatCell),
      growthOf(row, row.cells.at(-1) as Cell).toFixed(1),
    ]),
  );
}

/** Returns an SVG document with a panel for each workload. The cells are those of one build. */
export function drawThroughputChart(results: readonly RowResult[]): Promise<string> {
  const groups = [...new Set(results.map(({ workload }) => workload))].map((workload) => ({
    title: workloadLabels[workload],
    results: results.filter((row) => row.workload === workload),
  }));
  const sizes = results[0]?.cells.map(({ nodes }) => nodes) ?? [];
  const leftOf = (panel: number): number => panel * panelWidth + 70;
  return renderChart(groups.length * panelWidth, 460, {
    title: [
      { text: 'Operations a second, measured with the equivalent of one core for each node', left: 20, top: 12 },
      ...groups.map(({ title }, panel) => ({
        text: title,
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
        name: clientLabels[row.client],
        type: 'line',
        xAxisIndex: panel,
        yAxisIndex: panel,
        color: clientColors[row.client],
        lineStyle: { type: clientLines[row.client] },
        data: row.cells.map(({ nodes, slices }) => [nodes, Math.round(rateOf(slices))]),
      })),
    ),
  });
}
