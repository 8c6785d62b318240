/** The one rule by which every card decides whether its data is current. Pure. */
import type { ClusterSummary } from '../../messages/cluster.js';

/** The origin of the data in a card. */
export type Reading = {
  /** When the data arrived. Undefined if there is none yet. */
  readonly readAtMs?: number | undefined;
  /** Why the latest attempt to read it failed. */
  readonly failure?: string | undefined;
};

type Polls = Reading & { readonly cluster: Pick<ClusterSummary, 'health' | 'sentence'> | undefined };

/** Longer than any card waits between two reads. */
const maxCurrentAgeMs = 15_000;

export const sentencesOf = (text: string): readonly string[] => text.split(/(?<=\.) /);

/**
 * Returns undefined if the data is current: it is recent, and neither its own read nor the poll of the cluster fails. Data
 * that is merely old has no `cause`.
 */
export function stalenessOf(
  { readAtMs, failure }: Reading,
  polls: Polls,
  nowMs: number,
): { readonly cause?: string } | undefined {
  if (polls.failure !== undefined) return { cause: `${polls.failure}.` };
  if (failure === undefined) return nowMs - (readAtMs ?? nowMs) > maxCurrentAgeMs ? {} : undefined;
  // A read sees only a symptom, such as a timeout. The verdict begins with what has failed and what that has stopped.
  const outage = polls.cluster?.health === 'down' ? sentencesOf(polls.cluster.sentence).slice(0, 2) : [];
  return { cause: [`${failure}.`, ...outage].join(' ') };
}
