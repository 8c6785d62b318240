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

/** Each full subject of a request. Without a domain, a write (`$KV.<bucket>.<key>`) has no prefix. */
export const jetStreamSubjects = ({ jetstreamDomain, jetstreamDefault }: JetStreamSubjects, rest: string): string[] => [
  ...(jetstreamDomain === undefined ? [] : [jetStreamRoot(jetstreamDomain) + rest]),
  ...(jetstreamDefault !== true ? [] : rest.startsWith('$KV.') ? [rest] : [jetStreamRoot(undefined) + rest]),
  ...(jetstreamDefault === true && rest === '>' ? ['$KV.>'] : []),
];
