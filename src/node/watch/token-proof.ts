/**
 * Decides whether the revisions of a token are of the history that the shards have now, and finds the numbers for the next token. A token
 * has one claim for each shard: the greatest revision that it depends on, and the number under which that was given (`FailoverLog`).
 *
 * Invariants:
 * 1. Nothing of a shard is told, and its place in the token does not move, before its claim is proven.
 * 2. A claim is refuted only by what a confirmed leader said after the token had arrived. A feed that lags refutes nothing.
 * 3. A claim whose span has left the failover log cannot be proven, and counts as refuted: a mirror must not delete keys on a guess.
 */
import { type Clock, RingraftError, type Timer } from '../../base/index.js';
import type { BucketFeed, ShardFeed } from './bucket-feed.js';
import type { Claim, Revisions } from './resume-token.js';

/** `ahead`: the feed does not know the revision. `differs`: the failover log has another number for it, or none any more. */
export type ClaimVerdict = 'proven' | 'ahead' | 'differs';

/** Feeds of different nodes are often a little apart. A leader is asked about a token that is ahead once the feed has stood still so long. */
const lagPatienceMs = 250;
/** Changes of other shards wait no longer for a leader. */
const confirmPatienceMs = 500;

export type TokenProofParts = {
  readonly clock: Clock;
  readonly feed: BucketFeed;
  readonly shards: readonly ShardFeed[];
};

export class TokenProof {
  /** By the place of their shards, the claims that are not proven yet. */
  private readonly open = new Map<number, Claim>();
  /** Places whose leaders have told the feed everything since the token arrived. */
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

  /** Places of the shards whose claims are not proven. */
  get unproven(): readonly number[] {
    return this.open.size === 0 ? [] : [...this.open.keys()].filter((at) => !this.isProven(at));
  }

  get isComplete(): boolean {
    return this.unproven.length === 0;
  }

  /**
   * Asks the leaders about the claims that are in doubt, or about all open ones where the request cannot go on without them. True: the token
   * has diverged, and no claim is left.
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
    return clock.nowMs() - shard.overtakenMs >= lagPatienceMs;
  }

  /** Gives the places whose leaders have told the feed all they had. Throws BUSY where the feed itself is of another history. */
  private async confirm(places: readonly number[], isUrgent: boolean): Promise<readonly number[]> {
    if (places.length === 0) return places;
    const { feed, clock } = this.parts;
    const shards = places.map((at) => this.shardAt(at));
    let timer: Timer | undefined;
    const late = new Promise<readonly ShardFeed[]>((resolve) => {
      if (!isUrgent) timer = clock.after(confirmPatienceMs, () => resolve(shards));
    });
    const silent = new Set(await Promise.race([feed.confirm(shards), late]));
    timer?.cancel();
    if (feed.isRewound) throw new RingraftError('BUSY', 'a shard went back to an earlier state: ask again');
    return places.filter((at) => !silent.has(this.shardAt(at)));
  }

  /** undefined: a read has shown a revision that the feed does not know yet. */
  numberAt(at: number, revision: number): number | undefined {
    const claim = this.open.get(at);
    if (claim !== undefined && !this.isProven(at)) return claim.revision === revision ? claim.number : undefined;
    const shard = this.shardAt(at);
    // A revision whose span is gone cannot be proven under any number.
    return revision > shard.revision ? undefined : (shard.failoverLog.numberAt(revision) ?? 0);
  }

  /** Asks the leaders for the revisions that have no number here. */
  async learn(revisions: Revisions): Promise<void> {
    const lacking = [...revisions.keys()].filter((at) => this.numberAt(at, revisions[at] as number) === undefined);
    await this.confirm(lacking, true);
  }
}
