/** The throughput and latency charts. */
import { useMemo } from 'preact/hooks';
import type { Sample } from '../messages/cluster.js';
import { Chart } from './chart.js';
import { countText, msText } from './quantities.js';

const rateText = (value: number): string => countText(Math.round(value));

export function Traffic({ samples }: { readonly samples: readonly Sample[] }) {
  const { atMs, rates, times } = useMemo(() => {
    const of = (name: keyof Sample) => samples.map((sample) => sample[name]);
    return {
      atMs: samples.map((sample) => sample.atMs),
      rates: [
        { name: 'reads', color: 'series-0', values: of('reads') },
        { name: 'writes', color: 'series-1', values: of('writes') },
      ] as const,
      times: [
        { name: 'reads', color: 'series-0', values: of('readMs') },
        { name: 'writes', color: 'series-1', values: of('writeMs') },
      ] as const,
    };
  }, [samples]);
  return (
    <section class="card charts">
      <Chart title="Operations per second" atMs={atMs} lines={rates} text={rateText} height={20} />
      <Chart title="Latency (p99)" atMs={atMs} lines={times} text={msText} height={5} />
    </section>
  );
}
