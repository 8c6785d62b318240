/**
 * The Multi-Raft host: runs all of a node's Raft groups on one event loop, over ports (bus, log, store, clock,
 * randomness) that a simulation can replace. It puts the submodules of this folder together. `wiring.ts` lists which of
 * them take part in turns, ticks and map changes, and in which order.
 *
 * Lifecycle: `Host.start` brings up this node's replicas. `stop` transfers leaderships, answers what it can, and stops
 * all components. A failed log write or a broken invariant is fatal: `onFatal` must end the process.
 */
import { type Clock, type NodeId, type ShardId, systemShardId } from '../../base/index.js';
import type { LocalChannel } from '../../protocol/transport/index.js';
import type { ClusterMap, NodeStatus, NodeTraffic, ShardComparisons, ShardReport } from '../../protocol/wire/index.js';
import {
  ClusterTime,
  LeaderlessService,
  type SharedTombstoneCollector,
  type WatchedReplicas,
} from '../leaderless/index.js';
import type { NodeMirrors, NodeRecovery } from './administration/admin-server.js';
import { currentProcessStats, nodeStatus, type ProcessStats } from './administration/status.js';
import type { SystemShard } from './administration/system-shard.js';
import type { ChangeServer } from './changes/change-server.js';
import type { ShardLocations } from './changes/shard-locations.js';
import type { NodeDiskSpeed } from './disks/slow-disk.js';
import type { RaftGroup } from './groups/group.js';
import type { RaftGroups } from './groups/groups.js';
import type { HostOptions } from './groups/options.js';
import type { HostDeps } from './host-deps.js';
import type { LocalMap } from './map/local-map.js';
import type { NodeWorkload } from './operations/metrics/work-meter.js';
import { stopGracefully } from './replicas/graceful-stop.js';
import type { DamagedReplica } from './replicas/open-groups.js';
import { applyBucketSettings, sizeCaches } from './stores.js';
import type { TransactionClient } from './transactions/lock-resolver.js';
import {
  type AdoptedMapListener,
  buildAdministration,
  buildContext,
  buildEventLoop,
  buildMaintenance,
  buildPeers,
  buildReplication,
  buildRequestPath,
  type CounterSource,
  counterSourcesOf,
  type HostComponents,
  type HostHooks,
  mapListenersOf,
  startOrderOf,
} from './wiring.js';

export class Host {
  /** A clock with the cluster's wall time, by which expiry times are set and checked. */
  readonly clusterClock: Clock;
  readonly localMap: LocalMap;
  readonly systemShard: SystemShard;
  /** The in-process channel for this node's router. */
  readonly localChannel: LocalChannel;
  /** The source of changes for this node's watchers. */
  readonly changeServer: ChangeServer;
  readonly shardLocations: ShardLocations;
  readonly startedAtMs: number;
  private readonly startedMs: number;
  private readonly groups: RaftGroups;
  private readonly components: HostComponents;
  private leaderless: LeaderlessService | undefined;
  private readonly mapListeners: readonly AdoptedMapListener[];
  /** The sources of the status counters. Components outside the host add their own. */
  readonly counterSources: CounterSource[];
  /**
   * Receives, about every second, the reports of the shards led here that do not match the map. Never called with an
   * empty list.
   */
  onReports: (reports: readonly ShardReport[]) => void = () => {};
  /** Called with every adopted map. */
  onMap: (map: ClusterMap) => void = () => {};
  /** Reaches the other shards of a transaction through the in-process client. Undefined until that client exists. */
  transactionClient: TransactionClient | undefined;
  /** Called after `onMap`, because buckets may have been removed. */
  onBucketsChanged: () => void = () => {};
  /** Undefined until the node is serving. */
  mirrors: NodeMirrors | undefined;
  recovery: NodeRecovery | undefined;
  /** Whether nodes of another cluster with the same name answer clients too. */
  hasStrays: () => boolean = () => false;
  /** Components outside the host that add fields to its status. */
  readonly statusSources: { readonly status: Partial<NodeStatus> }[] = [];

  private constructor(
    private readonly deps: HostDeps & { readonly clock: ClusterTime },
    private readonly options: HostOptions,
  ) {
    const hooks = this.createHooks();
    const context = buildContext(deps, options);
    const withPeers = buildPeers(context);
    const withRequestPath = { ...withPeers, ...buildRequestPath(context, withPeers, hooks) };
    const withReplication = { ...withRequestPath, ...buildReplication(context, withRequestPath, hooks) };
    const withMaintenance = { ...withReplication, ...buildMaintenance(context, withReplication) };
    const withEventLoop = { ...withMaintenance, ...buildEventLoop(context, withMaintenance, hooks) };
    const components = { ...withEventLoop, ...buildAdministration(context, withEventLoop, hooks) };

    this.components = components;
    this.mapListeners = mapListenersOf(deps, components, hooks);
    this.counterSources = counterSourcesOf(deps, components);
    this.groups = context.groups;
    this.localMap = deps.localMap;
    this.systemShard = components.systemShard;
    this.localChannel = components.operationServer.localChannel;
    this.changeServer = components.changeServer;
    this.shardLocations = components.shardLocations;
    this.clusterClock = deps.clock;
    this.startedAtMs = deps.clock.wallMs();
    this.startedMs = deps.clock.nowMs();
  }

  private createHooks(): HostHooks {
    return {
      leaderless: () => this.leaderless,
      transactionClient: () => this.transactionClient,
      mirrors: () => this.mirrors,
      recovery: () => this.recovery,
      hasStrays: () => this.hasStrays(),
      onReports: (reports) => this.onReports(reports),
      status: (onlyShardId) => this.statusOf(onlyShardId),
      traffic: () => this.traffic,
      compareLeaderless: (requestedShardIds) => this.compareLeaderless(requestedShardIds),
    };
  }

  /** Opens and starts this node's replicas. Rejects if its data is inconsistent. */
  static async start(providedDeps: HostDeps, options: HostOptions): Promise<Host> {
    // Log entries are stamped, and TTLs checked, with the cluster's time, so that one wrong wall clock cannot expire
    // keys.
    const deps = { ...providedDeps, clock: new ClusterTime(providedDeps.clock) };
    const host = new Host(deps, options);
    host.components.peers.onMap(host.localMap.current);
    applyBucketSettings(deps, host.localMap.current);
    await host.components.replicas.open();
    await host.components.rollbackDetector.open();
    const { leaderlessStore: store } = deps;
    if (store !== undefined)
      host.leaderless = await LeaderlessService.start({ ...deps, store, persistMap: () => host.saveMap() }, options);
    deps.wal.forgetRecovered();
    for (const component of startOrderOf(host.components)) component.start?.();
    return host;
  }

  /** Coarse timers for periodic work outside the host. They end with the host. */
  get coarseTimers(): Pick<Clock, 'after'> {
    return this.components.ticker;
  }

  /** Includes the group in the next turn, after code outside the host has changed it. */
  markGroupForTurn(group: RaftGroup): void {
    this.groups.markForTurn(group);
  }

  /** For a forced recovery: no replica sends, votes or serves again in this incarnation. */
  freeze(): void {
    this.groups.end();
  }

  /** Whether a replica's state is in transition, because of a snapshot, a split or a removal. */
  get isReplacingState(): boolean {
    return (
      this.components.replicas.isChangingState ||
      [...this.groups].some(({ isInstallingSnapshot }) => isInstallingSnapshot)
    );
  }

  /** See `Replicas.hurryRemovals`. */
  hurryRemovals(): void {
    this.components.replicas.hurryRemovals();
  }

  /** Adopts a newer cluster map, and ignores an older or foreign one. Throws CONFIG if it places keys differently. */
  adoptMap(map: ClusterMap): boolean {
    return !this.groups.hasNodeEnded && this.components.replicas.adoptMap(map) && this.notifyMapAdopted(map);
  }

  /**
   * Like `adoptMap`, for a map that was the manager's current one during this incarnation. Local replicas that this map
   * does not place on this node are removed.
   */
  confirmMap(map: ClusterMap): boolean {
    if (this.groups.hasNodeEnded || this.localMap.isFromOtherCluster(map)) return false;
    const isNewer = this.components.replicas.confirmMap(map) && this.notifyMapAdopted(map);
    this.components.leaderTransfers.isMapConfirmed = true;
    return isNewer;
  }

  private notifyMapAdopted(map: ClusterMap): true {
    for (const listener of this.mapListeners) listener.onMap(map);
    this.onMap(map);
    this.onBucketsChanged();
    return true;
  }

  /** Sets the function that reports whether a node's disk is full. Such nodes are not asked to lead. */
  setFullDiskLookup(isDiskFullOn: (node: NodeId) => boolean): void {
    this.components.diskHealth.isDiskFullOn = isDiskFullOn;
  }

  /** Resolves once the map, or a newer one, is durable. */
  saveMap(): Promise<void> {
    return this.components.mapSaver.save();
  }

  /** See `Replicas.rebuild`. */
  rebuildReplica(shardId: ShardId, reason: string): void {
    this.components.replicas.rebuild(shardId, reason);
  }

  /** Every replica this node holds. */
  replicas(): Iterable<RaftGroup> {
    return this.groups;
  }

  /** The replicas that wait to be rebuilt. Their old state is still on disk. */
  replicasAwaitingRebuild(): Iterable<DamagedReplica> {
    return this.components.replicas.replicasAwaitingRebuild;
  }

  /** Reports the comparisons of leaderless replicas, and schedules new ones for the shards in `requestedShardIds`. */
  compareLeaderless(requestedShardIds: readonly ShardId[]): ShardComparisons {
    return this.leaderless?.scrubScheduler.requestScrubs(requestedShardIds) ?? { comparisons: [], underWay: [] };
  }

  /** The number of shards of which this node holds leaderless data. */
  get leaderlessReplicaCount(): number {
    return this.leaderless?.localReplicas.size ?? 0;
  }

  /** Finds out for the manager which moved shards have their leaderless data. */
  get handoffSurvey(): LeaderlessService['handoffSurvey'] | undefined {
    return this.leaderless?.handoffSurvey;
  }

  /** The source of changes in leaderless buckets for this node's watchers. */
  get watchedReplicas(): WatchedReplicas | undefined {
    return this.leaderless?.watchedReplicas;
  }

  /** Multi-site support for the leaderless buckets that another site writes too. */
  get siteTombstones(): SharedTombstoneCollector | undefined {
    return this.leaderless?.siteTombstones;
  }

  /** The nodes whose disks are much slower than the rest, as far as this node knows. */
  get slowDisks(): readonly NodeDiskSpeed[] {
    return this.components.diskHealth.slowDisks;
  }

  get status(): NodeStatus {
    return this.statusOf();
  }

  /** Whether Raft messages of the node have arrived within the election timeout. True for this node. */
  hasRecentContact(node: NodeId): boolean {
    const { nodeId, raft } = this.options;
    return (
      node === nodeId || this.deps.clock.nowMs() - this.components.peers.lastContactMs(node) < raft.electionTimeoutMs
    );
  }

  /** Hot keys and slow operations. */
  get traffic(): NodeTraffic {
    return this.components.operationMetrics.traffic;
  }

  /** Returns the load served since the last call. */
  takeWorkload(): NodeWorkload {
    return this.components.operationMetrics.workMeter.take();
  }

  /** Follows a change of `MemoryAdmission.cacheFraction`. */
  resizeCaches(): void {
    if (!this.groups.hasNodeEnded) sizeCaches(this.deps, this.localMap.current);
  }

  /** The data of the log entries that all groups keep in memory. */
  get logEntryBytes(): number {
    return [...this.groups].reduce((sum, { raft }) => sum + raft.logDataBytes, 0);
  }

  /** The data of the committed entries that wait to be applied. Those of a damaged replica never will be, and do not count. */
  get unappliedBytes(): number {
    let bytes = 0;
    for (const { raft, damage } of this.groups) if (damage === undefined) bytes += raft.unappliedBytes;
    return bytes;
  }

  /** Returns the mean lag of the event loop since the last call. */
  takeLagMs(): number {
    return this.components.ticker.takeLagMs();
  }

  get processStats(): ProcessStats {
    return this.deps.processStats ?? currentProcessStats;
  }

  /** The time since the last Raft envelope from the node; 0 for this node. */
  silenceMsOf(node: NodeId): number {
    return node === this.options.nodeId ? 0 : this.deps.clock.nowMs() - this.components.peers.lastContactMs(node);
  }

  /** Whether other nodes are known to lead most of the data shards that have a replica here. */
  hasLostMostLeaderships(node: NodeId): boolean {
    const groups = [...this.groups].filter(({ shardId }) => shardId !== systemShardId);
    return 2 * groups.filter(({ leaderNode = node }) => leaderNode !== node).length > groups.length;
  }

  /** Whether the node should not lead, because its disk is slow, stalled or full, or a broken route cuts it off. */
  isUnfitToLead(node: NodeId): boolean {
    return this.components.leaderTransfers.isUnfitToLead(node);
  }

  onCallReport(listener: HostComponents['mapServer']['onCallReport']): void {
    this.components.mapServer.onCallReport = listener;
  }

  /** See `LeaderTransfers.isCutOff`. */
  avoidLeadersOn(isCutOff: (node: NodeId) => boolean): void {
    this.components.leaderTransfers.isCutOff = isCutOff;
  }

  /** See `Announcer.isMuted`. */
  muteAnnouncementsWhile(isMuted: () => boolean): void {
    this.components.announcer.isMuted = isMuted;
  }

  get haveLeadersJustMoved(): boolean {
    return this.components.leaderTransfers.haveLeadersJustMoved;
  }

  private statusOf(onlyShardId?: ShardId): NodeStatus {
    const { clock, processStats = currentProcessStats, wal, diskSpace } = this.deps;
    const { replicas, diskHealth, peers, operationMetrics, ticker, quotas } = this.components;
    const nowMs = clock.nowMs();
    const statusInputs = {
      options: this.options,
      localMap: this.localMap,
      groups: this.groups,
      processStats,
      wal,
      diskSpace,
      nowMs,
      damagedReplicas: replicas.replicasAwaitingRebuild,
      diskSpeed: diskHealth.speed,
      startedAtMs: this.startedAtMs,
      uptimeMs: Math.round(nowMs - this.startedMs),
      peers: peers.status(nowMs),
      latencies: { operations: operationMetrics.latencyStats, logSyncs: wal.syncLatencies, eventLoop: ticker.lagStats },
      counters: Object.assign({}, ...this.counterSources.map(({ counters }) => counters), this.leaderless?.counters),
    };
    const indexes = this.deps.store.indexes.progress;
    const status = nodeStatus({ ...statusInputs, indexes, buckets: quotas.bucketUsage }, onlyShardId);
    for (const source of this.statusSources) Object.assign(status, source.status);
    const { activeTransfers } = this.components.snapshotTransport;
    if (activeTransfers.length > 0) Object.assign(status, { sendingSnapshots: activeTransfers });
    const mirrors = this.mirrors?.status ?? [];
    return mirrors.length === 0 ? status : { ...status, mirrors };
  }

  /**
   * Graceful shutdown: redirects new operations, transfers leaderships and answers the operations in flight, in at most
   * 3 s. The caller closes the store, the log and the bus afterwards.
   */
  async stop(): Promise<void> {
    const { groups } = this;
    if (groups.isShuttingDown) return;
    groups.isShuttingDown = true;
    const { responder, leaderTransfers, operationServer } = this.components;
    groups.runGuarded(() => operationServer.intake.drain());
    await stopGracefully({ clock: this.deps.clock, groups, responder, leaderTransfers });
    for (const component of startOrderOf(this.components).toReversed()) component.stop?.();
    this.leaderless?.stop();
    groups.end();
    this.components.outbox.close();
  }
}
