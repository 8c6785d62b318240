/**
 * Decides when the joint quorums of a moved shard may end, from rounds of reports by its replicas and former replicas.
 * Pure, so that the randomized model runs these same rules.
 *
 * Invariants:
 * 1. The clock of a former replica is final only if it was requested after that node and all replicas had reported a
 *    fence at the move's epoch. Every later write that meets its quorum then also meets it among the replicas, and no
 *    replica takes itself for a fallback replica and discards that write.
 * 2. The handoff is done only when every replica is complete, and has the final clocks of all former replicas in the map, or of a
 *    majority of complete ones if the others are lost.
 */
import type { NodeId } from '../../../base/index.js';
import type { LeaderlessPlacement } from '../../../protocol/wire/index.js';
import type { NodeClock } from '../crdt/node-clock.js';

export type HandoffReport = { readonly fenceEpoch: number; readonly clock: NodeClock; readonly isComplete: boolean };

export class HandoffProgress {
  private readonly fencedNodes = new Set<NodeId>();
  private readonly finalReports = new Map<NodeId, HandoffReport>();

  constructor(readonly movedEpoch: number) {}

  /** Takes one round of reports, which began after the previous one had ended. Returns whether the handoff is done. */
  recordRound(
    placement: LeaderlessPlacement,
    reports: ReadonlyMap<NodeId, HandoffReport>,
    lostNodes: readonly NodeId[],
  ): boolean {
    for (const node of placement.formerReplicas) {
      const report = reports.get(node);
      if (report !== undefined && this.areFenced([node, ...placement.replicas])) this.recordFinalReport(node, report);
    }
    for (const [node, { fenceEpoch }] of reports) if (fenceEpoch >= this.movedEpoch) this.fencedNodes.add(node);
    return this.isDone(placement, reports, lostNodes);
  }

  private areFenced(nodes: readonly NodeId[]): boolean {
    return nodes.every((node) => this.fencedNodes.has(node));
  }

  /** The first report is kept, because the replicas might never catch up with a clock that keeps advancing. */
  private recordFinalReport(node: NodeId, report: HandoffReport): void {
    const keptReport = this.finalReports.get(node);
    // A node that has lost data since may have had the only copy of a dot, for which the replicas would wait for ever.
    const isKept = keptReport?.isComplete === report.isComplete && report.clock.includes(keptReport.clock);
    if (!isKept) this.finalReports.set(node, report);
  }

  private isDone(
    { replicas, formerReplicas, formerMajority }: LeaderlessPlacement,
    reports: ReadonlyMap<NodeId, HandoffReport>,
    lostNodes: readonly NodeId[],
  ): boolean {
    if (!replicas.every((node) => reports.get(node)?.isComplete)) return false;
    const handedOff = formerReplicas.filter((formerNode) => {
      const finalClock = this.finalReports.get(formerNode)?.clock;
      return finalClock !== undefined && replicas.every((node) => reports.get(node)?.clock.includes(finalClock));
    });
    if (handedOff.length === formerReplicas.length) return true;
    return (
      formerReplicas.every((node) => handedOff.includes(node) || lostNodes.includes(node)) &&
      handedOff.filter((node) => this.finalReports.get(node)?.isComplete).length >= formerMajority
    );
  }
}
