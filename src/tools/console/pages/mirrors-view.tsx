/** The mirrors of this cluster, with their state and replication lag. */
import type { MirrorSummary } from '../messages/monitoring.js';
import { addressOf } from './address.js';
import { useAnswer } from './answers.js';
import { Failure, Head } from './notices.js';
import { ageText, countText } from './quantities.js';

const refreshMs = 2000;
/** A mirror confirms every two seconds that it has caught up. One that has not for this long is not shown as healthy. */
const lateMs = 30_000;

const states = {
  begins: ['starting', 'busy'],
  copies: ['copying', 'busy'],
  follows: ['following', 'good'],
  fails: ['failing', 'bad'],
} as const;

const lagText = (ms: number): string => (ms < 10_000 ? `${(ms / 1000).toFixed(1)} sec` : ageText(ms));

function Row({ mirror, hasOthers }: { readonly mirror: MirrorSummary; readonly hasOthers: boolean }) {
  const { bucket, source, state, behindMs, otherBehindMs, changes, node, problem } = mirror;
  const [text, tone] = state === 'follows' && (behindMs ?? 0) > lateMs ? ['lagging', 'busy'] : states[state];
  return (
    <>
      <tr>
        <th scope="row">
          <a href={addressOf('keys', { bucket })}>{bucket}</a>
        </th>
        <td data-title="Source" class="source">
          {source}
        </td>
        <td data-title="State" class={`state ${tone}`}>
          {text}
        </td>
        <td data-title="Lag" class="figure">
          {behindMs === null ? 'unknown' : lagText(behindMs)}
        </td>
        {hasOthers ? (
          <td data-title="Other site's lag" class="figure">
            {otherBehindMs === null ? '-' : lagText(otherBehindMs)}
          </td>
        ) : null}
        <td data-title="Changes" class="figure">
          {countText(changes)}
        </td>
        <td data-title="Node">{node ?? '-'}</td>
      </tr>
      {problem === null ? null : (
        <tr class="note">
          <td colSpan={hasOthers ? 7 : 6} class="failure">
            {problem}
          </td>
        </tr>
      )}
    </>
  );
}

export function MirrorsView() {
  const { answer: mirrors, failure } = useAnswer('mirrors', {}, () => refreshMs);
  const hasOthers = mirrors?.some(({ otherBehindMs }) => otherBehindMs !== null) === true;
  const figures = ['Lag', ...(hasOthers ? ["Other site's lag"] : []), 'Changes'];
  return (
    <section class="card">
      <h2>Mirrors</h2>
      <Failure text={failure} />
      {mirrors?.length === 0 ? (
        <p class="quiet">
          This cluster has no mirrors. <code>kvctl mirror create NAME --from SITE</code> creates one.
        </p>
      ) : null}
      {mirrors === undefined || mirrors.length === 0 ? null : (
        <>
          <table class={failure === undefined ? 'rows' : 'rows outdated'}>
            <Head titles={['Bucket', 'Source', 'State', ...figures, 'Node']} figures={figures} />
            <tbody>
              {mirrors.map((mirror) => (
                <Row key={mirror.bucket} mirror={mirror} hasOthers={hasOthers} />
              ))}
            </tbody>
          </table>
          <p class="quiet">The lag is the time since the mirror last had all changes of its source.</p>
        </>
      )}
    </section>
  );
}
