/** The nodes for which a finding has lasted. Each is counted alone, because the nodes of a busy machine stall in turn. */
import type { NodeId } from '../../base/index.js';

/** Nodes notice the failure or return of another node up to about 2 s apart. */
const minTicks = 8;

export class LastingNodes {
  nodes: readonly NodeId[] = [];
  private ticksByNode = new Map<NodeId, number>();

  /** `found` are the nodes for which the finding holds now. */
  tick(found: readonly NodeId[]): void {
    if (found.length === 0 && this.ticksByNode.size === 0) return;
    this.ticksByNode = new Map(found.map((node) => [node, (this.ticksByNode.get(node) ?? 0) + 1]));
    this.nodes = found.filter((node) => (this.ticksByNode.get(node) as number) >= minTicks);
  }
}
