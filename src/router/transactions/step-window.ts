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
import type { Clock, ShardId } from '../../base/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { TransactionExecution } from './execution.js';
import { type SubmitOperation, shardOf } from './steps.js';

const maxStepsInFlight = 512;
/** A shard counts as down if another has made progress for this long while it has made none. */
const stalledAfterMs = 250;

/** `lastProgressMs` is when a step last succeeded, or when the shard ceased to be idle. */
type ShardStepLoad = {
  stepsInFlight: number;
  lastProgressMs: number;
  readonly waiting: Set<WaitingAttempt>;
  readonly onStepSucceeded: () => void;
  readonly onStepEnded: () => void;
};
type WaitingAttempt = { readonly shards: readonly ShardStepLoad[]; readonly start: () => void };

export class StepWindow {
  private readonly shards = new Map<ShardId, ShardStepLoad>();
  private stepsInFlight = 0;

  constructor(
    private readonly clock: Clock,
    private readonly routes: RoutingTable,
  ) {}

  /** Returns a `submit` whose steps count against the window. */
  trackSteps(submit: SubmitOperation): SubmitOperation {
    return (operation, timeoutMs, scope) => {
      const result = submit(operation, timeoutMs, scope);
      const shard = this.shardStepsOf(shardOf(this.routes, operation));
      this.stepsInFlight++;
      if (shard.stepsInFlight++ === 0) shard.lastProgressMs = this.clock.nowMs();
      result.then(shard.onStepSucceeded, shard.onStepEnded);
      return result;
    };
  }

  /**
   * Calls `attempt` with the remaining time once its shards have capacity. It must submit its first steps before it
   * returns. Resolves with `late` if the timeout passes first.
   */
  runWhenCapacity<T>(
    shardIds: readonly ShardId[],
    execution: TransactionExecution,
    timeoutMs: number,
    attempt: (remainingMs: number) => Promise<T>,
  ): Promise<T | 'late'> {
    const clock = this.clock;
    const shards = shardIds.map((id) => this.shardStepsOf(id));
    const fullShard = shards.find((shard) => shard.waiting.size > 0 || this.isFull(shard, 1));
    if (fullShard === undefined) return attempt(timeoutMs);
    const deadlineMs = clock.nowMs() + timeoutMs;
    let result: Promise<T> | 'late' = 'late';
    const join = (wake: () => void) => {
      const start = (): void => {
        const remainingMs = deadlineMs - clock.nowMs();
        if (remainingMs > 0) result = attempt(remainingMs);
        wake();
      };
      const waiting = { shards, start };
      fullShard.waiting.add(waiting);
      return () => {
        for (const shard of shards) shard.waiting.delete(waiting);
      };
    };
    return execution.wait(timeoutMs, join).then<T | 'late'>(() => result);
  }

  private wake(shard: ShardStepLoad): void {
    if (this.isFull(shard, 1)) return;
    for (const waiting of shard.waiting) {
      shard.waiting.delete(waiting);
      // The higher limit keeps a transaction from starving whose shards are never below their shares at the same time.
      const fullShard = waiting.shards.find((otherShard) => this.isFull(otherShard, 2));
      if (fullShard === undefined) waiting.start();
      else fullShard.waiting.add(waiting);
      if (this.isFull(shard, 1)) return;
    }
  }

  private isFull({ stepsInFlight, lastProgressMs }: ShardStepLoad, shares: number): boolean {
    if (
      this.stepsInFlight < maxStepsInFlight ||
      stepsInFlight < (shares * maxStepsInFlight) / this.routes.shards.length
    )
      return false;
    let progressingSteps = 0;
    for (const otherShard of this.shards.values())
      if (lastProgressMs - otherShard.lastProgressMs < stalledAfterMs) progressingSteps += otherShard.stepsInFlight;
    return progressingSteps >= maxStepsInFlight;
  }

  private shardStepsOf(id: ShardId): ShardStepLoad {
    return this.shards.get(id) ?? this.addShard(id);
  }

  private addShard(id: ShardId): ShardStepLoad {
    const shard: ShardStepLoad = {
      stepsInFlight: 0,
      lastProgressMs: 0,
      waiting: new Set(),
      onStepSucceeded: () => {
        shard.lastProgressMs = this.clock.nowMs();
        shard.onStepEnded();
      },
      onStepEnded: () => {
        this.stepsInFlight--;
        shard.stepsInFlight--;
        if (shard.waiting.size > 0) this.wake(shard);
      },
    };
    this.shards.set(id, shard);
    return shard;
  }
}
