/** The subjects under which a cluster serves JetStream key-value clients. */

export type JetStreamSubjects = {
  readonly jetstreamDomain?: string | undefined;
  readonly jetstreamDefault?: boolean | undefined;
};

export const servesJetStream = ({ jetstreamDomain, jetstreamDefault }: JetStreamSubjects): boolean =>
  jetstreamDomain !== undefined || jetstreamDefault === true;

/** The prefix of the API's subjects, with its trailing dot. */
export const jetStreamApiPrefix = (domain: string | undefined): string =>
  domain === undefined ? '$JS.API.' : `$JS.${domain}.API.`;

/** The prefix of an answer to flow control within the API. */
export const flowControlVerb = 'CONSUMER.FLOW.';

/**
 * The prefix of the subjects on which clients answer flow control. Without a domain it is JetStream's own, which existing
 * permissions and imports name. Beside JetStream it cannot be.
 */
export const flowControlPrefix = (domain: string | undefined): string =>
  domain === undefined ? '$JS.FC.' : jetStreamApiPrefix(domain) + flowControlVerb;

function subjectsWithoutDomain(subjectSuffix: string): readonly string[] {
  if (subjectSuffix === '>') return [`${jetStreamApiPrefix(undefined)}>`, '$KV.>', `${flowControlPrefix(undefined)}>`];
  if (subjectSuffix.startsWith(flowControlVerb))
    return [flowControlPrefix(undefined) + subjectSuffix.slice(flowControlVerb.length)];
  return [subjectSuffix.startsWith('$KV.') ? subjectSuffix : jetStreamApiPrefix(undefined) + subjectSuffix];
}

/** Each full subject of a request. Without a domain, a write (`$KV.<bucket>.<key>`) has no prefix. */
export const jetStreamSubjects = (
  { jetstreamDomain, jetstreamDefault }: JetStreamSubjects,
  subjectSuffix: string,
): string[] => [
  ...(jetstreamDomain === undefined ? [] : [jetStreamApiPrefix(jetstreamDomain) + subjectSuffix]),
  ...(jetstreamDefault === true ? subjectsWithoutDomain(subjectSuffix) : []),
];
