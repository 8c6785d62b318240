/**
 * Limits the transaction steps that a coordinator has in flight. In a burst, the decision of a transaction would
 * otherwise wait behind the first steps of all others until its locks expire.
 *
 * Invariants:
 * 1. Only the start of an attempt waits, and it holds no lock meanwhile.
 * 2. An attempt waits only for one of its own shards. Each shard may use its share of the window even if the window is
 *    full, so a shard that is down delays no transaction on the others.
 * 3. A shard with waiting attempts has a step in flight, whose end wakes them.
 */
import type { Clock, ShardId, Timer } from '../../../base/index.js';
import type { RoutingTable } from '../routing-table.js';
import { type Submit, shardOf } from './steps.js';

const maxSteps = 512;

type Shard = { steps: number; readonly waiting: Set<Waiting> };
type Waiting = { readonly shards: readonly Shard[]; readonly timer: Timer; readonly start: () => void };

export class StepWindow {
  private readonly shards = new Map<ShardId, Shard>();
  private steps = 0;

  constructor(
    private readonly clock: Clock,
    private readonly routes: RoutingTable,
  ) {}

  /** Returns a `submit` whose steps count against the window. */
  counting(submit: Submit): Submit {
    return (operation, timeoutMs) => {
      const result = submit(operation, timeoutMs);
      const shard = this.shardAt(shardOf(this.routes, operation));
      this.steps++;
      shard.steps++;
      const end = (): void => {
        this.steps--;
        shard.steps--;
        this.wake(shard);
      };
      result.then(end, end);
      return result;
    };
  }

  /**
   * Calls `attempt` with the remaining time once its shards have capacity. It must submit its first steps before it
   * returns. Resolves with `late` if the timeout passes first.
   */
  run<T>(ids: readonly ShardId[], timeoutMs: number, attempt: (leftMs: number) => Promise<T>): Promise<T | 'late'> {
    const clock = this.clock;
    const shards = ids.map((id) => this.shardAt(id));
    const full = shards.find((shard) => shard.waiting.size > 0 || this.isFull(shard, 1));
    if (full === undefined) return attempt(timeoutMs);
    const deadlineMs = clock.nowMs() + timeoutMs;
    return new Promise((resolve) => {
      const timer = clock.after(timeoutMs, () => {
        for (const shard of shards) shard.waiting.delete(waiting);
        resolve('late');
      });
      const start = (): void => {
        const leftMs = deadlineMs - clock.nowMs();
        resolve(leftMs > 0 ? attempt(leftMs) : 'late');
      };
      const waiting = { shards, timer, start };
      full.waiting.add(waiting);
    });
  }

  private wake(shard: Shard): void {
    if (this.isFull(shard, 1)) return;
    for (const waiting of shard.waiting) {
      shard.waiting.delete(waiting);
      // The higher limit keeps a transaction from starving whose shards are never below their shares at the same time.
      const full = waiting.shards.find((other) => this.isFull(other, 2));
      if (full === undefined) {
        waiting.timer.cancel();
        waiting.start();
      } else full.waiting.add(waiting);
      if (this.isFull(shard, 1)) return;
    }
  }

  private isFull({ steps }: Shard, shares: number): boolean {
    return this.steps >= maxSteps && steps >= (shares * maxSteps) / this.routes.shards.length;
  }

  private shardAt(id: ShardId): Shard {
    let shard = this.shards.get(id);
    if (shard === undefined) {
      shard = { steps: 0, waiting: new Set() };
      this.shards.set(id, shard);
    }
    return shard;
  }
}
