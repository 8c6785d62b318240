/** The mirrors of this cluster, with their state and replication lag. */
import type { MirrorSummary } from '../messages/monitoring.js';
import { viewUrlOf } from './address.js';
import { useQuery } from './api/query-hooks.js';
import { StaleNotice, TableHead } from './components/notices.js';
import { countText, durationText } from './quantities.js';

const refreshMs = 2000;
/** A mirror confirms every two seconds that it has caught up. One that has not for this long is not shown as healthy. */
const laggingAfterMs = 30_000;

const stateLabels = {
  begins: ['starting', 'busy'],
  copies: ['copying', 'busy'],
  follows: ['following', 'good'],
  fails: ['failing', 'bad'],
} as const;

function MirrorRow({ mirror, hasOtherSite }: { readonly mirror: MirrorSummary; readonly hasOtherSite: boolean }) {
  const { bucket, source, state, behindMs, otherBehindMs, changes, node, problem } = mirror;
  const [text, styleClass] =
    state === 'follows' && (behindMs ?? 0) > laggingAfterMs ? ['lagging', 'busy'] : stateLabels[state];
  return (
    <>
      <tr>
        <th scope="row">
          <a href={viewUrlOf('keys', { bucket })}>{bucket}</a>
        </th>
        <td data-title="Source" class="source">
          {source}
        </td>
        <td data-title="State" class={`state ${styleClass}`}>
          {text}
        </td>
        <td data-title="Lag" class="figure">
          {behindMs === null ? 'unknown' : durationText(behindMs)}
        </td>
        {hasOtherSite ? (
          <td data-title="Other site's lag" class="figure">
            {otherBehindMs === null ? '-' : durationText(otherBehindMs)}
          </td>
        ) : null}
        <td data-title="Changes" class="figure">
          {countText(changes)}
        </td>
        <td data-title="Node">{node ?? '-'}</td>
      </tr>
      {problem === null ? null : (
        <tr class="note">
          <td colSpan={hasOtherSite ? 7 : 6} class="failure">
            {problem}
          </td>
        </tr>
      )}
    </>
  );
}

export function MirrorsView() {
  const reading = useQuery('mirrors', {}, () => refreshMs);
  const mirrors = reading.response;
  const hasOtherSite = mirrors?.some(({ otherBehindMs }) => otherBehindMs !== null) === true;
  const numericTitles = ['Lag', ...(hasOtherSite ? ["Other site's lag"] : []), 'Changes'];
  return (
    <section class="card">
      <h2>Mirrors</h2>
      <StaleNotice reading={reading} />
      {mirrors?.length === 0 ? (
        <p class="quiet none">
          This cluster has no mirrors. <code>kvctl mirror create NAME --from SITE</code> creates one.
        </p>
      ) : null}
      {mirrors === undefined || mirrors.length === 0 ? null : (
        <>
          <table class="rows">
            <TableHead titles={['Bucket', 'Source', 'State', ...numericTitles, 'Node']} numericTitles={numericTitles} />
            <tbody>
              {mirrors.map((mirror) => (
                <MirrorRow key={mirror.bucket} mirror={mirror} hasOtherSite={hasOtherSite} />
              ))}
            </tbody>
          </table>
          <p class="quiet">The lag is the time since the mirror last had all changes of its source.</p>
        </>
      )}
    </section>
  );
}
