/**
 * Cluster bootstrap: decides how a node with an empty data directory starts. A founding node (one listed in the
 * configuration) creates its initial replicas under ids derived from the configuration, and must do so only once. A
 * node that had them and lost its disk would otherwise vote and acknowledge a second time under the same ids. So it
 * first asks whether the cluster exists.
 *
 * Invariants:
 * 1. A node never bootstraps once it has heard of an established cluster, meaning one whose system shard has a record.
 *    Nothing is served before that, so only established clusters have data.
 * 2. A node bootstraps only after every founding node has responded, because a silent one may be the only one that
 *    knows of the cluster, or of what this node acknowledged in it. It also requests the map first: all founding nodes
 *    (perhaps there is only one) may be empty while nodes that joined later hold the cluster.
 * 3. An interrupted first start resumes without asking, because it has asked before.
 * 4. No record is written until every founding node has durably created its initial replicas. An empty founding node
 *    that finds an established cluster has therefore lost its replicas, and only its own are missing.
 * 5. A node that has lost its state but not its log knows that the cluster exists. It reports that, and never
 *    bootstraps. If this holds for all founding nodes, no node can serve a map, so it continues with the founding map
 *    and its log, which contains the latest map.
 * 6. A cluster that the operator has declared replaced counts for none of this. Its successor always has an id, and
 *    counts, so the declaration may stay in a unit file.
 * 7. All founding nodes run this version, because the cluster begins at its newest feature level.
 */

import { type NodeId, pause, type Random, RingraftError } from '../../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  establishedMapOf,
  type FoundingResponse,
  isForeignMap,
  mapSubject,
  type NodeResponse,
  noClusterId,
} from '../../../protocol/wire/index.js';
import type { FirstStartStage } from '../../../storage/state-machine/index.js';
import type { DirectoryLevel } from '../../multiraft/index.js';
import { withInitialLeaders } from '../leaders/packing.js';
import { validateShardCount } from '../map/map-size.js';
import { clusterIdOrNone } from '../strays/census.js';
import { ClusterChooser } from '../strays/cluster-chooser.js';
import { foreignDirectoryMessage, subjectInScope } from './directory-marks.js';
import { ClusterIdAgreement } from './founding-id.js';
import { FoundingStatePoller } from './founding-states.js';
import { respondWhileStarting, stateWithoutMap } from './startup-responder.js';
import { WaitLogger } from './wait-logger.js';

const requestIntervalMs = 100;

export type BootstrapResult = { readonly map: ClusterMap; readonly mayBootstrap: boolean };

export type BootstrapDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly nodeId: NodeId;
  /** How far the node's first start got in an earlier incarnation. */
  readonly firstStartPhase: FirstStartStage;
  /** The node's log has data, even if its state is empty. */
  readonly hasData?: boolean;
  /** The map computed from the configuration, with epoch 0. */
  readonly foundingMap: ClusterMap;
  readonly directory: DirectoryLevel;
  /** Generates the cluster id. */
  readonly random: Random;
  /** The ids of the clusters that the new one replaces. */
  readonly replaces?: readonly string[] | undefined;
  readonly stopSignal?: AbortSignal;
};

/**
 * Resolves with the map to start from, waiting as long as it takes to be certain. Rejects with CLOSED if `stopSignal` is
 * aborted, and with CONFIG if a new cluster would have more shards than the NATS server's `max_payload` allows.
 */
export async function decideBootstrap(deps: BootstrapDeps): Promise<BootstrapResult> {
  const { firstStartPhase, foundingMap } = deps;
  if (firstStartPhase !== 'none') return { map: substituteMap(deps), mayBootstrap: firstStartPhase === 'begun' };
  using discovery = new ClusterDiscovery(deps);
  const result = await discovery.run();
  const shardCountError = result.mayBootstrap
    ? validateShardCount(foundingMap.shards.length, deps.bus.maxPayloadBytes)
    : undefined;
  if (shardCountError === undefined) return result;
  throw new RingraftError('CONFIG', `${shardCountError.message}, or configure fewer shards`);
}

const withFoundingId = (map: ClusterMap, foundingId: string | undefined): ClusterMap =>
  foundingId === undefined ? map : withInitialLeaders({ ...map, foundingId });

/**
 * What a node starts from if it has lost its saved map. The cluster may have any level, so this map names none, and the
 * node passes the upgrade barrier.
 */
function substituteMap({ foundingMap: { level: _level, ...map }, directory }: BootstrapDeps): ClusterMap {
  return withFoundingId(map, directory.clusterId);
}

class ClusterDiscovery {
  private readonly id: ClusterIdAgreement;
  private readonly statePoller: FoundingStatePoller;
  private readonly clusterChooser: ClusterChooser;
  private readonly calls: NodeCalls;
  private readonly stopResponding: () => void;
  /** A map of the cluster that this node knows to be its own. */
  private map: ClusterMap | undefined;
  /** No node serves a map, or the one that responded has no established map of this node's cluster. */
  private isMapMissing = false;

  constructor(private readonly deps: BootstrapDeps) {
    const { foundingMap, nodeId, random, directory, hasData } = deps;
    this.clusterChooser = new ClusterChooser(deps, foundingMap.cluster);
    this.calls = new NodeCalls(deps);
    this.statePoller = new FoundingStatePoller(this.calls, foundingMap, nodeId, (response) =>
      this.isForeignResponse(response),
    );
    this.id = new ClusterIdAgreement(foundingMap, nodeId, this.statePoller.responses, random);
    this.stopResponding = respondWhileStarting(deps, adminSubject(foundingMap.cluster, nodeId), {
      founding: () => stateWithoutMap(directory, hasData, this.id.reportedId),
      waitReason: () => 'this node is still starting, and waits for the other founding nodes',
    });
  }

  [Symbol.dispose](): void {
    this.clusterChooser.close();
    this.calls.close();
    this.stopResponding();
  }

  async run(): Promise<BootstrapResult> {
    const { clock, foundingMap, stopSignal } = this.deps;
    const waitLogger = new WaitLogger(this.deps);
    for (;;) {
      const result = this.decide();
      if (result !== undefined) return result;
      waitLogger.logIfDue(this.statePoller.heard, this.waitMessage);
      this.statePoller.poll();
      if (!this.knowsOwnCluster) this.clusterChooser.startRound(foundingMap.nodes.map(({ id }) => id));
      const subject = subjectInScope(mapSubject(foundingMap.cluster), this.ownClusterId);
      this.calls.call(subject, undefined, (response) => this.onMapResponse(response));
      await pause(clock, requestIntervalMs);
      if (stopSignal?.aborted === true)
        throw new RingraftError('CLOSED', 'stopped while waiting for the other founding nodes');
    }
  }

  private decide(): BootstrapResult | undefined {
    const { foundingMap, nodeId, logger, directory, hasData = false } = this.deps;
    const map = this.knowsOwnCluster ? this.map : this.clusterChooser.chosenMap;
    if (map !== undefined) {
      logger.warn(
        { epoch: map.epoch },
        `cluster ${foundingMap.cluster} exists; ${nodeId} has no data and starts empty: its replicas are rebuilt from the other nodes. If it should have data, check --data`,
      );
      return { map, mayBootstrap: false };
    }
    if (hasData) {
      const haveAllResponded = this.isMapMissing && this.statePoller.allMatch((state) => state !== 'new');
      return haveAllResponded ? { map: substituteMap(this.deps), mayBootstrap: false } : undefined;
    }
    const isClusterNameFree = this.knowsOwnCluster || this.clusterChooser.hasSeenNoCluster;
    const isNew =
      isClusterNameFree && this.isMapMissing && this.statePoller.allMatch((state) => state !== 'established');
    const id = isNew && this.statePoller.previousVersionNodes.length === 0 ? this.id.decide() : undefined;
    if (id === undefined) return undefined;
    if (directory.clusterId !== undefined && directory.clusterId !== id)
      throw new RingraftError('CONFIG', foreignDirectoryMessage(foundingMap.cluster, directory.clusterId));
    return { map: withFoundingId(foundingMap, id), mayBootstrap: true };
  }

  private get waitMessage(): string {
    const nodes = this.statePoller.previousVersionNodes.join(', ');
    return nodes === ''
      ? 'waiting for the other founding nodes to confirm that no cluster exists yet'
      : `waiting for ${nodes} to run this release, which all founding nodes of a new cluster must do`;
  }

  private isForeignResponse({ founding, clusterId }: FoundingResponse): boolean {
    const { replaces = [] } = this.deps;
    if (founding !== 'established') return typeof clusterId === 'string' && replaces.includes(clusterId);
    const isOtherCluster = this.ownClusterId !== undefined && clusterId !== this.ownClusterId;
    return isOtherCluster || replaces.includes(clusterId ?? noClusterId);
  }

  private get ownClusterId(): string | undefined {
    return this.deps.directory.clusterId;
  }

  /** An empty node that knows no id has to choose a cluster. */
  private get knowsOwnCluster(): boolean {
    return this.ownClusterId !== undefined || this.deps.hasData === true;
  }

  private onMapResponse(response: NodeResponse): void {
    // A malformed response does not show that the map is missing. The request is repeated soon.
    if (response.problem !== undefined) return;
    const map = establishedMapOf(response);
    if (map === undefined || this.deps.replaces?.includes(clusterIdOrNone(map))) this.isMapMissing = true;
    else if (!this.knowsOwnCluster) this.clusterChooser.recordMap(map);
    else if (!isForeignMap(map, this.ownClusterId)) this.map = map;
  }
}

export type AwaitFoundersDeps = Pick<BootstrapDeps, 'bus' | 'clock' | 'logger' | 'nodeId' | 'foundingMap'> & {
  /** Returns false once the caller no longer needs the result. */
  readonly shouldContinue: () => boolean;
};

/**
 * Resolves with true once every founding node has created its initial replicas, or with false if `shouldContinue` ends the
 * wait.
 */
export async function awaitAllFounders({
  bus,
  clock,
  logger,
  nodeId,
  foundingMap,
  shouldContinue,
}: AwaitFoundersDeps): Promise<boolean> {
  using calls = new NodeCalls({ bus, clock });
  const statePoller = new FoundingStatePoller(calls, foundingMap, nodeId);
  const waitLogger = new WaitLogger({ clock, logger });
  while (shouldContinue()) {
    // `established` counts too: a node reports it as soon as it has any record, and an earlier bootstrap may have
    // been interrupted between records.
    if (statePoller.allMatch((state) => state !== 'new')) return true;
    waitLogger.logIfDue(statePoller.heard, 'waiting for every founding node to start before bootstrapping the cluster');
    statePoller.poll();
    await pause(clock, requestIntervalMs);
  }
  return false;
}
