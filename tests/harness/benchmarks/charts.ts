/** Draws the results as charts: one panel per kind of workload and one bar per system, on a logarithmic scale. */
import { lowest } from '../../../src/base/index.js';
import { layoutOf, type PlacedPanel, panelHeight, pictureWidth } from './chart-panels.js';
import type { PeerName } from './peer.js';
import type { Comparison, Meta, SystemResult } from './results.js';

const barWidth = 36;

const colors: Readonly<Record<PeerName, string>> = {
  plain: '#123f73',
  application: '#2aa5c9',
  ringraft: '#2f6fb2',
  ordered: '#b23a6f',
  'before-plain': '#6b87a8',
  before: '#8fb4d9',
  'before-ordered': '#d98fb0',
  'no-leaf-plain': '#44566b',
  'no-leaf-ordered': '#6b4456',
  bare: '#8a8a8a',
  etcd: '#d9822b',
  jetstream: '#3a9a6a',
  'jetstream-sync': '#7a62b8',
};

export type Figure = 'throughput' | 'latency';

const short = (value: number): string => {
  if (value >= 1e6) return `${(value / 1e6).toPrecision(2)}M`;
  if (value >= 1000) return `${value >= 99_500 ? (value / 1000).toFixed(0) : Number((value / 1000).toPrecision(2))}k`;
  return value >= 100 ? value.toFixed(0) : String(Number(value.toPrecision(2)));
};

const readerOf = (figure: Figure): ((result: SystemResult) => number) =>
  figure === 'throughput' ? ({ perSecond }) => perSecond : ({ p99Ms }) => p99Ms;

/** The start of the axis: a power of ten below the smallest value. */
function floorOf(values: readonly number[]): number {
  const least = lowest(values.filter((value) => value > 0));
  return Number.isFinite(least) ? 10 ** Math.floor(Math.log10(least) - 0.15) : 1;
}

const valuesOf = ({ workloads }: PlacedPanel, valueIn: (result: SystemResult) => number): readonly number[] =>
  workloads.flatMap(({ results }) => Object.values(results).map(valueIn));

/** One bar series per system that has a result in this panel. A series without results would leave gaps. */
const barsOf = (
  { workloads }: PlacedPanel,
  at: number,
  systems: Meta['systems'],
  valueIn: (result: SystemResult) => number,
): readonly unknown[] =>
  systems
    .filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined))
    .map(({ name, title }) => ({
      name: title,
      type: 'bar',
      xAxisIndex: at,
      yAxisIndex: at,
      barMaxWidth: barWidth,
      barGap: '12%',
      itemStyle: { color: colors[name] },
      label: { show: true, position: 'top', fontSize: 10, formatter: ({ value }: { value: number }) => short(value) },
      data: workloads.map(({ results }) => {
        const result = results[name];
        return result === undefined ? '-' : valueIn(result);
      }),
    }));

/** Returns an SVG document, or undefined if there is nothing to draw. */
export async function drawChart({ meta, workloads }: Comparison, figure: Figure): Promise<string | undefined> {
  const { panels, heads, height } = layoutOf(workloads);
  if (panels.length === 0) return undefined;
  const echarts = await import('echarts');
  const valueIn = readerOf(figure);
  const systems = meta.systems.filter(({ name }) => workloads.some(({ results }) => results[name] !== undefined));
  const chart = echarts.init(null, null, { renderer: 'svg', ssr: true, width: pictureWidth, height });
  const what = figure === 'throughput' ? 'Operations a second (more is better)' : 'p99 of latency, ms (less is better)';
  const titleAt = (text: string, left: number, top: number, fontSize: number) => ({
    text,
    left,
    top,
    textStyle: { fontSize },
  });
  const floors = panels.map((panel) => floorOf(valuesOf(panel, valueIn)));
  chart.setOption({
    animation: false,
    backgroundColor: '#ffffff',
    title: [
      titleAt(what, 40, 12, 18),
      ...heads.map(({ title, top }) => titleAt(title, 40, top, 16)),
      ...panels.map(({ title, left, top }) => titleAt(title, left + 40, top - 10, 13)),
    ],
    legend: { top: 44, left: 36, itemGap: 28, data: systems.map(({ title }) => title), textStyle: { fontSize: 12 } },
    grid: panels.map(({ left, top }) => ({
      left: left + 46,
      top: top + 30,
      width: pictureWidth / 2 - 66,
      height: panelHeight,
    })),
    xAxis: panels.map((panel, at) => ({
      type: 'category',
      gridIndex: at,
      data: panel.workloads.map(({ workload }) => panel.nameOf(workload)),
      axisLabel: { fontSize: 11, interval: 0, lineHeight: 14 },
    })),
    yAxis: floors.map((floor, at) => ({
      type: 'log',
      gridIndex: at,
      min: floor,
      // Bars start here. By default they start at 1, and smaller values hang downwards.
      startValue: floor,
      axisLabel: { fontSize: 11, formatter: short },
    })),
    series: panels.flatMap((panel, at) => barsOf(panel, at, systems, valueIn)),
  } as unknown as Parameters<typeof chart.setOption>[0]);
  const svg = chart.renderToSVGString();
  chart.dispose();
  return `${svg}\n`;
}
