/** The slow log: the slowest operations of the last hour, and where their time went. */
import type { SlowSummary } from '../messages/monitoring.js';
import { addressOf } from './address.js';
import { useAnswer } from './answers.js';
import { Failure, Head } from './notices.js';
import { clockText, msText } from './quantities.js';

const refreshMs = 5000;

const stepText = ({ ms, text }: SlowSummary['steps'][number]): string => `${msText(ms)} ${text}`;

function Row({ slow }: { readonly slow: SlowSummary }) {
  const { tookMs, atMs, operation, bucket, id, name, shard, node, steps } = slow;
  const [longest, ...others] = steps.toSorted((one, other) => other.ms - one.ms);
  return (
    <tr>
      <th scope="row" class="figure">
        {msText(tookMs)}
      </th>
      <td data-title="When">{clockText(atMs)}</td>
      <td data-title="Operation">{operation}</td>
      <td data-title="Bucket">{bucket}</td>
      <td data-title="Key" class="slow-key">
        {id === '' ? (
          '-'
        ) : (
          <a class="key" title={name} href={addressOf('keys', { bucket, key: id })}>
            {name}
          </a>
        )}
      </td>
      <td data-title="Shard" class="place">
        {shard} on {node}
      </td>
      <td class="steps">
        {longest === undefined ? null : others.length === 0 ? (
          stepText(longest)
        ) : (
          <details>
            <summary>{stepText(longest)}</summary>
            {others.map((step) => (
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

export function SlowView() {
  const { answer, failure } = useAnswer('slow', {}, () => refreshMs);
  const { operations = [], silent = [] } = answer ?? {};
  return (
    <section class="card">
      <h2>The slowest operations of the last hour</h2>
      <Failure text={failure} />
      {silent.length === 0 ? null : (
        <p class="warning">No response from {silent.join(', ')}: operations may be missing.</p>
      )}
      {answer?.operations.length === 0 ? <p class="quiet">No operation was recorded.</p> : null}
      {operations.length === 0 ? null : (
        <>
          <table class={failure === undefined ? 'rows slow' : 'rows slow outdated'}>
            <Head
              titles={['Took', 'When', 'Operation', 'Bucket', 'Key', 'Shard', 'Where the time went']}
              figures={['Took']}
            />
            <tbody>
              {operations.map((slow, at) => (
                <Row key={`${slow.node} ${slow.atMs} ${slow.id} ${at}`} slow={slow} />
              ))}
            </tbody>
          </table>
          <p class="quiet">The nodes measure these times, without the network and the client.</p>
        </>
      )}
    </section>
  );
}
