/**
 * How long a node keeps a watch request. While it hears the leader of every watched shard, that is until the request's time-out. Otherwise it
 * gives the request up, so that the watcher can ask a node that does hear them.
 */
import type { Clock, Timer } from '../../base/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';

/** A new request is kept at least so long: a watcher that asks again at once must not spin while a shard has no leader. */
export const minHoldMs = 500;
const lookEveryMs = 100;

export class Patience {
  private readonly endsMs: number;
  private readonly heldUntilMs: number;
  /** False while giving up would mean an error that the watcher does not expect before its time-out. */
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

  /** The leader of a watched shard is not heard. */
  get lacksLeader(): boolean {
    return this.shards.some((shard) => this.feed.isLost(shard));
  }

  get leftMs(): number {
    const endsMs = this.mayGiveUp && this.lacksLeader ? this.heldUntilMs : this.endsMs;
    return Math.max(0, endsMs - this.clock.nowMs());
  }

  /** The result of reads that wait for leaders themselves; undefined: the request was given up first, and the reads end unobserved. */
  async unlessGivenUp<T>(work: Promise<T>): Promise<T | undefined> {
    let timer: Timer | undefined;
    const givenUp = new Promise<undefined>((resolve) => {
      const look = (): void => {
        if (this.lacksLeader && this.leftMs === 0) resolve(undefined);
        else timer = this.clock.after(lookEveryMs, look);
      };
      timer = this.clock.after(lookEveryMs, look);
    });
    try {
      return await Promise.race([work, givenUp]);
    } finally {
      timer?.cancel();
    }
  }
}
