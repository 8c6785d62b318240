/**
 * Keeps the requests of a client from other clusters that serve the same subjects (docs/internals/cluster.md, "Two
 * clusters on one prefix"). Each request names its cluster, and the nodes of any other refuse it.
 */
import { RingraftError } from '../../base/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  atMostOnceHeader,
  clusterHeader,
  clusterSuffixOf,
  type DiscoveredNode,
  errorHeaders,
  nodeHeader,
} from '../../protocol/wire/index.js';

export class ClusterBinding {
  readonly cluster: string;
  /** Undefined if the discovery showed no id, or several. */
  readonly clusterId: string | undefined;
  /** The first token of the public subjects. */
  readonly prefix: string;
  /** The cluster to which this one left the prefix at the time of the discovery. */
  readonly withheldFor: string | undefined;
  private readonly suffix: string;

  /** `nodes` are the cluster's responses to a discovery, of which there must be at least one. */
  constructor(nodes: readonly DiscoveredNode[]) {
    const { cluster, prefix, withheldFor } = nodes[0] as DiscoveredNode;
    // Strays of the same name may have responded too.
    const [clusterId, otherId] = new Set(nodes.flatMap((node) => node.clusterId ?? []));
    this.cluster = cluster;
    this.clusterId = otherId === undefined ? clusterId : undefined;
    this.prefix = prefix;
    this.withheldFor = nodes.every((node) => node.withheldFor) ? withheldFor : undefined;
    this.suffix = clusterSuffixOf(cluster);
  }

  /** Adds the cluster's name to the headers of a request without a pass. */
  withName(headers: BusHeaders): BusHeaders {
    const node = headers[nodeHeader];
    return node === undefined
      ? { ...headers, [atMostOnceHeader]: this.suffix }
      : { ...headers, [nodeHeader]: node + this.suffix };
  }

  /** Whether a node has refused a request for the name in it. The request has not happened, and may be sent again. */
  isRefusal({ headers }: BusMessage): boolean {
    return headers?.[errorHeaders.error] !== undefined && headers[clusterHeader] !== undefined;
  }

  refusalError(subject: string, { headers }: BusMessage): RingraftError {
    const otherCluster = String(headers?.[clusterHeader]).slice(0, 64);
    const message = `cluster ${otherCluster} responds on ${subject} instead of cluster ${this.cluster}; check that the nodes of ${this.cluster} are running, and see \`kvctl status\``;
    return new RingraftError('UNREACHABLE', message, { happened: 'no', fields: { subject } });
  }
}
