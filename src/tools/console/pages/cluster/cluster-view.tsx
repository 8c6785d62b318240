/** The cluster view: health, ring, traffic, nodes, hot keys and recent changes. */

import { useMemo } from 'preact/hooks';
import type { ChartSample, ClusterSummary } from '../../messages/cluster.js';
import { viewUrlOf } from '../address.js';
import type { PollState } from '../api/polls.js';
import { countText, msText, timeOfDayText } from '../quantities.js';
import { Chart } from './chart.js';
import { HealthBanner } from './health.js';
import { NodesTable } from './nodes-table.js';
import { Ring } from './ring.js';

/** The table of hot keys. It is hidden when there is no traffic. */
function HotKeysTable({ keys, advice }: ClusterSummary['busy']) {
  if (keys.length === 0) return null;
  return (
    <section class="card">
      <h2>Hot keys</h2>
      <table class="rows">
        <thead>
          <tr>
            <th scope="col">Key</th>
            <th scope="col">Bucket</th>
            <th scope="col" class="figure">
              Reads/s
            </th>
            <th scope="col" class="figure">
              Writes/s
            </th>
          </tr>
        </thead>
        <tbody>
          {keys.map(({ id, name, bucket, reads, writes }) => (
            <tr key={`${bucket} ${id}`}>
              <th scope="row" class="key">
                <a href={viewUrlOf('keys', { bucket, key: id })}>{name}</a>
              </th>
              <td data-title="Bucket">{bucket}</td>
              <td data-title="Reads/s" class="figure">
                {countText(reads)}
              </td>
              <td data-title="Writes/s" class="figure">
                {countText(writes)}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {advice.map((sentence) => (
        <p key={sentence}>{sentence}</p>
      ))}
    </section>
  );
}

function RecentChangesList({ lately }: Pick<ClusterSummary, 'lately'>) {
  return (
    <section class="card">
      <h2>Recent changes</h2>
      <ol class="lately">
        {lately.map(({ atMs, text }) => (
          <li key={`${atMs} ${text}`}>
            <time dateTime={new Date(atMs).toISOString()}>{timeOfDayText(atMs)}</time> {text}
          </li>
        ))}
      </ol>
    </section>
  );
}

const rateText = (value: number): string => countText(Math.round(value));

/** The throughput and latency charts. */
function TrafficCharts({ samples }: { readonly samples: readonly ChartSample[] }) {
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
      <Chart title="Operations per second" atMs={atMs} lines={rates} formatValue={rateText} minYRange={20} />
      <Chart title="Latency (p99)" atMs={atMs} lines={latencies} formatValue={msText} minYRange={5} />
    </section>
  );
}

export function ClusterView(polls: PollState) {
  const { cluster, failure, samples } = polls;
  if (cluster === undefined) {
    return failure === undefined ? (
      <p class="waiting">Connecting to the cluster ...</p>
    ) : (
      <HealthBanner polls={polls} />
    );
  }
  const isStale = failure !== undefined;
  return (
    <>
      <HealthBanner polls={polls} />
      <div class={isStale ? 'overview stale' : 'overview'}>
        <Ring cluster={cluster} />
        <TrafficCharts samples={samples} />
      </div>
      <NodesTable
        nodes={cluster.nodes}
        leaders={cluster.leaders}
        receivers={cluster.receivers}
        manager={isStale ? null : cluster.manager}
        isStale={isStale}
      />
      <HotKeysTable {...cluster.busy} />
      {cluster.lately.length === 0 ? null : <RecentChangesList lately={cluster.lately} />}
    </>
  );
}
