/**
 * By which the feature level rises (docs/operations.md): the manager asks every node of the map which levels it speaks, has
 * all of them mark their data directories for the next one, and only then may the map name it. Runs in one term of a
 * manager; what it finds out ends with the term, and the next manager asks anew.
 *
 * Invariants:
 * 1. No directory is marked before every node of the map has answered that it speaks the level: marked ones cannot go back.
 * 2. The map names a level only when all its nodes have answered twice, one round after the other, that their directories
 *    are marked. A node that lost its disk after the first answer has been taken in again by nodes that were marked by then,
 *    and marks its new directory before its first replica (`replica-repair.ts`).
 * 3. The level never falls.
 */
import { type Clock, firstFeatureLevel, lowest, type NodeId, type Timer } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import {
  type AdminAnswer,
  type AdminRequest,
  adminSubject,
  type ClusterMap,
  type LevelView,
  levelOf,
  type NodeLevel,
} from '../../protocol/wire/index.js';
import type { ChangeDraft } from './map-keeper.js';

/** While the level may rise. */
const askEveryMs = 2000;
/** Otherwise: only to know of nodes that came back in an older version. */
const askSeldomMs = 15_000;

export type FeatureLevelsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  /** The greatest level that this node speaks. */
  readonly highestLevel: number;
  readonly map: () => ClusterMap;
  /** The map may name the level that `raised` draws up. */
  readonly onCertain: () => void;
};

/** What the cluster is held at; undefined: nothing holds it. */
export const holdOf = ({ settings }: ClusterMap): number | undefined => settings.level || undefined;

export class FeatureLevels {
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private timer: Timer | undefined;
  private round = 0;
  private asked: readonly NodeId[] = [];
  /** Of this round; undefined: nobody is there, or it is only beginning. */
  private answers = new Map<NodeId, NodeLevel | undefined>();
  /** Of the last round that is over. */
  private known: ReadonlyMap<NodeId, NodeLevel | undefined> = new Map();
  /** What the nodes are to mark their directories for. */
  private goal = firstFeatureLevel;
  /** All had, in the round before. */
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

  /** Every node of the map, at once; by itself now and then, so to be called where something has changed. */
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
    this.timer = clock.after(this.mayRise(map) ? askEveryMs : askSeldomMs, () => this.giveUp());
  }

  private mayRise(map: ClusterMap): boolean {
    return Math.min(this.parts.highestLevel, holdOf(map) ?? Number.POSITIVE_INFINITY) > levelOf(map);
  }

  /** Somebody has not answered until the next round is due, or all have and there was nothing to go on with. */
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

  /** Goes on with the next round at once where this one has brought the level nearer. */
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

  /** The greatest level that all nodes speak and nothing holds back. */
  private nextGoal(map: ClusterMap): number {
    const levels = this.asked.map((node) => this.answers.get(node)?.level ?? firstFeatureLevel);
    return lowest(levels, Math.min(this.parts.highestLevel, holdOf(map) ?? Number.POSITIVE_INFINITY));
  }

  /** The change that raises the level, when that is certain to be right for this map. */
  raised(map: ClusterMap): ChangeDraft | undefined {
    const { level, nodes } = this.certain ?? { level: firstFeatureLevel, nodes: new Set() };
    if (level <= levelOf(map)) return undefined;
    if (level > (holdOf(map) ?? level) || !map.nodes.every(({ id }) => nodes.has(id))) return undefined;
    return { kind: 'levelRaised', summary: `feature level ${level}: every node speaks it`, level };
  }

  /** Nothing is known that keeps the level where it is: the greatest one is there in a moment. */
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

  /** Nodes that run and cannot take part. `least`: what directories are marked for. */
  problems(map: ClusterMap, least: number): readonly string[] {
    const needed = Math.max(levelOf(map), least);
    return map.nodes.flatMap(({ id }) => {
      const level = this.known.get(id)?.level;
      if (level === undefined || level >= needed) return [];
      return [
        `${id} speaks feature level ${level}, the cluster needs ${needed}: it gets no data until its kvd is updated`,
      ];
    });
  }
}

/** undefined: the node says nothing of it yet. */
function levelIn(payload: Buffer): NodeLevel | undefined {
  try {
    const answer = JSON.parse(payload.toString()) as AdminAnswer;
    // The first release knows no such question.
    if ('error' in answer && answer.error.code === 'BAD_REQUEST') {
      return { level: firstFeatureLevel, prepared: firstFeatureLevel };
    }
    return 'prepared' in answer ? answer : undefined;
  } catch {
    return undefined;
  }
}
