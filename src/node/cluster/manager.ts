/**
 * The allocation manager, which runs only on the leader of the system shard. It is a reconciliation loop: read the map
 * and the reports, draft one safe change, commit it, repeat. All state that must survive is in the map, so the next
 * manager continues where this one stopped.
 *
 * Invariants:
 * 1. Every change goes through one `MapKeeper`, in the term in which the map was read.
 * 2. A node stays listed as leaving until the shard's leader has reported a committed configuration without it.
 */

import {
  isRingraftError,
  isServedLevel,
  messageOf,
  type NodeId,
  type Runtime,
  type ShardId,
  type Timer,
} from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  allShards,
  type ClusterMap,
  featureLevelOf,
  isMoving,
  type MapNode,
  type MapShard,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { balancesByLoad, spreadLeadersKeepingLoadChoices } from './leaders/leader-choice.js';
import { LeaderLoadBalancer } from './leaders/leader-load-balancer.js';
import { LeaderModeController, type RaftLivenessView } from './leaders/leader-mode.js';
import { isMissingIdentities } from './map/identities.js';
import { type ChangeDraft, MapKeeper, type MapKeeperDeps, maxShardsPerChange } from './map/map-keeper.js';
import { validateMapSize } from './map/map-size.js';
import type { NodeWatch } from './node-watch.js';
import { draftDetectedHosts } from './placement/detected-hosts.js';
import { draftFinishedHandoffs, type FindHandedOff, shardsAwaitingHandoff } from './placement/handoffs.js';
import { MoveQueue } from './placement/move-queue.js';
import { MoveTargets } from './placement/move-targets.js';
import { MoveWatch, type MoveWatchDeps } from './placement/move-watch.js';
import {
  hasLeaderlessBuckets,
  holdsNoReplicas,
  isFormerReplica,
  replicaNodesOf,
  withMoveFinished,
} from './placement/planning.js';
import { AutoSplitter, draftFinishedSplits, draftGrowthSplits } from './placement/splits.js';
import { ShardLoads } from './shard-loads.js';

const stepIntervalMs = 250;
/** The step interval while nothing moves. */
const idleStepMs = 1000;

export type ManagerDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly nodeWatch: NodeWatch;
  readonly raftView: RaftLivenessView;
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly requestStatus: MoveWatchDeps['requestStatus'];
  readonly findHandedOff: FindHandedOff;
  /** Called for an error that no later term can repair. The node must stop. */
  readonly onFatal: (error: unknown) => void;
};

export class Manager {
  readonly reports = new Map<ShardId, ShardReport>();
  readonly moveWatch: MoveWatch;
  readonly moveTargets: MoveTargets;
  readonly moveQueue: MoveQueue;
  readonly loads: ShardLoads;
  private readonly autoSplitter = new AutoSplitter({ loadOf: (shardId) => this.loads.loadOf(shardId) });
  private readonly leaderBalancer: LeaderLoadBalancer;
  private readonly leaderMode: LeaderModeController;
  private lastSpreadKey = '';
  /** The shards whose joint quorums the next step ends. */
  private handedOffShards: readonly MapShard[] = [];
  private timer: Timer | undefined;
  private isStepping = false;
  /** `wake` was called since the current step began. */
  private isWoken = false;
  private stopped = false;

  private constructor(
    private readonly deps: ManagerDeps,
    readonly mapKeeper: MapKeeper,
  ) {
    this.loads = new ShardLoads(deps.clock, () => mapKeeper.current);
    this.moveWatch = new MoveWatch(deps, () => mapKeeper.current);
    this.moveTargets = new MoveTargets({ ...deps, shardBytes: (shardId) => this.loads.estimatedBytes(shardId) });
    this.moveQueue = new MoveQueue({ ...deps, moveWatch: this.moveWatch, moveTargets: this.moveTargets });
    this.leaderMode = new LeaderModeController({ ...deps, loads: this.loads });
    this.leaderBalancer = new LeaderLoadBalancer({ ...deps, loads: this.loads });
  }

  /** Starts a manager in the keeper's term. Rejects with NOT_LEADER if the term ends before the map is read. */
  static async start(
    deps: ManagerDeps,
    keeperDeps: MapKeeperDeps,
    awaitFoundingMap: () => Promise<ClusterMap | undefined>,
  ): Promise<Manager> {
    const manager = new Manager(deps, await MapKeeper.open(keeperDeps, awaitFoundingMap));
    manager.scheduleStep();
    return manager;
  }

  get map(): ClusterMap {
    return this.mapKeeper.current;
  }

  /** The number of planned shard moves that have not started yet. */
  get waitingMoves(): number {
    return this.moveQueue.length;
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  /** Runs the next step as soon as possible. */
  wake(): void {
    this.isWoken = true;
    if (!this.isStepping) this.scheduleStep();
  }

  /** Runs the next step at once if the leading node has failed. */
  wakeIfLeadingNodeFailed(): void {
    if (this.leaderMode.hasLeadingNodeFailed(this.map)) this.wake();
  }

  /** Steps never overlap, however often `wake` is called. */
  private scheduleStep(): void {
    this.timer?.cancel();
    if (this.stopped) return;
    const isWaiting = !this.isIdle || shardsAwaitingHandoff(this.map).length > 0;
    const afterMs = this.isWoken ? 0 : isWaiting ? stepIntervalMs : idleStepMs;
    this.timer = this.deps.clock.after(afterMs, () => {
      this.isStepping = true;
      this.isWoken = false;
      this.reconcile()
        .catch((error: unknown) => this.onStepError(error))
        .finally(() => {
          this.isStepping = false;
          this.scheduleStep();
        });
    });
  }

  private get isIdle(): boolean {
    return this.moveQueue.isIdle(this.map);
  }

  private onStepError(error: unknown): void {
    if (!isRingraftError(error)) {
      this.deps.onFatal(error);
      return;
    }
    // Plan again: moves that were taken from the plan may not have started.
    this.moveQueue.discardPlan();
    // After NOT_LEADER, `ManagerServer` stops this manager. Any other error is transient.
    if (error.code !== 'NOT_LEADER')
      this.deps.logger.warn(
        { error: messageOf(error) },
        'the manager could not update the cluster map, and will retry: run `kvctl status` if this recurs',
      );
  }

  recordReports(reports: readonly ShardReport[], leader?: NodeId): void {
    const shards = new Set(allShards(this.map).map(({ id }) => id));
    for (const report of reports) {
      if (!shards.has(report.shardId)) continue;
      const previousReport = this.reports.get(report.shardId);
      if (previousReport !== undefined && report.term < previousReport.term) continue;
      this.reports.set(report.shardId, report);
      this.moveWatch.recordReport(report, leader);
      for (const node of report.missing) this.moveTargets.recordArriving(report.shardId, node);
    }
    if (reports.some(({ phase }) => phase === 'settled')) this.wake();
  }

  private async reconcile(): Promise<void> {
    if (this.stopped) return;
    if (isMissingIdentities(this.map)) await this.mapKeeper.change(draftMissingIdentities);
    if (!isServedLevel(featureLevelOf(this.map))) return;
    await this.mapKeeper.change(
      (map) => this.draftNodeConditions(map) ?? draftDetectedHosts(map, (node) => this.machineIdOf(node)),
    );
    await this.mapKeeper.change((map) => this.draftFinishedMoves(map));
    if (shardsAwaitingHandoff(this.map).length > 0) await this.finishHandoffs();
    await this.mapKeeper.change((map) => this.draftDrainedNodes(map));
    if (this.mayHaveSplits) await this.splitShards();
    await this.mapKeeper.change((map) => this.draftNewMoves(map));
    await this.mapKeeper.change((map) => this.draftLeaderMode(map) ?? this.draftLeaderSpread(map));
    if (!this.isIdle) this.leaderBalancer.discardSamples();
    if (this.leaderBalancer.isSampleDue) await this.mapKeeper.change((map) => this.leaderBalancer.draftChange(map));
  }

  /** The nodes are asked in the background, so that one which does not respond delays no other step. */
  private async finishHandoffs(): Promise<void> {
    await this.mapKeeper.change((map) => {
      const shards = hasLeaderlessBuckets(map) ? this.handedOffShards : shardsAwaitingHandoff(map);
      this.handedOffShards = shards.slice(maxShardsPerChange);
      return draftFinishedHandoffs(map, shards.slice(0, maxShardsPerChange));
    });
    const { map, deps } = this;
    deps.findHandedOff(map, shardsAwaitingHandoff(map), this.moveQueue.lostNodes(map, 0)).then((shards) => {
      if (shards.length === 0) return;
      this.handedOffShards = shards;
      this.wake();
    }, deps.onFatal);
  }

  private get mayHaveSplits(): boolean {
    const { shards, settings } = this.map;
    return (
      splittingShards(this.map).size > 0 ||
      settings.autoSplit !== undefined ||
      shards.length < (settings.minShards ?? 0)
    );
  }

  private async splitShards(): Promise<void> {
    await this.mapKeeper.change((map) => draftFinishedSplits(map, this.reports));
    await this.mapKeeper.change(draftGrowthSplits);
    await this.mapKeeper.change((map) => {
      const draft = this.autoSplitter.draft(map, this.deps.clock.nowMs());
      return validateMapSize(map, draft, this.deps.bus.maxPayloadBytes) === undefined ? draft : undefined;
    });
  }

  /** Marks nodes as down that have been unreachable for too long, and as up when they return. */
  private draftNodeConditions(map: ClusterMap): ChangeDraft | undefined {
    const nodes: MapNode[] = [];
    const summary: string[] = [];
    for (const node of map.nodes) {
      const { state, durationMs } = this.deps.nodeWatch.livenessOf(node.id);
      const isUnreachable = state !== 'alive' && state !== 'suspect';
      if (node.condition === 'up' && isUnreachable && durationMs >= map.settings.downAfterMs) {
        nodes.push({ ...node, condition: 'down' });
        summary.push(`${node.id} has been unreachable for ${Math.round(durationMs / 1000)} s`);
      } else if (node.condition === 'down' && state === 'alive') {
        nodes.push({ ...node, condition: 'up' });
        summary.push(`${node.id} is back`);
      }
    }
    return nodes.length === 0 ? undefined : { kind: 'nodeChanged', summary: summary.join('; '), nodes };
  }

  private machineIdOf(node: NodeId): string | undefined {
    const { state, metadata } = this.deps.nodeWatch.livenessOf(node);
    return state === 'alive' ? metadata?.machineId : undefined;
  }

  private draftFinishedMoves(map: ClusterMap): ChangeDraft | undefined {
    const finishedShards: MapShard[] = [];
    const summary: string[] = [];
    for (const shard of allShards(map)) {
      const report = this.reports.get(shard.id);
      if (!isMoving(shard) || report?.phase !== 'settled' || report.epoch !== shard.epoch) continue;
      finishedShards.push(withMoveFinished(shard));
      const locationText =
        shard.leaving.length > 0 ? `off ${shard.leaving.join(', ')}` : `on ${replicaNodesOf(shard).join(', ')}`;
      summary.push(`shard ${shard.id} ${locationText}`);
      this.reports.delete(shard.id);
      for (const node of replicaNodesOf(shard)) this.moveTargets.recordArrived(shard.id, node);
      if (finishedShards.length === maxShardsPerChange) break;
    }
    return finishedShards.length === 0
      ? undefined
      : { kind: 'moveDone', summary: summary.join('; '), shards: finishedShards };
  }

  /**
   * Whether the node still holds leaderless data that other replicas may lack. It hands that off by itself as long as
   * it runs.
   */
  private holdsLeaderlessData(node: NodeId): boolean {
    const { state, metadata } = this.deps.nodeWatch.livenessOf(node);
    return state === 'alive' && (metadata?.leaderlessCopies ?? 0) > 0;
  }

  private draftDrainedNodes(map: ClusterMap): ChangeDraft | undefined {
    const emptyNodes = map.nodes.filter(
      ({ id, condition }) =>
        condition === 'draining' &&
        holdsNoReplicas(map, id) &&
        !isFormerReplica(map, id) &&
        !this.holdsLeaderlessData(id),
    );
    if (emptyNodes.length === 0) return undefined;
    return {
      kind: 'nodeChanged',
      summary: `${emptyNodes.map(({ id }) => id).join(', ')}: drained`,
      nodes: emptyNodes.map((node) => ({ ...node, condition: 'drained' })),
    };
  }

  private draftNewMoves(map: ClusterMap): ChangeDraft | undefined {
    this.moveWatch.detectStuckMoves();
    this.moveQueue.replanIfNeeded(map);
    const draft = this.moveQueue.startMoves(map);
    for (const { id } of draft?.shards ?? []) this.reports.delete(id);
    return draft;
  }

  private draftLeaderMode(map: ClusterMap): ChangeDraft | undefined {
    const draft = this.leaderMode.draftChange(map, this.isIdle);
    if (draft === undefined) return undefined;
    this.lastSpreadKey = '';
    if (draft.shards?.length === maxShardsPerChange) this.wake();
    return draft;
  }

  /** Rebalances the leaders over the nodes once nothing is moving. */
  private draftLeaderSpread(map: ClusterMap): ChangeDraft | undefined {
    if (!this.isIdle || map.leadership?.mode === 'packed') return undefined;
    const { leaderZones, leaderRegions } = map.settings;
    const key = JSON.stringify([this.moveQueue.revision, leaderZones, leaderRegions, balancesByLoad(map)]);
    if (key === this.lastSpreadKey) return undefined;
    const shards = spreadLeadersKeepingLoadChoices(map);
    if (shards.length <= maxShardsPerChange) this.lastSpreadKey = key;
    if (shards.length === 0) return undefined;
    this.leaderBalancer.discardSamples();
    const batch = shards.slice(0, maxShardsPerChange);
    return { kind: 'leadersSpread', summary: `new leaders for ${pluralize(batch.length, 'shard')}`, shards: batch };
  }
}

/**
 * An empty change suffices, because `MapKeeper` adds missing cluster and bucket identities to every change. Usually the
 * change that raises the feature level has already added them.
 */
const draftMissingIdentities = (map: ClusterMap): ChangeDraft | undefined =>
  isMissingIdentities(map)
    ? { kind: 'settingsChanged', summary: 'assigned unique ids to the cluster and its buckets' }
    : undefined;
