/**
 * Queues the transactions of one coordinator that contend for the same keys, so that they run one after another instead
 * of aborting each other. Turns (turns.ts) do that between coordinators, at the cost of log entries.
 *
 * Invariants:
 * 1. A transaction that has lost repeatedly opens a queue for the keys that it locks. The queue closes when it is empty or
 *    stalls.
 * 2. A waiting transaction holds no lock, and correctness never depends on a queue.
 */
import type { Clock } from '../../../base/index.js';
import { keysByName } from '../../../protocol/wire/index.js';
import { Slots } from '../../core/index.js';
import type { ShardPart } from './steps.js';

/** The running transaction then lets the next one start, because it may be waiting for a shard that is down. */
const maxHoldMs = 500;

type Queue = { readonly slots: Slots; readonly names: readonly string[]; length: number };

/** The first part is that of the primary shard, which applies it in one step and locks nothing. */
const lockedNames = (parts: readonly ShardPart[]): string[] =>
  parts.slice(1).flatMap((part) => [...keysByName(part).keys()]);

export class ContentionQueues {
  private readonly byKey = new Map<string, Queue>();

  constructor(private readonly clock: Clock) {}

  isContended(parts: readonly ShardPart[]): boolean {
    return this.byKey.size > 0 && lockedNames(parts).some((name) => this.byKey.has(name));
  }

  /** Resolves with a function that must be called when the transaction has ended, or with undefined on timeout. */
  async enter(parts: readonly ShardPart[], timeoutMs: number): Promise<(() => void) | undefined> {
    const queue = this.queueOf(lockedNames(parts));
    queue.length++;
    let hasSlot = queue.slots.tryTake() || (await queue.slots.wait(this.clock, timeoutMs));
    if (!hasSlot) {
      if (--queue.length === 0) this.close(queue);
      return undefined;
    }
    const leave = (hasStalled: boolean): void => {
      if (!hasSlot) return;
      hasSlot = false;
      timer.cancel();
      if (--queue.length === 0 || hasStalled) this.close(queue);
      queue.slots.release();
    };
    const timer = this.clock.after(maxHoldMs, () => leave(true));
    return () => leave(false);
  }

  private queueOf(names: readonly string[]): Queue {
    for (const name of names) {
      const open = this.byKey.get(name);
      if (open !== undefined) return open;
    }
    const queue = { slots: new Slots(1), names, length: 0 };
    for (const name of names) this.byKey.set(name, queue);
    return queue;
  }

  private close(queue: Queue): void {
    for (const name of queue.names) if (this.byKey.get(name) === queue) this.byKey.delete(name);
  }
}
