/**
 * Decides how long a node holds a watch request. While the leaders of all watched shards are reachable, it holds the
 * request until its timeout. Otherwise it ends the request early, so that the watcher can try a node that reaches them.
 */
import { type Clock, withDeadline } from '../../base/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';

/**
 * A new request is held at least this long, so that a watcher that retries at once does not spin while a shard has no
 * leader.
 */
export const minHoldMs = 500;
const lookEveryMs = 100;

export class HoldDeadline {
  private readonly endsMs: number;
  private readonly heldUntilMs: number;
  /**
   * Whether the request may end before its timeout. False while that would give the watcher an error that it does not
   * expect so early.
   */
  mayGiveUp: boolean;

  constructor(
    private readonly clock: Clock,
    private readonly feed: BucketFeed,
    private readonly shards: readonly ShardFeed[],
    request: { readonly timeoutMs: number; readonly hasWaited: boolean; readonly hasBeat: boolean },
  ) {
    const nowMs = clock.nowMs();
    this.endsMs = nowMs + request.timeoutMs;
    this.heldUntilMs = Math.min(this.endsMs, request.hasWaited ? nowMs : nowMs + minHoldMs);
    this.mayGiveUp = request.hasBeat;
  }

  /** Whether the leader of a watched shard is unreachable. */
  get lacksLeader(): boolean {
    return this.shards.some((shard) => this.feed.isLost(shard));
  }

  get leftMs(): number {
    const endsMs = this.mayGiveUp && this.lacksLeader ? this.heldUntilMs : this.endsMs;
    return Math.max(0, endsMs - this.clock.nowMs());
  }

  /**
   * Awaits reads that may block on a leader. Returns undefined if the request has to end first; the reads then finish
   * unobserved.
   */
  async unlessGivenUp<T>(work: Promise<T>): Promise<T | undefined> {
    const done = work.then((result) => ({ result }));
    for (;;) {
      const outcome = await withDeadline(this.clock, lookEveryMs, done, undefined);
      if (outcome !== undefined || (this.lacksLeader && this.leftMs === 0)) return outcome?.result;
    }
  }
}
