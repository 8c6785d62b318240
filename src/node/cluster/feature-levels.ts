/**
 * Raises the feature level at the end of a rolling upgrade (docs/operations.md#upgrading). The manager asks every node in the map
 * which level it supports, then has all of them mark their data directories for the new level, and only then sets it in
 * the map. An instance lives for one term of the manager, and the next manager starts over.
 *
 * Invariants:
 * 1. No directory is marked until every node in the map has reported that it supports the level, because a marked
 *    directory cannot be downgraded.
 * 2. The map gets a level only after all its nodes have reported, in two consecutive rounds, that their directories are
 *    marked. A node that lost its disk after its first response was readmitted by nodes that were marked by then, and
 *    it marks its new directory before creating its first replica (`replica-repair.ts`).
 * 3. The level never decreases.
 * 4. A cluster without an id first rises to the level that gives it one. Its nodes need the id for their subjects.
 */
import {
  firstFeatureLevel,
  isServedLevel,
  lowest,
  lowestServedLevel,
  type NodeId,
  newestFeatureLevel,
  type Timer,
} from '../../base/index.js';
import { type BusRuntime, NodeCalls } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  clusterIdOf,
  featureLevelOf,
  type LevelView,
  mapFormats,
  type NodeLevel,
  type NodeResponse,
} from '../../protocol/wire/index.js';
import { resumeChecksOfMapWithoutChecks } from './commands/index-commands.js';
import type { ChangeDraft } from './map/map-keeper.js';

/** The polling interval while the level can still rise. */
const pollMs = 2000;
/** The polling interval otherwise, which only keeps the view of the nodes' levels current. */
const idlePollMs = 15_000;
/** The delay after a round that a node has refused, while clients wait for the level. */
const unservedRetryMs = 100;

export type FeatureLevelUpgraderDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  readonly map: () => ClusterMap;
  /** Called when it is safe to commit the change that `draftRaise` returns. */
  readonly onReadyToRaise: () => void;
};

/** The level at which the cluster setting `level` holds the cluster. A stored setting may be below any served level. */
const heldLevelOf = ({ settings: { level } }: ClusterMap): number | undefined =>
  level ? Math.max(level, lowestServedLevel) : undefined;

const maxLevelOf = (map: ClusterMap): number => Math.min(heldLevelOf(map) ?? newestFeatureLevel, newestFeatureLevel);

export class FeatureLevelUpgrader {
  /** The calls of the current round. A response to an earlier round must not count (invariant 2). */
  private calls: NodeCalls | undefined;
  private timer: Timer | undefined;
  private queriedNodes: readonly NodeId[] = [];
  /** The responses of the current round. Undefined means that the node is down or still starting. */
  private responses = new Map<NodeId, NodeLevel | undefined>();
  /** The responses of the last finished round. */
  private lastResponses: ReadonlyMap<NodeId, NodeLevel | undefined> = new Map();
  /** The level for which the nodes are asked to mark their directories. */
  private targetLevel = firstFeatureLevel;
  /** In the previous round, all nodes had marked their directories for `targetLevel`. */
  private wasPrepared = false;
  private confirmedRaise: { readonly level: number; readonly nodes: ReadonlySet<NodeId> } | undefined;

  constructor(private readonly deps: FeatureLevelUpgraderDeps) {
    this.startRound();
  }

  stop(): void {
    this.timer?.cancel();
    this.calls?.close();
  }

  /**
   * Starts a round by querying every node in the map. Rounds repeat on a timer, so call this only to react to a change
   * sooner.
   */
  startRound(): void {
    const { clock } = this.deps;
    const map = this.deps.map();
    this.timer?.cancel();
    this.calls?.close();
    this.calls = new NodeCalls(this.deps);
    this.confirmedRaise = undefined;
    this.responses = new Map();
    this.queriedNodes = map.nodes.map(({ id }) => id);
    const isPreparing = this.targetLevel > featureLevelOf(map);
    const request: AdminRequest = { op: 'featureLevel', ...(isPreparing ? { prepare: this.targetLevel } : {}) };
    for (const node of this.queriedNodes)
      this.calls.call(adminSubject(map.cluster, node), request, (response) => this.onResponse(node, response));
    this.timer = clock.after(maxLevelOf(map) > featureLevelOf(map) ? pollMs : idlePollMs, () => this.onRoundTimeout());
  }

  /** Called when the next round is due. Ends the current one first if some node has not responded. */
  private onRoundTimeout(): void {
    if (this.responses.size < this.queriedNodes.length) this.finishRound();
    this.startRound();
  }

  private onResponse(node: NodeId, { level, prepared }: NodeResponse): void {
    if (this.responses.has(node)) return;
    this.responses.set(node, level === undefined || prepared === undefined ? undefined : { level, prepared });
    if (this.responses.size < this.queriedNodes.length) return;
    // A node refuses for a moment while it leaves the upgrade barrier, or fetches the map with the new cluster id.
    if (!isServedLevel(featureLevelOf(this.deps.map())) && this.responses.values().some((node) => node === undefined)) {
      this.timer?.cancel();
      this.timer = this.deps.clock.after(unservedRetryMs, () => this.startRound());
    }
    this.finishRound();
  }

  /** Evaluates the round, and starts the next one immediately if this one made progress. */
  private finishRound(): void {
    this.lastResponses = this.responses;
    const map = this.deps.map();
    const targetLevel = this.nextTargetLevel(map);
    const isPrepared = this.queriedNodes.every((node) => (this.responses.get(node)?.prepared ?? 0) >= targetLevel);
    const isNewTarget = targetLevel !== this.targetLevel;
    const wasPrepared = this.wasPrepared && !isNewTarget;
    this.targetLevel = targetLevel;
    this.wasPrepared = isPrepared && !isNewTarget;
    if (targetLevel <= featureLevelOf(map)) return;
    if (isPrepared && wasPrepared) {
      this.confirmedRaise = { level: targetLevel, nodes: new Set(this.queriedNodes) };
      this.deps.onReadyToRaise();
    } else if (isNewTarget || isPrepared) this.startRound();
  }

  /** The highest level that all nodes support and that the cluster setting `level` allows. */
  private nextTargetLevel(map: ClusterMap): number {
    const levels = this.queriedNodes.map((node) => this.responses.get(node)?.level ?? firstFeatureLevel);
    if (clusterIdOf(map) === undefined) levels.push(mapFormats.lineage);
    return lowest(levels, maxLevelOf(map));
  }

  /** Returns the change that raises the level, if that is known to be safe for this map. */
  draftRaise(map: ClusterMap): ChangeDraft | undefined {
    const { level, nodes } = this.confirmedRaise ?? { level: firstFeatureLevel, nodes: new Set() };
    if (level <= featureLevelOf(map)) return undefined;
    if (level > maxLevelOf(map) || !map.nodes.every(({ id }) => nodes.has(id))) return undefined;
    const beginsToServe = !isServedLevel(featureLevelOf(map)) && isServedLevel(level);
    const buckets = beginsToServe ? resumeChecksOfMapWithoutChecks(map) : [];
    const summary = `feature level ${level}: every node supports it`;
    return { kind: 'levelRaised', summary, level, ...(buckets.length > 0 && { buckets }) };
  }

  view(map: ClusterMap): LevelView {
    const behind = map.nodes.flatMap(({ id }) => {
      const level = this.lastResponses.get(id)?.level ?? null;
      return level !== null && level >= newestFeatureLevel ? [] : [{ node: id, level }];
    });
    return { current: featureLevelOf(map), highest: newestFeatureLevel, heldAt: heldLevelOf(map) ?? null, behind };
  }
}
