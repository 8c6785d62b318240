/** The throughput and latency charts. */
import { useMemo } from 'preact/hooks';
import type { ChartSample } from '../../messages/cluster.js';
import { countText, msText } from '../quantities.js';
import { Chart } from './chart.js';

const rateText = (value: number): string => countText(Math.round(value));

export function TrafficCharts({ samples }: { readonly samples: readonly ChartSample[] }) {
  const { atMs, rates, latencies } = useMemo(() => {
    const seriesOf = (name: keyof ChartSample) => samples.map((sample) => sample[name]);
    return {
      atMs: samples.map((sample) => sample.atMs),
      rates: [
        { name: 'reads', color: 'series-0', values: seriesOf('reads') },
        { name: 'writes', color: 'series-1', values: seriesOf('writes') },
      ] as const,
      latencies: [
        { name: 'reads', color: 'series-0', values: seriesOf('readMs') },
        { name: 'writes', color: 'series-1', values: seriesOf('writeMs') },
      ] as const,
    };
  }, [samples]);
  return (
    <section class="card charts">
      <Chart title="Operations per second" atMs={atMs} lines={rates} formatValue={rateText} height={20} />
      <Chart title="Latency (p99)" atMs={atMs} lines={latencies} formatValue={msText} height={5} />
    </section>
  );
}
