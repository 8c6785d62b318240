/** The cluster view: health, ring, traffic, nodes, hot keys and recent changes. */
import type { ClusterSummary } from '../messages/cluster.js';
import { addressOf } from './address.js';
import { NodesTable } from './nodes-table.js';
import type { Polls } from './polls.js';
import { clockText, countText } from './quantities.js';
import { Ring } from './ring.js';
import { Traffic } from './traffic.js';

function Health({ cluster, failure }: { readonly cluster: ClusterSummary; readonly failure: string | undefined }) {
  const isWell = cluster.isWell && failure === undefined;
  const [only, other] = cluster.findings.filter(({ severity }) => severity !== 'notice');
  // If the only finding apart from notices is a problem, the headline already shows it.
  const listed = cluster.findings.filter((one) => !(one === only && other === undefined && one.severity === 'problem'));
  return (
    <section class={`health ${isWell ? 'well' : 'unwell'}`}>
      <h1>{failure === undefined ? cluster.sentence : 'The cluster cannot be seen at the moment.'}</h1>
      {failure === undefined ? null : <p>{failure}. Below is what was seen last.</p>}
      {listed.length === 0 ? null : (
        <ul>
          {listed.map(({ severity, text }) => (
            <li key={text} class={severity}>
              {text}
            </li>
          ))}
        </ul>
      )}
    </section>
  );
}

/** The table of hot keys. It is hidden when there is no traffic. */
function BusyKeys({ keys, advice }: ClusterSummary['busy']) {
  if (keys.length === 0) return null;
  return (
    <section class="card">
      <h2>Busy keys</h2>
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

function Lately({ lately }: Pick<ClusterSummary, 'lately'>) {
  return (
    <section class="card">
      <h2>Lately</h2>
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

export function ClusterView({ cluster, failure, samples }: Polls) {
  if (cluster === undefined) return <p class="waiting">{failure ?? 'Looking at the cluster ...'}</p>;
  return (
    <>
      <Health cluster={cluster} failure={failure} />
      <div class="overview">
        <Ring cluster={cluster} />
        <Traffic samples={samples} />
      </div>
      <NodesTable nodes={cluster.nodes} manager={cluster.manager} />
      <BusyKeys {...cluster.busy} />
      {cluster.lately.length === 0 ? null : <Lately lately={cluster.lately} />}
    </>
  );
}
