/**
 * A node of a self-managing cluster: the Raft host plus its cluster duties. It determines the map to start from, starts
 * the host, follows the cluster map, runs failure detection, and runs the manager while it leads the system shard.
 */
import {
  type Clock,
  type NodeId,
  newestFeatureLevel,
  type Random,
  randomBetween,
  type Timer,
} from '../../base/index.js';
import {
  type ClusterMap,
  type ManagerRequest,
  type MapShard,
  managerSubject,
  type ShardReport,
} from '../../protocol/wire/index.js';
import type { NodeMetadata } from '../../storage/state-machine/index.js';
import {
  arcOf,
  type DirectoryLevel,
  Host,
  type HostOptions,
  type HostParts,
  LocalMap,
  SupersededError,
} from '../multiraft/index.js';
import { type BootstrapResult, decideBeginning } from './bootstrap.js';
import { admitMap } from './directory-marks.js';
import { FencedBus } from './fenced-bus.js';
import { checkConfiguration } from './founding-map.js';
import { enterOrRefuse, exclusionOf, GenerationCheck, type GenerationParts, mayBeRecovered } from './generations.js';
import { joinCluster, type NodeAttributes } from './joining.js';
import { LoadReporter } from './load-reporter.js';
import { ManagerServer } from './manager-server.js';
import { decodeSavedMap, encodeSavedMap, MapFollower } from './map-follower.js';
import type { NameClaim } from './name-claim.js';
import type { NodeLiveness, NodeWatch } from './node-watch.js';
import { RecoveryAgent } from './recovery-agent.js';
import { idOrNone } from './strays/census.js';
import { chooseClusterToJoin } from './strays/cluster-choice.js';
import type { StrayOptions } from './strays/precedence.js';
import { StrayWatch } from './strays/stray-watch.js';
import { checkNotReplaced, type WithdrawalParts, waitWhileStray } from './strays/withdrawal.js';
import { FailureDetector, type FailureDetectorOptions } from './swim/index.js';

export type DiskUsage = { readonly freeBytes: number | null; readonly usedBytes: number | null };

export type ClusterNodeParts = Omit<HostParts, 'maps' | 'saveMap'> & {
  readonly directoryLevel: DirectoryLevel;
  /** The claim that `beginningOf` has acquired. */
  readonly name: NameClaim;
  /** Polled periodically. A value is null if it cannot be determined. */
  readonly diskUsage: () => Promise<DiskUsage>;
  /** Restarts the node as a new incarnation. */
  readonly restart: () => void;
};

/** How a node without data starts: by bootstrapping a cluster or by joining one. */
export type Origin =
  /** `map` is the founding map from the node's configuration, and includes the node. */
  { readonly type: 'found'; readonly map: ClusterMap } | ({ readonly type: 'join' } & NodeAttributes);

export type ClusterNodeOptions = Omit<HostOptions, 'incarnation' | 'mayFound'> &
  StrayOptions & {
    readonly origin: Origin;
    readonly gossip?: Partial<FailureDetectorOptions>;
  };

const factsEveryMs = 2000;
const unknownUsage: DiskUsage = { freeBytes: null, usedBytes: null };

/**
 * Determines the map that a node starts from: its saved one, the founding map, or that of the cluster it joins. Waits
 * for other nodes where necessary. Rejects with CONFIG if the configuration contradicts the existing cluster, with
 * LOCKED if another process has the node's name, and with CLOSED if `stopping` is aborted.
 */
export async function beginningOf(
  parts: WithdrawalParts & {
    readonly random?: Random;
    readonly notebook: NodeMetadata;
    readonly name: Pick<NameClaim, 'acquire' | 'release'>;
    /** The node's log has data, even if its state is empty. */
    readonly hasData?: boolean;
    readonly directoryLevel: DirectoryLevel;
  },
  options: Pick<ClusterNodeOptions, 'cluster' | 'origin' | 'highestLevel'> & StrayOptions,
): Promise<BootstrapResult> {
  const { notebook, directoryLevel, name, ...ports } = parts;
  const asking = {
    ...ports,
    directory: directoryLevel,
    highestLevel: options.highestLevel,
    replaces: options.replaces,
  };
  const { cluster, nodeId, origin } = options;
  const reached = await notebook.firstStart();
  const bytes = await notebook.savedMap();
  const stored = bytes && decodeSavedMap(bytes);
  checkNotReplaced(directoryLevel.clusterId ?? (stored && idOrNone(stored)), options);
  const saved = stored && (await waitWhileStray(parts, options, () => ofLatestGeneration(parts, nodeId, stored)));
  if (saved !== undefined) await admitMap(saved, directoryLevel, options);
  const join = async (standing: NodeAttributes): Promise<BootstrapResult> => {
    const scope = directoryLevel.clusterId === undefined ? await chooseClusterToJoin(asking, cluster) : undefined;
    const map = await joinCluster({ ...asking, cluster, scope, name, node: joinerOf(options, standing) });
    await name.acquire(map);
    await admitMap(map, directoryLevel, options, () => notebook.saveMap(encodeSavedMap(map)));
    return { map, mayFound: false };
  };
  // A node that is missing from its own saved map was decommissioned. Starting it to join makes it join anew.
  if (origin.type === 'join') {
    if (!saved?.nodes.some(({ id }) => id === nodeId)) return join(origin);
    await name.acquire(saved);
    return { map: saved, mayFound: false };
  }
  if (saved !== undefined) {
    checkConfiguration(origin.map, saved);
    await name.acquire(saved);
    return { map: saved, mayFound: saved.epoch === 0 && reached !== 'done' };
  }
  const beginning = await decideBeginning({ ...asking, nodeId, reached, founding: origin.map });
  checkConfiguration(origin.map, beginning.map);
  const { recovery, nodes } = beginning.map;
  if (recovery?.lost.includes(nodeId) === true && nodes.every(({ id }) => id !== nodeId)) {
    if (parts.hasData === true) throw exclusionOf(nodeId, beginning.map, recovery.generation);
    // A founding node that a forced recovery removed returns empty, with its old configuration, and joins anew.
    return join(origin.map.nodes.find(({ id }) => id === nodeId) as NodeAttributes);
  }
  await name.acquire(beginning.map);
  // Persist the decision, so that a later change of the configuration is detected.
  await admitMap(beginning.map, directoryLevel, options, () => notebook.saveMap(encodeSavedMap(beginning.map)));
  return beginning;
}

/** The map to start with. Throws CONFIG if a forced recovery has gone on without this node. */
async function ofLatestGeneration(
  parts: GenerationParts & { readonly notebook: NodeMetadata },
  nodeId: NodeId,
  saved: ClusterMap,
): Promise<ClusterMap> {
  if (saved.supersededBy !== undefined) throw exclusionOf(nodeId, saved, saved.supersededBy);
  const later = mayBeRecovered(saved) ? await new GenerationCheck(parts).findLater(saved) : undefined;
  if (later === undefined) return saved;
  await enterOrRefuse(nodeId, saved, later, (map) => parts.notebook.saveMap(encodeSavedMap(map)));
  return later;
}

const joinerOf = (
  { nodeId, highestLevel = newestFeatureLevel }: Pick<ClusterNodeOptions, 'nodeId' | 'highestLevel'>,
  { zone, weight, host, region }: NodeAttributes,
) => ({
  id: nodeId,
  zone,
  weight,
  ...(host === undefined ? {} : { host }),
  ...(region === undefined ? {} : { region }),
  level: highestLevel,
});

export class ClusterNode {
  private readonly follower: MapFollower;
  private readonly manager: ManagerServer;
  private readonly loadReporter: LoadReporter;
  private readonly strays: StrayWatch;
  private factsTimer: Timer | undefined;
  private usage: DiskUsage = unknownUsage;
  /** According to the maps received in this incarnation. */
  private membership: 'unknown' | 'member' | 'removed' = 'unknown';
  private stopped = false;

  private constructor(
    private readonly parts: ClusterNodeParts,
    private readonly options: ClusterNodeOptions,
    /** Reaches only this cluster, unlike `parts.bus`. */
    readonly bus: FencedBus,
    readonly host: Host,
    readonly detector: FailureDetector,
    private readonly recovery: RecoveryAgent,
  ) {
    const { clock, logger, directoryLevel, onFatal } = parts;
    const { cluster, nodeId, highestLevel = newestFeatureLevel } = options;
    this.follower = new MapFollower({ bus, clock, logger, host, cluster, onFatal });
    this.strays = new StrayWatch(
      { ...parts, map: () => host.maps.current, isManager: () => host.system.leaderTerm > 0 },
      options,
    );
    const watch = watchOf(detector, clock);
    const levels = { highestLevel, directoryLevel };
    this.manager = new ManagerServer({
      bus,
      plainBus: parts.bus,
      clock,
      random: parts.random,
      logger,
      host,
      watch,
      cluster,
      nodeId,
      ...levels,
      onFatal,
    });
    this.loadReporter = new LoadReporter({
      clock,
      map: () => host.maps.current,
      takeWork: () => host.takeWork(),
      takeLagMs: () => host.takeLagMs(),
      program: () => host.program,
      ledShards: () => new Set([...host.replicas()].filter(({ raft }) => raft.isLeader).map(({ shardId }) => shardId)),
      bytesOf: (shard) => bytesOf(parts, host.maps.current, shard),
      send: (report) => this.sendToManager({ op: 'load', node: nodeId, ...report }),
    });
  }

  /** Starts the node from the result of `beginningOf`. Rejects if its stored data is inconsistent. */
  static async start(
    parts: ClusterNodeParts,
    options: ClusterNodeOptions,
    beginning: BootstrapResult,
  ): Promise<ClusterNode> {
    const { clock, random, logger, notebook, directoryLevel } = parts;
    const { nodeId, cluster, gossip } = options;
    const { map, mayFound } = beginning;
    const incarnation = await parts.name.beginIncarnation();
    const saveMap = async (newer: ClusterMap): Promise<void> => {
      await admitMap(newer, directoryLevel, options, () => notebook.saveMap(encodeSavedMap(newer)));
    };
    const bus = new FencedBus(parts.bus, clock, map, directoryLevel.clusterId);
    const host = await Host.start(
      { ...parts, bus, maps: new LocalMap(map, directoryLevel.clusterId), saveMap },
      { ...options, incarnation, mayFound },
    );
    const detector = new FailureDetector(
      { bus, clock, random, logger },
      { ...gossip, cluster, nodeId, life: incarnation },
    );
    const recovery = new RecoveryAgent({ ...parts, host, nodeId, incarnation, saveMap });
    const node = new ClusterNode(parts, options, bus, host, detector, recovery);
    node.run();
    return node;
  }

  private run(): void {
    const { host, detector, follower, manager } = this;
    host.onReports = (reports) => this.report(reports);
    host.onMap = (map) => this.onMap(map);
    host.statusSources.push(manager, manager.backups, this.strays);
    host.hasStrays = () => this.strays.hasServingStrays;
    detector.onMapEpoch((epoch, from) => follower.heardOf(epoch, from));
    detector.start(host.maps.current.nodes.map(({ id }) => id));
    host.recovery = this.recovery;
    this.recovery.start();
    follower.start();
    manager.start();
    this.strays.start();
    host.askForFullDisks((node) => detector.member(node)?.facts?.diskRoom === 'full');
    this.gossipFreeSpaceChanges();
    void this.refreshFacts();
  }

  private onMap(map: ClusterMap): void {
    const { detector, options } = this;
    this.bus.onMap(map);
    const known = new Set(map.nodes.map(({ id }) => id));
    detector.expect([...known]);
    for (const { nodeId } of detector.members())
      if (!known.has(nodeId) && nodeId !== options.nodeId) detector.forget(nodeId);
    if (known.has(options.nodeId)) this.onListed();
    else this.onRemoved(map);
    this.parts.name.onMap(map);
    this.follower.onMap();
    this.gossipFacts();
  }

  /** If a removed node is listed again, a new node has joined under its name. This one must not take its replicas. */
  private onListed(): void {
    if (this.membership === 'removed') {
      this.host.freeze();
      this.parts.onFatal(new SupersededError(this.options.nodeId, 'a new node that has joined under its name'));
    } else this.membership = 'member';
  }

  /**
   * A node that is removed while running stays out. One that was removed while down joins again, if it was started to
   * join.
   */
  private onRemoved({ epoch }: ClusterMap): void {
    const { logger, name, restart, onFatal } = this.parts;
    logger.warn(
      { epoch },
      'this node has been removed from the cluster: stop it, or start it with --join to add it again',
    );
    const rejoins = this.options.origin.type === 'join' && this.membership === 'unknown' && !this.follower.isConfirmed;
    this.membership = 'removed';
    name.release();
    // The next start joins, with an incarnation that gossip has not forgotten.
    if (rejoins) this.host.saveMap().then(() => this.stopped || restart(), onFatal);
  }

  /** The peers ignore the gossip of a removed node. If it has missed its removal, they merely seem dead to it. */
  private checkForMissedRemoval(): void {
    const { nodes, epoch } = this.host.maps.current;
    const dead = nodes.filter(({ id }) => this.detector.member(id)?.state === 'dead');
    if (this.membership === 'removed' || 2 * dead.length < nodes.length) return;
    const peer = dead[randomBetween(this.parts.random, 0, dead.length - 1)];
    if (peer !== undefined) this.follower.heardOf(epoch + 1, peer.id);
  }

  /** Returns false if the request is too large for a message. */
  private sendToManager(request: ManagerRequest): boolean {
    const { bus } = this;
    const payload = Buffer.from(JSON.stringify(request));
    if (payload.length > bus.maxPayloadBytes) return false;
    bus.publish('client', managerSubject(this.options.cluster), payload);
    return true;
  }

  private report(shards: readonly ShardReport[]): void {
    if (this.sendToManager({ op: 'report', node: this.options.nodeId, shards }) || shards.length < 2) return;
    const middle = shards.length >> 1;
    this.report(shards.slice(0, middle));
    this.report(shards.slice(middle));
  }

  private gossipFacts(): void {
    const { host, options } = this;
    const map = host.maps.current;
    const own = map.nodes.find(({ id }) => id === options.nodeId);
    const groups = [...host.replicas()];
    const diskRoom = this.parts.diskSpace?.state;
    const diskSpareBytes = this.parts.diskSpace?.spareBytes;
    const differingShards = groups.filter(({ difference }) => difference !== undefined).length;
    this.detector.setFacts({
      version: options.version,
      zone: own?.zone ?? '',
      weight: own?.weight ?? 0,
      groups: groups.length,
      leaders: groups.filter(({ raft }) => raft.isLeader).length,
      diskFreeBytes: this.usage.freeBytes,
      diskUsedBytes: this.usage.usedBytes,
      ...(diskRoom === undefined || diskRoom === 'roomy' ? {} : { diskRoom }),
      ...(diskSpareBytes === undefined ? {} : { diskSpareBytes }),
      ...(host.leaderlessCopies === 0 ? {} : { leaderlessCopies: host.leaderlessCopies }),
      ...(differingShards === 0 ? {} : { differingShards }),
      mapEpoch: map.epoch,
      startedAtMs: host.startedAtMs,
    });
  }

  /** Gossips a change of the free space state promptly, before other nodes try to move leadership back to this node. */
  private gossipFreeSpaceChanges(): void {
    let told = this.parts.diskSpace?.state;
    this.parts.diskSpace?.onLook(() => {
      if (this.stopped || told === this.parts.diskSpace?.state) return;
      told = this.parts.diskSpace?.state;
      this.gossipFacts();
    });
  }

  private async refreshFacts(): Promise<void> {
    const { clock, diskUsage } = this.parts;
    this.usage = await diskUsage().catch(() => unknownUsage);
    if (this.stopped) return;
    this.gossipFacts();
    this.loadReporter.look();
    this.checkForMissedRemoval();
    this.factsTimer = clock.after(factsEveryMs, () => void this.refreshFacts());
  }

  /**
   * Graceful shutdown: announces the departure, transfers leaderships, and responds to as many pending requests as
   * possible.
   */
  async stop(): Promise<void> {
    this.stopped = true;
    this.recovery.stop();
    this.strays.stop();
    this.detector.leave();
    this.factsTimer?.cancel();
    const measuring = this.loadReporter.stop();
    await this.host.stop();
    this.manager.stop();
    this.follower.stop();
    this.detector.stop();
    this.bus.stop();
    await measuring;
  }
}

async function bytesOf(
  { store, objects }: Pick<HostParts, 'store' | 'objects'>,
  { buckets }: ClusterMap,
  shard: MapShard,
): Promise<number | undefined> {
  let sum = 0;
  for (const { id, merging } of buckets) {
    const bytes = await (merging === undefined ? store : objects)?.approximateBytes(id, arcOf(shard));
    if (bytes === undefined) return undefined;
    sum += bytes;
  }
  return sum;
}

function watchOf(detector: FailureDetector, clock: Clock): NodeWatch {
  return {
    sightOf(node: NodeId): NodeLiveness {
      const member = detector.member(node);
      if (member === undefined) return { state: 'unknown', forMs: 0, lastHeardAgoMs: null, facts: undefined };
      const nowMs = clock.nowMs();
      const { state, sinceMs, lastHeardMs, facts } = member;
      const lastHeardAgoMs = Number.isFinite(lastHeardMs) ? Math.round(nowMs - lastHeardMs) : null;
      return { state, forMs: nowMs - sinceMs, lastHeardAgoMs, facts };
    },
  };
}
