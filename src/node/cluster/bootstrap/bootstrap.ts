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
 */

import {
  type Clock,
  type Logger,
  levelFor,
  type NodeId,
  newestFeatureLevel,
  pause,
  type Random,
  RingraftError,
  supports,
  waitLogLevel,
} from '../../../base/index.js';
import {
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../../protocol/transport/index.js';
import {
  type AdminResponse,
  adminSubject,
  type ClusterMap,
  errorResponse,
  establishedMapOf,
  type FoundingResponse,
  isForeignMap,
  mapSubject,
  type NodeResponse,
} from '../../../protocol/wire/index.js';
import type { FirstStartStage } from '../../../storage/state-machine/index.js';
import { withInitialLeaders } from '../leaders/packing.js';
import { validateShardCount } from '../map/map-size.js';
import { clusterIdOrNone } from '../strays/census.js';
import { ClusterChooser } from '../strays/cluster-chooser.js';
import { type DirectoryMarks, foreignDirectoryMessage, subjectInScope, subjectScopeOf } from './directory-marks.js';
import { ClusterIdAgreement } from './founding-id.js';
import { FoundingStatePoller } from './founding-states.js';

const requestIntervalMs = 100;
const firstLogDelayMs = 3000;
const logIntervalMs = 10_000;

export type BootstrapResult = { readonly map: ClusterMap; readonly mayBootstrap: boolean };

export type BootstrapDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly nodeId: NodeId;
  /** How far the node's first start got in an earlier incarnation. */
  readonly firstStartPhase: FirstStartStage;
  /** The node's log has data, even if its state is empty. */
  readonly hasData?: boolean;
  /** The map computed from the configuration, with epoch 0. */
  readonly foundingMap: ClusterMap;
  readonly directory?: DirectoryMarks;
  /** Generates the cluster id. Without it, the node bootstraps as release 0.3 does. */
  readonly random?: Random;
  readonly highestLevel?: number | undefined;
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
  if (firstStartPhase !== 'none')
    return {
      map: withFoundingId(foundingMap, subjectScopeOf(deps.directory)),
      mayBootstrap: firstStartPhase === 'begun',
    };
  const discovery = new ClusterDiscovery(deps);
  try {
    const result = await discovery.run();
    const shardCountError = result.mayBootstrap
      ? validateShardCount(foundingMap.shards.length, deps.bus.maxPayloadBytes)
      : undefined;
    if (shardCountError === undefined) return result;
    throw new RingraftError('CONFIG', `${shardCountError.message}, or configure fewer shards`);
  } finally {
    discovery.close();
  }
}

const withFoundingId = (map: ClusterMap, foundingId: string | undefined): ClusterMap =>
  foundingId === undefined ? map : withInitialLeaders({ ...map, foundingId });

class ClusterDiscovery {
  private readonly id: ClusterIdAgreement;
  private readonly statePoller: FoundingStatePoller;
  private readonly clusterChooser: ClusterChooser;
  private readonly calls: NodeCalls;
  private readonly subscription: BusSubscription;
  /** A map of the cluster that this node knows to be its own. */
  private map: ClusterMap | undefined;
  /** No node serves a map, or the one that responded has no established map of this node's cluster. */
  private isMapMissing = false;

  constructor(private readonly deps: BootstrapDeps) {
    const { bus, foundingMap, nodeId, random, highestLevel = newestFeatureLevel } = deps;
    const mayHaveId = supports(Math.min(highestLevel, foundingMap.settings.level || highestLevel), 'scopedSubjects');
    if (this.isReplacingCluster && !mayHaveId) {
      const problem = `--replace-cluster requires feature level ${levelFor('scopedSubjects')}`;
      throw new RingraftError(
        'CONFIG',
        `${problem}: unset RINGRAFT_MAX_LEVEL, or stop the old nodes and omit the flag`,
      );
    }
    this.clusterChooser = new ClusterChooser(deps, foundingMap.cluster);
    this.calls = new NodeCalls(deps);
    this.statePoller = new FoundingStatePoller(this.calls, foundingMap, nodeId, (response) =>
      this.isForeignResponse(response),
    );
    this.id = new ClusterIdAgreement(foundingMap, nodeId, this.statePoller.responses, mayHaveId ? random : undefined);
    this.subscription = bus.subscribe('client', adminSubject(foundingMap.cluster, nodeId), (message) =>
      this.respondToFounder(message),
    );
  }

  close(): void {
    this.clusterChooser.close();
    this.calls.close();
    this.subscription.unsubscribe();
  }

  async run(): Promise<BootstrapResult> {
    const { clock, foundingMap, stopSignal } = this.deps;
    const waitLogger = new WaitLogger(this.deps, () => this.statePoller.heard);
    for (;;) {
      const result = this.decide();
      if (result !== undefined) return result;
      waitLogger.logIfDue('waiting for the other founding nodes to confirm that no cluster exists yet');
      this.statePoller.poll();
      if (!this.knowsOwnCluster) this.clusterChooser.startRound(foundingMap.nodes.map(({ id }) => id));
      const subject = subjectInScope(mapSubject(foundingMap.cluster), this.scope);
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
      return haveAllResponded
        ? { map: withFoundingId(foundingMap, subjectScopeOf(directory)), mayBootstrap: false }
        : undefined;
    }
    const isClusterNameFree = this.knowsOwnCluster || this.clusterChooser.hasSeenNoCluster;
    const isNew =
      isClusterNameFree && this.isMapMissing && this.statePoller.allMatch((state) => state !== 'established');
    if (!isNew) return undefined;
    const decision = this.id.decide();
    if (decision.type === 'undecided') return undefined;
    const id = decision.type === 'with-id' ? decision.id : undefined;
    if (directory?.clusterId !== undefined && directory.clusterId !== id)
      throw new RingraftError('CONFIG', foreignDirectoryMessage(foundingMap.cluster, directory.clusterId));
    return { map: withFoundingId(foundingMap, id), mayBootstrap: true };
  }

  /** The id of this node's cluster, if that is known to use scoped subjects. */
  private get scope(): string | undefined {
    return subjectScopeOf(this.deps.directory);
  }

  private isForeignResponse({ founding, clusterId }: FoundingResponse): boolean {
    // Release 0.3 names no id. If its cluster is not the replaced one, its map prevents the bootstrap.
    if (clusterId === undefined ? this.isReplacingCluster : this.deps.replaces?.includes(clusterId ?? '')) return true;
    return founding === 'established' && this.scope !== undefined && clusterId !== this.scope;
  }

  private get isReplacingCluster(): boolean {
    return (this.deps.replaces?.length ?? 0) > 0;
  }

  private get ownClusterId(): string | undefined {
    return this.deps.directory?.clusterId;
  }

  /** An empty node that knows no id has to choose a cluster. */
  private get knowsOwnCluster(): boolean {
    return this.ownClusterId !== undefined || this.deps.hasData === true;
  }

  /** Responds to the same inquiry from another founding node. */
  private respondToFounder({ payload, replyTo }: BusMessage): void {
    if (replyTo === undefined) return;
    const ownState: FoundingResponse = this.deps.hasData
      ? { founding: 'established', clusterId: this.deps.directory?.clusterId }
      : { founding: 'new', clusterId: this.id.reportedId };
    const response = bootstrapResponse(payload, ownState);
    this.deps.bus.publish('client', replyTo, Buffer.from(JSON.stringify(response)));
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

export type AwaitFoundersDeps = Omit<BootstrapDeps, 'firstStartPhase'> & {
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
  const calls = new NodeCalls({ bus, clock });
  const statePoller = new FoundingStatePoller(calls, foundingMap, nodeId);
  const waitLogger = new WaitLogger({ clock, logger }, () => statePoller.heard);
  try {
    while (shouldContinue()) {
      // `established` counts too: a node reports it as soon as it has any record, and an earlier bootstrap may have
      // been interrupted between records.
      if (statePoller.allMatch((state) => state !== 'new')) return true;
      waitLogger.logIfDue('waiting for every founding node to start before bootstrapping the cluster');
      statePoller.poll();
      await pause(clock, requestIntervalMs);
    }
    return false;
  } finally {
    calls.close();
  }
}

/** Periodically logs what the node is waiting for, and which nodes have responded. */
class WaitLogger {
  private readonly startedMs: number;
  private nextLogMs: number;

  constructor(
    private readonly deps: { readonly clock: Clock; readonly logger: Logger },
    private readonly progressFields: () => FoundingStatePoller['heard'],
  ) {
    this.startedMs = deps.clock.nowMs();
    this.nextLogMs = this.startedMs + firstLogDelayMs;
  }

  logIfDue(message: string): void {
    if (this.deps.clock.nowMs() < this.nextLogMs) return;
    this.nextLogMs += logIntervalMs;
    const { clock, logger } = this.deps;
    logger[waitLogLevel(clock.nowMs() - this.startedMs)](this.progressFields(), message);
  }
}

function bootstrapResponse(payload: Buffer, ownState: FoundingResponse): AdminResponse {
  let op: unknown;
  try {
    op = (JSON.parse(payload.toString()) as { op?: unknown }).op;
  } catch {
    op = undefined;
  }
  if (op === 'founding') return ownState;
  return errorResponse(
    new RingraftError('NO_LEADER', 'this node is still starting, and waits for the other founding nodes'),
  );
}
