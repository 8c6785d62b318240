/**
 * Builds the components of a `Host`, stage by stage, and lists the order in which they take part in turns, ticks, map
 * changes, start and stop. Each stage may use the components of the stages before it.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import { LargeResponsePacer, limitsWithBuffer } from '../../protocol/transport/index.js';
import type { ClusterMap, NodeStatus, NodeTraffic, ShardComparisons, ShardReport } from '../../protocol/wire/index.js';
import type { ClusterTime, LeaderlessService } from '../leaderless/index.js';
import { AdminServer, type NodeMirrors, type NodeRecovery } from './administration/admin-server.js';
import { MapServer } from './administration/map-server.js';
import { SystemShard } from './administration/system-shard.js';
import { Announcer } from './announcements/announcer.js';
import { BackupServer } from './backups/backup-server.js';
import { ScanSnapshots } from './backups/scan-snapshots.js';
import { ChangeServer } from './changes/change-server.js';
import { ShardLocations } from './changes/shard-locations.js';
import type { HostContext } from './context.js';
import { ReplicaComparisons } from './digests/comparisons.js';
import { DiskHealth } from './disks/disk-health.js';
import type { NodeDiskSpeed } from './disks/slow-disk.js';
import { GroupInbox } from './event-loop/group-inbox.js';
import { RaftPeers } from './event-loop/peers.js';
import { Ticker } from './event-loop/ticker.js';
import { TurnLoop } from './event-loop/turn.js';
import type { RaftGroup } from './groups/group.js';
import { RaftGroups } from './groups/groups.js';
import type { HostOptions } from './groups/options.js';
import type { HostDeps } from './host-deps.js';
import { LeaseKeeper } from './leases/lease-keeper.js';
import { BucketDropProposer } from './maintenance/bucket-drop-proposer.js';
import { ExpirySweeper } from './maintenance/expiry-sweeper.js';
import { LogTrimmer } from './maintenance/log-trimmer.js';
import { LostSplitProposer, SplitProposer } from './maintenance/split-proposer.js';
import { UniqueRuleProposer } from './maintenance/unique-rule-proposer.js';
import { MapSaver } from './map/map-saver.js';
import { OperationMetrics } from './operations/metrics/operation-metrics.js';
import { OperationResponder } from './operations/operation-responder.js';
import { OperationServer } from './operations/operation-server.js';
import { ReadBarrier } from './operations/reads/read-barrier.js';
import { ReadIndexes } from './operations/reads/read-indexes.js';
import { ShardReads } from './operations/reads/shard-reads.js';
import { TermChecks } from './operations/reads/term-checks.js';
import { ResultOutbox } from './operations/result-outbox.js';
import { ScanServer } from './operations/scans/scan-server.js';
import { OperationValidator } from './operations/validation/operation-validator.js';
import { TransactionStepValidator } from './operations/validation/step-validator.js';
import { ShardWrites } from './operations/writes/shard-writes.js';
import { BucketQuotas } from './quotas/bucket-quotas.js';
import { fixedDirectoryLevel } from './replicas/directory-level.js';
import { LeaderTransfers } from './replicas/leader-transfers.js';
import { PlacementReconciler } from './replicas/placement-reconciler.js';
import { Replicas } from './replicas/replicas.js';
import { RollbackDetector } from './replicas/rollback-detector.js';
import { StateDamageHandler } from './replicas/state-damage.js';
import { LogRetention } from './snapshots/log-retention.js';
import { SnapshotTransport } from './snapshots/snapshot-transport.js';
import { applyBucketSettings, storeCounters } from './stores.js';
import { LockResolver, type TransactionClient } from './transactions/lock-resolver.js';

/** Calls back into the host, for what is set or started only after the components are built. */
export type HostHooks = {
  readonly leaderless: () => LeaderlessService | undefined;
  readonly transactionClient: () => TransactionClient | undefined;
  readonly mirrors: () => NodeMirrors | undefined;
  readonly recovery: () => NodeRecovery | undefined;
  readonly hasStrays: () => boolean;
  readonly onReports: (reports: readonly ShardReport[]) => void;
  readonly status: (onlyShardId?: ShardId) => NodeStatus;
  readonly traffic: () => NodeTraffic;
  readonly compareLeaderless: (requestedShardIds: readonly ShardId[]) => ShardComparisons;
};

/** Beside the context, it carries the dependencies of the host that only one component takes. */
type FullContext = HostContext & HostDeps;
type WithPeers = ReturnType<typeof buildPeers>;
type WithRequestPath = WithPeers & ReturnType<typeof buildRequestPath>;
type WithReplication = WithRequestPath & ReturnType<typeof buildReplication>;
type WithMaintenance = WithReplication & ReturnType<typeof buildMaintenance>;
type WithEventLoop = WithMaintenance & ReturnType<typeof buildEventLoop>;
export type HostComponents = WithEventLoop & ReturnType<typeof buildAdministration>;

/** A component that must be started, stopped, or both. */
type Startable = { start?(): void; stop?(): void };

/** Receives every adopted map, after the local replicas have been updated for it. */
export type AdoptedMapListener = { onMap(map: ClusterMap): void };

/** Contributes counters to the node's status. Their keys are the public metric names. */
export type CounterSource = { readonly counters: Readonly<Record<string, number>> };

/** The maximum wait of a large response in the send queue. A client retries after 400 ms without a response. */
const maxLargeResponseWaitMs = 300;

export function buildContext(deps: HostDeps & { readonly clock: ClusterTime }, options: HostOptions): FullContext {
  const { directoryLevel = fixedDirectoryLevel } = deps;
  return { ...deps, directoryLevel, options, groups: new RaftGroups(deps) };
}

/** The links to the other nodes, the disk health that travels over them, and the transfers that follow from it. */
export function buildPeers(context: FullContext) {
  const peers = new RaftPeers(context.bus, context.clock, context.options, context.logger, context.startIds);
  const diskHealth = new DiskHealth({ ...context, peers });
  return { peers, diskHealth, leaderTransfers: new LeaderTransfers({ ...context, diskHealth }) };
}

/** The path of results back to clients. */
function buildResponsePath(context: FullContext) {
  const { bus, clock, localMap, groups, options } = context;
  const largeResponses = new LargeResponsePacer(
    bus,
    clock,
    maxLargeResponseWaitMs,
    limitsWithBuffer(options.limits.maxQueuedResponseBytes),
  );
  const outbox = new ResultOutbox(
    bus,
    () => localMap.current.epoch,
    largeResponses,
    groups,
    () => clock.wallMs(),
  );
  const operationMetrics = new OperationMetrics(context);
  const responder = new OperationResponder({
    outbox,
    options,
    operationMetrics,
    isMirror: (bucketId) => localMap.bucket(bucketId)?.mirror !== undefined,
  });
  return { largeResponses, outbox, operationMetrics, responder };
}

/** The path of client requests: writes, reads, leases, changes and scans, and their responses. */
export function buildRequestPath(
  context: FullContext,
  { peers }: WithPeers,
  { leaderless, transactionClient }: HostHooks,
) {
  const { largeResponses, outbox, operationMetrics, responder } = buildResponsePath(context);
  const lockResolver = new LockResolver({ ...context, client: transactionClient });
  const quotas = new BucketQuotas(context);
  const writes = new ShardWrites({ ...context, responder, quotas });
  const leaseKeeper = new LeaseKeeper({ ...context, responder });
  const termChecks = new TermChecks(context);
  const readIndexes = new ReadIndexes({
    ...context,
    confirm: (group, done) => readBarrier.confirm(group, 'wholeShard', done),
  });
  const readBarrier: ReadBarrier = new ReadBarrier({ ...context, lockResolver, termChecks, readIndexes });
  const reads = new ShardReads({
    ...context,
    largeResponses,
    responder,
    lockResolver,
    leases: leaseKeeper,
    quotas,
    readBarrier,
    termChecks,
  });
  const validator = new OperationValidator({ ...context, responder });
  const stepValidator = new TransactionStepValidator(context);
  const operationServer = new OperationServer({
    ...context,
    validator,
    stepValidator,
    responder,
    writes,
    reads,
    leaderless,
    quotas,
  });
  const changeServer = new ChangeServer({ ...context, readBarrier, peers });
  const scanSnapshots = new ScanSnapshots({ ...context, readBarrier });
  const pointOperationCount = (): number => outbox.results;
  const scanServer = new ScanServer({
    ...context,
    largeResponses,
    readBarrier,
    scanSnapshots,
    leaderless,
    pointOperationCount,
  });
  return {
    outbox,
    operationMetrics,
    responder,
    lockResolver,
    quotas,
    writes,
    leaseKeeper,
    termChecks,
    reads,
    readBarrier,
    operationServer,
    readIndexes,
    changeServer,
    scanSnapshots,
    scanServer,
  };
}

/** The lifecycle of the local replicas: opening, repair, comparison, placement and snapshots. */
export function buildReplication(
  context: FullContext,
  { peers, leaderTransfers, writes, readBarrier, leaseKeeper }: WithRequestPath,
  hooks: HostHooks,
) {
  const { clock, store, localMap, options } = context;
  const mapSaver = new MapSaver(localMap, context.saveMap);
  const persistMap = (): Promise<void> => mapSaver.save();
  const listeners = { removalListeners: [writes, readBarrier, leaseKeeper], splitListeners: [leaseKeeper] };
  const hasRecentContact = (node: NodeId): boolean =>
    clock.nowMs() - peers.lastContactMs(node) < options.raft.electionTimeoutMs;
  const replicas = new Replicas({ ...context, ...listeners, persistMap, hasRecentContact });
  const onRollback = (): void => hooks.leaderless()?.localReplicas.onRollback();
  const rollbackDetector = new RollbackDetector({ ...context, peers, replicas, onRollback });
  const { claims, splitReplicas } = replicas;
  store.setArcResolver((shardId) => claims.claimedArcOf(shardId));
  store.splitter.listener = splitReplicas;
  const damageHandler = new StateDamageHandler({ ...context, replicas, readBarrier, peers });
  const onOutvoted = (group: RaftGroup, index: number, canReplace: boolean): void =>
    damageHandler.onOutvoted(group, index, canReplace, clock.nowMs());
  const comparisons = new ReplicaComparisons({ ...context, onOutvoted });
  const placement = new PlacementReconciler({ ...context, replicas, leaderTransfers, onReports: hooks.onReports });
  const retention = new LogRetention({ ...context, peers });
  const snapshotTransport = new SnapshotTransport({
    ...context,
    files: context.snapshotFiles,
    splitReplicas,
    retention,
  });
  return {
    mapSaver,
    replicas,
    rollbackDetector,
    damageHandler,
    onOutvoted,
    comparisons,
    placement,
    retention,
    snapshotTransport,
  };
}

/** Background work on logs and keys, and the components that only observe them. */
export function buildMaintenance(context: FullContext, { replicas, retention }: WithReplication) {
  return {
    trimmer: new LogTrimmer({ ...context, retention }),
    sweeper: new ExpirySweeper({ ...context, splitReplicas: replicas.splitReplicas }),
    bucketDropProposer: new BucketDropProposer(context),
    uniqueRuleProposer: new UniqueRuleProposer(context),
    splitProposer: new SplitProposer(context),
    announcer: new Announcer(context),
    shardLocations: new ShardLocations(context.localMap, context.groups),
  };
}

/**
 * The event loop with the components that it notifies, the periodic tick with its tasks, and the inbox of Raft
 * messages.
 */
export function buildEventLoop(context: FullContext, components: WithMaintenance, hooks: HostHooks) {
  const {
    peers,
    diskHealth,
    outbox,
    operationMetrics,
    lockResolver,
    quotas,
    writes,
    leaseKeeper,
    reads,
    readIndexes,
    changeServer,
  } = components;
  const { termChecks, readBarrier, rollbackDetector, damageHandler, comparisons, placement, snapshotTransport } =
    components;
  const { trimmer, bucketDropProposer, uniqueRuleProposer, splitProposer, announcer, shardLocations } = components;
  const turnLoop = new TurnLoop({
    ...context,
    snapshots: snapshotTransport,
    links: peers,
    beforeVote: (node) => hooks.leaderless()?.clockPoll.pollBeforeVoteRequest(node),
    subscribers: {
      proposers: [writes],
      readIndexRequester: readBarrier,
      // Writes come first, because their clients have already waited for the log and a majority.
      appliedListeners: [writes, readBarrier, leaseKeeper, changeServer, announcer, quotas],
      roleListeners: [writes, leaseKeeper, changeServer, announcer, quotas],
      leaderListeners: [shardLocations],
      membershipListeners: [peers],
      // Reads produce responses, so they precede the outbox. Raft messages leave before client responses, because
      // the node waits for the replies to them.
      flushers: [writes, reads, termChecks, peers, outbox, operationMetrics, changeServer],
    },
  });
  // Local faults are detected before those of peers, and both before replicas and leaders are moved.
  const tasks = [
    trimmer,
    diskHealth,
    components.leaderTransfers,
    damageHandler,
    peers,
    termChecks,
    readIndexes,
    readBarrier,
    changeServer,
    leaseKeeper,
    bucketDropProposer,
    comparisons,
    placement,
    lockResolver,
    writes,
    uniqueRuleProposer,
    splitProposer,
    new LostSplitProposer(context),
    quotas,
    components.scanSnapshots,
    components.retention,
  ];
  const ticker = new Ticker({ ...context, peers, tasks });
  const inbox = new GroupInbox({ ...context, peers, ticker, diskFitness: diskHealth, rollbackDetector });
  return { turnLoop, ticker, inbox };
}

/** The services for backups, the manager, operators and map requests. */
export function buildAdministration(context: FullContext, components: WithEventLoop, hooks: HostHooks) {
  const { diskHealth, readBarrier, leaseKeeper, changeServer, replicas, comparisons, onOutvoted } = components;
  const { leaderless, compareLeaderless, status, traffic, mirrors, recovery } = hooks;
  const backupServer = new BackupServer({ ...context, leaderless });
  const systemShard = new SystemShard({ ...context, readBarrier });
  const slowDisks = (): readonly NodeDiskSpeed[] => diskHealth.slowDisks;
  const adminServer = new AdminServer({
    ...context,
    replicas,
    systemShard,
    leaseKeeper,
    changeServer,
    backupServer,
    comparisons,
    onOutvoted,
    slowDisks,
    compareLeaderless,
    status,
    traffic,
    mirrors,
    recovery,
    scanSnapshots: components.scanSnapshots,
  });
  const mapServer = new MapServer({ ...context, hasStrays: hooks.hasStrays });
  return { backupServer, systemShard, adminServer, mapServer };
}

/** The components in the order in which they start. They stop in reverse order. */
export const startOrderOf = (components: HostComponents): readonly Startable[] => [
  components.damageHandler,
  components.rollbackDetector,
  components.inbox,
  components.termChecks,
  components.operationServer,
  components.readIndexes,
  components.changeServer,
  components.scanSnapshots,
  components.scanServer,
  components.snapshotTransport,
  components.comparisons,
  components.adminServer,
  components.replicas,
  components.trimmer,
  components.sweeper,
  components.quotas,
  components.mapServer,
  components.placement,
  // The periodic tick starts last, when all the components that it calls are ready.
  components.ticker,
];

/** The components in the order in which they receive a new cluster map. */
export const mapListenersOf = (
  deps: HostDeps,
  components: HostComponents,
  hooks: HostHooks,
): readonly AdoptedMapListener[] => [
  // The links to other nodes come first, because a message to a node without a link is dropped.
  components.peers,
  components.snapshotTransport,
  { onMap: (map) => applyBucketSettings(deps, map) },
  components.bucketDropProposer,
  components.uniqueRuleProposer,
  components.splitProposer,
  components.operationServer,
  components.changeServer,
  components.quotas,
  components.announcer,
  components.backupServer,
  components.leaderTransfers,
  components.placement,
  { onMap: () => hooks.leaderless()?.onMap() },
];

/** The components whose counters appear in the node's status and metrics. */
export function counterSourcesOf(deps: HostDeps, components: HostComponents): CounterSource[] {
  const storeCounterSource: CounterSource = {
    get counters() {
      return storeCounters(deps);
    },
  };
  return [
    storeCounterSource,
    components.rollbackDetector,
    components.turnLoop,
    components.inbox,
    components.reads,
    components.writes,
    components.leaseKeeper,
    components.responder,
    components.operationServer,
    components.scanServer,
    components.changeServer,
    components.readIndexes,
    components.peers,
    components.outbox,
    components.trimmer,
    components.sweeper,
    components.snapshotTransport,
    components.replicas,
    components.diskHealth,
    components.damageHandler,
    components.comparisons,
    components.announcer,
    components.lockResolver,
    components.backupServer,
    components.quotas,
    components.termChecks,
    components.scanSnapshots,
    components.retention,
    ...(deps.memory === undefined ? [] : [deps.memory]),
  ];
}
