/** Runs a node's Raft groups on one event loop. A failed log write or a broken invariant is fatal: `onFatal` must end the process. */
import type { Clock, Logger, NodeId, Random, ShardId } from '../../base/index.js';
import { type Bus, holding, LargeAnswers, type LocalChannel } from '../../protocol/transport/index.js';
import type {
  ClusterMap,
  NodeLatencies,
  NodeStatus,
  NodeTraffic,
  ShardComparisons,
  ShardReport,
} from '../../protocol/wire/index.js';
import {
  type NodeMetadata,
  type SnapshotFiles,
  type StateMachine,
  wantedIndexes,
} from '../../storage/state-machine/index.js';
import type { Wal } from '../../storage/wal/index.js';
import { ClusterTime, Leaderless, type Sites, shareMemory, type WatchedCopies } from '../leaderless/index.js';
import { AdminServer, type NodeMirrors, type NodeRecovery } from './administration/admin-server.js';
import { MapServer } from './administration/map-server.js';
import { nodeStatus, type Program, thisProgram } from './administration/status.js';
import { SystemShard } from './administration/system-shard.js';
import { Announcer } from './announcements/announcer.js';
import { BackupServer } from './backups/backup-server.js';
import { ChangeServer } from './changes/change-server.js';
import { ShardHomes } from './changes/shard-homes.js';
import { Comparisons } from './digests/comparisons.js';
import type { DiskRoom } from './disks/disk-room.js';
import { Disks } from './disks/disks.js';
import type { SlowDiskOf } from './disks/slow-disk.js';
import { GroupInbox } from './event-loop/group-inbox.js';
import { RaftPeers } from './event-loop/peers.js';
import { Ticker } from './event-loop/ticker.js';
import { TurnLoop } from './event-loop/turn.js';
import type { Group } from './groups/group.js';
import { RaftGroups } from './groups/groups.js';
import type { MemoryRoom } from './groups/memory-room.js';
import type { HostOptions } from './groups/options.js';
import { LeaseKeeper } from './leases/lease-keeper.js';
import { BucketDrops } from './maintenance/bucket-drops.js';
import { ExpirySweeper } from './maintenance/expiry-sweeper.js';
import { LogTrimmer } from './maintenance/log-trimmer.js';
import { LostSplitNews, SplitNews } from './maintenance/split-news.js';
import { UniqueRules } from './maintenance/unique-rules.js';
import { foundingView, type LocalMap } from './map/local-map.js';
import { MapSaver } from './map/map-saver.js';
import { Answers } from './operations/answers.js';
import { OperationServer } from './operations/operation-server.js';
import { ReadIndexes } from './operations/read-indexes.js';
import { ShardReads } from './operations/reads.js';
import { ResultOutbox } from './operations/result-outbox.js';
import { ScanServer } from './operations/scan-server.js';
import { StepValidator } from './operations/step-validator.js';
import { TimedOperations, type TracedOperation } from './operations/timed-operations.js';
import { Validator } from './operations/validator.js';
import type { Work } from './operations/work-meter.js';
import { ShardWrites } from './operations/writes.js';
import { BucketBounds } from './quotas/bucket-bounds.js';
import { type DirectoryLevel, fixedDirectoryLevel } from './replicas/directory-level.js';
import { stopGracefully } from './replicas/graceful-stop.js';
import type { DamagedReplica } from './replicas/open-groups.js';
import { Placement } from './replicas/placement.js';
import { Replicas } from './replicas/replicas.js';
import { RollbackWatch } from './replicas/rollback-watch.js';
import { StateDamage } from './replicas/state-damage.js';
import { SnapshotMover } from './snapshots/snapshot-mover.js';
import { LockResolver, type TransactionDoor } from './transactions/lock-resolver.js';

export type HostParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly bus: Bus;
  readonly wal: Wal;
  readonly store: StateMachine;
  /** For leaderless buckets: a store of their own over the same engine. Absent: none are served. */
  readonly objects?: StateMachine;
  readonly notebook: NodeMetadata;
  readonly snapshotFiles: SnapshotFiles;
  /** Absent: there is always room. */
  readonly room?: DiskRoom;
  /** Absent: its memory has no bound. */
  readonly memory?: MemoryRoom | undefined;
  readonly maps: LocalMap;
  /** Makes a copy of the map durable, for the next start to begin from. Absent: the map never changes. */
  readonly saveMap?: (map: ClusterMap) => Promise<void>;
  /** What was wrong with the state of a shard that is not here any more; undefined: nothing. */
  readonly lostState?: (shardId: ShardId) => string | undefined;
  /** Told once why the node is to start again over a new engine: see `StateDamageParts`. */
  readonly renewState?: (reason: string) => void;
  /** Stops the node in good order and starts it again. */
  readonly restart?: () => void;
  /** Absent: the map never changes. */
  readonly directoryLevel?: DirectoryLevel;
  /** Told of operations whose callers are in a trace. Absent: nobody gathers traces. */
  readonly onTraced?: ((traced: TracedOperation) => void) | undefined;
  /** Absent: the one that runs. */
  readonly program?: Program;
  /** Called once; the node must stop at once, without answering anything more. */
  readonly onFatal: (error: unknown) => void;
};

/** Has a beginning and an end of its own. */
type Living = { start(): void; stop?(): void };

/** Is told of every map that is taken over, once the replicas here follow it. */
type MapFollower = { onMap(map: ClusterMap): void };

/** Tells figures of the node's status, under the names that users know. */
type Counting = { readonly counters: Readonly<Record<string, number>> };

/** A client asks again for what was not answered for 400 ms. */
const maxLargeWaitMs = 300;

export class Host {
  /** Its wall time is the cluster's, by which expiry times are set and judged. */
  readonly clusterClock: Clock;
  readonly maps: LocalMap;
  readonly system: SystemShard;
  /** For the client of this process. */
  readonly door: LocalChannel;
  /** For the watchers of this node. */
  readonly changes: ChangeServer;
  readonly homes: ShardHomes;
  readonly startedAtMs: number;
  private readonly startedMs: number;
  private readonly groups: RaftGroups;
  private readonly peers: RaftPeers;
  private readonly disks: Disks;
  private readonly answers: Answers;
  private readonly outbox: ResultOutbox;
  private readonly held: Replicas;
  private readonly rollback: RollbackWatch;
  private readonly saver: MapSaver;
  private readonly bounds: BucketBounds;
  private leaderless: Leaderless | undefined;
  /** In the order in which they start. */
  private readonly living: readonly Living[];
  private readonly mapFollowers: readonly MapFollower[];
  /** Parts outside the host add theirs. */
  readonly counting: Counting[];
  private readonly latencies: () => NodeLatencies;
  private readonly times: TimedOperations;
  /** Told, about every second, of the shards led here that are not as the map wants them; not when there are none. */
  onReports: (reports: readonly ShardReport[]) => void = () => {};
  /** Told of every map that is taken over. */
  onMap: (map: ClusterMap) => void = () => {};
  /** To the other shards of transactions: of the client of this process. Absent until there is one. */
  transactionDoor: TransactionDoor | undefined;
  /** Told afterwards: buckets may have gone. */
  onBuckets: () => void = () => {};
  /** Absent until the node serves. */
  mirrors: NodeMirrors | undefined;
  recovery: NodeRecovery | undefined;
  /** Parts outside the host that add fields to its status. */
  readonly statusSources: { readonly status: Partial<NodeStatus> }[] = [];

  private constructor(
    private readonly parts: HostParts & { readonly clock: ClusterTime },
    private readonly options: HostOptions,
  ) {
    const { clock, logger, bus, wal, store, maps, directoryLevel = fixedDirectoryLevel } = parts;
    const groups = new RaftGroups(parts);
    const shared = { ...parts, directoryLevel, options, groups };

    const peers = new RaftPeers(bus, clock, options, logger);
    const disks = new Disks({ ...shared, peers });
    const isUnfit = (node: NodeId): boolean => disks.isUnfit(node);

    const largeAnswers = new LargeAnswers(bus, clock, maxLargeWaitMs, holding(options.limits.maxHeldAnswerBytes));
    const outbox = new ResultOutbox(
      bus,
      () => maps.current.epoch,
      largeAnswers,
      groups,
      () => clock.wallMs(),
    );
    const times = new TimedOperations(parts);
    const answers = new Answers({ outbox, options, times });
    const settling = new LockResolver({ ...shared, door: () => this.transactionDoor });
    const bounds = new BucketBounds(shared);
    const writes = new ShardWrites({ ...shared, answers, bounds });
    const leases = new LeaseKeeper({ ...shared, answers });
    const reads = new ShardReads({ ...shared, largeAnswers, answers, settling, leases, bounds });
    const judge = new Validator({ ...shared, answers });
    const stepJudge = new StepValidator(shared);
    const leaderless = (): Leaderless | undefined => this.leaderless;
    const operations = new OperationServer({ ...shared, judge, stepJudge, answers, writes, reads, leaderless, bounds });
    const readIndexes = new ReadIndexes({ ...shared, reads });
    const changes = new ChangeServer({ ...shared, reads, peers });
    const scans = new ScanServer({ ...shared, largeAnswers, readIndexes, leaderless, demand: () => outbox.results });

    const saver = new MapSaver(maps, parts.saveMap);
    const keepMap = (): Promise<void> => saver.save();
    const followers = { removalFollowers: [writes, reads, leases], cutFollowers: [leases] };
    const isHeard = (node: NodeId): boolean => clock.nowMs() - peers.lastHeardMs(node) < options.raft.electionTimeoutMs;
    const replicas = new Replicas({ ...shared, ...followers, keepMap, isHeard }, options);
    const onRollback = (): void => this.leaderless?.copies.onRollback();
    const rollback = new RollbackWatch({ ...shared, peers, replicas, onRollback });
    const { claims, halves } = replicas;
    store.useArcs((shardId) => claims.arcOf(shardId));
    store.splitter.follower = halves;
    const damage = new StateDamage({ ...shared, replicas, reads, peers });
    const onOutvoted = (group: Group, index: number, mayGo: boolean): void =>
      damage.outvote(group, index, mayGo, clock.nowMs());
    const comparisons = new Comparisons({ ...shared, onOutvoted });
    const onReports = (reports: readonly ShardReport[]): void => this.onReports(reports);
    const placement = new Placement({ ...shared, replicas, isUnfit, onReports });
    const snapshots = new SnapshotMover({ ...shared, files: parts.snapshotFiles, halves });
    const trimmer = new LogTrimmer(shared);
    const sweeper = new ExpirySweeper({ ...shared, halves });
    const bucketDrops = new BucketDrops(shared);
    const uniqueRules = new UniqueRules(shared);
    const splitNews = new SplitNews(shared);
    const announcer = new Announcer(shared);
    const homes = new ShardHomes(maps, groups);

    const turns = new TurnLoop({
      ...{ clock, logger, groups, wal, store, snapshots },
      links: peers,
      beforeVote: (node) => this.leaderless?.poll.beforeVote(node),
      subscribers: {
        proposers: [writes],
        readAsker: reads,
        // Writes first: who waits for one has waited for the log and a majority already.
        appliedFollowers: [writes, reads, leases, changes, announcer, bounds],
        roleFollowers: [writes, leases, changes, announcer, bounds],
        leaderFollowers: [homes],
        membershipFollowers: [peers],
        // Reads make answers, so they come before those leave. What is for other nodes leaves first: their answers are waited for.
        turnEnders: [reads, peers, outbox, times, changes],
      },
    });
    // What is wrong here is known before others are looked at, and both before replicas and leaders are moved.
    const duties = [
      ...[trimmer, disks, damage, peers, readIndexes, changes, leases, bucketDrops, comparisons, placement],
      ...[settling, writes, uniqueRules, splitNews, new LostSplitNews(shared), bounds],
    ];
    const ticker = new Ticker({ clock, groups, peers, duties });
    const wasSplit = (shardId: ShardId): boolean => maps.halvesOf(shardId).length > 0;
    const inbox = new GroupInbox({ ...shared, peers, ticker, fitness: disks, wasSplit, rollback });

    const backups = new BackupServer({ ...shared, leaderless });
    const system = new SystemShard({ ...shared, reads });
    const slowDisks = (): readonly SlowDiskOf[] => disks.slowOnes;
    const status = (only?: ShardId): NodeStatus => this.statusOf(only);
    const traffic = (): NodeTraffic => this.traffic;
    const compareLeaderless = (order: readonly ShardId[]): ShardComparisons => this.compareLeaderless(order);
    const admin = new AdminServer({
      ...shared,
      ...{ replicas, system, leases, backups, comparisons, compareLeaderless, onOutvoted, slowDisks, status, traffic },
      mirrors: () => this.mirrors,
      recovery: () => this.recovery,
    });
    const mapServer = new MapServer(shared);

    this.times = times;
    this.maps = maps;
    this.system = system;
    this.door = operations.door;
    this.changes = changes;
    this.homes = homes;
    this.clusterClock = clock;
    this.startedAtMs = clock.wallMs();
    this.startedMs = clock.nowMs();
    this.groups = groups;
    this.peers = peers;
    this.disks = disks;
    this.answers = answers;
    this.outbox = outbox;
    this.held = replicas;
    this.rollback = rollback;
    this.saver = saver;
    this.bounds = bounds;
    // Time begins when everybody is there.
    this.living = [
      ...[damage, rollback, inbox, operations, readIndexes, changes, scans, snapshots, comparisons, admin, replicas],
      ...[trimmer, sweeper, bounds, mapServer, placement, ticker],
    ];
    // The links first: what is for a node without one is lost.
    this.mapFollowers = [
      peers,
      snapshots,
      { onMap: (map) => useBuckets(parts, map) },
      bucketDrops,
      uniqueRules,
      splitNews,
      operations,
      changes,
      bounds,
      announcer,
      backups,
      placement,
      { onMap: () => this.leaderless?.onMap() },
    ];
    this.latencies = () => ({
      operations: times.figures,
      logSyncs: wal.syncLatencies,
      eventLoop: ticker.delays,
    });
    const caches: Counting = {
      get counters() {
        return storeCounters(parts);
      },
    };
    this.counting = [
      ...[caches, rollback],
      ...[turns, inbox, reads, writes, leases, answers, operations, scans, changes, readIndexes, peers, outbox],
      ...[trimmer, sweeper, snapshots, replicas, disks, damage, comparisons, announcer, settling, backups, bounds],
      ...(parts.memory === undefined ? [] : [parts.memory]),
    ];
  }

  /** Brings up the replicas of this node. Rejects when its data do not fit together. */
  static async start(given: HostParts, options: HostOptions): Promise<Host> {
    // Log entries are stamped, and TTLs judged, by the cluster's time: one wrong wall clock must not expire keys.
    const parts = { ...given, clock: new ClusterTime(given.clock) };
    const host = new Host(parts, options);
    host.peers.onMap(host.maps.current);
    useBuckets(parts, host.maps.current);
    await host.held.open();
    await host.rollback.open();
    const { objects: store } = parts;
    if (store !== undefined)
      host.leaderless = await Leaderless.start({ ...parts, store, maps: foundingView(parts.maps) }, options);
    for (const part of host.living) part.start();
    return host;
  }

  /** Something was done to the group from outside: it is part of the next turn. */
  wake(group: Group): void {
    this.groups.mark(group);
  }

  /** For a forced recovery: no replica sends, votes or serves again in this life. */
  freeze(): void {
    this.groups.end();
  }

  /** Whether the state of a replica is between two positions, or two arcs. */
  get isReplacingState(): boolean {
    return this.held.isChangingState || [...this.groups].some(({ installing }) => installing);
  }

  /** Takes a newer cluster map over; an older one changes nothing. Throws CONFIG when it is not of this cluster. */
  adoptMap(map: ClusterMap): boolean {
    return !this.groups.hasEnded && this.held.adopt(map) && this.tookOver(map);
  }

  /** The same with the manager's own map, as of a moment in this life: replicas it does not place here are removed. */
  confirmMap(map: ClusterMap): boolean {
    return !this.groups.hasEnded && this.held.confirm(map) && this.tookOver(map);
  }

  private tookOver(map: ClusterMap): true {
    for (const follower of this.mapFollowers) follower.onMap(map);
    this.onMap(map);
    this.onBuckets();
    return true;
  }

  /** Nodes whose disks are full, as they tell themselves, are not asked to lead. */
  askForFullDisks(isFullOn: (node: NodeId) => boolean): void {
    this.disks.askForFullDisks(isFullOn);
  }

  /** Resolves once the map, or a newer one, is durable. */
  saveMap(): Promise<void> {
    return this.saver.save();
  }

  /** See `Replicas.rebuild`. */
  rebuildReplica(shardId: ShardId, reason: string): void {
    this.held.rebuild(shardId, reason);
  }

  /** Every replica this node holds. */
  replicas(): Iterable<Group> {
    return this.groups;
  }

  /** The replicas that wait to be rebuilt. Their old state is still here. */
  givenUp(): Iterable<DamagedReplica> {
    return this.held.waiting;
  }

  /** What came of comparing leaderless copies; those in `order` are compared anew. */
  compareLeaderless(order: readonly ShardId[]): ShardComparisons {
    return this.leaderless?.comparing.tell(order) ?? { comparisons: [], underWay: [] };
  }

  /** Shards of whose leaderless data something is here. */
  get leaderlessCopies(): number {
    return this.leaderless?.copies.size ?? 0;
  }

  /** Of leaderless buckets, for the watchers of this node. */
  get watchedCopies(): WatchedCopies | undefined {
    return this.leaderless?.watched;
  }

  /** Of leaderless buckets that another site writes as well. */
  get sites(): Sites | undefined {
    return this.leaderless?.sites;
  }

  /** Nodes whose disks are much slower than others', as far as this one knows. */
  get slowDisks(): readonly SlowDiskOf[] {
    return this.disks.slowOnes;
  }

  get status(): NodeStatus {
    return this.statusOf();
  }

  /** Busy keys and slow operations. */
  get traffic(): NodeTraffic {
    return this.times.traffic;
  }

  /** What was answered since the last call. */
  takeWork(): Work {
    return this.times.work.take();
  }

  /** Since the process began. */
  get processorMs(): number {
    return (this.parts.program ?? thisProgram).processorMs ?? 0;
  }

  private statusOf(only?: ShardId): NodeStatus {
    const { clock, program = thisProgram, wal, room } = this.parts;
    const nowMs = clock.nowMs();
    const facts = {
      options: this.options,
      groups: this.groups,
      ...{ program, wal, room },
      damaged: this.held.waiting,
      diskSpeed: this.disks.speed,
      startedAtMs: this.startedAtMs,
      uptimeMs: Math.round(nowMs - this.startedMs),
      peers: this.peers.status(nowMs),
      latencies: this.latencies(),
      counters: Object.assign({}, ...this.counting.map(({ counters }) => counters), this.leaderless?.counters),
    };
    const status = nodeStatus(
      { ...facts, indexes: this.parts.store.indexes.progress, buckets: this.bounds.uses },
      only,
    );
    for (const source of this.statusSources) Object.assign(status, source.status);
    const mirrors = this.mirrors?.status ?? [];
    return mirrors.length === 0 ? status : { ...status, mirrors };
  }

  /**
   * Clean shutdown: new operations go elsewhere, leaderships are handed over, operations in flight are answered (for
   * at most 3 s in all). The caller closes store, log and bus afterwards.
   */
  async stop(): Promise<void> {
    const { groups } = this;
    if (groups.isParting) return;
    groups.isParting = true;
    await stopGracefully({
      clock: this.parts.clock,
      groups,
      answers: this.answers,
      isUnfit: (node) => this.disks.isUnfit(node),
    });
    for (const part of [...this.living].reverse()) part.stop?.();
    this.leaderless?.stop();
    groups.end();
    this.outbox.close();
  }
}

function storeCounters({ store, objects }: Pick<HostParts, 'store' | 'objects'>): Readonly<Record<string, number>> {
  const { cacheHits, cacheMisses, cachedBytes, valueFiles } = store.statistics;
  const other = objects?.statistics;
  return {
    cacheHits: cacheHits + (other?.cacheHits ?? 0),
    cacheMisses: cacheMisses + (other?.cacheMisses ?? 0),
    cachedBytes: cachedBytes + (other?.cachedBytes ?? 0),
    removalsDropped: store.removals.droppedRecords,
    expiryHintsPruned: store.hints.prunedHints,
    entriesAppliedAlone: store.oldValues.counters.entriesAppliedAlone,
    valueFileBytes: valueFiles?.bytes ?? 0,
    valueFileLiveBytes: valueFiles?.liveBytes ?? 0,
    valueFileWrittenBytes: valueFiles?.writtenBytes ?? 0,
    valueFileMovedBytes: valueFiles?.movedBytes ?? 0,
  };
}

function useBuckets({ store, objects }: Pick<HostParts, 'store' | 'objects'>, { buckets, epoch }: ClusterMap): void {
  shareMemory(store, objects, buckets);
  store.hints.useBuckets(buckets);
  store.indexes.use(wantedIndexes(buckets), epoch);
}
