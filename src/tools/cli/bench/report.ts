/** Formats a benchmark result for people. */

import { formatCount, pluralize } from '../../../base/text/index.js';
import type { LatencyMs } from '../../load-generator/index.js';
import { type Colors, table } from '../../terminal/index.js';
import {
  type ComparedMetric,
  comparedMetrics,
  type MetricChange,
  metricChange,
  type RunComparison,
} from './comparison.js';
import type { BenchResult, RateResult } from './result.js';

/** From this CPU usage on, the report warns that the client may be the bottleneck. */
const clientCpuWarningCores = 0.9;

const formatMs = (value: number): string => value.toFixed(2);

export function signedPercent(percent: number | null): string {
  if (percent === null) return '-';
  const text = percent.toFixed(1);
  return `${percent > 0 && text !== '0.0' ? '+' : ''}${text === '-0.0' ? '0.0' : text} %`;
}

const latencyCells = ({ p50, p99, p999, max }: LatencyMs): readonly string[] => [p50, p99, p999, max].map(formatMs);

export function formatReport(result: BenchResult, colors: Colors): string {
  return [
    metricsTable(result, colors),
    ...(result.rate === undefined ? [] : [`${rateLine(result.rate)}\n`]),
    ...firstAndLastMinuteLines(result),
    ...(result.clientCpuCores < clientCpuWarningCores ? [] : [clientCpuWarning(result.clientCpuCores)]),
    ...(result.isInterrupted ? [`interrupted after measuring for ${result.seconds.toFixed(1)} s\n`] : []),
  ].join('');
}

function metricsTable(
  { setting, rate, perSecond, latencyMs, sentLatencyMs, errors }: BenchResult,
  colors: Colors,
): string {
  const loadColumn = rate === undefined ? 'IN FLIGHT' : 'RATE';
  const columnNames = ['OP', loadColumn, 'VALUE', 'PER SECOND', ...(rate === undefined ? [] : ['FROM'])];
  const columns = [...columnNames, 'P50 ms', 'P99 ms', 'P99.9 ms', 'MAX ms', 'ERRORS'];
  const errorCounts = Object.entries(errors).map(([code, count]) => `${code} ${formatCount(count)}`);
  const row = [
    setting.operation ?? '',
    formatCount(Number(setting.rate ?? setting.concurrency)),
    `${setting.valueBytes} B`,
    formatCount(perSecond),
    ...(rate === undefined ? [] : ['due']),
    ...latencyCells(latencyMs),
    errorCounts.join(' ') || '0',
  ];
  const sentRows = sentLatencyMs === undefined ? [] : [['', '', '', '', 'sent', ...latencyCells(sentLatencyMs), '']];
  return table(
    columns.map((name) => ({ name, right: name !== 'OP' && name !== 'FROM' })),
    [row, ...sentRows],
    colors,
  );
}

function rateLine({ asked, achieved, isKept, mostInFlight, mostWaiting, neverSent }: RateResult): string {
  const achievedPercent = ((100 * achieved) / asked).toFixed(1);
  const verdictText = isKept ? 'the rate was kept' : 'the rate was not kept';
  const neverSentText = neverSent === 0 ? '' : `; ${pluralize(neverSent, 'operation')} scheduled but never sent`;
  return `${verdictText}: ${formatCount(achieved)}/s of ${formatCount(asked)}/s (${achievedPercent} %), at most ${formatCount(mostInFlight)} in flight and ${formatCount(mostWaiting)} waiting${neverSentText}`;
}

function firstAndLastMinuteLines({ minutes }: BenchResult): readonly string[] {
  if (minutes === undefined) return [];
  const { first, last } = minutes;
  const { percent } = metricChange(first.p999, last.p999);
  return [
    `first minute p99.9 ${formatMs(first.p999)} ms, last minute p99.9 ${formatMs(last.p999)} ms (${signedPercent(percent)})\n`,
  ];
}

const clientCpuWarning = (cores: number): string =>
  `kvctl itself used ${cores.toFixed(2)} cores, so it may be the bottleneck\n`;

const metricLabels: Readonly<Record<ComparedMetric, string>> = {
  perSecond: 'per second',
  mean: 'mean ms',
  p50: 'p50 ms',
  p90: 'p90 ms',
  p99: 'p99 ms',
  p999: 'p99.9 ms',
  max: 'max ms',
  failed: 'failed',
  unknown: 'unknown',
};

export function comparisonTable({ figures }: RunComparison, colors: Colors): string {
  const formatCell = (name: ComparedMetric, value: number): string =>
    metricLabels[name].endsWith(' ms') ? formatMs(value) : formatCount(value);
  const metricRow = (name: ComparedMetric, { earlier, now, percent }: MetricChange): readonly string[] => [
    metricLabels[name],
    formatCell(name, earlier),
    formatCell(name, now),
    signedPercent(percent),
  ];
  return table(
    ['METRIC', 'EARLIER', 'NOW', 'CHANGE'].map((name, index) => ({ name, right: index > 0 })),
    comparedMetrics.map((name) => metricRow(name, figures[name])),
    colors,
  );
}

/** Returns one line for each reason why two runs may differ even though the cluster has not changed. */
export function comparisonWarnings({ earlier, differences }: RunComparison, isInterrupted: boolean): readonly string[] {
  const formatSetting = (value: string | number | null): string => (value === null ? 'not set' : String(value));
  return [
    ...differences.map(
      ({ setting, ...values }) => `${setting} was ${formatSetting(values.earlier)}, now ${formatSetting(values.now)}`,
    ),
    ...(earlier.isInterrupted ? ['the earlier run was interrupted'] : []),
    ...(isInterrupted ? ['this run was interrupted'] : []),
  ];
}
