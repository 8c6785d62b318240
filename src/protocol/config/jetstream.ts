/** The subjects under which a cluster serves JetStream key-value clients. */

export type JetStreamSubjects = {
  readonly jetstreamDomain?: string | undefined;
  readonly jetstreamDefault?: boolean | undefined;
};

export const servesJetStream = ({ jetstreamDomain, jetstreamDefault }: JetStreamSubjects): boolean =>
  jetstreamDomain !== undefined || jetstreamDefault === true;

/** The prefix of the API's subjects, with its trailing dot. */
export const jetStreamRoot = (domain: string | undefined): string =>
  domain === undefined ? '$JS.API.' : `$JS.${domain}.API.`;

/** The prefix of an answer to flow control within the API. */
export const flowControlVerb = 'CONSUMER.FLOW.';

/**
 * The prefix of the subjects on which clients answer flow control. Without a domain it is JetStream's own, which existing
 * permissions and imports name. Beside JetStream it cannot be.
 */
export const flowControlRoot = (domain: string | undefined): string =>
  domain === undefined ? '$JS.FC.' : jetStreamRoot(domain) + flowControlVerb;

function defaultSubjects(rest: string): readonly string[] {
  if (rest === '>') return [`${jetStreamRoot(undefined)}>`, '$KV.>', `${flowControlRoot(undefined)}>`];
  if (rest.startsWith(flowControlVerb)) return [flowControlRoot(undefined) + rest.slice(flowControlVerb.length)];
  return [rest.startsWith('$KV.') ? rest : jetStreamRoot(undefined) + rest];
}

/** Each full subject of a request. Without a domain, a write (`$KV.<bucket>.<key>`) has no prefix. */
export const jetStreamSubjects = ({ jetstreamDomain, jetstreamDefault }: JetStreamSubjects, rest: string): string[] => [
  ...(jetstreamDomain === undefined ? [] : [jetStreamRoot(jetstreamDomain) + rest]),
  ...(jetstreamDefault === true ? defaultSubjects(rest) : []),
];
