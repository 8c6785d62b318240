/**
 * Queues the transactions of one coordinator that contend for the same keys, so that they run one after another instead
 * of aborting each other. Turns (turns.ts) do that between coordinators, at the cost of log entries.
 *
 * Invariants:
 * 1. A transaction that has lost repeatedly opens a queue for the keys that it locks. The queue closes when it is empty or
 *    stalls.
 * 2. A waiting transaction holds no lock, and correctness never depends on a queue.
 */
import type { Clock } from '../../base/index.js';
import { distinctKeysById } from '../../protocol/wire/index.js';
import type { TransactionExecution } from './execution.js';
import type { ShardPart } from './steps.js';

/** The running transaction then lets the next one start, because it may be waiting for a shard that is down. */
const maxQueueHoldMs = 500;

type ContentionQueue = { readonly keyNames: readonly string[]; readonly waiters: Set<() => void> };

/** The first part is that of the primary shard, which applies it in one step and locks nothing. */
export const lockedKeyNames = (parts: readonly ShardPart[]): string[] =>
  parts.slice(1).flatMap((part) => [...distinctKeysById(part).keys()]);

export class ContentionQueues {
  private readonly queuesByKey = new Map<string, ContentionQueue>();

  constructor(private readonly clock: Clock) {}

  isContended(parts: readonly ShardPart[]): boolean {
    return this.queuesByKey.size > 0 && lockedKeyNames(parts).some((name) => this.queuesByKey.has(name));
  }

  /** Resolves with a function that must be called when the transaction has ended, or with undefined on timeout. */
  async enter(
    parts: readonly ShardPart[],
    execution: TransactionExecution,
    timeoutMs: number,
  ): Promise<(() => void) | undefined> {
    const keyNames = lockedKeyNames(parts);
    const existingQueue = keyNames
      .map((name) => this.queuesByKey.get(name))
      .find((candidate) => candidate !== undefined);
    const queue: ContentionQueue = existingQueue ?? { keyNames, waiters: new Set() };
    const join = (wake: () => void) => {
      queue.waiters.add(wake);
      return () => queue.waiters.delete(wake);
    };
    if (existingQueue === undefined) for (const name of keyNames) this.queuesByKey.set(name, queue);
    else if (!(await execution.wait(timeoutMs, join))) return undefined;
    let hasLeft = false;
    const leave = (hasStalled: boolean): void => {
      if (hasLeft) return;
      hasLeft = true;
      timer.cancel();
      const [wakeNext] = queue.waiters;
      if (wakeNext === undefined || hasStalled) this.close(queue);
      wakeNext?.();
    };
    const timer = this.clock.after(maxQueueHoldMs, () => leave(true));
    return () => leave(false);
  }

  private close(queue: ContentionQueue): void {
    for (const name of queue.keyNames) if (this.queuesByKey.get(name) === queue) this.queuesByKey.delete(name);
  }
}
