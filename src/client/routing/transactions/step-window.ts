/**
 * Limits the transaction steps that a coordinator has in flight. In a burst, the decision of a transaction would
 * otherwise wait behind the first steps of all others until its locks expire.
 *
 * Invariants:
 * 1. Only the start of an attempt waits, and it holds no lock meanwhile.
 * 2. An attempt waits only for one of its own shards. Each shard may use its share of the window even if the window is
 *    full, and the steps of a shard that is down do not count against the others.
 * 3. A shard with waiting attempts has a step in flight, whose end wakes them.
 */
import type { Clock, ShardId } from '../../../base/index.js';
import type { RoutingTable } from '../routing-table.js';
import type { Execution } from './execution.js';
import { type Submit, shardOf } from './steps.js';

const maxSteps = 512;
/** A shard counts as down if another has made progress for this long while it has made none. */
const stalledAfterMs = 250;

/** `progressMs` is when a step last succeeded, or when the shard ceased to be idle. */
type Shard = { steps: number; progressMs: number; readonly waiting: Set<Waiting> };
type Waiting = { readonly shards: readonly Shard[]; readonly start: () => void };

export class StepWindow {
  private readonly shards = new Map<ShardId, Shard>();
  private steps = 0;

  constructor(
    private readonly clock: Clock,
    private readonly routes: RoutingTable,
  ) {}

  /** Returns a `submit` whose steps count against the window. */
  counting(submit: Submit): Submit {
    return (operation, timeoutMs, scope) => {
      const result = submit(operation, timeoutMs, scope);
      const shard = this.shardAt(shardOf(this.routes, operation));
      this.steps++;
      if (shard.steps++ === 0) shard.progressMs = this.clock.nowMs();
      const end = (): void => {
        this.steps--;
        shard.steps--;
        this.wake(shard);
      };
      result.then(() => {
        shard.progressMs = this.clock.nowMs();
        end();
      }, end);
      return result;
    };
  }

  /**
   * Calls `attempt` with the remaining time once its shards have capacity. It must submit its first steps before it
   * returns. Resolves with `late` if the timeout passes first.
   */
  run<T>(
    ids: readonly ShardId[],
    execution: Execution,
    timeoutMs: number,
    attempt: (leftMs: number) => Promise<T>,
  ): Promise<T | 'late'> {
    const clock = this.clock;
    const shards = ids.map((id) => this.shardAt(id));
    const full = shards.find((shard) => shard.waiting.size > 0 || this.isFull(shard, 1));
    if (full === undefined) return attempt(timeoutMs);
    const deadlineMs = clock.nowMs() + timeoutMs;
    let result: Promise<T> | 'late' = 'late';
    const join = (wake: () => void) => {
      const start = (): void => {
        const leftMs = deadlineMs - clock.nowMs();
        if (leftMs > 0) result = attempt(leftMs);
        wake();
      };
      const waiting = { shards, start };
      full.waiting.add(waiting);
      return () => {
        for (const shard of shards) shard.waiting.delete(waiting);
      };
    };
    return execution.wait(timeoutMs, join).then<T | 'late'>(() => result);
  }

  private wake(shard: Shard): void {
    if (this.isFull(shard, 1)) return;
    for (const waiting of shard.waiting) {
      shard.waiting.delete(waiting);
      // The higher limit keeps a transaction from starving whose shards are never below their shares at the same time.
      const full = waiting.shards.find((other) => this.isFull(other, 2));
      if (full === undefined) waiting.start();
      else full.waiting.add(waiting);
      if (this.isFull(shard, 1)) return;
    }
  }

  private isFull({ steps, progressMs }: Shard, shares: number): boolean {
    if (this.steps < maxSteps || steps < (shares * maxSteps) / this.routes.shards.length) return false;
    let moving = 0;
    for (const other of this.shards.values()) if (progressMs - other.progressMs < stalledAfterMs) moving += other.steps;
    return moving >= maxSteps;
  }

  private shardAt(id: ShardId): Shard {
    let shard = this.shards.get(id);
    if (shard === undefined) {
      shard = { steps: 0, progressMs: 0, waiting: new Set() };
      this.shards.set(id, shard);
    }
    return shard;
  }
}
