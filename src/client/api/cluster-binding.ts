/**
 * Keeps the requests of a client from other clusters that serve the same subjects (docs/internals/cluster.md, "Two
 * clusters on one prefix"). How it does so depends on the releases that service discovery shows:
 *
 * - `strict`: requests name the cluster in a form that nodes before release 0.6 refuse, so no other cluster executes them.
 * - `named`: the client's own cluster has such nodes, so requests name it in a header that they ignore.
 * - `addressed`: another cluster on the prefix has such nodes too, so each request must name one node.
 */
import { type Clock, RingraftError } from '../../base/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import {
  atMostOnceHeader,
  clusterHeader,
  clusterSuffixOf,
  type DiscoveredNode,
  errorHeaders,
  isOldReleaseRefusal,
  nodeHeader,
} from '../../protocol/wire/index.js';

/** Outside the mode `strict`, a client in use looks for upgraded nodes and other clusters at this interval. */
const refreshIntervalMs = 10_000;
const minRefreshIntervalMs = 100;

export class ClusterBinding {
  readonly cluster: string;
  /** As of the first discovery. Undefined if that showed no id, or several. */
  readonly clusterId: string | undefined;
  /** The first token of the public subjects. */
  readonly prefix: string;
  /** In the mode `addressed`, the nodes whose names no old node of another cluster has. Otherwise undefined. */
  addressableNodes: readonly string[] | undefined;
  /** The cluster to which this one left the prefix at the last discovery. */
  withheldFor: string | undefined;
  private isStrict = false;
  private readonly suffix: string;
  private lastDiscoveryMs = 0;

  /** `discover` resolves with the nodes of all clusters. */
  constructor(
    private readonly clock: Clock,
    { cluster, clusterId, prefix }: DiscoveredNode,
    private readonly discover: () => Promise<readonly DiscoveredNode[]>,
  ) {
    this.cluster = cluster;
    this.clusterId = clusterId;
    this.prefix = prefix;
    this.suffix = clusterSuffixOf(cluster);
  }

  /** Takes the responses to a discovery. Without one from its own cluster, nothing changes. */
  observe(nodes: readonly DiscoveredNode[]): void {
    this.lastDiscoveryMs = this.clock.nowMs();
    const ownNodes = nodes.filter(({ cluster }) => cluster === this.cluster);
    if (ownNodes.length === 0) return;
    const otherOldNodes = nodes
      .filter(
        ({ cluster, prefix, checksCluster }) => cluster !== this.cluster && prefix === this.prefix && !checksCluster,
      )
      .map(({ node }) => node);
    this.isStrict = ownNodes.every(({ checksCluster }) => checksCluster);
    this.withheldFor = ownNodes.every(({ withheldFor }) => withheldFor) ? ownNodes[0]?.withheldFor : undefined;
    this.addressableNodes =
      this.isStrict || otherOldNodes.length === 0
        ? undefined
        : ownNodes.map(({ node }) => node).filter((node) => !otherOldNodes.includes(node));
  }

  /** Outside the mode `strict`, starts a discovery if the last one is old. */
  refreshIfDue(): void {
    if (!this.isStrict) this.refreshAfter(refreshIntervalMs);
  }

  /** Adds the cluster's name to the headers of a request without a pass. */
  withName(headers: BusHeaders): BusHeaders {
    if (!this.isStrict) return { ...headers, [clusterHeader]: this.cluster };
    const node = headers[nodeHeader];
    return node === undefined
      ? { ...headers, [atMostOnceHeader]: this.suffix }
      : { ...headers, [nodeHeader]: node + this.suffix };
  }

  /** Whether a node has refused a request for the name in it. The request has not happened, and may be sent again. */
  isRefusal({ headers }: BusMessage): boolean {
    if (headers?.[errorHeaders.error] === undefined) return false;
    if (headers[clusterHeader] !== undefined) return true;
    if (!isOldReleaseRefusal((name) => headers[name])) return false;
    // The node may belong to this cluster, after a rollback or a replacement.
    this.refreshAfter(minRefreshIntervalMs);
    return true;
  }

  refusalError(subject: string, { headers }: BusMessage): RingraftError {
    const otherCluster = headers?.[clusterHeader];
    const responder = otherCluster === undefined ? 'another cluster' : `cluster ${otherCluster.slice(0, 64)}`;
    const message = `${responder} responds on ${subject} instead of cluster ${this.cluster}; check that the nodes of ${this.cluster} are running, and see \`kvctl status\``;
    return new RingraftError('UNREACHABLE', message, { happened: 'no', fields: { subject } });
  }

  private refreshAfter(intervalMs: number): void {
    const nowMs = this.clock.nowMs();
    if (nowMs - this.lastDiscoveryMs < intervalMs) return;
    this.lastDiscoveryMs = nowMs;
    // After a failure the mode stays, and the requests report what is wrong with the connection.
    this.discover().then(
      (nodes) => this.observe(nodes),
      () => {},
    );
  }
}
