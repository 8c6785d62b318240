/**
 * Chooses the cluster that a node without data enters, since several may have its name.
 *
 * Invariants:
 * 1. A cluster that the operator has declared replaced is never chosen, and does not prevent a bootstrap.
 * 2. Of several clusters, only the sole one with a majority is chosen.
 */
import { type NodeId, pause, RingraftError, waitLogLevel } from '../../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../../protocol/transport/index.js';
import { adminSubject, type ClusterMap, establishedMapOf, usesScopedSubjects } from '../../../protocol/wire/index.js';
import { noManagerMessage } from '../bootstrap/joining.js';
import { Census, clusterIdOrNone } from './census.js';
import { ExpiringTable } from './expiring-table.js';
import { electionAllowanceMs } from './withdrawal.js';

const requestIntervalMs = 100;
/** The number of rounds in which further clusters may show up, before a node acts on their absence. */
const discoveryRounds = 10;
const retentionMs = 3000;
const logEveryRounds = 100;

export type ClusterChooserDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly replaces?: readonly string[] | undefined;
  readonly stopSignal?: AbortSignal;
};

export class ClusterChooser {
  private readonly census: Census;
  private readonly maps: ExpiringTable<ClusterMap>;
  private readonly calls: NodeCalls;
  private hadCandidates = false;
  private rounds = 0;
  private roundsWithCandidates = 0;

  constructor(
    private readonly deps: ClusterChooserDeps,
    private readonly cluster: string,
  ) {
    const { bus, clock } = deps;
    this.census = new Census(bus, clock, cluster);
    this.maps = new ExpiringTable(clock, retentionMs);
    this.calls = new NodeCalls(deps);
  }

  close(): void {
    this.census.close();
    this.calls.close();
  }

  recordMap(map: ClusterMap | undefined): void {
    if (map !== undefined) this.maps.set(clusterIdOrNone(map), map);
  }

  /** Begins a round. Nodes are also asked by name, because NATS may give every request for any node to a stray. */
  startRound(nodeIds: readonly NodeId[]): void {
    const { logger } = this.deps;
    this.census.queryNodes();
    this.census.queryManagers();
    if (this.rounds++ % (discoveryRounds / 2) === 1) {
      for (const node of new Set([...nodeIds, ...this.census.reports.map((report) => report.node)]))
        this.calls.call(adminSubject(this.cluster, node), { op: 'map' }, (response) =>
          this.recordMap(establishedMapOf(response)),
        );
    }
    const { candidateClusterIds } = this;
    this.hadCandidates ||= candidateClusterIds.length > 0;
    this.roundsWithCandidates = candidateClusterIds.length === 0 ? 0 : this.roundsWithCandidates + 1;
    if (this.roundsWithCandidates % logEveryRounds === discoveryRounds)
      logger.warn({}, this.adviceMessage(candidateClusterIds));
    if (this.hadCandidates && candidateClusterIds.length === 0 && this.rounds % logEveryRounds === 0)
      logger.warn({}, `cluster ${this.cluster} no longer responds: start its nodes, or restart this node to forget it`);
  }

  /** The map of the only cluster with a majority, once any other running cluster has had the time for an election. */
  get soleMajorityClusterMap(): ClusterMap | undefined {
    const [map, ...otherClusters] = this.census.mapsWithMajority.filter((candidateMap) =>
      this.isEligible(clusterIdOrNone(candidateMap)),
    );
    if (map === undefined || otherClusters.length > 0) return undefined;
    const isContested = this.census.reports.some(
      ({ clusterId, isWithdrawn }) => !isWithdrawn && clusterId !== clusterIdOrNone(map) && this.isEligible(clusterId),
    );
    return isContested && this.rounds * requestIntervalMs < electionAllowanceMs(map) ? undefined : map;
  }

  /** The map of the only cluster with a majority, or else of the only cluster. */
  get chosenMap(): ClusterMap | undefined {
    const [id, ...otherClusters] = this.candidateClusterIds;
    const isOnlyCluster = otherClusters.length === 0 && this.roundsWithCandidates >= discoveryRounds;
    return (
      this.soleMajorityClusterMap ??
      (isOnlyCluster ? this.maps.values.find((map) => clusterIdOrNone(map) === id) : undefined)
    );
  }

  /** Whether the node has never heard of a cluster. A replaced cluster may respond sooner than its successor. */
  get hasSeenNoCluster(): boolean {
    const { replaces = [] } = this.deps;
    if (this.hadCandidates || this.candidateClusterIds.length > 0) return false;
    return (replaces.length === 0 && this.census.responseCount > 0) || this.rounds >= discoveryRounds;
  }

  /** The number of clusters that have a manager, replaced or not. */
  get managerCount(): number {
    return this.census.mapsWithMajority.length;
  }

  /** The ids of the established clusters. A running node without a map may only be bootstrapping. */
  private get candidateClusterIds(): readonly string[] {
    const { mapsWithMajority, reports } = this.census;
    const waitingNodes = reports.filter(({ isWithdrawn, awaitsUpgrade }) => isWithdrawn || awaitsUpgrade);
    const ids = new Set([
      ...mapsWithMajority.map(clusterIdOrNone),
      ...this.maps.values.map(clusterIdOrNone),
      ...waitingNodes.map(({ clusterId }) => clusterId),
    ]);
    return [...ids].filter((id) => this.isEligible(id)).sort();
  }

  private isEligible(clusterId: string): boolean {
    return this.deps.replaces?.includes(clusterId) !== true;
  }

  private adviceMessage(ids: readonly string[]): string {
    const { cluster } = this;
    if (ids.length > 1)
      return `cannot choose between the clusters named ${cluster} (ids ${ids.join(', ')}): stop the nodes of the wrong one, or name it with --replace-cluster`;
    if (this.census.reports.some(({ awaitsUpgrade, clusterId }) => awaitsUpgrade && clusterId === ids[0]))
      return `cluster ${cluster} waits for all its nodes to run this release. The logs of the nodes with data name the missing ones`;
    if (this.soleMajorityClusterMap !== undefined)
      return `a replaced cluster named ${cluster} still has a majority: stop its nodes`;
    return `cluster ${cluster} (id ${ids[0]}) has no majority. Start its other nodes, or see \`kvctl cluster recover\`. To bootstrap a new cluster instead, start every founding node with an empty data directory and --replace-cluster ${ids[0]}`;
  }
}

/**
 * Waits until a join request can reach exactly one manager. Resolves with the cluster id to address it to, or with
 * undefined if the cluster is not fenced. Rejects with CLOSED if `stopSignal` is aborted.
 */
export async function chooseClusterToJoin(deps: ClusterChooserDeps, cluster: string): Promise<string | undefined> {
  const chooser = new ClusterChooser(deps, cluster);
  try {
    for (let round = 1; ; round++) {
      chooser.startRound([]);
      await pause(deps.clock, requestIntervalMs);
      if (deps.stopSignal?.aborted === true)
        throw new RingraftError('CLOSED', 'stopped before the node had joined the cluster');
      const { soleMajorityClusterMap, managerCount } = chooser;
      if (soleMajorityClusterMap !== undefined && usesScopedSubjects(soleMajorityClusterMap))
        return clusterIdOrNone(soleMajorityClusterMap);
      if (soleMajorityClusterMap !== undefined && managerCount === 1) return undefined;
      if (soleMajorityClusterMap === undefined && managerCount < 2 && round % logEveryRounds === 2 * discoveryRounds)
        deps.logger[waitLogLevel(round * requestIntervalMs)](
          { cluster, obstacle: noManagerMessage },
          'not admitted to the cluster yet: retrying',
        );
    }
  } finally {
    chooser.close();
  }
}
