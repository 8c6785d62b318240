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
import type { Execution } from './execution.js';
import type { ShardPart } from './steps.js';

/** The running transaction then lets the next one start, because it may be waiting for a shard that is down. */
const maxHoldMs = 500;

type Queue = { readonly names: readonly string[]; readonly waiting: Set<() => void> };

/** The first part is that of the primary shard, which applies it in one step and locks nothing. */
export const lockedNames = (parts: readonly ShardPart[]): string[] =>
  parts.slice(1).flatMap((part) => [...keysByName(part).keys()]);

export class ContentionQueues {
  private readonly byKey = new Map<string, Queue>();

  constructor(private readonly clock: Clock) {}

  isContended(parts: readonly ShardPart[]): boolean {
    return this.byKey.size > 0 && lockedNames(parts).some((name) => this.byKey.has(name));
  }

  /** Resolves with a function that must be called when the transaction has ended, or with undefined on timeout. */
  async enter(parts: readonly ShardPart[], execution: Execution, timeoutMs: number): Promise<(() => void) | undefined> {
    const names = lockedNames(parts);
    const open = names.map((name) => this.byKey.get(name)).find((each) => each !== undefined);
    const queue: Queue = open ?? { names, waiting: new Set() };
    const join = (wake: () => void) => {
      queue.waiting.add(wake);
      return () => queue.waiting.delete(wake);
    };
    if (open === undefined) for (const name of names) this.byKey.set(name, queue);
    else if (!(await execution.wait(timeoutMs, join))) return undefined;
    let hasLeft = false;
    const leave = (hasStalled: boolean): void => {
      if (hasLeft) return;
      hasLeft = true;
      timer.cancel();
      const [wakeNext] = queue.waiting;
      if (wakeNext === undefined || hasStalled) this.close(queue);
      wakeNext?.();
    };
    const timer = this.clock.after(maxHoldMs, () => leave(true));
    return () => leave(false);
  }

  private close(queue: Queue): void {
    for (const name of queue.names) if (this.byKey.get(name) === queue) this.byKey.delete(name);
  }
}
