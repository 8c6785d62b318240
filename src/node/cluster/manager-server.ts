/**
 * Runs the allocation manager while this node leads the system shard, and serves its JSON requests on the subject that
 * only the manager subscribes to.
 */
import {
  isRingraftError,
  isServedLevel,
  messageOf,
  type NodeId,
  RingraftError,
  type ShardId,
  type Timer,
} from '../../base/index.js';
import {
  type Bus,
  type BusMessage,
  type BusRuntime,
  type BusSubscription,
  NodeCalls,
} from '../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  type ClusterView,
  checkServedLevel,
  clusterIdHeader,
  clusterIdOf,
  encodeJsonResponse,
  errorResponse,
  featureLevelOf,
  handlerOf,
  type ManagerAnswer,
  type ManagerRequest,
  type MapBucket,
  type MapChange,
  managerEntryOf,
  managerSubject,
  mapChangeSubject,
  membersOnlyError,
  type NodeResponse,
  type NodeStatus,
  parseManagerRequest,
  type RequestHandlers,
  slowDiskMessage,
  splitIntoParts,
  usesScopedSubjects,
} from '../../protocol/wire/index.js';
import type { DirectoryLevel, Host } from '../multiraft/index.js';
import { BackupRecord } from './backup-record.js';
import { awaitAllFounders } from './bootstrap/bootstrap.js';
import * as adminCommands from './commands/admin-commands.js';
import * as bucketCommands from './commands/bucket-commands.js';
import * as indexCommands from './commands/index-commands.js';
import { FeatureLevelUpgrader } from './feature-levels.js';
import { Manager } from './manager.js';
import type { ChangeDraft } from './map/map-keeper.js';
import { validateMapSize } from './map/map-size.js';
import type { NodeWatch } from './node-watch.js';
import type { FindHandedOff } from './placement/handoffs.js';
import { isReachable } from './placement/move-targets.js';
import { placementView } from './placement/placement-view.js';
import { holdsNoReplicas, isFormerReplica } from './placement/planning.js';
import { splitShard } from './placement/splits.js';
import { UniqueReconciler, type UniqueReconcilerDeps } from './unique-reconciler.js';
import { clusterView } from './views.js';

const pollIntervalMs = 100;
const maxHistoryChanges = 1000;
/** What the manager serves while it raises the cluster to a served level. A lost member returns with `join`. */
const upgradeOperations: ReadonlySet<ManagerRequest['op']> = new Set(['view', 'map', 'history', 'join']);

export type ManagerServerDeps = BusRuntime & {
  /** Publishes on subjects without the cluster id. */
  readonly plainBus?: Bus;
  readonly host: Host;
  readonly nodeWatch: NodeWatch;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly directoryLevel: DirectoryLevel;
  readonly connectClient: UniqueReconcilerDeps['connectClient'];
  readonly onFatal: (error: unknown) => void;
};

type RequestOf<Op> = Extract<ManagerRequest, { readonly op: Op }>;

/** `orderId` identifies a bucket command across its retries. */
type RequestContext = {
  readonly manager: Manager;
  readonly featureLevels: FeatureLevelUpgrader;
  readonly uniqueReconciler: UniqueReconciler;
  readonly orderId: string | undefined;
};

/** Returns undefined if the command changes nothing in this map. */
type MapChangeDrafter = (map: ClusterMap) => ChangeDraft | undefined;

/** A command that is refused or changes nothing does not remove the shard from the manager's rebalancing plan. */
function dropFromPlanIfChanged(
  manager: Manager,
  shard: number,
  draft: ChangeDraft | undefined,
): ChangeDraft | undefined {
  if (draft !== undefined) manager.moveQueue.dropShardFromPlan(manager.map, shard as ShardId);
  return draft;
}

export class ManagerServer {
  readonly backupRecord: BackupRecord;
  /** The status requests of the current term's manager to the leaders of moving shards. */
  private statusCalls: NodeCalls | undefined;
  private manager: Manager | undefined;
  private featureLevels: FeatureLevelUpgrader | undefined;
  private uniqueReconciler: UniqueReconciler | undefined;
  /** The term in which the manager is running or starting, or 0 if it is neither. */
  private term = 0;
  private subscription: BusSubscription | undefined;
  private timer: Timer | undefined;
  private stopped = false;

  constructor(private readonly deps: ManagerServerDeps) {
    this.backupRecord = new BackupRecord(deps);
  }

  start(): void {
    const poll = (): void => {
      this.syncWithLeadership();
      this.manager?.wakeIfLeadingNodeFailed();
      void this.backupRecord.refresh();
      if (!this.stopped) this.timer = this.deps.clock.after(pollIntervalMs, poll);
    };
    poll();
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
    this.stopManager();
  }

  get status(): Pick<NodeStatus, 'placement'> {
    if (this.manager === undefined) return {};
    const { problems, warnings } = placementView(this.manager, this.deps.nodeWatch);
    return problems.length + warnings.length === 0 ? {} : { placement: { problems, warnings } };
  }

  /** Starts or stops the manager to follow the leadership of the system shard. */
  private syncWithLeadership(): void {
    const { leaderTerm } = this.deps.host.systemShard;
    if (leaderTerm === this.term) return;
    this.stopManager();
    this.term = leaderTerm;
    if (leaderTerm > 0) void this.startManager(leaderTerm);
  }

  private stopManager(): void {
    this.manager?.stop();
    this.manager = undefined;
    this.statusCalls?.close();
    this.featureLevels?.stop();
    this.featureLevels = undefined;
    this.uniqueReconciler?.stop();
    this.uniqueReconciler = undefined;
    this.subscription?.unsubscribe();
    this.subscription = undefined;
  }

  private async startManager(term: number): Promise<void> {
    const { clock, logger, host, nodeWatch, bus, cluster, onFatal } = this.deps;
    const onChange = (change: MapChange, map: ClusterMap): void => this.announce(change, map);
    this.statusCalls = new NodeCalls(this.deps);
    try {
      const keeperDeps = {
        clock,
        random: this.deps.random,
        system: host.systemShard,
        term,
        onChange,
        ownMap: () => host.localMap.current,
      };
      const requestStatus = (node: NodeId, shardId: ShardId): void =>
        this.statusCalls?.call(adminSubject(cluster, node), { op: 'status', shardId }, (response) =>
          this.onStatusResponse(response),
        );
      const findHandedOff: FindHandedOff = async (...args) => (await host.handoffSurvey?.findHandedOff(...args)) ?? [];
      const deps = { clock, logger, nodeWatch, raftView: host, bus, onFatal, requestStatus, findHandedOff };
      const manager = await Manager.start(deps, keeperDeps, () => this.awaitFoundingMap(term));
      if (this.stopped || this.term !== term) {
        manager.stop();
        return;
      }
      this.manager = manager;
      this.subscription = bus.subscribe('client', managerSubject(cluster), (message) => this.receive(message));
      logger.info({ term, epoch: manager.map.epoch }, 'became cluster manager');
      this.adoptMap(manager.map);
      this.uniqueReconciler = new UniqueReconciler(this.deps, manager.mapKeeper);
      this.reconcileUniqueIndexes(manager.map);
      this.featureLevels = new FeatureLevelUpgrader({
        bus,
        clock,
        map: () => manager.map,
        onReadyToRaise: () => void this.raiseLevel(manager),
      });
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'CORRUPT') {
        onFatal(error);
        return;
      }
      // A term often ends during startup, because leadership moves to the preferred node.
      const fields = { term, error: messageOf(error) };
      if (error.code === 'NOT_LEADER' || this.stopped || this.term !== term)
        logger.debug(fields, 'this node no longer leads the system shard, and does not become manager');
      else
        logger.warn(
          fields,
          'could not start the cluster manager: retrying. Reads and writes do not need the manager; run `kvctl status` if this recurs',
        );
      // The next `syncWithLeadership` retries, unless the term has ended by then.
      if (this.term === term) this.term = 0;
    }
  }

  private onStatusResponse({ status, problem }: NodeResponse): void {
    if (status !== undefined) this.manager?.moveWatch.recordStatus(status);
    else if (problem !== undefined)
      this.deps.logger.warn(
        { error: `the response ${problem}` },
        'dropped an invalid status response: if this recurs, check what else publishes on the subjects of the cluster',
      );
  }

  private async raiseLevel(manager: Manager): Promise<void> {
    try {
      const hadId = clusterIdOf(manager.map) !== undefined;
      await manager.mapKeeper.change((map) => this.featureLevels?.draftRaise(map));
      // The next level may have waited only for the id.
      if (!hadId && clusterIdOf(manager.map) !== undefined) this.featureLevels?.startRound();
    } catch (error) {
      // After an operating error, either the term has ended or the next round retries.
      if (!isRingraftError(error)) this.deps.onFatal(error);
    }
  }

  /**
   * Resolves with the founding map once every founding node is ready for it, or with undefined if that does not happen
   * in this term.
   */
  private async awaitFoundingMap(term: number): Promise<ClusterMap | undefined> {
    const { bus, clock, logger, nodeId, host } = this.deps;
    const foundingMap = host.localMap.current;
    const shouldContinue = (): boolean => !this.stopped && this.term === term && host.localMap.current.epoch === 0;
    if (!shouldContinue() || !(await awaitAllFounders({ bus, clock, logger, nodeId, foundingMap, shouldContinue })))
      return undefined;
    return foundingMap;
  }

  private adoptMap(map: ClusterMap): void {
    try {
      this.deps.host.confirmMap(map);
    } catch (error) {
      this.deps.onFatal(error);
    }
  }

  private reconcileUniqueIndexes(map: ClusterMap): void {
    if (isServedLevel(featureLevelOf(map))) this.uniqueReconciler?.reconcile();
  }

  private announce(change: MapChange, map: ClusterMap): void {
    const { bus, plainBus, cluster, logger } = this.deps;
    logger.info({ epoch: change.epoch, kind: change.kind }, change.summary);
    this.adoptMap(map);
    this.reconcileUniqueIndexes(map);
    const payload = Buffer.from(JSON.stringify({ ...change, clusterId: clusterIdOf(map) }));
    // Programs subscribe to the plain subject.
    const plainSubjectBus = usesScopedSubjects(map) ? plainBus : undefined;
    for (const chunk of splitIntoParts(payload, bus.maxPayloadBytes)) {
      bus.publish('client', mapChangeSubject(cluster), chunk);
      plainSubjectBus?.publish('client', mapChangeSubject(cluster), chunk);
    }
  }

  private receive(message: BusMessage): void {
    const { replyTo, headers } = message;
    const { bus, host } = this.deps;
    const targetClusterId = headers?.[clusterIdHeader];
    if (targetClusterId !== undefined && targetClusterId !== host.localMap.clusterId) return;
    void this.handleRequest(message).then((response) => {
      if (replyTo === undefined) return;
      for (const chunk of encodeJsonResponse(response, bus.maxPayloadBytes, 'request fewer entries'))
        bus.publish('client', replyTo, chunk);
    });
  }

  private async handleRequest({ payload, isFromOutside }: BusMessage): Promise<ManagerAnswer> {
    try {
      const { request, orderId } = parseManagerRequest(payload);
      if (isFromOutside && managerEntryOf(request.op)?.isNodeOnly) throw membersOnlyError(request.op);
      const { manager, featureLevels, uniqueReconciler } = this;
      if (manager === undefined || featureLevels === undefined || uniqueReconciler === undefined)
        throw new RingraftError('NOT_LEADER', 'this node is no longer the manager. Retry the command');
      if (!upgradeOperations.has(request.op)) checkServedLevel(manager.map);
      return await handlerOf(this.handlers, request)(request, { manager, featureLevels, uniqueReconciler, orderId });
    } catch (error) {
      if (isRingraftError(error)) return errorResponse(error);
      this.deps.logger.warn(
        { error: messageOf(error) },
        'a request to the manager failed, and its sender receives the error: if this recurs, check that the sender runs the same release',
      );
      return errorResponse(new RingraftError('BAD_REQUEST', messageOf(error)));
    }
  }

  /**
   * A node that lost its data may join again under its name, but two running nodes with one name would respond for each
   * other.
   */
  private checkNameUnused(map: ClusterMap, id: string): void {
    const existingNode = map.nodes.find((node) => node.id === id);
    const { state } =
      existingNode === undefined ? { state: 'unknown' } : this.deps.nodeWatch.livenessOf(existingNode.id);
    if (state !== 'alive' && state !== 'suspect') return;
    throw new RingraftError(
      'BUSY',
      `a node named ${id} is already running. Choose another name, or stop that node first`,
    );
  }

  private view({ manager, featureLevels }: RequestContext): ClusterView {
    const { nodeId, nodeWatch, host } = this.deps;
    const view = clusterView(manager, nodeId, nodeWatch);
    const problems = [...view.problems, ...host.slowDisks.map((disk) => slowDiskMessage(disk.nodeId, disk))];
    return { ...view, problems, level: featureLevels.view(manager.map) };
  }

  /** Throws TOO_LARGE if the change would make the map too large. */
  private checkMapSize(map: ClusterMap, draft: ChangeDraft | undefined): ChangeDraft | undefined {
    const mapSizeError = validateMapSize(map, draft, this.deps.bus.maxPayloadBytes);
    if (mapSizeError !== undefined) throw mapSizeError;
    return draft;
  }

  private async changeMap(manager: Manager, draft: MapChangeDrafter): Promise<ManagerAnswer> {
    const epoch = await manager.mapKeeper.command((map) => this.checkMapSize(map, draft(map)));
    manager.wake();
    return { done: true, epoch };
  }

  /** Responds with the bucket `name` as the change leaves it. */
  private async changeBucket(
    { manager, orderId }: RequestContext,
    name: string,
    draft: MapChangeDrafter,
  ): Promise<ManagerAnswer> {
    let bucket: MapBucket | undefined;
    let originalChange: MapChange | undefined;
    const latestEpoch = await manager.mapKeeper.command((map) => {
      // Check for a retry inside the serialized step, because the command's first attempt may have been in flight
      // until now.
      originalChange = orderId === undefined ? undefined : manager.mapKeeper.findChangeByCommandId(orderId);
      const checkedDraft = originalChange === undefined ? this.checkMapSize(map, draft(map)) : undefined;
      bucket = (originalChange ?? checkedDraft)?.buckets?.[0] ?? bucketCommands.bucketOf(map, name);
      return checkedDraft === undefined || orderId === undefined ? checkedDraft : { ...checkedDraft, orderId };
    });
    const epoch = originalChange?.epoch ?? latestEpoch;
    return bucket === undefined ? { done: true, epoch } : { done: true, epoch, bucket };
  }

  private readonly handlers: RequestHandlers<ManagerRequest, ManagerAnswer | Promise<ManagerAnswer>, RequestContext> = {
    report: ({ node, shards }, { manager }) => {
      manager.recordReports(shards, manager.map.nodes.find(({ id }) => id === node)?.id);
      return { done: true, epoch: manager.map.epoch };
    },
    load: (request, { manager }) => {
      manager.loads.recordReport(request.node as NodeId, request);
      return { done: true, epoch: manager.map.epoch };
    },
    recordBackup: async (request, { manager }) => {
      await this.backupRecord.record(request, this.term);
      return { done: true, epoch: manager.map.epoch };
    },
    view: (_, context) => ({ view: this.view(context) }),
    map: async (_, { manager }) => {
      // The caller acts on this map, so confirm that this manager has not been replaced.
      await this.deps.host.systemShard.confirmLeadership(this.term);
      return { map: manager.map };
    },
    history: ({ limit, before }, { manager }) => ({
      changes: manager.mapKeeper.history(Math.min(limit, maxHistoryChanges), before),
    }),
    join: async (request, { manager }) => {
      this.checkNameUnused(manager.map, request.node.id);
      await this.changeMap(manager, (map) => adminCommands.joinNode(map, request, this.deps.directoryLevel.current));
      return { map: manager.map };
    },
    releaseLocks: (_, { manager }) => this.changeMap(manager, adminCommands.releaseLocks),
    drain: ({ node }, { manager }) => this.changeMap(manager, (map) => adminCommands.drainNode(map, node)),
    recommission: ({ node }, { manager }) => this.changeMap(manager, (map) => adminCommands.recommission(map, node)),
    decommission: (request, { manager }) => this.decommission(manager, request),
    setNode: (request, { manager }) => this.changeMap(manager, (map) => adminCommands.setNodeAttributes(map, request)),
    move: (request, { manager }) => this.moveReplica(manager, request),
    cancelMove: ({ shard }, { manager }) =>
      this.changeMap(manager, (map) => {
        const draft = adminCommands.cancelMove(map, shard, manager.reports.get(shard as ShardId));
        return dropFromPlanIfChanged(manager, shard, draft);
      }),
    split: ({ shard, at }, { manager }) =>
      this.changeMap(manager, (map) => dropFromPlanIfChanged(manager, shard, splitShard(map, shard, at))),
    settings: (request, { manager }) => this.changeSettings(manager, request),
    renewBuckets: (request, { manager }) =>
      this.changeMap(manager, (map) => bucketCommands.replaceWithEmptyBuckets(map, request, this.wallMs())),
    createBucket: (request, context) =>
      this.changeBucket(context, request.name, (map) => bucketCommands.createBucket(map, request, this.wallMs())),
    configureBucket: (request, context) =>
      this.changeBucket(context, request.name, (map) => bucketCommands.configureBucket(map, request)),
    renameBucket: (request, context) =>
      this.changeBucket(context, request.to, (map) => bucketCommands.renameBucket(map, request)),
    renewMirror: (request, context) =>
      this.changeBucket(context, request.name, (map) => bucketCommands.recreateMirror(map, request, this.wallMs())),
    removeBucket: (request, context) =>
      this.changeBucket(context, request.name, (map) => bucketCommands.removeBucket(map, request)),
    createIndex: (request, context) =>
      this.changeBucket(context, request.name, (map) => indexCommands.createIndex(map, request)),
    uniqueCheck: async ({ id }, { uniqueReconciler }) => {
      await this.deps.host.systemShard.confirmLeadership(this.term);
      return { uniqueCheck: uniqueReconciler.stateOf(id) };
    },
    setUnique: (request, context) =>
      this.changeBucket(context, request.name, (map) => indexCommands.removeUniqueConstraint(map, request)),
    dropIndex: (request, context) =>
      this.changeBucket(context, request.name, (map) => indexCommands.dropIndex(map, request)),
  };

  private wallMs(): number {
    return Math.floor(this.deps.clock.wallMs());
  }

  private async decommission(manager: Manager, request: RequestOf<'decommission'>): Promise<ManagerAnswer> {
    const isLost = request.force === true && !isReachable(this.deps.nodeWatch, request.node as NodeId);
    const response = await this.changeMap(manager, (map) =>
      map.nodes.some(({ id }) => id === request.node)
        ? adminCommands.decommission(map, request.node, isLost)
        : undefined,
    );
    const remainingNode = manager.map.nodes.find(({ id }) => id === request.node);
    if (remainingNode === undefined) return response;
    const replicaStatus =
      holdsNoReplicas(manager.map, remainingNode.id) && !isFormerReplica(manager.map, remainingNode.id)
        ? 'has no replicas left'
        : 'still has replicas';
    throw new RingraftError(
      'BUSY',
      `${request.node} is being drained and ${replicaStatus}. Repeat the command when it is drained`,
    );
  }

  private async moveReplica(manager: Manager, request: RequestOf<'move'>): Promise<ManagerAnswer> {
    const { moveTargets, moveWatch } = manager;
    const [shardId, to] = [request.shard as ShardId, request.to as NodeId];
    let warning: string | undefined;
    const response = await this.changeMap(manager, (map) => {
      const draft = adminCommands.moveReplica(map, request, moveWatch.stuck.has(shardId));
      // Sizes are estimates and gossip is late, so the administrator has the last word.
      if (draft !== undefined && !moveTargets.hasSpaceFor(to, shardId))
        warning = `${moveTargets.rejectionReason(to)}. The move is cancelled if it gets stuck`;
      return dropFromPlanIfChanged(manager, shardId, draft);
    });
    return warning === undefined ? response : { ...response, warning };
  }

  private async changeSettings(manager: Manager, request: RequestOf<'settings'>): Promise<ManagerAnswer> {
    const response = await this.changeMap(manager, (map) => adminCommands.changeSettings(map, request.set));
    // The setting `level` caps the feature level, and that cap may just have been lifted.
    if (request.set.level !== undefined) this.featureLevels?.startRound();
    return response;
  }
}
