/**
 * A node of a self-managing cluster: the Raft host plus its cluster duties. It starts
 * the host, follows the cluster map, runs failure detection, and runs the manager while it leads the system shard.
 */
import { type Clock, type NodeId, randomBetween, supports, type Timer } from '../../base/index.js';
import {
  type ClusterMap,
  featureLevelOf,
  type ManagerRequest,
  type MapShard,
  managerSubject,
  type ShardReport,
} from '../../protocol/wire/index.js';
import { connectRouter, type Router } from '../../router/index.js';
import {
  arcOf,
  type DirectoryLevel,
  Host,
  type HostDeps,
  type HostOptions,
  LocalMap,
  SupersededError,
} from '../multiraft/index.js';
import type { BootstrapResult } from './bootstrap/bootstrap.js';
import { markDirectoryForMap } from './bootstrap/directory-marks.js';
import type { StartupOptions } from './bootstrap/startup-map.js';
import { FencedBus } from './fenced-bus.js';
import { LoadReporter } from './load-reporter.js';
import { ManagerServer } from './manager-server.js';
import { encodeSavedMap, MapSubscriber } from './map/map-subscriber.js';
import type { NameClaim } from './node-names/name-claim.js';
import type { NodeLiveness, NodeWatch } from './node-watch.js';
import { RecoveryAgent } from './recovery/recovery-agent.js';
import { StartFence } from './start-fence.js';
import { StrayWatch } from './strays/stray-watch.js';
import { FailureDetector, type FailureDetectorOptions } from './swim/index.js';

export type DiskUsage = { readonly freeBytes: number | null; readonly usedBytes: number | null };

export type ClusterNodeDeps = Omit<HostDeps, 'localMap' | 'saveMap'> & {
  readonly directoryLevel: DirectoryLevel;
  /** The claim that `resolveStartupMap` has acquired. */
  readonly nameClaim: NameClaim;
  /** Polled periodically. A value is null if it cannot be determined. */
  readonly diskUsage: () => Promise<DiskUsage>;
  /** Restarts the node as a new incarnation. */
  readonly restart: () => void;
};

export type ClusterNodeOptions = Omit<HostOptions, 'incarnation' | 'canBootstrap'> &
  StartupOptions & {
    /** Equal for the nodes of one machine. */
    readonly machineId?: string | undefined;
    readonly gossip?: Partial<FailureDetectorOptions>;
  };

const metadataIntervalMs = 2000;
const unknownUsage: DiskUsage = { freeBytes: null, usedBytes: null };

export class ClusterNode {
  private readonly mapSubscriber: MapSubscriber;
  private readonly manager: ManagerServer;
  private readonly loadReporter: LoadReporter;
  private readonly strayWatch: StrayWatch;
  private managerRouter: Promise<Router> | undefined;
  private metadataTimer: Timer | undefined;
  private lastDiskUsage: DiskUsage = unknownUsage;
  /** According to the maps received in this incarnation. */
  private membership: 'unknown' | 'member' | 'removed' = 'unknown';
  private stopped = false;

  private constructor(
    private readonly deps: ClusterNodeDeps,
    private readonly options: ClusterNodeOptions,
    /** Reaches only this cluster, unlike `deps.bus`. */
    readonly bus: FencedBus,
    readonly host: Host,
    readonly failureDetector: FailureDetector,
    private readonly recovery: RecoveryAgent,
  ) {
    const { clock, logger, directoryLevel, onFatal } = deps;
    const { cluster, nodeId } = options;
    this.mapSubscriber = new MapSubscriber({ bus, clock, logger, host, cluster, onFatal, inbox: deps.bus.newInbox() });
    this.strayWatch = new StrayWatch({ ...deps, map: () => host.localMap.current }, options);
    const nodeWatch = createNodeWatch(failureDetector, clock);
    this.manager = new ManagerServer({
      bus,
      plainBus: deps.bus,
      clock,
      random: deps.random,
      logger,
      host,
      nodeWatch,
      cluster,
      nodeId,
      directoryLevel,
      connectClient: () => this.connectManagerRouter(),
      onFatal,
    });
    this.loadReporter = new LoadReporter({
      clock,
      map: () => host.localMap.current,
      takeWorkload: () => host.takeWorkload(),
      takeLagMs: () => host.takeLagMs(),
      processStats: () => host.processStats,
      ledShards: () => new Set([...host.replicas()].filter(({ raft }) => raft.isLeader).map(({ shardId }) => shardId)),
      bytesOf: (shard) => bytesOf(deps, host.localMap.current, shard),
      send: (report) => this.sendToManager({ op: 'load', node: nodeId, ...report }),
    });
  }

  /** Starts the node from the result of `resolveStartupMap`. Rejects if its stored data is inconsistent. */
  static async start(
    deps: ClusterNodeDeps,
    options: ClusterNodeOptions,
    bootstrap: BootstrapResult,
  ): Promise<ClusterNode> {
    const { clock, random, logger, nodeMetadata, directoryLevel } = deps;
    const { nodeId, cluster, gossip } = options;
    const { map, mayBootstrap } = bootstrap;
    const incarnation = await deps.nameClaim.beginIncarnation();
    const saveMap = async (newerMap: ClusterMap): Promise<void> => {
      await markDirectoryForMap(newerMap, directoryLevel, () => nodeMetadata.saveMap(encodeSavedMap(newerMap)));
    };
    const startFence = new StartFence(deps);
    const bus = new FencedBus(deps.bus, clock, map, startFence, directoryLevel.clusterId);
    const host = await Host.start(
      { ...deps, bus, localMap: new LocalMap(map, directoryLevel.clusterId), saveMap, startIds: startFence },
      { ...options, incarnation, canBootstrap: mayBootstrap },
    );
    const failureDetector = new FailureDetector(
      { bus, clock, random, logger },
      { ...gossip, cluster, nodeId, incarnation },
    );
    const recovery = new RecoveryAgent({ ...deps, host, nodeId, incarnation, saveMap });
    const node = new ClusterNode(deps, options, bus, host, failureDetector, recovery);
    node.run();
    return node;
  }

  private run(): void {
    const { host, failureDetector, mapSubscriber, manager: managerServer } = this;
    host.onReports = (reports) => this.sendShardReports(reports);
    host.onMap = (map) => this.onMap(map);
    host.statusSources.push(managerServer, managerServer.backupRecord, this.strayWatch);
    host.hasStrays = () => this.strayWatch.hasServingStrays;
    failureDetector.onMapEpoch((epoch, from) => mapSubscriber.onPeerEpoch(epoch, from));
    failureDetector.start(host.localMap.current.nodes.map(({ id }) => id));
    host.recovery = this.recovery;
    this.recovery.start();
    mapSubscriber.start();
    managerServer.start();
    this.strayWatch.start();
    host.setFullDiskLookup((node) => failureDetector.member(node)?.metadata?.diskRoom === 'full');
    this.gossipFreeSpaceChanges();
    void this.refreshMetadata();
  }

  /**
   * The router with which the manager checks unique indexes, connected when it is first needed. The router of the APIs
   * will not do, because strays with the same node names would respond to its status requests.
   */
  private connectManagerRouter(): Promise<Router> {
    const { clock, random } = this.deps;
    const options = { cluster: this.options.cluster, clock, random, door: this.host.localChannel };
    this.managerRouter ??= connectRouter(this.bus, options).catch((error: unknown) => {
      this.managerRouter = undefined;
      throw error;
    });
    return this.managerRouter;
  }

  private onMap(map: ClusterMap): void {
    const { failureDetector, options } = this;
    this.bus.onMap(map);
    const memberIds = new Set(map.nodes.map(({ id }) => id));
    failureDetector.expectMembers([...memberIds]);
    for (const { nodeId } of failureDetector.members())
      if (!memberIds.has(nodeId) && nodeId !== options.nodeId) failureDetector.removeMember(nodeId);
    if (memberIds.has(options.nodeId)) this.onListedInMap();
    else this.onRemovedFromMap(map);
    this.deps.nameClaim.onMap(map);
    this.mapSubscriber.onMap();
    this.gossipMetadata();
  }

  /** If a removed node is listed again, a new node has joined under its name. This one must not take its replicas. */
  private onListedInMap(): void {
    if (this.membership === 'removed') {
      this.host.freeze();
      this.deps.onFatal(new SupersededError(this.options.nodeId, 'a new node that has joined under its name'));
    } else this.membership = 'member';
  }

  /**
   * A node that is removed while running stays out. One that was removed while down joins again, if it was started to
   * join.
   */
  private onRemovedFromMap({ epoch }: ClusterMap): void {
    const { logger, nameClaim, restart, onFatal } = this.deps;
    logger.warn(
      { epoch },
      'this node has been removed from the cluster: stop it, or start it with --join to add it again',
    );
    const shouldRejoin =
      this.options.origin.type === 'join' && this.membership === 'unknown' && !this.mapSubscriber.hasMapFromManager;
    this.membership = 'removed';
    nameClaim.release();
    // The next start joins, with an incarnation that gossip has not forgotten.
    if (shouldRejoin) this.host.saveMap().then(() => this.stopped || restart(), onFatal);
  }

  /** The peers ignore the gossip of a removed node. If it has missed its removal, they merely seem dead to it. */
  private checkForMissedRemoval(): void {
    const { nodes, epoch } = this.host.localMap.current;
    const deadNodes = nodes.filter(({ id }) => this.failureDetector.member(id)?.state === 'dead');
    if (this.membership === 'removed' || 2 * deadNodes.length < nodes.length) return;
    const peer = deadNodes[randomBetween(this.deps.random, 0, deadNodes.length - 1)];
    if (peer !== undefined) this.mapSubscriber.onPeerEpoch(epoch + 1, peer.id);
  }

  /** Returns false if the request is too large for a message. */
  private sendToManager(request: ManagerRequest): boolean {
    const { bus } = this;
    const payload = Buffer.from(JSON.stringify(request));
    if (payload.length > bus.maxPayloadBytes) return false;
    bus.publish('client', managerSubject(this.options.cluster), payload);
    return true;
  }

  private sendShardReports(shards: readonly ShardReport[]): void {
    if (this.sendToManager({ op: 'report', node: this.options.nodeId, shards }) || shards.length < 2) return;
    const middle = shards.length >> 1;
    this.sendShardReports(shards.slice(0, middle));
    this.sendShardReports(shards.slice(middle));
  }

  private gossipMetadata(): void {
    const { host, options } = this;
    const map = host.localMap.current;
    const ownNode = map.nodes.find(({ id }) => id === options.nodeId);
    const groups = [...host.replicas()];
    const diskRoom = this.deps.diskSpace?.state;
    const diskSpareBytes = this.deps.diskSpace?.spareBytes;
    const differingShards = groups.filter(({ digestDifference }) => digestDifference !== undefined).length;
    const machineId = supports(featureLevelOf(map), 'detectedHosts') ? options.machineId : undefined;
    this.failureDetector.setMetadata({
      version: options.version,
      zone: ownNode?.zone ?? '',
      weight: ownNode?.weight ?? 0,
      groups: groups.length,
      leaders: groups.filter(({ raft }) => raft.isLeader).length,
      diskFreeBytes: this.lastDiskUsage.freeBytes,
      diskUsedBytes: this.lastDiskUsage.usedBytes,
      ...(diskRoom === undefined || diskRoom === 'roomy' ? {} : { diskRoom }),
      ...(diskSpareBytes === undefined ? {} : { diskSpareBytes }),
      ...(host.leaderlessReplicaCount === 0 ? {} : { leaderlessCopies: host.leaderlessReplicaCount }),
      ...(differingShards === 0 ? {} : { differingShards }),
      ...(machineId === undefined ? {} : { machineId }),
      mapEpoch: map.epoch,
      startedAtMs: host.startedAtMs,
    });
  }

  /** Gossips a change of the free space state promptly, before other nodes try to move leadership back to this node. */
  private gossipFreeSpaceChanges(): void {
    let gossipedState = this.deps.diskSpace?.state;
    this.deps.diskSpace?.onCheck(() => {
      if (this.stopped || gossipedState === this.deps.diskSpace?.state) return;
      gossipedState = this.deps.diskSpace?.state;
      this.gossipMetadata();
    });
  }

  private async refreshMetadata(): Promise<void> {
    const { clock, diskUsage } = this.deps;
    this.lastDiskUsage = await diskUsage().catch(() => unknownUsage);
    if (this.stopped) return;
    this.gossipMetadata();
    this.loadReporter.reportIfDue();
    this.checkForMissedRemoval();
    this.metadataTimer = clock.after(metadataIntervalMs, () => void this.refreshMetadata());
  }

  /**
   * Graceful shutdown: announces the departure, transfers leaderships, and responds to as many pending requests as
   * possible.
   */
  async stop(): Promise<void> {
    this.stopped = true;
    this.recovery.stop();
    this.strayWatch.stop();
    this.failureDetector.announceLeave();
    this.metadataTimer?.cancel();
    const reporterStopped = this.loadReporter.stop();
    await this.host.stop();
    this.manager.stop();
    this.managerRouter?.then((client) => client.close()).catch(() => {});
    this.mapSubscriber.stop();
    this.failureDetector.stop();
    this.bus.stop();
    await reporterStopped;
  }
}

async function bytesOf(
  { store, leaderlessStore }: Pick<HostDeps, 'store' | 'leaderlessStore'>,
  { buckets }: ClusterMap,
  shard: MapShard,
): Promise<number | undefined> {
  let totalBytes = 0;
  for (const { id, merging } of buckets) {
    const bytes = await (merging === undefined ? store : leaderlessStore)?.approximateBytes(id, arcOf(shard));
    if (bytes === undefined) return undefined;
    totalBytes += bytes;
  }
  return totalBytes;
}

function createNodeWatch(failureDetector: FailureDetector, clock: Clock): NodeWatch {
  return {
    livenessOf(node: NodeId): NodeLiveness {
      const member = failureDetector.member(node);
      if (member === undefined) return { state: 'unknown', durationMs: 0, lastHeardAgoMs: null, metadata: undefined };
      const nowMs = clock.nowMs();
      const { state, sinceMs, lastSeenMs, metadata } = member;
      const lastHeardAgoMs = Number.isFinite(lastSeenMs) ? Math.round(nowMs - lastSeenMs) : null;
      return { state, durationMs: nowMs - sinceMs, lastHeardAgoMs, metadata };
    },
  };
}
