/**
 * The queue of updates to gossip. The least often sent goes first, and among equals the newest.
 *
 * It holds only member ids. Their records are looked up when a message is built, so they are never stale.
 */
import type { NodeId } from '../../../base/index.js';

type QueuedUpdate = { readonly nodeId: NodeId; readonly sequence: number; timesSent: number };

export class UpdateQueue {
  private readonly entries = new Map<NodeId, QueuedUpdate>();
  private sequence = 0;

  get size(): number {
    return this.entries.size;
  }

  /** Queues a member whose record changed, and resets its send count. */
  add(nodeId: NodeId): void {
    this.entries.set(nodeId, { nodeId, sequence: this.sequence++, timesSent: 0 });
  }

  remove(nodeId: NodeId): void {
    this.entries.delete(nodeId);
  }

  /** The queued members in sending order. */
  inSendOrder(): readonly NodeId[] {
    return [...this.entries.values()]
      .sort((a, b) => a.timesSent - b.timesSent || b.sequence - a.sequence)
      .map(({ nodeId }) => nodeId);
  }

  /** Counts one transmission, and drops the entry after `maxTransmissions`. */
  recordSent(nodeId: NodeId, maxTransmissions: number): void {
    const entry = this.entries.get(nodeId);
    if (entry !== undefined && ++entry.timesSent >= maxTransmissions) this.entries.delete(nodeId);
  }
}
