/** The cluster view: health, ring, recent changes, traffic, nodes and hot keys. */

import { useMemo } from 'preact/hooks';
import type { ChartSample, ClusterSummary } from '../../messages/cluster.js';
import { viewUrlOf } from '../address.js';
import type { PollState } from '../api/polls.js';
import { StaleNotice } from '../components/notices.js';
import { countText, durationText, rateText, timeText } from '../quantities.js';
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
      <StaleNotice />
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
    <section class="card changes">
      <h2>Recent changes</h2>
      <StaleNotice />
      <ol class="lately">
        {lately.map(({ atMs, text, isFailure }) => (
          <li key={`${atMs} ${text}`}>
            <time dateTime={new Date(atMs).toISOString()}>{timeText(atMs)}</time>{' '}
            <span class={isFailure ? 'failure' : undefined}>{text}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}

const scansMeaning = 'Scans, counts and finds.';
const otherMeaning = 'Requests of watchers, and JetStream requests on streams and consumers.';
const failedMeaning = 'Requests that ended in an error. A missing key or a failed condition is not an error.';
const refusedMeaning =
  'Attempts that a node did not accept, mostly because it was not the leader. Clients retry them, and often succeed.';

type ChartsProps = { readonly samples: readonly ChartSample[]; readonly cluster: ClusterSummary };

/** The charts of throughput, errors and latency. */
function TrafficCharts({ samples, cluster: { uncountedNodes, partlyCountedNodes } }: ChartsProps) {
  const { atMs, rates, errors, latencies } = useMemo(() => {
    const seriesOf = (name: keyof ChartSample) => samples.map((sample) => sample[name]);
    return {
      atMs: samples.map((sample) => sample.atMs),
      rates: [
        { name: 'reads', look: 'series-reads', values: seriesOf('reads') },
        { name: 'writes', look: 'series-writes', values: seriesOf('writes') },
        { name: 'scans', look: 'series-scans', meaning: scansMeaning, values: seriesOf('scans') },
        { name: 'other', look: 'series-other', meaning: otherMeaning, values: seriesOf('other') },
      ] as const,
      errors: [
        { name: 'failed requests', look: 'series-failed', meaning: failedMeaning, values: seriesOf('failed') },
        { name: 'refused attempts', look: 'series-refused', meaning: refusedMeaning, values: seriesOf('refused') },
      ] as const,
      latencies: [
        { name: 'reads', look: 'series-reads', values: seriesOf('readMs') },
        { name: 'writes', look: 'series-writes', values: seriesOf('writeMs') },
      ] as const,
    };
  }, [samples]);
  return (
    <section class="card charts">
      <StaleNotice />
      <Chart title="Operations per second" atMs={atMs} lines={rates} formatValue={rateText} minYRange={20} />
      <Chart title="Errors per second" atMs={atMs} lines={errors} formatValue={rateText} minYRange={5} />
      <Chart title="Latency (p99)" atMs={atMs} lines={latencies} formatValue={durationText} minYRange={5} />
      <p class="note">
        Nodes cannot count requests that NATS has lost.
        {uncountedNodes.length === 0 ? null : ` No figures from ${uncountedNodes.join(', ')}.`}
        {partlyCountedNodes.length === 0
          ? null
          : ` The release on ${partlyCountedNodes.join(', ')} counts no scans, and only some failures.`}
      </p>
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
  return (
    <>
      <HealthBanner polls={polls} />
      <div class="overview">
        <Ring cluster={cluster} />
        <RecentChangesList lately={cluster.lately} />
        <TrafficCharts samples={samples} cluster={cluster} />
      </div>
      <NodesTable {...cluster} />
      <HotKeysTable {...cluster.busy} />
    </>
  );
}
