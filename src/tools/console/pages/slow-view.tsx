/** The slow log: the slowest operations of the last hour, and where their time went. */
import type { SlowOperationSummary } from '../messages/monitoring.js';
import { viewUrlOf } from './address.js';
import { useQuery } from './api/query-hooks.js';
import { StaleNotice, TableHead } from './components/notices.js';
import { durationText, timeOfDayText } from './quantities.js';

const refreshMs = 5000;

const stepText = ({ ms, text }: SlowOperationSummary['steps'][number]): string => `${durationText(ms)} ${text}`;

function SlowOperationRow({ slowOperation }: { readonly slowOperation: SlowOperationSummary }) {
  const { tookMs, atMs, operation, bucket, id, name, shard, node, steps } = slowOperation;
  const [longestStep, ...otherSteps] = steps.toSorted((a, b) => b.ms - a.ms);
  return (
    <tr>
      <th scope="row" class="figure">
        {durationText(tookMs)}
      </th>
      <td data-title="When">{timeOfDayText(atMs)}</td>
      <td data-title="Operation">{operation}</td>
      <td data-title="Bucket">{bucket}</td>
      <td data-title="Key" class="slow-key">
        {id === '' ? (
          '-'
        ) : (
          <a class="key" title={name} href={viewUrlOf('keys', { bucket, key: id })}>
            {name}
          </a>
        )}
      </td>
      <td data-title="Shard" class="place">
        {shard} on {node}
      </td>
      <td class="steps">
        {longestStep === undefined ? null : otherSteps.length === 0 ? (
          stepText(longestStep)
        ) : (
          <details>
            <summary>{stepText(longestStep)}</summary>
            {otherSteps.map((step) => (
              <p key={step.text} class="quiet">
                {stepText(step)}
              </p>
            ))}
          </details>
        )}
      </td>
    </tr>
  );
}

export function SlowLogView() {
  const reading = useQuery('slow', {}, () => refreshMs);
  const { response } = reading;
  const { operations = [], silent = [] } = response ?? {};
  return (
    <section class="card">
      <h2>The slowest operations of the last hour</h2>
      <StaleNotice reading={reading} />
      {silent.length === 0 ? null : (
        <p class="warning">No response from {silent.join(', ')}: operations may be missing.</p>
      )}
      {response?.operations.length === 0 && silent.length === 0 ? (
        <p class="quiet none">No operation was recorded.</p>
      ) : null}
      {operations.length === 0 ? null : (
        <>
          <table class="rows slow">
            <TableHead
              titles={['Took', 'When', 'Operation', 'Bucket', 'Key', 'Shard', 'Where the time went']}
              numericTitles={['Took']}
            />
            <tbody>
              {operations.map((slowOperation, index) => (
                <SlowOperationRow
                  key={`${slowOperation.node} ${slowOperation.atMs} ${slowOperation.id} ${index}`}
                  slowOperation={slowOperation}
                />
              ))}
            </tbody>
          </table>
          <p class="quiet">The nodes measure these times, without the network and the client.</p>
        </>
      )}
    </section>
  );
}
