/**
 * The queue of updates to gossip. The least often sent goes first, and among equals the newest.
 *
 * It holds only member ids. Their records are looked up when a message is built, so they are never stale.
 */
import type { NodeId } from '../../../base/index.js';

type Entry = { readonly nodeId: NodeId; readonly order: number; timesSent: number };

export class UpdateQueue {
  private readonly entries = new Map<NodeId, Entry>();
  private order = 0;

  get size(): number {
    return this.entries.size;
  }

  /** Queues a member whose record changed, and resets its send count. */
  add(nodeId: NodeId): void {
    this.entries.set(nodeId, { nodeId, order: this.order++, timesSent: 0 });
  }

  remove(nodeId: NodeId): void {
    this.entries.delete(nodeId);
  }

  /** The queued members in sending order. */
  inTurn(): readonly NodeId[] {
    return [...this.entries.values()]
      .sort((a, b) => a.timesSent - b.timesSent || b.order - a.order)
      .map(({ nodeId }) => nodeId);
  }

  /** Counts one transmission, and drops the entry after `maxTimes`. */
  sent(nodeId: NodeId, maxTimes: number): void {
    const entry = this.entries.get(nodeId);
    if (entry !== undefined && ++entry.timesSent >= maxTimes) this.entries.delete(nodeId);
  }
}
