/**
 * A random model of strict quorums while a shard moves. It runs the real rules for counting (`LeaderlessPlacement`) and
 * for ending a handoff (`HandoffProgress`). Maps, requests and responses arrive late or never, a move may replace any
 * number of replicas or be redirected, the manager may take any node for lost, and one disk at a time may be lost.
 * A read that reaches its quorum must have every write that had reached its own before the read began.
 */
import { type NodeId, nodeId, type Random, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import {
  HandoffProgress,
  type HandoffReport,
} from '../../../../../src/node/leaderless/anti-entropy/handoff-progress.js';
import { NodeClock } from '../../../../../src/node/leaderless/crdt/node-clock.js';
import { LeaderlessPlacement, type MapNode } from '../../../../../src/protocol/wire/index.js';

export const moveMistakes = [
  'writes-skip-former-replicas',
  'reads-skip-former-replicas',
  'reads-skip-new-replicas',
  'fence-ignored',
  'joint-reads-not-fenced',
  'handoff-before-fence',
  'handoff-from-a-minority',
  'handoff-without-the-data',
  'former-replicas-follow-a-redirect',
] as const;
export type MoveMistake = (typeof moveMistakes)[number] | 'none';

type ModelMap = {
  readonly replicas: readonly NodeId[];
  readonly formerReplicas?: readonly NodeId[];
  readonly movedEpoch: number;
};
/** `mapIndex` is the node's map, and `fenceIndex` the one that its fence follows. A write is a dot of actor 1. */
type ModelNode = { readonly id: NodeId; mapIndex: number; fenceIndex: number; clock: NodeClock; isComplete: boolean };

const nodeIds = ['a', 'b', 'c', 'd', 'e', 'f'].map(nodeId);
const mapNodes = nodeIds.map((id) => ({ id, condition: 'up' }) as MapNode);
const quorum = 2;
const stepsPerRun = 800;

const placementOf = ({ replicas, formerReplicas = [] }: Omit<ModelMap, 'movedEpoch'>): LeaderlessPlacement =>
  new LeaderlessPlacement({ replicas: replicas.map((id) => ({ nodeId: id })), formerReplicas }, mapNodes);

class MoveRun {
  readonly counts = { handoffs: 0, checkedReads: 0 };
  problem: string | undefined;
  private readonly random: Random;
  private readonly maps: ModelMap[] = [{ replicas: nodeIds.slice(0, 3), movedEpoch: 0 }];
  private readonly nodes: ModelNode[] = nodeIds.map((id, index) => ({
    id,
    mapIndex: 0,
    fenceIndex: 0,
    clock: new NodeClock(),
    isComplete: index < 3,
  }));
  private readonly messages: (() => void)[] = [];
  private readonly acknowledged: number[] = [];
  private lastWrite = 0;
  private progress = new HandoffProgress(0);
  /** The nodes that get no map and make no sync for now. They still exchange the messages of reads and writes. */
  private laggards: readonly ModelNode[] = [];
  private hasLostDisk = false;

  constructor(
    seed: number,
    private readonly mistake: MoveMistake,
  ) {
    this.random = seededRandom(seed);
  }

  play(): void {
    const actions: readonly (readonly [weight: number, action: () => void])[] = [
      [2, () => this.move()],
      [2, () => (this.laggards = this.nodes.filter(() => this.chance(20)))],
      [1, () => this.loseDisk(this.pick(this.nodes))],
      [12, () => this.write(this.pick(this.nodes))],
      [12, () => this.read(this.pick(this.nodes))],
      [15, () => this.survey()],
      [80, () => this.catchUp(this.pick(this.nodes))],
      [40, () => this.deliver()],
    ];
    const weightedActions = actions.flatMap(([weight, action]) => Array.from({ length: weight }, () => action));
    for (let step = 0; step < stepsPerRun && this.problem === undefined; step++) this.pick(weightedActions)();
  }

  private chance(percent: number): boolean {
    return randomBetween(this.random, 0, 99) < percent;
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[randomBetween(this.random, 0, choices.length - 1)] as T;
  }

  private node(id: NodeId): ModelNode {
    return this.nodes[nodeIds.indexOf(id)] as ModelNode;
  }

  private mapAt(index: number): ModelMap {
    return this.maps.at(index) as ModelMap;
  }

  private isHolder({ id, mapIndex, fenceIndex }: ModelNode): boolean {
    return (
      placementOf(this.mapAt(mapIndex)).holders.includes(id) ||
      this.mapAt(fenceIndex).formerReplicas?.includes(id) === true
    );
  }

  private isFencedOff(map: ModelMap, by: ModelNode): boolean {
    return this.mistake !== 'fence-ignored' && this.mapAt(by.fenceIndex).movedEpoch > map.movedEpoch;
  }

  private deliver(): void {
    for (let count = 0; count < 3 && this.messages.length > 0; count++) {
      const [receive] = this.messages.splice(randomBetween(this.random, 0, this.messages.length - 1), 1);
      if (this.chance(80)) receive?.();
    }
  }

  private move(): void {
    const { replicas, formerReplicas = replicas } = this.mapAt(-1);
    if (formerReplicas !== replicas && this.chance(90)) return;
    const newReplicas = new Set(replicas.filter(() => this.chance(50)));
    while (newReplicas.size < 3) newReplicas.add(this.pick(nodeIds));
    this.maps.push({
      replicas: [...newReplicas],
      formerReplicas: this.mistake === 'former-replicas-follow-a-redirect' ? replicas : formerReplicas,
      movedEpoch: this.maps.length,
    });
  }

  /** The coordinator has the write before it sends it. */
  private write(coordinator: ModelNode): void {
    const [write, map] = [++this.lastWrite, this.mapAt(coordinator.mapIndex)];
    const placement = placementOf(this.mistake === 'writes-skip-former-replicas' ? { replicas: map.replicas } : map);
    const countedNodes: NodeId[] = [];
    const store = (node: ModelNode): void => {
      node.clock.add(1, write);
      if (!this.isFencedOff(map, node)) countedNodes.push(node.id);
      const hasQuorum = placement.quorumMadeBy((id) => countedNodes.includes(id)) >= quorum;
      if (hasQuorum && !this.acknowledged.includes(write)) this.acknowledged.push(write);
    };
    store(coordinator);
    for (const id of placement.holders) if (id !== coordinator.id) this.messages.push(() => store(this.node(id)));
  }

  private read(coordinator: ModelNode): void {
    const [map, expectedWrites] = [this.mapAt(coordinator.mapIndex), [...this.acknowledged]];
    let placement = placementOf(map);
    if (this.mistake === 'reads-skip-former-replicas') placement = placementOf({ replicas: map.replicas });
    if (this.mistake === 'reads-skip-new-replicas')
      placement = placementOf({ replicas: map.formerReplicas ?? map.replicas });
    const [seen, isCompleteByNode] = [new NodeClock(), new Map<NodeId, boolean>()];
    const reachedQuorum = (): number =>
      placement.readQuorumMadeBy(
        (id) => isCompleteByNode.has(id),
        (id) => isCompleteByNode.get(id) === true,
      );
    const respond = (node: ModelNode): void => {
      if (reachedQuorum() >= quorum) return;
      seen.addAll(node.clock);
      if (!this.isFencedOff(map, node)) isCompleteByNode.set(node.id, node.isComplete && this.isHolder(node));
      if (reachedQuorum() < quorum) return;
      this.counts.checkedReads++;
      const missedWrite = expectedWrites.find((write) => !seen.has(1, write));
      if (missedWrite !== undefined) this.problem = `a read at ${coordinator.id} misses write ${missedWrite}`;
    };
    for (const id of placement.holders) this.messages.push(() => respond(this.node(id)));
  }

  /** One step of a node's background work: it gets a map, raises its fence, or exchanges clocks. */
  private catchUp(node: ModelNode): void {
    if (this.laggards.includes(node)) return;
    if (this.chance(50)) node.fenceIndex = node.mapIndex;
    if (this.chance(60)) node.mapIndex = this.maps.length - 1;
    const { replicas, formerReplicas, holders } = placementOf(this.mapAt(node.mapIndex));
    if (!this.isHolder(node)) {
      node.isComplete = false;
      if (replicas.every((id) => this.node(id).clock.includes(node.clock))) node.clock = new NodeClock();
      return;
    }
    // A new replica does without the former ones that it takes for lost.
    const awaitedNodes = formerReplicas.includes(node.id)
      ? holders
      : holders.filter((id) => replicas.includes(id) || this.chance(70));
    const source = this.pick(this.nodes);
    const sources = this.chance(node.isComplete ? 0 : 50) ? awaitedNodes.map((id) => this.node(id)) : [source];
    for (const peer of sources) if (!this.laggards.includes(peer)) node.clock.addAll(peer.clock);
    node.isComplete ||= awaitedNodes.every((id) => node.clock.includes(this.node(id).clock));
  }

  /** Happens once in a run. The node starts with the newest map, and no message to its previous process arrives. */
  private loseDisk(node: ModelNode): void {
    if (this.hasLostDisk || this.chance(80)) return;
    this.hasLostDisk = true;
    this.messages.length = 0;
    const mapIndex = this.maps.length - 1;
    Object.assign(node, { mapIndex, fenceIndex: mapIndex, clock: new NodeClock(), isComplete: false });
  }

  /** One round of the manager. It takes the laggards for lost. */
  private survey(): void {
    const { replicas, formerReplicas, movedEpoch } = this.mapAt(-1);
    if (formerReplicas === undefined) return;
    if (this.progress.movedEpoch !== movedEpoch) this.progress = new HandoffProgress(movedEpoch);
    const placement = placementOf({ replicas, formerReplicas });
    if (this.mistake === 'handoff-from-a-minority') Object.assign(placement, { formerMajority: 1 });
    const reports = new Map<NodeId, HandoffReport>();
    for (const node of this.nodes.filter((candidate) => !this.laggards.includes(candidate))) {
      const fenceEpoch = this.mistake === 'handoff-before-fence' ? movedEpoch : this.mapAt(node.fenceIndex).movedEpoch;
      const clock = this.mistake === 'handoff-without-the-data' ? new NodeClock() : node.clock.copy();
      reports.set(node.id, { fenceEpoch, clock, isComplete: node.isComplete });
    }
    if (
      !this.progress.recordRound(
        placement,
        reports,
        this.laggards.map(({ id }) => id),
      )
    )
      return;
    this.counts.handoffs++;
    this.maps.push({ replicas, movedEpoch: this.mistake === 'joint-reads-not-fenced' ? movedEpoch : this.maps.length });
  }
}

/** Plays consecutive seeds until one fails. */
export function playMoves(runs: number, mistake: MoveMistake) {
  const counts = { handoffs: 0, checkedReads: 0 };
  for (let seed = 1; seed <= runs; seed++) {
    const run = new MoveRun(seed, mistake);
    run.play();
    if (run.problem !== undefined) return { ...counts, failure: { seed, problem: run.problem } };
    counts.handoffs += run.counts.handoffs;
    counts.checkedReads += run.counts.checkedReads;
  }
  return { ...counts, failure: undefined };
}
