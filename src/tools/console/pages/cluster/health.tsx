/** The verdict on the cluster: as a word in the header, and as a sentence above the views. */
import type { ClusterSummary } from '../../messages/cluster.js';
import type { PollState } from '../api/polls.js';
import { sentencesOf } from '../api/staleness.js';

const healthLabels = {
  connecting: 'Connecting',
  healthy: 'Healthy',
  degraded: 'Degraded',
  down: 'Down',
  unreachable: 'Unreachable',
} as const;

/** A verdict counts only while the polls succeed. */
export function healthOf({ cluster, failure }: PollState): keyof typeof healthLabels {
  return failure === undefined ? (cluster?.health ?? 'connecting') : 'unreachable';
}

export function HealthBadge({ polls }: { readonly polls: PollState }) {
  const health = healthOf(polls);
  return (
    <span class={`verdict ${health}`} title={polls.failure ?? polls.cluster?.sentence}>
      {healthLabels[health]}
    </span>
  );
}

/** Findings quote commands in backticks, as in a terminal. */
const withCodeSpans = (text: string) =>
  text.split(/`([^`]+)`/).map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>));

/** Only the verdict's first sentence, which names the cause, is emphasized. */
function VerdictHeading({ sentence = '' }: { readonly sentence: string | undefined }) {
  const [cause, ...effects] = sentencesOf(sentence);
  return (
    <h1>
      {cause} {effects.length === 0 ? null : <span class="effects">{effects.join(' ')}</span>}
    </h1>
  );
}

function Findings({ findings }: Pick<ClusterSummary, 'findings'>) {
  if (findings.length === 0) return null;
  return (
    <ul>
      {findings.map(({ severity, text }) => (
        <li key={text} class={severity}>
          {withCodeSpans(text)}
        </li>
      ))}
    </ul>
  );
}

/** The brief form is for the other views. It has no findings, and is hidden while the cluster is healthy. */
export function HealthBanner({ polls, isBrief = false }: { readonly polls: PollState; readonly isBrief?: boolean }) {
  const { cluster, failure } = polls;
  const health = healthOf(polls);
  const sentence = failure === undefined ? cluster?.sentence : `Unreachable: ${failure}.`;
  if (isBrief && health === 'healthy') return null;
  return (
    <section class={`health ${health}`}>
      {isBrief ? <p>{sentence}</p> : <VerdictHeading sentence={sentence} />}
      {isBrief || failure !== undefined ? null : <Findings findings={cluster?.findings ?? []} />}
    </section>
  );
}
