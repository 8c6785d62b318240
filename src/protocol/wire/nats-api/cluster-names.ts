/**
 * How a request of the NATS API names its cluster, and how service discovery shows which cluster serves a prefix
 * (docs/internals/cluster.md, "Two clusters on one prefix"). A cluster is named by its name and not by its id, so that a
 * client goes on with a cluster that has replaced its own.
 */
import { passRequestPayload } from './named-requests.js';

export const discoverySubject = '$SRV.INFO.ringraft';

/**
 * In a request, the cluster that may execute it. In a response, the cluster that has
 * refused a request for another.
 */
export const clusterHeader = 'Ringraft-Cluster';

/**
 * Appended to a node's name in `Kv-Node`, or as the whole value of `Kv-Once`, this names the cluster that may
 * execute the request.
 */
export const clusterSuffixOf = (cluster: string): string => `@${cluster}`;

const clusterQueryPrefix = 'cluster ';
export const censusQueryPrefix = 'census ';

/** In `clusterQueryOf`, this stands for the name of every cluster. */
export const everyCluster = '*';

/** The payload of a client's discovery. Nodes that withhold their subjects respond only if it has their cluster's name. */
export const clusterQueryOf = (cluster = ''): string => clusterQueryPrefix + cluster;

export type DiscoveryQuery =
  { readonly type: 'plain' | 'pass' | 'census' } | { readonly type: 'cluster'; readonly cluster: string };

export function parseDiscoveryQuery(payload: Buffer): DiscoveryQuery {
  const text = payload.toString();
  if (text === passRequestPayload) return { type: 'pass' };
  if (text.startsWith(censusQueryPrefix)) return { type: 'census' };
  if (text.startsWith(clusterQueryPrefix)) return { type: 'cluster', cluster: text.slice(clusterQueryPrefix.length) };
  return { type: 'plain' };
}

export type DiscoveredNode = {
  readonly cluster: string;
  /** Distinguishes clusters of the same name. */
  readonly clusterId?: string | undefined;
  /** The first token of the public subjects. */
  readonly prefix: string;
  /** The cluster to which the node leaves the prefix. */
  readonly withheldFor?: string;
};

type ServiceInfo = {
  readonly metadata?: { readonly cluster?: unknown; readonly clusterId?: unknown };
  readonly endpoints?: readonly { readonly name?: unknown; readonly subject?: unknown }[];
  readonly withheldFor?: unknown;
};

/** Returns undefined for anything but a node's response on `discoverySubject`. */
export function parseDiscoveredNode(text: string): DiscoveredNode | undefined {
  try {
    const { metadata, endpoints = [], withheldFor } = JSON.parse(text) as ServiceInfo;
    const cluster = metadata?.cluster;
    const getSubject = endpoints.find(({ name }) => name === 'get')?.subject;
    if (typeof cluster !== 'string' || typeof getSubject !== 'string') return undefined;
    return {
      cluster,
      ...(typeof metadata?.clusterId === 'string' && { clusterId: metadata.clusterId }),
      prefix: getSubject.slice(0, getSubject.indexOf('.')),
      ...(typeof withheldFor === 'string' && { withheldFor }),
    };
  } catch {
    return undefined;
  }
}
