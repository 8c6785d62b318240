/**
 * Verifies that the revisions of a resume token belong to the shards' current history, and finds the failover numbers
 * for the next token. A token has one claim per shard: the highest revision that it depends on, and the number under
 * which that revision was assigned (`FailoverLog`).
 *
 * Invariants:
 * 1. Until a shard's claim is proven, none of its changes is sent and its position in the token does not move.
 * 2. A claim is refuted only by a confirmed leader's response from after the token arrived. A lagging feed refutes
 *    nothing.
 * 3. A claim whose span has left the failover log cannot be proven, and counts as refuted: a mirror must not delete
 *    keys on a guess.
 */
import { type Clock, RingraftError, withDeadline } from '../../base/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';
import type { Claim, Revisions } from './resume-token.js';

/**
 * `ahead`: the feed has not reached the revision. `differs`: the failover log has another number for it, or no longer
 * has one.
 */
export type ClaimVerdict = 'proven' | 'ahead' | 'differs';

/**
 * The feeds of different nodes are often slightly apart. So the leader is asked about a token that is ahead only after
 * the feed has stalled for this long.
 */
const maxLagMs = 250;
/** The longest time that the changes of other shards wait for a leader's confirmation. */
const confirmTimeoutMs = 500;

export type TokenProofParts = {
  readonly clock: Clock;
  readonly feed: BucketFeed;
  readonly shards: readonly ShardFeed[];
};

export class TokenProof {
  /** The claims that are not proven yet, by shard index. */
  private readonly open = new Map<number, Claim>();
  /** The indexes of the shards whose leaders have brought the feed up to date since the token arrived. */
  private readonly confirmed = new Set<number>();

  constructor(
    private readonly parts: TokenProofParts,
    claims: readonly Claim[] = [],
  ) {
    for (const [at, claim] of claims.entries()) {
      if (this.verdictOf(this.shardAt(at), claim) !== 'proven') this.open.set(at, claim);
    }
  }

  private shardAt(at: number): ShardFeed {
    return this.parts.shards[at] as ShardFeed;
  }

  verdictOf(shard: ShardFeed, { revision, number }: Claim): ClaimVerdict {
    if (revision > shard.revision) return 'ahead';
    return shard.failoverLog.numberAt(revision) === number ? 'proven' : 'differs';
  }

  isProven(at: number): boolean {
    const claim = this.open.get(at);
    if (claim !== undefined && this.verdictOf(this.shardAt(at), claim) !== 'proven') return false;
    this.open.delete(at);
    return true;
  }

  /** The indexes of the shards whose claims are not proven. */
  get unproven(): readonly number[] {
    return this.open.size === 0 ? [] : [...this.open.keys()].filter((at) => !this.isProven(at));
  }

  get isComplete(): boolean {
    return this.unproven.length === 0;
  }

  /**
   * Asks the leaders about the doubtful claims or, if `isUrgent`, about all unproven ones. Returns true if the token
   * has diverged; its claims are then dropped.
   */
  async judge(isUrgent: boolean): Promise<boolean> {
    const asked = this.unproven.filter((at) => !this.confirmed.has(at) && (isUrgent || this.isInDoubt(at)));
    for (const at of await this.confirm(asked, isUrgent)) this.confirmed.add(at);
    const isRefuted = this.unproven.some((at) => this.confirmed.has(at));
    if (isRefuted) this.open.clear();
    return isRefuted;
  }

  private isInDoubt(at: number): boolean {
    const { feed, clock } = this.parts;
    const shard = this.shardAt(at);
    const { revision, number } = this.open.get(at) as Claim;
    if (!feed.isHeard(shard)) return false;
    if (revision <= shard.revision || shard.failoverLog.numberAt(shard.revision) !== number) return true;
    shard.overtakenMs ??= clock.nowMs();
    return clock.nowMs() - shard.overtakenMs >= maxLagMs;
  }

  /**
   * Returns the indexes of the shards whose leaders brought the feed up to date. Throws BUSY if the feed itself belongs
   * to another history.
   */
  private async confirm(places: readonly number[], isUrgent: boolean): Promise<readonly number[]> {
    if (places.length === 0) return places;
    const { feed, clock } = this.parts;
    const shards = places.map((at) => this.shardAt(at));
    const confirming = feed.confirm(shards);
    const silent = new Set(await (isUrgent ? confirming : withDeadline(clock, confirmTimeoutMs, confirming, shards)));
    if (feed.isRewound) throw new RingraftError('BUSY', 'a shard was rolled back to an earlier state; retry the watch');
    return places.filter((at) => !silent.has(this.shardAt(at)));
  }

  /** The failover number of a revision; undefined if a read returned a revision that the feed has not reached yet. */
  numberAt(at: number, revision: number): number | undefined {
    const claim = this.open.get(at);
    if (claim !== undefined && !this.isProven(at)) return claim.revision === revision ? claim.number : undefined;
    const shard = this.shardAt(at);
    // A revision whose span has left the failover log cannot be proven under any number.
    return revision > shard.revision ? undefined : (shard.failoverLog.numberAt(revision) ?? 0);
  }

  /** Asks the leaders for the failover numbers that the feed lacks for these revisions. */
  async learn(revisions: Revisions): Promise<void> {
    const lacking = [...revisions.keys()].filter((at) => this.numberAt(at, revisions[at] as number) === undefined);
    await this.confirm(lacking, true);
  }
}
