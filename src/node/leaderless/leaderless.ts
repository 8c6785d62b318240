/**
 * Leaderless (Dynamo-style) buckets on one node. This file connects the parts: the local replicas (`replicas/`), the
 * CRDTs that they store (`crdt/`), the read and write coordinators (`coordinator/`), and anti-entropy
 * (`anti-entropy/`). Every dependency is a port, so that a simulation can replace it.
 */
import { isRingraftError, type NodeId } from '../../base/index.js';
import type { BusRuntime } from '../../protocol/transport/index.js';
import {
  ConditionKind,
  decodeEdit,
  decodeMergeRequest,
  isReadKind,
  type MapBucket,
  type MergeRequest,
  type Merging,
  type Operation,
  OperationKind,
  type OperationResult,
  type ScanRequest,
} from '../../protocol/wire/index.js';
import { isUnreadable, type LeaderlessStore } from '../../storage/state-machine/index.js';
import type { Wal } from '../../storage/wal/index.js';
import { CausalStability } from './anti-entropy/causal-stability.js';
import { ClockExchange } from './anti-entropy/clock-exchange.js';
import { HandoffBacklog } from './anti-entropy/handoff-backlog.js';
import { HandoffSurvey } from './anti-entropy/handoff-survey.js';
import { ReplicaMaintenance } from './anti-entropy/maintenance.js';
import { ScrubScheduler } from './anti-entropy/scrub-scheduler.js';
import { SharedTombstoneCollector } from './anti-entropy/shared-tombstone-collector.js';
import { SyncClient } from './anti-entropy/sync-client.js';
import { SyncServer } from './anti-entropy/sync-server.js';
import { TombstoneCollector } from './anti-entropy/tombstone-collector.js';
import type { LeaderlessContext } from './context.js';
import { type CoordinatedRequest, keyOf, refusalResult } from './coordinator/coordinated-request.js';
import { LargeObjectAdmission, type LargeObjectAdmissionDeps } from './coordinator/large-objects.js';
import { ReadCoordinator } from './coordinator/reads.js';
import { type ScanPageCallback, type ScanPageLimits, scanReplicas } from './coordinator/scans.js';
import { UpdateReceiver } from './coordinator/update-receiver.js';
import { WriteCoordinator } from './coordinator/writes.js';
import { decodeObject } from './crdt/crdt-object.js';
import { groupEditsByField } from './crdt/edits.js';
import { ClockPoll } from './nodes/clock-poll.js';
import type { ClusterTime } from './nodes/cluster-time.js';
import { HybridClock } from './nodes/hybrid-clock.js';
import { LeaderlessPeers, PeerRequest } from './nodes/peers.js';
import { PlacementFence } from './nodes/placement-fence.js';
import { PreferenceList } from './nodes/preference-list.js';
import { Journal } from './replicas/journal.js';
import { ReplicaSet } from './replicas/replica-set.js';
import { ReplicaSplitter } from './replicas/replica-splitter.js';
import { LeaderlessLayout, type LeaderlessMapSource } from './replicas/shard-layout.js';
import { noSharedBuckets } from './replicas/shared-buckets.js';
import { BackupReader } from './watching/backup-reader.js';
import { WatchedReplicas } from './watching/watched-replicas.js';

export type LeaderlessDeps = Pick<BusRuntime, 'bus' | 'logger' | 'random'> & {
  /**
   * The cluster time. This module polls the peers' wall clocks to maintain it, even if there are no leaderless buckets.
   */
  readonly clock: ClusterTime;
  readonly wal: Wal;
  /** A separate store, which no Raft group writes to. */
  readonly store: LeaderlessStore;
  readonly localMap: LeaderlessMapSource;
  /** Resolves once the current cluster map is durable. */
  readonly persistMap: () => Promise<void>;
  /** Absent if the node has no memory limit. */
  readonly memory?:
    | (LargeObjectAdmissionDeps['memory'] & { acceptsUpdate(bytes: number, pendingWriteBytes: number): boolean })
    | undefined;
  readonly onFatal: (error: unknown) => void;
};

export type LeaderlessServiceOptions = {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly limits: Pick<LargeObjectAdmissionDeps, 'maxPendingWriteBytes'>;
};

export type LeaderlessBucket = MapBucket & { readonly merging: Merging };
export const isLeaderless = (bucket: MapBucket): bucket is LeaderlessBucket => bucket.merging !== undefined;

/**
 * Returns the reason to refuse an operation that a leaderless bucket cannot serve, mostly because it needs a total
 * order of writes.
 */
function unsupportedReason(
  { kind, condition, clientId, maxOldValueBytes, lease }: Operation,
  { name, mirror }: LeaderlessBucket,
): string | undefined {
  if (kind === OperationKind.TakeOver) {
    return mirror === undefined ? `bucket ${name} is not a mirror of a bucket in another cluster` : undefined;
  }
  if (kind >= OperationKind.GrantLease || lease !== undefined)
    return `bucket ${name} is leaderless and does not support leases or locks; use a sharded or ordered bucket`;
  const prefix = `bucket ${name} is leaderless and does not support`;
  if (kind === OperationKind.Purge || kind === OperationKind.History)
    return `${prefix} history or purge, because it keeps no older versions`;
  if (condition !== ConditionKind.None) return `${prefix} conditions; use a sharded or ordered bucket`;
  if (maxOldValueBytes > 0) return `${prefix} getdel; use get and then del`;
  return clientId.length > 0 ? `${prefix} request ids; omit the id, or use a sharded or ordered bucket` : undefined;
}

/** No client waits longer than this for one attempt. */
const maxAttemptWaitMs = 3200;

function buildContext(
  deps: LeaderlessDeps,
  options: LeaderlessServiceOptions,
  fence: PlacementFence,
): LeaderlessContext {
  const { clock, random, logger, bus, store, localMap, memory } = deps;
  const layout = new LeaderlessLayout(localMap);
  const preferenceList: PreferenceList = new PreferenceList(layout, options.nodeId, clock, fence, (node) =>
    peers.isUnreachable(node),
  );
  const journal = new Journal(deps);
  const localReplicas = new ReplicaSet({
    ...deps,
    journal,
    layout,
    startsComplete: (shardId, firstEpoch) => preferenceList.startsComplete(shardId, firstEpoch),
    isReplica: (shardId) => preferenceList.isReplica(shardId),
    shared: () => preferenceList.shared,
  });
  const peers: LeaderlessPeers = new LeaderlessPeers({
    bus,
    clock,
    layout,
    fence,
    ...options,
  });
  return {
    clock,
    random,
    logger,
    store,
    journal,
    localReplicas,
    layout,
    peers,
    preferenceList,
    clusterTime: clock,
    hybridClock: new HybridClock(clock),
    clockPoll: new ClockPoll({ logger, clusterTime: clock, peers, preferenceList }),
    buckets: () => localMap.current.buckets.filter((bucket) => isLeaderless(bucket) && !bucket.isRemoved),
    acceptsUpdate: (bytes) => memory?.acceptsUpdate(bytes, store.pendingWriteBytes) ?? true,
    isDiskBehind: () => memory?.isDiskBehind(store.pendingWriteBytes) ?? false,
    // The replica of an unreadable value has already been marked as damaged, and the requester tries another one.
    onFatal: (error) => {
      if (!isUnreadable(error)) deps.onFatal(error);
    },
  };
}

/** The components that make replicas converge in the background, and that collect tombstones once they have. */
function buildAntiEntropy(context: LeaderlessContext, localMap: LeaderlessMapSource, reads: ReadCoordinator) {
  const clockExchange: ClockExchange = new ClockExchange({
    ...context,
    onBehind: (replica, node) => syncClient.scheduleSync(replica, node),
  });
  const syncClient = new SyncClient({
    ...context,
    maxBytesPerSecond: () => localMap.current.settings.snapshotBytesPerSecond,
    clockOf: (node, shardId) => clockExchange.peerClockOf(node, shardId),
    onIgnored: (node, shardId) => clockExchange.onSyncIgnored(node, shardId),
  });
  new SyncServer(context);
  const scrubScheduler = new ScrubScheduler({ ...context, reads });
  reads.onContradiction = (shardId) => scrubScheduler.reportContradiction(shardId);
  const stability = new CausalStability(context);
  const tombstoneCollector = new TombstoneCollector({ ...context, stability });
  const siteTombstones = new SharedTombstoneCollector({ ...context, stability });
  const handoffBacklog = new HandoffBacklog(context);
  const maintenance = new ReplicaMaintenance({ ...context, handoffBacklog });
  const repairTasks = [syncClient, maintenance, scrubScheduler, tombstoneCollector, siteTombstones];
  const handoffSurvey = new HandoffSurvey({ ...context, stability });
  return { clockExchange, handoffBacklog, handoffSurvey, scrubScheduler, siteTombstones, repairTasks };
}

export class LeaderlessService {
  private readonly peers: LeaderlessPeers;
  private readonly preferenceList: PreferenceList;
  private readonly layout: LeaderlessLayout;
  private readonly replicaSplitter: ReplicaSplitter;
  private readonly fence: PlacementFence;
  private readonly context: LeaderlessContext;
  readonly clockPoll: ClockPoll;
  readonly localReplicas: ReplicaSet;
  readonly scrubScheduler: ScrubScheduler;
  readonly handoffSurvey: HandoffSurvey;
  readonly watchedReplicas: WatchedReplicas;
  /** Reads whole buckets for backups. */
  readonly backupReader: BackupReader;
  /** Collects the tombstones of buckets that another site also writes. */
  readonly siteTombstones: SharedTombstoneCollector;
  private readonly readCoordinator: ReadCoordinator;
  private readonly writeCoordinator: WriteCoordinator;
  private readonly components: readonly { start?(): void; stop(): void }[];
  private readonly counterSources: readonly { readonly counters: Readonly<Record<string, number>> }[];

  private isStopped = false;
  private sharedBuckets = noSharedBuckets;

  private constructor(
    private readonly deps: LeaderlessDeps,
    options: LeaderlessServiceOptions,
  ) {
    const fence = new PlacementFence(deps, options.nodeId);
    const context = buildContext(deps, options, fence);
    const { store, layout, preferenceList, journal, localReplicas, peers, clockPoll } = context;
    const largeObjectAdmission = new LargeObjectAdmission({
      ...deps,
      maxPendingWriteBytes: options.limits.maxPendingWriteBytes,
    });
    const readCoordinator = new ReadCoordinator({ ...context, largeObjectAdmission });
    const writeCoordinator = new WriteCoordinator({ ...context, largeObjectAdmission, reads: readCoordinator });
    const { clockExchange, handoffBacklog, handoffSurvey, scrubScheduler, siteTombstones, repairTasks } =
      buildAntiEntropy(context, deps.localMap, readCoordinator);
    store.setArcResolver((shardId) => {
      // A child shard is opened just before the layout has it.
      const shard = layout.shard(shardId) ?? layout.nextLayout?.shard(shardId);
      return { start: shard?.arcStart ?? 0, end: shard?.arcEnd ?? 0 };
    });
    journal.onFlush = () => writeCoordinator.flush();
    const receiver = new UpdateReceiver(context);
    peers.onReachable = () => clockExchange.sendSoon();
    const onSplit = (): void => {
      clockExchange.onSplit();
      receiver.onSplit();
      localReplicas.createMissing(layout.current);
      this.onMap();
    };
    const replicaSplitter = new ReplicaSplitter({ ...deps, journal, localReplicas, layout, onSplit });
    this.layout = layout;
    this.fence = fence;
    this.handoffSurvey = handoffSurvey;
    this.replicaSplitter = replicaSplitter;
    // Silence would make the sender count this node as unreachable.
    peers.registerHandler(PeerRequest.Scan, (_from, _request, _respond, { refuse }) => refuse());
    this.context = context;
    this.preferenceList = preferenceList;
    this.peers = peers;
    this.clockPoll = clockPoll;
    this.localReplicas = localReplicas;
    this.readCoordinator = readCoordinator;
    this.writeCoordinator = writeCoordinator;
    this.scrubScheduler = scrubScheduler;
    this.watchedReplicas = new WatchedReplicas(context);
    this.backupReader = new BackupReader(context);
    this.siteTombstones = siteTombstones;
    this.components = [peers, clockPoll, journal, clockExchange, ...repairTasks, replicaSplitter, fence, localReplicas];
    this.counterSources = [
      handoffBacklog,
      peers,
      clockPoll,
      largeObjectAdmission,
      readCoordinator,
      writeCoordinator,
      ...repairTasks,
    ];
  }

  static async start(deps: LeaderlessDeps, options: LeaderlessServiceOptions): Promise<LeaderlessService> {
    // Work that is still in flight when the node stops fails on the closed engine. That is not fatal.
    const onFatal = (error: unknown): void => {
      if (!leaderless.isStopped) deps.onFatal(error);
    };
    const leaderless: LeaderlessService = new LeaderlessService({ ...deps, onFatal }, options);
    await leaderless.localReplicas.open();
    for (const { state } of leaderless.localReplicas) deps.clock.raiseFloor(state.dotReferences.newestMs);
    for (const component of leaderless.components) component.start?.();
    leaderless.onMap();
    return leaderless;
  }

  /** Opens the local replicas as soon as a leaderless bucket exists, so that the first write does not wait for that. */
  onMap(): void {
    this.fence.onMap();
    this.replicaSplitter.splitIfNeeded();
    const { current } = this.layout;
    if (current.buckets.some((bucket) => isLeaderless(bucket) && !bucket.isRemoved))
      this.localReplicas.openAll(current);
    this.refreshSharedBuckets();
  }

  /**
   * Gives every replica a new actor when a bucket is created as shared. The other site may hold data of an earlier
   * bucket with the same name, and an actor that wrote to both buckets would seem to have seen, and replaced, its
   * writes to the earlier one.
   */
  private refreshSharedBuckets(): void {
    const { shared } = this.preferenceList;
    const isNew = [...shared].some(([id, sharing]) => sharing === 'always' && !this.sharedBuckets.has(id));
    this.sharedBuckets = shared;
    if (isNew) this.localReplicas.renewActors();
  }

  stop(): void {
    this.isStopped = true;
    for (const component of this.components) component.stop();
  }

  get counters(): Readonly<Record<string, number>> {
    return Object.assign({}, ...this.counterSources.map(({ counters }) => counters));
  }

  /** Coordinates one operation, and calls `respond` once. `remainingMs` is the caller's remaining timeout, if known. */
  coordinate(
    operation: Operation,
    bucket: LeaderlessBucket,
    respond: (result: OperationResult) => void,
    remainingMs = maxAttemptWaitMs,
  ): void {
    const problem = unsupportedReason(operation, bucket);
    if (problem !== undefined) {
      respond(refusalResult(operation.requestId, 'BAD_REQUEST', problem, false));
      return;
    }
    let mergeRequest: MergeRequest;
    let extraFields: Pick<CoordinatedRequest, 'remoteObject' | 'edits'> | undefined;
    try {
      mergeRequest = decodeMergeRequest(operation.merging);
      if (operation.kind === OperationKind.TakeOver) extraFields = { remoteObject: decodeObject(operation.value) };
      else if (operation.kind === OperationKind.Edit) {
        extraFields = {
          edits: groupEditsByField(decodeEdit(operation.value), bucket.merging.kind, mergeRequest.field),
        };
      }
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      const code = error.code === 'TOO_LARGE' ? error.code : 'BAD_REQUEST';
      respond(refusalResult(operation.requestId, code, error.message, false));
      return;
    }
    const isStrict = mergeRequest.isStrict ?? bucket.merging.isStrict;
    const deadlineMs = this.deps.clock.nowMs() + Math.min(remainingMs, maxAttemptWaitMs);
    const clientRequest: CoordinatedRequest = {
      operation,
      key: keyOf(operation),
      bucket,
      mergeRequest,
      isStrict,
      deadlineMs,
      respond,
      ...extraFields,
    };
    if (isReadKind(operation.kind)) this.readCoordinator.coordinate(clientRequest);
    else this.writeCoordinator.coordinate(clientRequest);
  }

  scan(request: ScanRequest, bucket: LeaderlessBucket, pageLimits: ScanPageLimits, respond: ScanPageCallback): void {
    scanReplicas(this.context, request, bucket, pageLimits, respond);
  }

  /** Whether the node is currently considered unreachable. */
  isUnreachable(node: NodeId): boolean {
    return this.peers.isUnreachable(node);
  }
}
