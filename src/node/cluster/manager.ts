/**
 * The allocation manager, which runs only on the leader of the system shard. It is a reconciliation loop: read the map
 * and the reports, draft one safe change, commit it, repeat. All state that must survive is in the map, so the next
 * manager continues where this one stopped.
 *
 * Invariants:
 * 1. Every change goes through one `MapKeeper`, in the term in which the map was read.
 * 2. No move starts if that would put more than `settings.maxMoves` replicas in flight, unless an administrator
 *    requests it or it is the only move.
 * 3. A node stays listed as leaving until the shard's leader has reported a committed configuration without it.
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
import type { Bus } from '../../protocol/transport/index.js';
import {
  allShards,
  type ClusterMap,
  type MapNode,
  type MapShard,
  movesOfShard,
  type ShardReport,
  splittingShards,
} from '../../protocol/wire/index.js';
import { lacksIdentities } from './identities.js';
import { followsLoad, leadersToSpreadBesideLoad } from './leader-choice.js';
import { LeadersByLoad } from './leaders-by-load.js';
import { type ChangeDraft, MapKeeper, type MapKeeperParts, shardsPerChange } from './map-keeper.js';
import { mapOverflow } from './map-size.js';
import type { NodeWatch } from './node-watch.js';
import {
  holdsNothing,
  inPlace,
  isMoving,
  isStranded,
  movesInFlight,
  type PlannedShard,
  plannedShards,
  receivers,
  redirected,
  replicaNodesOf,
} from './planning.js';
import { ShardLoads } from './shard-loads.js';
import { AutoSplits, growthSplits, splitsDone } from './splits.js';

const stepEveryMs = 250;
/** The step interval while nothing moves. */
const idleStepMs = 1000;

export type ManagerParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly watch: NodeWatch;
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  /** Called for an error that no later term can repair. The node must stop. */
  readonly onFatal: (error: unknown) => void;
};

export class Manager {
  readonly reports = new Map<ShardId, ShardReport>();
  readonly moveBeganMs = new Map<ShardId, number>();
  readonly loads: ShardLoads;
  private readonly autoSplits = new AutoSplits({ ofShard: (shardId) => this.loads.ofShard(shardId) });
  private readonly leadersByLoad: LeadersByLoad;
  private planned: PlannedShard[] = [];
  /** The inputs of the current plan. The manager plans again when they change. */
  private plannedFor = '';
  /** The plan skipped shards that were moving when it was made, or part of it was discarded. */
  private isPlanPartial = false;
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
    this.leadersByLoad = new LeadersByLoad({ ...parts, loads: this.loads });
  }

  /** Starts a manager in the keeper's term. Rejects with NOT_LEADER if the term ends before the map is read. */
  static async begin(
    parts: ManagerParts,
    keeping: MapKeeperParts,
    mayFound: () => Promise<ClusterMap | undefined>,
  ): Promise<Manager> {
    const manager = new Manager(parts, await MapKeeper.open(keeping, mayFound));
    const nowMs = parts.clock.nowMs();
    for (const { id } of allShards(manager.map).filter(isMoving)) manager.moveBeganMs.set(id, nowMs);
    manager.schedule();
    return manager;
  }

  get map(): ClusterMap {
    return this.keeper.current;
  }

  /** The number of planned shard moves that have not started yet. */
  get waitingMoves(): number {
    return this.planned.length;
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
    return this.planned.length === 0 && movesInFlight(this.map) === 0 && splittingShards(this.map).size === 0;
  }

  private failed(error: unknown): void {
    if (!isRingraftError(error)) {
      this.parts.onFatal(error);
      return;
    }
    // Plan again: moves that were taken from the plan may not have started.
    this.plannedFor = '';
    // After NOT_LEADER, `ManagerServer` stops this manager. Any other error is transient.
    if (error.code !== 'NOT_LEADER')
      this.parts.logger.warn({ error: messageOf(error) }, 'a step of the manager failed');
  }

  takeReports(reports: readonly ShardReport[]): void {
    const shards = new Set(allShards(this.map).map(({ id }) => id));
    for (const report of reports) {
      if (!shards.has(report.shardId)) continue;
      const known = this.reports.get(report.shardId);
      if (known === undefined || report.term >= known.term) this.reports.set(report.shardId, report);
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
    this.plan();
    await this.keeper.change((map) => this.movesBegin(map));
    await this.keeper.change((map) => this.leadersMove(map));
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
        summary.push(`${node.id} has been gone for ${Math.round(forMs / 1000)} s`);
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
      this.moveBeganMs.delete(shard.id);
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

  /**
   * Plans again if the nodes or settings changed since the last plan, or if that plan was incomplete and nothing is
   * moving any more.
   */
  private plan(): void {
    const { map } = this;
    const up = new Set(receivers(map).map(({ id }) => id));
    const isLeftOver =
      this.isIdle && up.size >= map.replication && allShards(map).some((shard) => isStranded(shard, up));
    if (isLeftOver || (this.isIdle && this.isPlanPartial)) this.plannedFor = '';
    const { rebalance } = map.settings;
    const key = JSON.stringify([rebalance, map.replication, map.shards.length, map.nodes]);
    if (key === this.plannedFor) return;
    this.plannedFor = key;
    this.planned = [...plannedShards(map)];
    this.isPlanPartial = movesInFlight(map) > 0;
    this.leadersSpreadFor = '';
    if (this.planned.length > 0) this.parts.logger.info({ shards: this.planned.length }, 'planned to move replicas');
  }

  /**
   * Drops a shard from the plan after an administrator moved it or cancelled a move, so that the plan does not undo
   * that. A shard that still needs a different number of replicas is planned again.
   */
  forgetPlanOf(shardId: ShardId): void {
    const { map } = this;
    if (allShards(map).some(({ id, replicas }) => id === shardId && replicas.length !== map.replication))
      this.isPlanPartial = true;
    this.planned = this.planned.filter((planned) => planned.shardId !== shardId);
  }

  private movesBegin(map: ClusterMap): ChangeDraft | undefined {
    let inFlight = movesInFlight(map);
    const shards: MapShard[] = [];
    const summary: string[] = [];
    const waiting: PlannedShard[] = [];
    const byId = new Map(allShards(map).map((shard) => [shard.id, shard]));
    const up = new Set(receivers(map).map(({ id }) => id));
    const splitting = splittingShards(map);
    const isInFlight = ({ shardId }: PlannedShard): boolean => {
      const shard = byId.get(shardId);
      return shard !== undefined && isMoving(shard);
    };
    for (const planned of [...this.planned].sort((a, b) => Number(isInFlight(b)) - Number(isInFlight(a)))) {
      const { shardId, homes } = planned;
      const shard = byId.get(shardId);
      const isOutdated = splitting.has(shardId) || homes.length !== map.replication;
      if (shard === undefined || isOutdated || !isStillRight(shard, homes, up)) {
        this.isPlanPartial = true;
        continue;
      }
      const moved = redirected(shard, homes);
      const more = movesOfShard(moved) - movesOfShard(shard);
      // Redirecting a move that is in flight never waits, because other moves may be waiting for it. A shard that moves
      // alone may exceed `maxMoves`.
      const fits = isMoving(shard) || inFlight === 0 || inFlight + more <= map.settings.maxMoves;
      const isInTurn = isMoving(shard) || waiting.length === 0;
      if (!fits || !isInTurn || shards.length === shardsPerChange) {
        waiting.push(planned);
        continue;
      }
      inFlight += more;
      shards.push(moved);
      summary.push(summaryOf(shard, homes));
      this.reports.delete(shardId);
      this.moveBeganMs.set(shardId, this.parts.clock.nowMs());
    }
    this.planned = waiting;
    return shards.length === 0 ? undefined : { kind: 'moveBegan', summary: summary.join('; '), shards };
  }

  /** Rebalances the leaders over the nodes once nothing is moving. */
  private leadersMove(map: ClusterMap): ChangeDraft | undefined {
    if (!this.isIdle) return undefined;
    const { leaderZones, leaderRegions } = map.settings;
    const key = JSON.stringify([this.plannedFor, leaderZones, leaderRegions, followsLoad(map)]);
    if (key === this.leadersSpreadFor) return undefined;
    const shards = leadersToSpreadBesideLoad(map);
    if (shards.length <= shardsPerChange) this.leadersSpreadFor = key;
    if (shards.length === 0) return undefined;
    this.leadersByLoad.forget();
    const some = shards.slice(0, shardsPerChange);
    return { kind: 'leadersSpread', summary: `${some.length} shards get another leader`, shards: some };
  }
}

/**
 * An empty change suffices, because `MapKeeper` adds missing cluster and bucket identities to every change. Usually the
 * change that raises the feature level has already added them.
 */
const identitiesDrawn = (map: ClusterMap): ChangeDraft | undefined =>
  lacksIdentities(map)
    ? { kind: 'settingsChanged', summary: 'the cluster and its buckets have identities' }
    : undefined;

/** Whether a planned move is still valid. The map may have changed since the plan was made. */
const isStillRight = (shard: MapShard, homes: readonly NodeId[], up: ReadonlySet<NodeId>): boolean =>
  homes.every((node) => up.has(node)) && (!isMoving(shard) || isStranded(shard, up));

function summaryOf(shard: MapShard, homes: readonly NodeId[]): string {
  const before = replicaNodesOf(shard);
  const sources = before.filter((node) => !homes.includes(node));
  const targets = homes.filter((node) => !before.includes(node));
  return `shard ${shard.id}: ${sources.join(', ') || '(new)'} -> ${targets.join(', ') || '(dropped)'}`;
}
