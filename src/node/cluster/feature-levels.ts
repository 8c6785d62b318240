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
import { type Clock, firstFeatureLevel, levelFor, lowest, type NodeId, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminAnswer,
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  clusterIdOf,
  type LevelView,
  levelOf,
  type NodeLevel,
} from '../../protocol/wire/index.js';
import type { ChangeDraft } from './map-keeper.js';

/** The polling interval while the level can still rise. */
const pollMs = 2000;
/** The polling interval otherwise, which only serves to detect nodes that restarted with an older version. */
const idlePollMs = 15_000;

export type FeatureLevelsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  /** The highest level that this node supports. */
  readonly highestLevel: number;
  readonly map: () => ClusterMap;
  /** Called when it is safe to commit the change that `raised` returns. */
  readonly onCertain: () => void;
};

/** The cap on the feature level that the cluster setting `level` imposes, or undefined if there is none. */
export const holdOf = ({ settings }: ClusterMap): number | undefined => settings.level || undefined;

export class FeatureLevels {
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private timer: Timer | undefined;
  private round = 0;
  private asked: readonly NodeId[] = [];
  /** The responses of the current round. Undefined means that the node is down or still starting. */
  private answers = new Map<NodeId, NodeLevel | undefined>();
  /** The responses of the last finished round. */
  private known: ReadonlyMap<NodeId, NodeLevel | undefined> = new Map();
  /** The level for which the nodes are asked to mark their directories. */
  private goal = firstFeatureLevel;
  /** In the previous round, all nodes had marked their directories for `goal`. */
  private wasPrepared = false;
  private certain: { readonly level: number; readonly nodes: ReadonlySet<NodeId> } | undefined;

  constructor(private readonly parts: FeatureLevelsParts) {
    const { bus } = parts;
    this.inbox = bus.newInbox();
    this.subscription = bus.subscribe('client', `${this.inbox}.*.*`, (message) => this.hear(message));
    this.ask();
  }

  stop(): void {
    this.timer?.cancel();
    this.subscription.unsubscribe();
  }

  /**
   * Starts a round by querying every node in the map. Rounds repeat on a timer, so call this only to react to a change
   * sooner.
   */
  ask(): void {
    const { bus, clock } = this.parts;
    const map = this.parts.map();
    this.timer?.cancel();
    this.round++;
    this.certain = undefined;
    this.answers = new Map();
    this.asked = map.nodes.map(({ id }) => id);
    const isPreparing = this.goal > levelOf(map);
    const request: AdminRequest = { op: 'featureLevel', ...(isPreparing ? { prepare: this.goal } : {}) };
    const payload = Buffer.from(JSON.stringify(request));
    for (const node of this.asked) {
      bus.publish('client', adminSubject(map.cluster, node), payload, {
        replyTo: `${this.inbox}.${this.round}.${node}`,
      });
    }
    this.timer = clock.after(this.mayRise(map) ? pollMs : idlePollMs, () => this.giveUp());
  }

  private mayRise(map: ClusterMap): boolean {
    return Math.min(this.parts.highestLevel, holdOf(map) ?? Number.POSITIVE_INFINITY) > levelOf(map);
  }

  /** Called when the next round is due. Ends the current one first if some node has not responded. */
  private giveUp(): void {
    if (this.answers.size < this.asked.length) this.end();
    this.ask();
  }

  private hear({ subject, payload, noResponders }: BusMessage): void {
    const [round, node] = subject.slice(this.inbox.length + 1).split('.') as [string, NodeId];
    if (Number(round) !== this.round || this.answers.has(node)) return;
    this.answers.set(node, noResponders ? undefined : levelIn(payload));
    if (this.answers.size === this.asked.length) this.end();
  }

  /** Evaluates the round, and starts the next one immediately if this one made progress. */
  private end(): void {
    this.known = this.answers;
    const map = this.parts.map();
    const goal = this.nextGoal(map);
    const isPrepared = this.asked.every((node) => (this.answers.get(node)?.prepared ?? 0) >= goal);
    const isNew = goal !== this.goal;
    const wasPrepared = this.wasPrepared && !isNew;
    this.goal = goal;
    this.wasPrepared = isPrepared && !isNew;
    if (goal <= levelOf(map)) return;
    if (isPrepared && wasPrepared) {
      this.certain = { level: goal, nodes: new Set(this.asked) };
      this.parts.onCertain();
    } else if (isNew || isPrepared) this.ask();
  }

  /** The highest level that all nodes support and that the cluster setting `level` allows. */
  private nextGoal(map: ClusterMap): number {
    const levels = this.asked.map((node) => this.answers.get(node)?.level ?? firstFeatureLevel);
    if (clusterIdOf(map) === undefined) levels.push(levelFor('lineage'));
    return lowest(levels, Math.min(this.parts.highestLevel, holdOf(map) ?? Number.POSITIVE_INFINITY));
  }

  /** Returns the change that raises the level, if that is known to be safe for this map. */
  raised(map: ClusterMap): ChangeDraft | undefined {
    const { level, nodes } = this.certain ?? { level: firstFeatureLevel, nodes: new Set() };
    if (level <= levelOf(map)) return undefined;
    if (level > (holdOf(map) ?? level) || !map.nodes.every(({ id }) => nodes.has(id))) return undefined;
    return { kind: 'levelRaised', summary: `feature level ${level}: every node supports it`, level };
  }

  /** Whether no known obstacle remains, so that the level is about to reach the highest one. */
  isRising(map: ClusterMap): boolean {
    const { highestLevel } = this.parts;
    return this.mayRise(map) && [...this.known.values()].every((node) => (node?.level ?? 0) >= highestLevel);
  }

  view(map: ClusterMap): LevelView {
    const { highestLevel } = this.parts;
    const behind = map.nodes.flatMap(({ id }) => {
      const level = this.known.get(id)?.level ?? null;
      return level !== null && level >= highestLevel ? [] : [{ node: id, level }];
    });
    return { current: levelOf(map), highest: highestLevel, heldAt: holdOf(map) ?? null, behind };
  }

  /**
   * Describes the running nodes whose version is too old to take part. `least` is the level that directories are marked
   * for.
   */
  problems(map: ClusterMap, least: number): readonly string[] {
    const needed = Math.max(levelOf(map), least);
    return map.nodes.flatMap(({ id }) => {
      const level = this.known.get(id)?.level;
      if (level === undefined || level >= needed) return [];
      return [
        `${id} supports only feature level ${level}, but the cluster requires ${needed}: it gets no data until you upgrade its kvd`,
      ];
    });
  }
}

/** Returns undefined if the node cannot report its level yet. */
function levelIn(payload: Buffer): NodeLevel | undefined {
  try {
    const answer = JSON.parse(payload.toString()) as AdminAnswer;
    // The first release does not know this request.
    if ('error' in answer && answer.error.code === 'BAD_REQUEST') {
      return { level: firstFeatureLevel, prepared: firstFeatureLevel };
    }
    return 'prepared' in answer ? answer : undefined;
  } catch {
    return undefined;
  }
}
