/**
 * When a replica stands for election, and until when it gives no vote.
 *
 * Invariant: until `holdUntilMs` this replica helps nobody depose the leader it last heard: that leader's lease rests on it
 * (thesis §6.4.1). `dueMs` is never earlier.
 */
import { noReplica, randomBetween } from '../base/index.js';
import type { RaftReplica } from './replica.js';

const never = Number.POSITIVE_INFINITY;
/** How much later than we another replica may have heard the leader, as a rule. */
export const holdMarginMs = 15;
/** How far apart followers that learn of a dead leader at the same moment begin, at most. */
const earlySpreadMs = 40;

export class ElectionTimer {
  dueMs = never;
  /** Until then no vote and no pre-vote: a leader may hold a lease on our silence. */
  private holdUntilMs: number;
  /** The leader is known to be gone: elections follow quickly until one is heard again. */
  private isEarly = true;
  /** For how long others go first, before that has begun. */
  private yieldMs: number;
  /** Until then others go first, unless a leader is heard. */
  private yieldUntilMs = Number.NEGATIVE_INFINITY;
  /** How often this replica stood in vain since it last heard a leader. */
  private candidacies = 0;

  constructor(
    private readonly replica: RaftReplica,
    yieldMs: number,
  ) {
    const { clock, standing, log, options, id, isSoleVoter } = replica;
    this.yieldMs = yieldMs;
    // Before a restart this replica may have promised a leader its silence, even one of a term that did not reach the
    // disk (heartbeats are answered at once). Only a sole voter that never had another leader promised nothing.
    const isNew = standing.currentTerm === 0 && log.lastIndex === 0;
    const promisedNothing = isSoleVoter && (isNew || standing.votedFor === id);
    this.holdUntilMs = promisedNothing ? clock.nowMs : clock.nowMs + options.voteHoldMs;
    if (isSoleVoter) this.dueMs = this.holdUntilMs;
    else this.reset();
  }

  /** While a leader may count on our silence, nobody gets a vote (thesis §4.2.3). */
  get withholdsVotes(): boolean {
    const { standing, clock } = this.replica;
    return standing.role === 'leader' || clock.nowMs < this.holdUntilMs;
  }

  reset(): void {
    const { clock, random, options } = this.replica;
    const { voteHoldMs, electionTimeoutMs } = options;
    if (!this.isEarly) {
      this.dueMs = clock.nowMs + randomBetween(random, electionTimeoutMs, 2 * electionTimeoutMs - 1);
      return;
    }
    // A candidacy takes writes on several disks: on slow ones it must not be overtaken by the next one for ever.
    const grownMs = Math.min((voteHoldMs / 4) * 2 ** this.candidacies, electionTimeoutMs);
    const patienceMs = this.candidacies === 0 ? 0 : grownMs;
    const dueMs = this.earliestMs(Math.floor(voteHoldMs / 2)) + patienceMs;
    this.dueMs = Math.max(dueMs, this.yieldUntilMs);
  }

  /**
   * When to stand once no leader is expected to be there. Asking before the others' hold has run out is asking in vain,
   * and theirs ends a little after ours where they heard the leader a little later.
   */
  private earliestMs(spreadMs: number): number {
    const { clock, random } = this.replica;
    return Math.max(clock.nowMs, this.holdUntilMs) + holdMarginMs + randomBetween(random, 0, spreadMs);
  }

  /** Time begins to pass: it may have taken long from when the first of a node's replicas was read to when all take part. */
  begin(): void {
    if (this.yieldMs === 0 || this.replica.isSoleVoter) return;
    this.yieldUntilMs = this.replica.clock.nowMs + this.yieldMs;
    this.dueMs = Math.max(this.dueMs, this.yieldUntilMs);
    this.yieldMs = 0;
  }

  noteCandidacy(): void {
    this.candidacies++;
  }

  /** This replica has given its vote: whoever got it needs time to win and to say so before another one asks. */
  waitForWinner(): void {
    this.candidacies = Math.max(this.candidacies, 1);
    this.reset();
  }

  /** A word from the leader: it may count on our silence from now on. */
  hearLeader(): void {
    const { clock, options } = this.replica;
    this.isEarly = false;
    this.candidacies = 0;
    this.yieldMs = 0;
    this.yieldUntilMs = Number.NEGATIVE_INFINITY;
    this.holdUntilMs = clock.nowMs + options.voteHoldMs;
    this.reset();
  }

  /** This replica leads. */
  winElection(): void {
    this.dueMs = never;
    this.isEarly = false;
    this.candidacies = 0;
  }

  /** This replica led. In vain: it could not commit anything, and the group is still without a leader. */
  endLeadership(wasInVain: boolean): void {
    this.isEarly = wasInVain;
  }

  /**
   * NATS said that nobody listens where the leader was. It may be a partition between NATS servers instead, with the
   * leader alive beside its clients: the election begins only when its lease has certainly run out.
   */
  loseLeader(): void {
    const { role, leader } = this.replica.standing;
    if (role !== 'follower' || leader === noReplica) return;
    // Said again with every message that finds nobody: the date stands.
    if (this.isEarly) return;
    this.isEarly = true;
    this.dueMs = Math.min(this.dueMs, this.earliestMs(earlySpreadMs));
  }

  /** The group goes quiet: nobody stands. */
  stop(): void {
    this.dueMs = never;
  }

  /** The quiet ended. The promise to the leader holds as if it had last been heard at `leaderHeardMs`. */
  resume(leaderHeardMs: number): void {
    this.holdUntilMs = Math.max(this.holdUntilMs, leaderHeardMs + this.replica.options.voteHoldMs);
    this.reset();
  }
}
