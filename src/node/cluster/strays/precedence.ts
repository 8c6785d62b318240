/**
 * Decides from the census whether a node must leave the clients to another cluster of the same name.
 *
 * Invariants:
 * 1. A node withdraws only if the other cluster has a majority and its own has none.
 * 2. It resumes when its own cluster has a majority.
 * 3. Otherwise only the younger cluster resumes by itself. So old machines do not take over while their successor
 *    restarts or is cut off, and cannot keep it from coming back. A wrong clock can reverse the roles.
 * 4. A node never withdraws for a cluster that the operator has declared replaced. That cluster counts as the
 *    older one, and never resumes without a majority.
 */
import type { Clock, NodeId } from '../../../base/index.js';
import { type ClusterMap, noClusterId } from '../../../protocol/wire/index.js';
import { type Census, type CensusReport, clusterIdOrNone } from './census.js';

export type StrayOptions = {
  readonly nodeId: NodeId;
  /** The machine's name, by which an operator tells two nodes of one name apart. */
  readonly hostname?: string | undefined;
  /** The ids of the clusters that this one replaces (`kvd --replace-cluster`). */
  readonly replaces?: readonly string[] | undefined;
};

export class ClusterPrecedence {
  private readonly successorClusterIds = new Set<string>();

  constructor(
    private readonly census: Census,
    private readonly clock: Clock,
    private readonly map: () => ClusterMap,
    private readonly options: StrayOptions,
  ) {}

  ownReport(isWithdrawn = false): CensusReport {
    const map = this.map();
    // A cluster that is being bootstrapped has no time in its map yet.
    const foundedAtMs = map.foundingId === undefined ? undefined : (map.foundedAtMs ?? Math.floor(this.clock.wallMs()));
    const { nodeId: node, hostname: host, replaces } = this.options;
    return { node, clusterId: clusterIdOrNone(map), foundedAtMs, host, replaces, isWithdrawn };
  }

  get strays(): readonly CensusReport[] {
    const ownReport = this.ownReport();
    return this.census.reports.filter((report) => areFromDifferentClusters(ownReport, report));
  }

  /** The nodes of this cluster that the census has heard. */
  get peers(): readonly CensusReport[] {
    return this.census.reports.filter(({ clusterId }) => clusterId === clusterIdOrNone(this.map()));
  }

  get hasMajority(): boolean {
    return this.census.hasMajority(clusterIdOrNone(this.map()));
  }

  /** The strays for whose cluster this node may have to withdraw. */
  get rivals(): readonly CensusReport[] {
    const { replaces = [] } = this.options;
    return this.strays.filter(({ clusterId, isWithdrawn }) => !isWithdrawn && !replaces.includes(clusterId));
  }

  /** A node of the cluster for which this node must withdraw now, if there is one. */
  get winningRival(): CensusReport | undefined {
    return this.rivals.find((rival) => this.census.hasMajority(rival.clusterId) && !this.mayServeBeside(rival));
  }

  mayServeBeside(rival: CensusReport): boolean {
    if (this.hasMajority) return true;
    return this.isYoungerThan(rival) && (this.hasRunningMajority || !this.census.hasMajority(rival.clusterId));
  }

  isYoungerThan(rival: CensusReport): boolean {
    return !this.isReplacedBy(rival) && (this.ownReport().foundedAtMs ?? 0) > (rival.foundedAtMs ?? 0);
  }

  /** One node with the flag speaks for its cluster, also after it has stopped. */
  private isReplacedBy(rival: CensusReport): boolean {
    for (const { clusterId, replaces } of [rival, ...this.strays])
      if (replaces?.includes(clusterIdOrNone(this.map()))) this.successorClusterIds.add(clusterId);
    return this.successorClusterIds.has(rival.clusterId);
  }

  /** Whether a majority of the system shard's nodes runs, withdrawn or not. */
  private get hasRunningMajority(): boolean {
    const runningNodes = new Set([this.options.nodeId, ...this.peers.map(({ node }) => node)]);
    const { replicas } = this.map().system;
    return 2 * replicas.filter(({ nodeId }) => runningNodes.has(nodeId)).length > replicas.length;
  }
}

/** A node without an id may be a member that has not heard of the id yet, unless the cluster has always had one. */
function areFromDifferentClusters(a: CensusReport, b: CensusReport): boolean {
  if (a.clusterId === b.clusterId) return false;
  const haveIds = a.clusterId !== noClusterId && b.clusterId !== noClusterId;
  return haveIds || (a.foundedAtMs ?? b.foundedAtMs) !== undefined;
}
