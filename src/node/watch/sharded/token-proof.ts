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
import { type Clock, RingraftError, withDeadline } from '../../../base/index.js';
import type { RevisionClaim, Revisions } from '../resume-token.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';

/**
 * `ahead`: the feed has not reached the revision. `differs`: the failover log has another number for it, or no longer
 * has one.
 */
export type ClaimVerdict = 'proven' | 'ahead' | 'differs';

/**
 * The feeds of different nodes are often slightly apart. So the leader is asked about a token that is ahead only after
 * the feed has stalled for this long.
 */
const maxFeedLagMs = 250;
/** The longest time that the changes of other shards wait for a leader's confirmation. */
const confirmTimeoutMs = 500;

export type TokenProofDeps = {
  readonly clock: Clock;
  readonly feed: BucketFeed;
  readonly shards: readonly ShardFeed[];
};

export class TokenProof {
  /** The claims that are not proven yet, by shard index. */
  private readonly unprovenClaims = new Map<number, RevisionClaim>();
  /** The indexes of the shards whose leaders have brought the feed up to date since the token arrived. */
  private readonly confirmedShards = new Set<number>();

  constructor(
    private readonly deps: TokenProofDeps,
    claims: readonly RevisionClaim[] = [],
  ) {
    for (const [shardIndex, claim] of claims.entries()) {
      if (this.verdictOf(this.shardAt(shardIndex), claim) !== 'proven') this.unprovenClaims.set(shardIndex, claim);
    }
  }

  private shardAt(shardIndex: number): ShardFeed {
    return this.deps.shards[shardIndex] as ShardFeed;
  }

  verdictOf(shard: ShardFeed, { revision, failoverNumber }: RevisionClaim): ClaimVerdict {
    if (revision > shard.revision) return 'ahead';
    return shard.failoverLog.failoverNumberAt(revision) === failoverNumber ? 'proven' : 'differs';
  }

  isProven(shardIndex: number): boolean {
    const claim = this.unprovenClaims.get(shardIndex);
    if (claim !== undefined && this.verdictOf(this.shardAt(shardIndex), claim) !== 'proven') return false;
    this.unprovenClaims.delete(shardIndex);
    return true;
  }

  /** The indexes of the shards whose claims are not proven. */
  get unprovenShardIndexes(): readonly number[] {
    return this.unprovenClaims.size === 0
      ? []
      : [...this.unprovenClaims.keys()].filter((shardIndex) => !this.isProven(shardIndex));
  }

  get areAllClaimsProven(): boolean {
    return this.unprovenShardIndexes.length === 0;
  }

  /**
   * Asks the leaders about the doubtful claims or, if `isUrgent`, about all unproven ones. Returns true if the token
   * has diverged; its claims are then dropped.
   */
  async confirmAndFindRefuted(isUrgent: boolean): Promise<boolean> {
    const shardsToConfirm = this.unprovenShardIndexes.filter(
      (shardIndex) => !this.confirmedShards.has(shardIndex) && (isUrgent || this.isClaimDoubtful(shardIndex)),
    );
    for (const shardIndex of await this.confirmWithLeaders(shardsToConfirm, isUrgent))
      this.confirmedShards.add(shardIndex);
    const isRefuted = this.unprovenShardIndexes.some((shardIndex) => this.confirmedShards.has(shardIndex));
    if (isRefuted) this.unprovenClaims.clear();
    return isRefuted;
  }

  private isClaimDoubtful(shardIndex: number): boolean {
    const { feed, clock } = this.deps;
    const shard = this.shardAt(shardIndex);
    const { revision, failoverNumber } = this.unprovenClaims.get(shardIndex) as RevisionClaim;
    if (!feed.isInContact(shard)) return false;
    if (revision <= shard.revision || shard.failoverLog.failoverNumberAt(shard.revision) !== failoverNumber)
      return true;
    shard.tokenAheadSinceMs ??= clock.nowMs();
    return clock.nowMs() - shard.tokenAheadSinceMs >= maxFeedLagMs;
  }

  /**
   * Returns the indexes of the shards whose leaders brought the feed up to date. Throws BUSY if the feed itself belongs
   * to another history.
   */
  private async confirmWithLeaders(shardIndexes: readonly number[], isUrgent: boolean): Promise<readonly number[]> {
    if (shardIndexes.length === 0) return shardIndexes;
    const { feed, clock } = this.deps;
    const shards = shardIndexes.map((shardIndex) => this.shardAt(shardIndex));
    const confirmation = feed.confirmWithLeaders(shards);
    const silentShards = new Set(
      await (isUrgent ? confirmation : withDeadline(clock, confirmTimeoutMs, confirmation, shards)),
    );
    if (feed.isRewound) throw new RingraftError('BUSY', 'a shard was rolled back to an earlier state; retry the watch');
    return shardIndexes.filter((shardIndex) => !silentShards.has(this.shardAt(shardIndex)));
  }

  /** The failover number of a revision; undefined if a read returned a revision that the feed has not reached yet. */
  failoverNumberAt(shardIndex: number, revision: number): number | undefined {
    const claim = this.unprovenClaims.get(shardIndex);
    if (claim !== undefined && !this.isProven(shardIndex))
      return claim.revision === revision ? claim.failoverNumber : undefined;
    const shard = this.shardAt(shardIndex);
    // A revision whose span has left the failover log cannot be proven under any number.
    return revision > shard.revision ? undefined : (shard.failoverLog.failoverNumberAt(revision) ?? 0);
  }

  /** Asks the leaders for the failover numbers that the feed lacks for these revisions. */
  async fetchFailoverNumbers(revisions: Revisions): Promise<void> {
    const shardsWithoutNumber = [...revisions.keys()].filter(
      (shardIndex) => this.failoverNumberAt(shardIndex, revisions[shardIndex] as number) === undefined,
    );
    await this.confirmWithLeaders(shardsWithoutNumber, true);
  }
}
