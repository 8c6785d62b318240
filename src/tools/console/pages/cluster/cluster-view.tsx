/** The cluster view: health, ring, traffic, nodes, hot keys and recent changes. */
import type { ClusterSummary } from '../../messages/cluster.js';
import { addressOf } from '../address.js';
import type { PollState } from '../api/polls.js';
import { clockText, countText } from '../quantities.js';
import { HealthBanner } from './health.js';
import { NodesTable } from './nodes-table.js';
import { Ring } from './ring.js';
import { TrafficCharts } from './traffic.js';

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
                <a href={addressOf('keys', { bucket, key: id })}>{name}</a>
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
            <time dateTime={new Date(atMs).toISOString()}>{clockText(atMs)}</time> {text}
          </li>
        ))}
      </ol>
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
