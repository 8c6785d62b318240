/**
 * Decides how long a node holds a watch request. While the leaders of all watched shards are reachable, it holds the
 * request until its timeout. Otherwise it ends the request early, so that the watcher can try a node that reaches them.
 */
import { type Clock, withDeadline } from '../../../base/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';

/**
 * A new request is held at least this long, so that a watcher that retries at once does not spin while a shard has no
 * leader.
 */
export const minRequestHoldMs = 500;
const checkIntervalMs = 100;

export class HoldDeadline {
  private readonly deadlineMs: number;
  private readonly minHoldUntilMs: number;
  /**
   * Whether the request may end before its timeout. False while that would give the watcher an error that it does not
   * expect so early.
   */
  mayEndEarly: boolean;

  constructor(
    private readonly clock: Clock,
    private readonly feed: BucketFeed,
    private readonly shards: readonly ShardFeed[],
    request: { readonly timeoutMs: number; readonly hasWaited: boolean; readonly hasHeartbeats: boolean },
  ) {
    const nowMs = clock.nowMs();
    this.deadlineMs = nowMs + request.timeoutMs;
    this.minHoldUntilMs = Math.min(this.deadlineMs, request.hasWaited ? nowMs : nowMs + minRequestHoldMs);
    this.mayEndEarly = request.hasHeartbeats;
  }

  /** Whether the leader of a watched shard is unreachable. */
  get isLeaderUnreachable(): boolean {
    return this.shards.some((shard) => this.feed.isLeaderContactLost(shard));
  }

  get remainingMs(): number {
    const deadlineMs = this.mayEndEarly && this.isLeaderUnreachable ? this.minHoldUntilMs : this.deadlineMs;
    return Math.max(0, deadlineMs - this.clock.nowMs());
  }

  /**
   * Awaits reads that may block on a leader. Returns undefined if the request has to end first; the reads then finish
   * unobserved.
   */
  async unlessEndedEarly<T>(work: Promise<T>): Promise<T | undefined> {
    const wrappedResult = work.then((result) => ({ result }));
    for (;;) {
      const outcome = await withDeadline(this.clock, checkIntervalMs, wrappedResult, undefined);
      if (outcome !== undefined || (this.isLeaderUnreachable && this.remainingMs === 0)) return outcome?.result;
    }
  }
}
