/**
 * NATS service discovery (ADR-32): PING, INFO and STATS, addressed to all services, to this service by name, or to one
 * instance.
 */
import type { Bus, BusSubscription } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  clusterIdOf,
  everyCluster,
  type PassOffer,
  parseDiscoveryQuery,
} from '../../protocol/wire/index.js';
import type { EndpointStatistics } from './statistics.js';

const serviceName = 'ringraft';

export type ServiceIdentity = {
  readonly id: string;
  readonly version: string;
  readonly metadata: Readonly<Record<string, string>>;
  readonly startedAtMs: number;
  /** The source of the cluster id, which a node may learn only after it has started. */
  readonly map?: (() => ClusterMap) | undefined;
};

const description = 'A strongly consistent, sharded key-value store';
const verbs = ['PING', 'INFO', 'STATS'] as const;
type Verb = (typeof verbs)[number];

/**
 * Responds on `$SRV.<verb>`, `$SRV.<verb>.ringraft` and `$SRV.<verb>.ringraft.<id>`. `isReplyAllowed` checks whether a reply
 * subject is allowed. A request for a pass gets no response if `createPassOffer` makes no offer. While `withheldFor` names
 * another cluster, only a client that names this one, or `everyCluster`, gets a response, so that all others find the
 * cluster that serves them.
 */
export function serveDiscovery(
  bus: Bus,
  identity: ServiceIdentity,
  endpoints: () => readonly EndpointStatistics[],
  isReplyAllowed: (replyTo: string) => boolean,
  createPassOffer: () => PassOffer | undefined,
  withheldFor: () => string | undefined,
): readonly BusSubscription[] {
  const subscriptions: BusSubscription[] = [];
  for (const verb of verbs) {
    for (const suffix of ['', `.${serviceName}`, `.${serviceName}.${identity.id}`]) {
      const subscription = bus.subscribe('client', `$SRV.${verb}${suffix}`, ({ replyTo, payload }) => {
        if (replyTo === undefined || !isReplyAllowed(replyTo)) return;
        const query = parseDiscoveryQuery(payload);
        const isNamed = query.type === 'cluster' && [identity.metadata.cluster, everyCluster].includes(query.cluster);
        if (query.type === 'census' || (withheldFor() !== undefined && !isNamed)) return;
        const response = discoveryResponse(verb, identity, verb === 'PING' ? [] : endpoints());
        const wantsPass = verb === 'PING' && query.type === 'pass';
        const offer = wantsPass ? createPassOffer() : undefined;
        if (wantsPass && offer === undefined) return;
        const nodeCount = verb === 'PING' ? identity.map?.().nodes.length : undefined;
        const clusterFields = query.type === 'cluster' && {
          checksCluster: true,
          withheldFor: withheldFor(),
          nodeCount,
        };
        bus.publish('client', replyTo, Buffer.from(JSON.stringify({ ...response, offer, ...clusterFields })));
      });
      subscriptions.push(subscription);
    }
  }
  return subscriptions;
}

function discoveryResponse(verb: Verb, identity: ServiceIdentity, endpoints: readonly EndpointStatistics[]): object {
  const { id, version, metadata, startedAtMs } = identity;
  const commonFields = {
    type: `io.nats.micro.v1.${verb.toLowerCase()}_response`,
    name: serviceName,
    id,
    version,
    metadata,
  };
  switch (verb) {
    case 'PING':
      return commonFields;
    case 'INFO':
      return {
        ...commonFields,
        description,
        metadata: { ...metadata, clusterId: identity.map && clusterIdOf(identity.map()) },
        endpoints: endpoints.map(({ name, subject, queueGroup }) => ({
          name,
          subject,
          queue_group: queueGroup,
          metadata: {},
        })),
      };
    case 'STATS':
      return {
        ...commonFields,
        started: new Date(startedAtMs).toISOString(),
        endpoints: endpoints.map(({ name, subject, queueGroup, requests, errors, lastError, processingTimeNs }) => ({
          name,
          subject,
          queue_group: queueGroup,
          num_requests: requests,
          num_errors: errors,
          last_error: lastError,
          processing_time: processingTimeNs,
          average_processing_time: requests === 0 ? 0 : Math.round(processingTimeNs / requests),
        })),
      };
  }
}
