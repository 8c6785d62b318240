/** Draws the results as charts: one panel per kind of workload and one bar per system, on a logarithmic scale. */
import { lowest } from '../../../src/base/index.js';
import { chartWidth, layoutOf, type PlacedPanel, panelHeight } from './chart-panels.js';
import type { PeerName } from './peer.js';
import type { BenchmarkComparison, ComparisonMeta, SystemResult } from './results.js';
import { renderChart } from './shared/pages.js';

const barWidth = 36;

const colors: Readonly<Record<PeerName, string>> = {
  plain: '#123f73',
  application: '#2aa5c9',
  ringraft: '#2f6fb2',
  ordered: '#b23a6f',
  'before-plain': '#6b87a8',
  'before-application': '#9bd6e6',
  before: '#8fb4d9',
  'before-ordered': '#d98fb0',
  'no-leaf-plain': '#44566b',
  'no-leaf-ordered': '#6b4456',
  bare: '#8a8a8a',
  etcd: '#d9822b',
  'etcd-tls': '#a85a12',
  jetstream: '#3a9a6a',
  'jetstream-sync': '#7a62b8',
};

export type ChartMetric = 'throughput' | 'latency';

const formatCompact = (value: number): string => {
  if (value >= 1e6) return `${(value / 1e6).toPrecision(2)}M`;
  if (value >= 1000) return `${value >= 99_500 ? (value / 1000).toFixed(0) : Number((value / 1000).toPrecision(2))}k`;
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(2)));
};

const metricAccessor = (metric: ChartMetric): ((result: SystemResult) => number) =>
  metric === 'throughput' ? ({ perSecond }) => perSecond : ({ p99Ms }) => p99Ms;

/** The start of the axis: a power of ten below the smallest value. */
function axisMinOf(values: readonly number[]): number {
  const min = lowest(values.filter((value) => value > 0));
  return Number.isFinite(min) ? 10 ** Math.floor(Math.log10(min) - 0.15) : 1;
}

const valuesOf = ({ workloads }: PlacedPanel, metricOf: (result: SystemResult) => number): readonly number[] =>
  workloads.flatMap(({ results }) => Object.values(results).map(metricOf));

/** One bar series per system that has a result in this panel. A series without results would leave gaps. */
const barsOf = (
  { workloads }: PlacedPanel,
  panelIndex: number,
  systems: ComparisonMeta['systems'],
  metricOf: (result: SystemResult) => number,
): readonly unknown[] =>
  systems
    .filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined))
    .map(({ name, title }) => ({
      name: title,
      type: 'bar',
      xAxisIndex: panelIndex,
      yAxisIndex: panelIndex,
      barMaxWidth: barWidth,
      barGap: '12%',
      itemStyle: { color: colors[name] },
      label: {
        show: true,
        position: 'top',
        fontSize: 10,
        formatter: ({ value }: { value: number }) => formatCompact(value),
      },
      data: workloads.map(({ results }) => {
        const result = results[name];
        return result === undefined ? '-' : metricOf(result);
      }),
    }));

/** Returns an SVG document, or undefined if there is nothing to draw. */
export async function drawChart(
  { meta, workloads }: BenchmarkComparison,
  metric: ChartMetric,
): Promise<string | undefined> {
  const { panels, headings, height } = layoutOf(workloads);
  if (panels.length === 0) return undefined;
  const metricOf = metricAccessor(metric);
  const systems = meta.systems.filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const chartTitle =
    metric === 'throughput' ? 'Operations a second (more is better)' : 'p99 of latency, ms (less is better)';
  const titleAt = (text: string, left: number, top: number, fontSize: number) => ({
    text,
    left,
    top,
    textStyle: { fontSize },
  });
  const axisMins = panels.map((panel) => axisMinOf(valuesOf(panel, metricOf)));
  return renderChart(chartWidth, height, {
    title: [
      titleAt(chartTitle, 40, 12, 18),
      ...headings.map(({ title, top }) => titleAt(title, 40, top, 16)),
      ...panels.map(({ title, left, top }) => titleAt(title, left + 40, top - 10, 13)),
    ],
    legend: { top: 44, left: 36, itemGap: 28, data: systems.map(({ title }) => title), textStyle: { fontSize: 12 } },
    grid: panels.map(({ left, top }) => ({
      left: left + 46,
      top: top + 30,
      width: chartWidth / 2 - 66,
      height: panelHeight,
    })),
    xAxis: panels.map((panel, index) => ({
      type: 'category',
      gridIndex: index,
      data: panel.workloads.map(({ workload }) => panel.labelOf(workload)),
      axisLabel: { fontSize: 11, interval: 0, lineHeight: 14 },
    })),
    yAxis: axisMins.map((axisMin, index) => ({
      type: 'log',
      gridIndex: index,
      min: axisMin,
      // Bars start here. By default they start at 1, and smaller values hang downwards.
      startValue: axisMin,
      axisLabel: { fontSize: 11, formatter: formatCompact },
    })),
    series: panels.flatMap((panel, index) => barsOf(panel, index, systems, metricOf)),
  });
}
