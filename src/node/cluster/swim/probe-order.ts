/**
 * The probe order: every member once per round, reshuffled each round. Every node therefore probes every member within
 * two rounds, and no two nodes probe in lockstep (SWIM §4.3).
 */
import { type NodeId, type Random, randomBetween } from '../../../base/index.js';
import { shuffled } from './random-selection.js';

export class ProbeOrder {
  private nodesInRound: NodeId[] = [];
  private position = 0;

  constructor(private readonly random: Random) {}

  /** Inserts a new member at a random position in the rest of this round. */
  add(nodeId: NodeId): void {
    if (this.nodesInRound.includes(nodeId, this.position)) return;
    this.nodesInRound.splice(randomBetween(this.random, this.position, this.nodesInRound.length), 0, nodeId);
  }

  /**
   * `candidates` supplies the members of a new round. `isCandidate` skips those that have stopped being candidates
   * since.
   */
  next(candidates: () => readonly NodeId[], isCandidate: (nodeId: NodeId) => boolean): NodeId | undefined {
    const nextInRound = this.takeFromRound(isCandidate);
    if (nextInRound !== undefined) return nextInRound;
    this.nodesInRound = [...shuffled(this.random, candidates())];
    this.position = 0;
    return this.takeFromRound(isCandidate);
  }

  private takeFromRound(isCandidate: (nodeId: NodeId) => boolean): NodeId | undefined {
    while (this.position < this.nodesInRound.length) {
      const nodeId = this.nodesInRound[this.position++] as NodeId;
      if (isCandidate(nodeId)) return nodeId;
    }
    return undefined;
  }
}
