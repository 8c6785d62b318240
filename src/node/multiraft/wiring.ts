/**
 * Builds the components of a `Host`, stage by stage, and lists the order in which they take part in turns, ticks, map
 * changes, start and stop. Each stage may use the components of the stages before it.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import { holding, LargeResponses } from '../../protocol/transport/index.js';
import type { ClusterMap, NodeStatus, NodeTraffic, ShardComparisons, ShardReport } from '../../protocol/wire/index.js';
import type { ClusterTime, Leaderless } from '../leaderless/index.js';
import { AdminServer, type NodeMirrors, type NodeRecovery } from './administration/admin-server.js';
import { MapServer } from './administration/map-server.js';
import { SystemShard } from './administration/system-shard.js';
import { Announcer } from './announcements/announcer.js';
import { BackupServer } from './backups/backup-server.js';
import { ScanSnapshots } from './backups/scan-snapshots.js';
import { ChangeServer } from './changes/change-server.js';
import { ShardLocations } from './changes/shard-locations.js';
import { Comparisons } from './digests/comparisons.js';
import { Disks } from './disks/disks.js';
import type { SlowDiskOf } from './disks/slow-disk.js';
import { GroupInbox } from './event-loop/group-inbox.js';
import { RaftPeers } from './event-loop/peers.js';
import { Ticker } from './event-loop/ticker.js';
import { TurnLoop } from './event-loop/turn.js';
import type { Group } from './groups/group.js';
import { RaftGroups } from './groups/groups.js';
import type { HostOptions } from './groups/options.js';
import type { HostParts } from './host-parts.js';
import { LeaseKeeper } from './leases/lease-keeper.js';
import { BucketDrops } from './maintenance/bucket-drops.js';
import { ExpirySweeper } from './maintenance/expiry-sweeper.js';
import { LogTrimmer } from './maintenance/log-trimmer.js';
import { LostSplitProposer, SplitProposer } from './maintenance/split-proposer.js';
import { UniqueRules } from './maintenance/unique-rules.js';
import { MapSaver } from './map/map-saver.js';
import { Answers } from './operations/answers.js';
import { FollowerReads } from './operations/follower-reads.js';
import { OperationServer } from './operations/operation-server.js';
import { ReadIndexes } from './operations/read-indexes.js';
import { ShardReads } from './operations/reads.js';
import { ResultOutbox } from './operations/result-outbox.js';
import { ScanServer } from './operations/scan-server.js';
import { StepValidator } from './operations/step-validator.js';
import { TermChecks } from './operations/term-checks.js';
import { TimedOperations } from './operations/timed-operations.js';
import { Validator } from './operations/validator.js';
import { ShardWrites } from './operations/writes.js';
import { BucketQuotas } from './quotas/bucket-quotas.js';
import { fixedDirectoryLevel } from './replicas/directory-level.js';
import { Placement } from './replicas/placement.js';
import { Replicas } from './replicas/replicas.js';
import { RollbackWatch } from './replicas/rollback-watch.js';
import { StateDamage } from './replicas/state-damage.js';
import { LogRetention } from './snapshots/log-retention.js';
import { SnapshotMover } from './snapshots/snapshot-mover.js';
import { storeCounters, useBuckets } from './stores.js';
import { LockResolver, type TransactionClient } from './transactions/lock-resolver.js';

/** Calls back into the host, for what is set or started only after the components are built. */
export type HostHooks = {
  readonly leaderless: () => Leaderless | undefined;
  readonly transactionClient: () => TransactionClient | undefined;
  readonly mirrors: () => NodeMirrors | undefined;
  readonly recovery: () => NodeRecovery | undefined;
  readonly hasStrays: () => boolean;
  readonly onReports: (reports: readonly ShardReport[]) => void;
  readonly status: (only?: ShardId) => NodeStatus;
  readonly traffic: () => NodeTraffic;
  readonly compareLeaderless: (order: readonly ShardId[]) => ShardComparisons;
};

type Shared = ReturnType<typeof buildShared>;
type WithPeers = ReturnType<typeof buildPeers>;
type WithRequestPath = WithPeers & ReturnType<typeof buildRequestPath>;
type WithReplication = WithRequestPath & ReturnType<typeof buildReplication>;
type WithMaintenance = WithReplication & ReturnType<typeof buildMaintenance>;
type WithEventLoop = WithMaintenance & ReturnType<typeof buildEventLoop>;
export type Components = WithEventLoop & ReturnType<typeof buildAdministration>;

/** A component that must be started, and possibly stopped. */
type Startable = { start(): void; stop?(): void };

/** Receives every adopted map, after the local replicas have been updated for it. */
export type MapFollower = { onMap(map: ClusterMap): void };

/** Contributes counters to the node's status. Their keys are the public metric names. */
export type Counting = { readonly counters: Readonly<Record<string, number>> };

/** The maximum wait of a large response in the send queue. A client retries after 400 ms without a response. */
const maxLargeWaitMs = 300;

/** The dependencies that every component receives. */
export function buildShared(parts: HostParts & { readonly clock: ClusterTime }, options: HostOptions) {
  const { directoryLevel = fixedDirectoryLevel } = parts;
  return { ...parts, directoryLevel, options, groups: new RaftGroups(parts) };
}

/** The links to the other nodes, and the disk health that travels over them. */
export function buildPeers(shared: Shared) {
  const peers = new RaftPeers(shared.bus, shared.clock, shared.options, shared.logger);
  const disks = new Disks({ ...shared, peers });
  return { peers, disks };
}

/** The path of client requests: writes, reads, leases, changes and scans, and their responses. */
export function buildRequestPath(shared: Shared, { peers }: WithPeers, { leaderless, transactionClient }: HostHooks) {
  const { bus, clock, maps, groups, options } = shared;
  const largeAnswers = new LargeResponses(bus, clock, maxLargeWaitMs, holding(options.limits.maxHeldAnswerBytes));
  const outbox = new ResultOutbox(
    bus,
    () => maps.current.epoch,
    largeAnswers,
    groups,
    () => clock.wallMs(),
  );
  const times = new TimedOperations(shared);
  const answers = new Answers({ outbox, options, times });
  const lockResolver = new LockResolver({ ...shared, client: transactionClient });
  const bounds = new BucketQuotas(shared);
  const writes = new ShardWrites({ ...shared, answers, bounds });
  const leases = new LeaseKeeper({ ...shared, answers });
  const termChecks = new TermChecks(shared);
  const reads = new ShardReads({ ...shared, largeAnswers, answers, lockResolver, leases, bounds, termChecks });
  const followerReads = new FollowerReads({ ...shared, largeAnswers, answers, reads, termChecks });
  const judge = new Validator({ ...shared, answers });
  const stepJudge = new StepValidator(shared);
  const operations = new OperationServer({
    ...shared,
    judge,
    stepJudge,
    answers,
    writes,
    reads,
    followerReads,
    leaderless,
    bounds,
  });
  const readIndexes = new ReadIndexes({ ...shared, reads, termChecks });
  const changes = new ChangeServer({ ...shared, reads, peers });
  const scanSnapshots = new ScanSnapshots({ ...shared, reads });
  const demand = (): number => outbox.results;
  const scans = new ScanServer({ ...shared, largeAnswers, readIndexes, scanSnapshots, leaderless, demand });
  return {
    outbox,
    times,
    answers,
    lockResolver,
    bounds,
    writes,
    leases,
    termChecks,
    reads,
    followerReads,
    operations,
    readIndexes,
    changes,
    scanSnapshots,
    scans,
  };
}

/** The lifecycle of the local replicas: opening, repair, comparison, placement and snapshots. */
export function buildReplication(
  shared: Shared,
  { peers, disks, writes, reads, leases }: WithRequestPath,
  hooks: HostHooks,
) {
  const { clock, store, maps, options } = shared;
  const saver = new MapSaver(maps, shared.saveMap);
  const keepMap = (): Promise<void> => saver.save();
  const followers = { removalFollowers: [writes, reads, leases], cutFollowers: [leases] };
  const isHeard = (node: NodeId): boolean => clock.nowMs() - peers.lastHeardMs(node) < options.raft.electionTimeoutMs;
  const replicas = new Replicas({ ...shared, ...followers, keepMap, isHeard }, options);
  const onRollback = (): void => hooks.leaderless()?.copies.onRollback();
  const rollback = new RollbackWatch({ ...shared, peers, replicas, onRollback });
  const { claims, halves } = replicas;
  store.useArcs((shardId) => claims.arcOf(shardId));
  store.splitter.follower = halves;
  const damage = new StateDamage({ ...shared, replicas, reads, peers });
  const onOutvoted = (group: Group, index: number, mayGo: boolean): void =>
    damage.outvote(group, index, mayGo, clock.nowMs());
  const comparisons = new Comparisons({ ...shared, onOutvoted });
  const isUnfit = (node: NodeId): boolean => disks.isUnfit(node);
  const placement = new Placement({ ...shared, replicas, isUnfit, onReports: hooks.onReports });
  const retention = new LogRetention({ ...shared, peers });
  const snapshots = new SnapshotMover({ ...shared, files: shared.snapshotFiles, halves, retention, isHeard });
  return { saver, replicas, rollback, damage, onOutvoted, comparisons, placement, retention, snapshots };
}

/** Background work on logs and keys, and the components that only observe them. */
export function buildMaintenance(shared: Shared, { replicas, retention }: WithReplication) {
  return {
    trimmer: new LogTrimmer({ ...shared, retention }),
    sweeper: new ExpirySweeper({ ...shared, halves: replicas.halves }),
    bucketDrops: new BucketDrops(shared),
    uniqueRules: new UniqueRules(shared),
    splitNews: new SplitProposer(shared),
    announcer: new Announcer(shared),
    homes: new ShardLocations(shared.maps, shared.groups),
  };
}

/**
 * The event loop with the components that it notifies, the periodic tick with its tasks, and the inbox of Raft
 * messages.
 */
export function buildEventLoop(shared: Shared, built: WithMaintenance, hooks: HostHooks) {
  const { clock, logger, groups, wal, store, maps } = shared;
  const { peers, disks, outbox, times, lockResolver, bounds, writes, leases, reads, readIndexes, changes } = built;
  const { termChecks, followerReads, rollback, damage, comparisons, placement, snapshots } = built;
  const { trimmer, bucketDrops, uniqueRules, splitNews, announcer, homes } = built;
  const turns = new TurnLoop({
    clock,
    logger,
    groups,
    wal,
    store,
    snapshots,
    links: peers,
    beforeVote: (node) => hooks.leaderless()?.poll.beforeVote(node),
    subscribers: {
      proposers: [writes],
      readAsker: reads,
      // Writes come first, because their clients have already waited for the log and a majority.
      appliedFollowers: [writes, reads, leases, changes, announcer, bounds],
      roleFollowers: [writes, leases, changes, announcer, bounds],
      leaderFollowers: [homes],
      membershipFollowers: [peers],
      // Reads produce responses, so they precede the outbox. Raft messages leave before client responses, because
      // the node waits for the replies to them.
      turnEnders: [writes, reads, followerReads, termChecks, peers, outbox, times, changes],
    },
  });
  // Local faults are detected before those of peers, and both before replicas and leaders are moved.
  const duties = [
    trimmer,
    disks,
    damage,
    peers,
    termChecks,
    readIndexes,
    changes,
    leases,
    bucketDrops,
    comparisons,
    placement,
    lockResolver,
    writes,
    uniqueRules,
    splitNews,
    new LostSplitProposer(shared),
    bounds,
    built.scanSnapshots,
    built.retention,
  ];
  const ticker = new Ticker({ clock, groups, peers, duties });
  const wasSplit = (shardId: ShardId): boolean => maps.halvesOf(shardId).length > 0;
  const inbox = new GroupInbox({ ...shared, peers, ticker, fitness: disks, wasSplit, rollback });
  return { turns, ticker, inbox };
}

/** The services for backups, the manager, operators and map requests. */
export function buildAdministration(shared: Shared, built: WithEventLoop, hooks: HostHooks) {
  const { disks, reads, leases, changes, replicas, comparisons, onOutvoted } = built;
  const { leaderless, compareLeaderless, status, traffic, mirrors, recovery } = hooks;
  const backups = new BackupServer({ ...shared, leaderless });
  const system = new SystemShard({ ...shared, reads });
  const slowDisks = (): readonly SlowDiskOf[] => disks.slowOnes;
  const admin = new AdminServer({
    ...shared,
    replicas,
    system,
    leases,
    changes,
    backups,
    comparisons,
    onOutvoted,
    slowDisks,
    compareLeaderless,
    status,
    traffic,
    mirrors,
    recovery,
    scanSnapshots: built.scanSnapshots,
  });
  const mapServer = new MapServer({ ...shared, hasStrays: hooks.hasStrays });
  return { backups, system, admin, mapServer };
}

/** The components in the order in which they start. They stop in reverse order. */
export const startOrderOf = (all: Components): readonly Startable[] => [
  all.damage,
  all.rollback,
  all.inbox,
  all.termChecks,
  all.operations,
  all.readIndexes,
  all.changes,
  all.scanSnapshots,
  all.scans,
  all.snapshots,
  all.comparisons,
  all.admin,
  all.replicas,
  all.trimmer,
  all.sweeper,
  all.bounds,
  all.mapServer,
  all.placement,
  // The periodic tick starts last, when all the components that it calls are ready.
  all.ticker,
];

/** The components in the order in which they receive a new cluster map. */
export const mapFollowersOf = (parts: HostParts, all: Components, hooks: HostHooks): readonly MapFollower[] => [
  // The links to other nodes come first, because a message to a node without a link is dropped.
  all.peers,
  all.snapshots,
  { onMap: (map) => useBuckets(parts, map) },
  all.bucketDrops,
  all.uniqueRules,
  all.splitNews,
  all.operations,
  all.changes,
  all.bounds,
  all.announcer,
  all.backups,
  all.placement,
  { onMap: () => hooks.leaderless()?.onMap() },
];

/** The components whose counters appear in the node's status and metrics. */
export function counterSourcesOf(parts: HostParts, all: Components): Counting[] {
  const caches: Counting = {
    get counters() {
      return storeCounters(parts);
    },
  };
  return [
    caches,
    all.rollback,
    all.turns,
    all.inbox,
    all.reads,
    all.writes,
    all.leases,
    all.answers,
    all.operations,
    all.scans,
    all.changes,
    all.readIndexes,
    all.peers,
    all.outbox,
    all.trimmer,
    all.sweeper,
    all.snapshots,
    all.replicas,
    all.disks,
    all.damage,
    all.comparisons,
    all.announcer,
    all.lockResolver,
    all.backups,
    all.bounds,
    all.termChecks,
    all.followerReads,
    all.scanSnapshots,
    all.retention,
    ...(parts.memory === undefined ? [] : [parts.memory]),
  ];
}
