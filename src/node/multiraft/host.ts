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
import { ClusterTime, Leaderless, type Sites, type WatchedReplicas } from '../leaderless/index.js';
import type { NodeMirrors, NodeRecovery } from './administration/admin-server.js';
import { nodeStatus, type Program, thisProgram } from './administration/status.js';
import type { SystemShard } from './administration/system-shard.js';
import type { ChangeServer } from './changes/change-server.js';
import type { ShardLocations } from './changes/shard-locations.js';
import type { SlowDiskOf } from './disks/slow-disk.js';
import type { Group } from './groups/group.js';
import type { RaftGroups } from './groups/groups.js';
import type { HostOptions } from './groups/options.js';
import type { HostParts } from './host-parts.js';
import type { LocalMap } from './map/local-map.js';
import type { Work } from './operations/work-meter.js';
import { stopGracefully } from './replicas/graceful-stop.js';
import type { DamagedReplica } from './replicas/open-groups.js';
import { sizeCaches, useBuckets } from './stores.js';
import type { TransactionClient } from './transactions/lock-resolver.js';
import {
  buildAdministration,
  buildEventLoop,
  buildMaintenance,
  buildPeers,
  buildReplication,
  buildRequestPath,
  buildShared,
  type Components,
  type Counting,
  counterSourcesOf,
  type HostHooks,
  type MapFollower,
  mapFollowersOf,
  startOrderOf,
} from './wiring.js';

export class Host {
  /** A clock with the cluster's wall time, by which expiry times are set and checked. */
  readonly clusterClock: Clock;
  readonly maps: LocalMap;
  readonly system: SystemShard;
  /** The in-process channel for this node's own client. */
  readonly door: LocalChannel;
  /** The source of changes for this node's watchers. */
  readonly changes: ChangeServer;
  readonly homes: ShardLocations;
  readonly startedAtMs: number;
  private readonly startedMs: number;
  private readonly groups: RaftGroups;
  private readonly components: Components;
  private leaderless: Leaderless | undefined;
  private readonly mapFollowers: readonly MapFollower[];
  /** The sources of the status counters. Components outside the host add their own. */
  readonly counting: Counting[];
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
  onBuckets: () => void = () => {};
  /** Undefined until the node is serving. */
  mirrors: NodeMirrors | undefined;
  recovery: NodeRecovery | undefined;
  /** Whether nodes of another cluster with the same name answer clients too. */
  hasStrays: () => boolean = () => false;
  /** Components outside the host that add fields to its status. */
  readonly statusSources: { readonly status: Partial<NodeStatus> }[] = [];

  private constructor(
    private readonly parts: HostParts & { readonly clock: ClusterTime },
    private readonly options: HostOptions,
  ) {
    const hooks = this.hooks();
    const shared = buildShared(parts, options);
    const withPeers = buildPeers(shared);
    const withRequestPath = { ...withPeers, ...buildRequestPath(shared, withPeers, hooks) };
    const withReplication = { ...withRequestPath, ...buildReplication(shared, withRequestPath, hooks) };
    const withMaintenance = { ...withReplication, ...buildMaintenance(shared, withReplication) };
    const withEventLoop = { ...withMaintenance, ...buildEventLoop(shared, withMaintenance, hooks) };
    const components = { ...withEventLoop, ...buildAdministration(shared, withEventLoop, hooks) };

    this.components = components;
    this.mapFollowers = mapFollowersOf(parts, components, hooks);
    this.counting = counterSourcesOf(parts, components);
    this.groups = shared.groups;
    this.maps = parts.maps;
    this.system = components.system;
    this.door = components.operations.door;
    this.changes = components.changes;
    this.homes = components.homes;
    this.clusterClock = parts.clock;
    this.startedAtMs = parts.clock.wallMs();
    this.startedMs = parts.clock.nowMs();
  }

  private hooks(): HostHooks {
    return {
      leaderless: () => this.leaderless,
      transactionClient: () => this.transactionClient,
      mirrors: () => this.mirrors,
      recovery: () => this.recovery,
      hasStrays: () => this.hasStrays(),
      onReports: (reports) => this.onReports(reports),
      status: (only) => this.statusOf(only),
      traffic: () => this.traffic,
      compareLeaderless: (order) => this.compareLeaderless(order),
    };
  }

  /** Opens and starts this node's replicas. Rejects if its data is inconsistent. */
  static async start(given: HostParts, options: HostOptions): Promise<Host> {
    // Log entries are stamped, and TTLs checked, with the cluster's time, so that one wrong wall clock cannot expire
    // keys.
    const parts = { ...given, clock: new ClusterTime(given.clock) };
    const host = new Host(parts, options);
    host.components.peers.onMap(host.maps.current);
    useBuckets(parts, host.maps.current);
    await host.components.replicas.open();
    await host.components.rollback.open();
    const { objects: store } = parts;
    if (store !== undefined)
      host.leaderless = await Leaderless.start({ ...parts, store, keepMap: () => host.saveMap() }, options);
    parts.wal.forgetRecovered();
    for (const part of startOrderOf(host.components)) part.start();
    return host;
  }

  /** Coarse timers for periodic work outside the host. They end with the host. */
  get ticks(): Pick<Clock, 'after'> {
    return this.components.ticker;
  }

  /** Includes the group in the next turn, after code outside the host has changed it. */
  wake(group: Group): void {
    this.groups.mark(group);
  }

  /** For a forced recovery: no replica sends, votes or serves again in this incarnation. */
  freeze(): void {
    this.groups.end();
  }

  /** Whether a replica's state is in transition, because of a snapshot, a split or a removal. */
  get isReplacingState(): boolean {
    return this.components.replicas.isChangingState || [...this.groups].some(({ installing }) => installing);
  }

  /** See `Replicas.hurryRemovals`. */
  hurryRemovals(): void {
    this.components.replicas.hurryRemovals();
  }

  /** Adopts a newer cluster map, and ignores an older or foreign one. Throws CONFIG if it places keys differently. */
  adoptMap(map: ClusterMap): boolean {
    return !this.groups.hasEnded && this.components.replicas.adopt(map) && this.tookOver(map);
  }

  /**
   * Like `adoptMap`, for a map that was the manager's current one during this incarnation. Local replicas that this map
   * does not place on this node are removed.
   */
  confirmMap(map: ClusterMap): boolean {
    if (this.groups.hasEnded || this.maps.isForeign(map)) return false;
    return this.components.replicas.confirm(map) && this.tookOver(map);
  }

  private tookOver(map: ClusterMap): true {
    for (const follower of this.mapFollowers) follower.onMap(map);
    this.onMap(map);
    this.onBuckets();
    return true;
  }

  /** Sets the function that reports whether a node's disk is full. Such nodes are not asked to lead. */
  askForFullDisks(isFullOn: (node: NodeId) => boolean): void {
    this.components.disks.askForFullDisks(isFullOn);
  }

  /** Resolves once the map, or a newer one, is durable. */
  saveMap(): Promise<void> {
    return this.components.saver.save();
  }

  /** See `Replicas.rebuild`. */
  rebuildReplica(shardId: ShardId, reason: string): void {
    this.components.replicas.rebuild(shardId, reason);
  }

  /** Every replica this node holds. */
  replicas(): Iterable<Group> {
    return this.groups;
  }

  /** The replicas that wait to be rebuilt. Their old state is still on disk. */
  givenUp(): Iterable<DamagedReplica> {
    return this.components.replicas.waiting;
  }

  /** Reports the comparisons of leaderless replicas, and schedules new ones for the shards in `order`. */
  compareLeaderless(order: readonly ShardId[]): ShardComparisons {
    return this.leaderless?.comparing.tell(order) ?? { comparisons: [], underWay: [] };
  }

  /** The number of shards of which this node holds leaderless data. */
  get leaderlessCopies(): number {
    return this.leaderless?.copies.size ?? 0;
  }

  /** The source of changes in leaderless buckets for this node's watchers. */
  get watchedCopies(): WatchedReplicas | undefined {
    return this.leaderless?.watched;
  }

  /** Multi-site support for the leaderless buckets that another site writes too. */
  get sites(): Sites | undefined {
    return this.leaderless?.sites;
  }

  /** The nodes whose disks are much slower than the rest, as far as this node knows. */
  get slowDisks(): readonly SlowDiskOf[] {
    return this.components.disks.slowOnes;
  }

  get status(): NodeStatus {
    return this.statusOf();
  }

  /** Whether Raft messages of the node have arrived within the election timeout. True for this node. */
  hears(node: NodeId): boolean {
    const { nodeId, raft } = this.options;
    return (
      node === nodeId || this.parts.clock.nowMs() - this.components.peers.lastHeardMs(node) < raft.electionTimeoutMs
    );
  }

  /** Hot keys and slow operations. */
  get traffic(): NodeTraffic {
    return this.components.times.traffic;
  }

  /** Returns the load served since the last call. */
  takeWork(): Work {
    return this.components.times.work.take();
  }

  /** Follows a change of `MemoryAdmission.cachePart`. */
  resizeCaches(): void {
    if (!this.groups.hasEnded) sizeCaches(this.parts, this.maps.current);
  }

  /** The data of the log entries that all groups keep in memory. */
  get logEntryBytes(): number {
    return [...this.groups].reduce((sum, { raft }) => sum + raft.logDataBytes, 0);
  }

  /** Returns the mean lag of the event loop since the last call. */
  takeLagMs(): number {
    return this.components.ticker.takeLagMs();
  }

  get program(): Program {
    return this.parts.program ?? thisProgram;
  }

  /** The time since the last Raft envelope from the node; 0 for this node. */
  silenceMsOf(node: NodeId): number {
    return node === this.options.nodeId ? 0 : this.parts.clock.nowMs() - this.components.peers.lastHeardMs(node);
  }

  /** Whether other nodes are known to lead most of the data shards that have a replica here. */
  isDisplaced(node: NodeId): boolean {
    const groups = [...this.groups].filter(({ shardId }) => shardId !== systemShardId);
    return 2 * groups.filter(({ leaderNode = node }) => leaderNode !== node).length > groups.length;
  }

  /** Whether the node's disk is slow or full. */
  hasUnfitDisk(node: NodeId): boolean {
    return this.components.disks.isUnfit(node);
  }

  private statusOf(only?: ShardId): NodeStatus {
    const { clock, program = thisProgram, wal, diskSpace } = this.parts;
    const { replicas, disks, peers, times, ticker, bounds } = this.components;
    const nowMs = clock.nowMs();
    const facts = {
      options: this.options,
      maps: this.maps,
      groups: this.groups,
      program,
      wal,
      diskSpace,
      nowMs,
      damaged: replicas.waiting,
      diskSpeed: disks.speed,
      startedAtMs: this.startedAtMs,
      uptimeMs: Math.round(nowMs - this.startedMs),
      peers: peers.status(nowMs),
      latencies: { operations: times.figures, logSyncs: wal.syncLatencies, eventLoop: ticker.delays },
      counters: Object.assign({}, ...this.counting.map(({ counters }) => counters), this.leaderless?.counters),
    };
    const status = nodeStatus({ ...facts, indexes: this.parts.store.indexes.progress, buckets: bounds.uses }, only);
    for (const source of this.statusSources) Object.assign(status, source.status);
    const { sentNow } = this.components.snapshots;
    if (sentNow.length > 0) Object.assign(status, { sendingSnapshots: sentNow });
    const mirrors = this.mirrors?.status ?? [];
    return mirrors.length === 0 ? status : { ...status, mirrors };
  }

  /**
   * Graceful shutdown: redirects new operations, transfers leaderships and answers the operations in flight, in at most
   * 3 s. The caller closes the store, the log and the bus afterwards.
   */
  async stop(): Promise<void> {
    const { groups } = this;
    if (groups.isParting) return;
    groups.isParting = true;
    await stopGracefully({
      clock: this.parts.clock,
      groups,
      answers: this.components.answers,
      isUnfit: (node) => this.components.disks.isUnfit(node),
    });
    for (const part of startOrderOf(this.components).toReversed()) part.stop?.();
    this.leaderless?.stop();
    groups.end();
    this.components.outbox.close();
  }
}
