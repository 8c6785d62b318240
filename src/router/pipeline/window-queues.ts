/** The writes that wait because their shard's sequence window is full. Each shard has its own queue. */
import type { ShardId } from '../../base/index.js';
import { Fifo, waitingSweepIntervalMs } from '../../protocol/calls/index.js';
import { OperationState, type PendingOperation } from './pending-operation.js';

export class WindowQueues {
  /** May include cancelled writes. */
  private readonly queues = new Map<ShardId, Fifo<PendingOperation>>();
  private nextExpiryMs = 0;

  has(shard: ShardId): boolean {
    return this.queues.size > 0 && this.queues.has(shard);
  }

  add(pending: PendingOperation): void {
    const queue = this.queues.get(pending.shard) ?? new Fifo();
    queue.push(pending);
    this.queues.set(pending.shard, queue);
  }

  /** Offers the writes of each shard in order, until `tryAdmit` declines one. */
  admit(tryAdmit: (pending: PendingOperation) => boolean): void {
    if (this.queues.size === 0) return;
    for (const [shard, queue] of this.queues) {
      for (let next = queue.peek(); next !== undefined; next = queue.peek()) {
        if (next.state === OperationState.Waiting && !tryAdmit(next)) break;
        queue.shift();
      }
      if (queue.length === 0) this.queues.delete(shard);
    }
  }

  /** Removes the writes that are past their deadline, at most once per `waitingSweepIntervalMs`. */
  takeExpired(nowMs: number): PendingOperation[] {
    if (this.queues.size === 0 || nowMs < this.nextExpiryMs) return [];
    this.nextExpiryMs = nowMs + waitingSweepIntervalMs;
    const operations = this.takeAll();
    for (const pending of operations) if (nowMs < pending.deadlineMs) this.add(pending);
    return operations.filter((pending) => nowMs >= pending.deadlineMs);
  }

  takeAll(): PendingOperation[] {
    const operations: PendingOperation[] = [];
    this.admit((pending) => operations.push(pending) > 0);
    return operations;
  }
}
