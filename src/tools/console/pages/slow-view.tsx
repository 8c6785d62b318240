/** The slow log: the slowest operations of the last hour, and where their time went. */
import type { SlowSummary } from '../messages/monitoring.js';
import { addressOf } from './address.js';
import { useAnswer } from './answers.js';
import { Failure, Head } from './notices.js';
import { clockText, msText } from './quantities.js';

const refreshMs = 5000;

function Row({ slow }: { readonly slow: SlowSummary }) {
  const { tookMs, atMs, operation, bucket, id, name, shard, node, steps } = slow;
  const longestMs = steps.reduce((longest, { ms }) => Math.max(longest, ms), 0);
  return (
    <tr>
      <th scope="row" class="figure">
        {msText(tookMs)}
      </th>
      <td data-title="When">{clockText(atMs)}</td>
      <td data-title="Operation">{operation}</td>
      <td data-title="Bucket">{bucket}</td>
      <td data-title="Key" class="named">
        {id === '' ? (
          '-'
        ) : (
          <a class="key" href={addressOf('keys', { bucket, key: id })}>
            {name}
          </a>
        )}
      </td>
      <td data-title="Shard">
        {shard} on {node}
      </td>
      <td class="steps">
        {steps.map(({ ms, text }) => (
          <span key={text} class={ms === longestMs ? undefined : 'quiet'}>
            {msText(ms)} {text}
          </span>
        ))}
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
          <table class={failure === undefined ? 'rows' : 'rows outdated'}>
            <Head
              titles={['Took', 'When', 'Operation', 'Bucket', 'Key', 'Shard', 'Where the time went']}
              figures={['Took']}
            />
            <tbody>
              {operations.map((slow, at) => (
                <Row key={at} slow={slow} />
              ))}
            </tbody>
          </table>
          <p class="quiet">The nodes measure these times, without the network and the client.</p>
        </>
      )}
    </section>
  );
}
