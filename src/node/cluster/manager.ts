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
  type Clock,
  isRingraftError,
  type Logger,
  messageOf,
  type NodeId,
  type ShardId,
  type Timer,
} from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  allShards,
  type ClusterMap,
  type MapNode,
  type MapShard,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { lacksIdentities } from './identities.js';
import { followsLoad, leadersToSpreadBesideLoad } from './leader-choice.js';
import { LeaderMode, type RaftSight } from './leaders/leader-mode.js';
import { LeadersByLoad } from './leaders-by-load.js';
import { type ChangeDraft, MapKeeper, type MapKeeperParts, shardsPerChange } from './map-keeper.js';
import { mapOverflow } from './map-size.js';
import { MoveQueue } from './move-queue.js';
import { MoveTargets } from './move-targets.js';
import { MoveWatch, type MoveWatchParts } from './move-watch.js';
import type { NodeWatch } from './node-watch.js';
import { holdsNothing, inPlace, isMoving, replicaNodesOf } from './planning.js';
import { ShardLoads } from './shard-loads.js';
import { AutoSplits, growthSplits, splitsDone } from './splits.js';

const stepEveryMs = 250;
/** The step interval while nothing moves. */
const idleStepMs = 1000;

export type ManagerParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly watch: NodeWatch;
  readonly raftSight: RaftSight;
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly requestStatus: MoveWatchParts['requestStatus'];
  /** Called for an error that no later term can repair. The node must stop. */
  readonly onFatal: (error: unknown) => void;
};

export class Manager {
  readonly reports = new Map<ShardId, ShardReport>();
  readonly moves: MoveWatch;
  readonly targets: MoveTargets;
  readonly queue: MoveQueue;
  readonly loads: ShardLoads;
  private readonly autoSplits = new AutoSplits({ ofShard: (shardId) => this.loads.ofShard(shardId) });
  private readonly leadersByLoad: LeadersByLoad;
  private readonly leaderMode: LeaderMode;
  private leadersSpreadFor = '';
  private timer: Timer | undefined;
  private isStepping = false;
  /** `wake` was called since the current step began. */
  private isWoken = false;
  private stopped = false;

  private constructor(
    private readonly parts: ManagerParts,
    readonly keeper: MapKeeper,
  ) {
    this.loads = new ShardLoads(parts.clock, () => keeper.current);
    this.moves = new MoveWatch(parts, () => keeper.current);
    this.targets = new MoveTargets({ ...parts, shardBytes: (shardId) => this.loads.estimatedBytes(shardId) });
    this.queue = new MoveQueue({ ...parts, moves: this.moves, targets: this.targets });
    this.leaderMode = new LeaderMode({ ...parts, loads: this.loads });
    this.leadersByLoad = new LeadersByLoad({ ...parts, loads: this.loads });
  }

  /** Starts a manager in the keeper's term. Rejects with NOT_LEADER if the term ends before the map is read. */
  static async begin(
    parts: ManagerParts,
    keeping: MapKeeperParts,
    mayFound: () => Promise<ClusterMap | undefined>,
  ): Promise<Manager> {
    const manager = new Manager(parts, await MapKeeper.open(keeping, mayFound));
    manager.schedule();
    return manager;
  }

  get map(): ClusterMap {
    return this.keeper.current;
  }

  /** The number of planned shard moves that have not started yet. */
  get waitingMoves(): number {
    return this.queue.length;
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
  }

  /** Runs the next step as soon as possible. */
  wake(): void {
    this.isWoken = true;
    if (!this.isStepping) this.schedule();
  }

  /** Runs the next step at once if the leading node has failed. */
  checkLeadingNode(): void {
    if (this.leaderMode.isUrgent(this.map)) this.wake();
  }

  /** Steps never overlap, however often `wake` is called. */
  private schedule(): void {
    this.timer?.cancel();
    if (this.stopped) return;
    const afterMs = this.isWoken ? 0 : this.isIdle ? idleStepMs : stepEveryMs;
    this.timer = this.parts.clock.after(afterMs, () => {
      this.isStepping = true;
      this.isWoken = false;
      this.step()
        .catch((error: unknown) => this.failed(error))
        .finally(() => {
          this.isStepping = false;
          this.schedule();
        });
    });
  }

  private get isIdle(): boolean {
    return this.queue.isIdle(this.map);
  }

  private failed(error: unknown): void {
    if (!isRingraftError(error)) {
      this.parts.onFatal(error);
      return;
    }
    // Plan again: moves that were taken from the plan may not have started.
    this.queue.discardPlan();
    // After NOT_LEADER, `ManagerServer` stops this manager. Any other error is transient.
    if (error.code !== 'NOT_LEADER')
      this.parts.logger.warn(
        { error: messageOf(error) },
        'the manager could not update the cluster map, and will retry: run `kvctl status` if this recurs',
      );
  }

  takeReports(reports: readonly ShardReport[], leader?: NodeId): void {
    const shards = new Set(allShards(this.map).map(({ id }) => id));
    for (const report of reports) {
      if (!shards.has(report.shardId)) continue;
      const known = this.reports.get(report.shardId);
      if (known !== undefined && report.term < known.term) continue;
      this.reports.set(report.shardId, report);
      this.moves.takeReport(report, leader);
      for (const node of report.missing) this.targets.noteArriving(report.shardId, node);
    }
    if (reports.some(({ phase }) => phase === 'settled')) this.wake();
  }

  private async step(): Promise<void> {
    if (this.stopped) return;
    if (lacksIdentities(this.map)) await this.keeper.change(identitiesDrawn);
    await this.keeper.change((map) => this.nodesChanged(map));
    await this.keeper.change((map) => this.movesDone(map));
    await this.keeper.change((map) => this.nodeDrained(map));
    if (this.mayHaveSplits) await this.splitShards();
    await this.keeper.change((map) => this.movesBegin(map));
    await this.keeper.change((map) => this.leaderModeChanges(map) ?? this.leadersMove(map));
    if (!this.isIdle) this.leadersByLoad.forget();
    if (this.leadersByLoad.isDue) await this.keeper.change((map) => this.leadersByLoad.next(map));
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
    await this.keeper.change((map) => splitsDone(map, this.reports));
    await this.keeper.change(growthSplits);
    await this.keeper.change((map) => {
      const draft = this.autoSplits.draft(map, this.parts.clock.nowMs());
      return mapOverflow(map, draft, this.parts.bus.maxPayloadBytes) === undefined ? draft : undefined;
    });
  }

  /** Marks nodes as down that have been unreachable for too long, and as up when they return. */
  private nodesChanged(map: ClusterMap): ChangeDraft | undefined {
    const nodes: MapNode[] = [];
    const summary: string[] = [];
    for (const node of map.nodes) {
      const { state, forMs } = this.parts.watch.sightOf(node.id);
      const isGone = state !== 'alive' && state !== 'suspect';
      if (node.condition === 'up' && isGone && forMs >= map.settings.downAfterMs) {
        nodes.push({ ...node, condition: 'down' });
        summary.push(`${node.id} has been unreachable for ${Math.round(forMs / 1000)} s`);
      } else if (node.condition === 'down' && state === 'alive') {
        nodes.push({ ...node, condition: 'up' });
        summary.push(`${node.id} is back`);
      }
    }
    return nodes.length === 0 ? undefined : { kind: 'nodeChanged', summary: summary.join('; '), nodes };
  }

  private movesDone(map: ClusterMap): ChangeDraft | undefined {
    const done: MapShard[] = [];
    const summary: string[] = [];
    for (const shard of allShards(map)) {
      const report = this.reports.get(shard.id);
      if (!isMoving(shard) || report?.phase !== 'settled' || report.epoch !== shard.epoch) continue;
      done.push(inPlace(shard));
      const where =
        shard.leaving.length > 0 ? `off ${shard.leaving.join(', ')}` : `on ${replicaNodesOf(shard).join(', ')}`;
      summary.push(`shard ${shard.id} ${where}`);
      this.reports.delete(shard.id);
      for (const node of replicaNodesOf(shard)) this.targets.noteArrived(shard.id, node);
      if (done.length === shardsPerChange) break;
    }
    return done.length === 0 ? undefined : { kind: 'moveDone', summary: summary.join('; '), shards: done };
  }

  /**
   * Whether the node still holds leaderless data that other replicas may lack. It hands that off by itself as long as
   * it runs.
   */
  private holdsCopies(node: NodeId): boolean {
    const { state, facts } = this.parts.watch.sightOf(node);
    return state === 'alive' && (facts?.leaderlessCopies ?? 0) > 0;
  }

  private nodeDrained(map: ClusterMap): ChangeDraft | undefined {
    const empty = map.nodes.filter(
      ({ id, condition }) => condition === 'draining' && holdsNothing(map, id) && !this.holdsCopies(id),
    );
    if (empty.length === 0) return undefined;
    return {
      kind: 'nodeChanged',
      summary: `${empty.map(({ id }) => id).join(', ')}: drained`,
      nodes: empty.map((node) => ({ ...node, condition: 'drained' })),
    };
  }

  private movesBegin(map: ClusterMap): ChangeDraft | undefined {
    this.moves.check();
    this.queue.plan(map);
    const draft = this.queue.begin(map);
    for (const { id } of draft?.shards ?? []) this.reports.delete(id);
    return draft;
  }

  private leaderModeChanges(map: ClusterMap): ChangeDraft | undefined {
    const draft = this.leaderMode.next(map, this.isIdle);
    if (draft === undefined) return undefined;
    this.leadersSpreadFor = '';
    if (draft.shards?.length === shardsPerChange) this.wake();
    return draft;
  }

  /** Rebalances the leaders over the nodes once nothing is moving. */
  private leadersMove(map: ClusterMap): ChangeDraft | undefined {
    if (!this.isIdle || map.leadership?.mode === 'packed') return undefined;
    const { leaderZones, leaderRegions } = map.settings;
    const key = JSON.stringify([this.queue.revision, leaderZones, leaderRegions, followsLoad(map)]);
    if (key === this.leadersSpreadFor) return undefined;
    const shards = leadersToSpreadBesideLoad(map);
    if (shards.length <= shardsPerChange) this.leadersSpreadFor = key;
    if (shards.length === 0) return undefined;
    this.leadersByLoad.forget();
    const some = shards.slice(0, shardsPerChange);
    return { kind: 'leadersSpread', summary: `new leaders for ${counted(some.length, 'shard')}`, shards: some };
  }
}

/**
 * An empty change suffices, because `MapKeeper` adds missing cluster and bucket identities to every change. Usually the
 * change that raises the feature level has already added them.
 */
const identitiesDrawn = (map: ClusterMap): ChangeDraft | undefined =>
  lacksIdentities(map)
    ? { kind: 'settingsChanged', summary: 'assigned unique ids to the cluster and its buckets' }
    : undefined;
