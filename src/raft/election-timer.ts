/**
 * The election timer, which decides when a replica campaigns, and the *vote hold*: the period after hearing from a
 * leader in which the replica refuses to vote.
 *
 * Invariant: until `holdUntilMs` this replica helps no candidate to replace the leader it last heard from, because that
 * leader's lease depends on it (thesis §6.4.1). `dueMs` is never earlier than that.
 */
import { noReplica, randomBetween } from '../base/index.js';
import type { ReplicaView } from './replica-view.js';

const never = Number.POSITIVE_INFINITY;
/** Allows for another replica having heard from the leader slightly later than this one. */
export const holdMarginMs = 15;
/** The maximum jitter between the campaigns of followers that learn of a dead leader at the same time. */
const earlySpreadMs = 40;
/** Enough for a replica of high priority to win a pre-vote and to sync its own vote. */
const lowPriorityDelayMs = 50;

/**
 * The order in which followers campaign when they lose their leader. It makes many groups elect the same node. It
 * affects only the first attempt, so an absent or outdated replica of high priority merely delays the election.
 */
export type ElectionPriority = 'high' | 'normal' | 'low';

/** The range of a follower's timeout, in election timeouts. */
const timeoutRanges = { high: [1, 1.05], normal: [1, 2], low: [1.3, 1.8] } as const;

export class ElectionTimer {
  private priority: ElectionPriority = 'normal';
  dueMs = never;
  /** The replica grants no vote or pre-vote until this time, because a leader's lease may depend on that. */
  private holdUntilMs: number;
  /** There is known to be no leader, so elections use short timeouts until a leader is heard from. */
  private isEarly = true;
  /** How long this replica lets other replicas campaign first. It is 0 once that period has started. */
  private yieldMs: number;
  /** This replica does not campaign before this time. Hearing from a leader cancels the delay. */
  private yieldUntilMs = Number.NEGATIVE_INFINITY;
  /** The number of failed candidacies since this replica last heard from a leader. */
  private candidacies = 0;

  constructor(
    private readonly replica: ReplicaView,
    yieldMs: number,
    /** See `RaftInitialState`. It is 0 once the group has had a leader. */
    private firstRetryMs: number,
  ) {
    const { clock, standing, log, options, id, isSoleVoter } = replica;
    this.yieldMs = yieldMs;
    // Before a restart this replica may have promised a leader to withhold its vote, even in a term that never reached
    // the disk (heartbeats are answered without a sync). Only a sole voter that never had another leader has promised
    // nothing.
    const isNew = standing.currentTerm === 0 && log.lastIndex === 0;
    const promisedNothing = isSoleVoter && (isNew || standing.votedFor === id);
    this.holdUntilMs = promisedNothing ? clock.nowMs : clock.nowMs + options.voteHoldMs;
    if (isSoleVoter) this.dueMs = this.holdUntilMs;
    else this.reset();
  }

  /** Whether votes are refused because a leader's lease may depend on this replica (thesis §4.2.3). */
  get withholdsVotes(): boolean {
    const { standing, clock } = this.replica;
    return standing.role === 'leader' || clock.nowMs < this.holdUntilMs;
  }

  reset(): void {
    const { clock, random, options, standing } = this.replica;
    const { voteHoldMs, electionTimeoutMs } = options;
    if (!this.isEarly) {
      const range = timeoutRanges[standing.leader === noReplica ? 'normal' : this.priority];
      const minMs = Math.floor(range[0] * electionTimeoutMs);
      this.dueMs = clock.nowMs + randomBetween(random, minMs, Math.ceil(range[1] * electionTimeoutMs) - 1);
      return;
    }
    // Back off exponentially. An election needs writes on several disks, and on slow disks each attempt could otherwise
    // be preempted by the next.
    const grownMs = Math.min((voteHoldMs / 4) * 2 ** this.candidacies, electionTimeoutMs);
    const retryMs = standing.role === 'follower' && this.candidacies === 0 ? 0 : this.firstRetryMs;
    const backoffMs = Math.max(this.candidacies === 0 ? 0 : grownMs, retryMs);
    const dueMs = this.earliestMs(Math.floor(voteHoldMs / 2)) + backoffMs;
    this.dueMs = Math.max(dueMs, this.yieldUntilMs);
  }

  /**
   * Returns when to campaign once the leader is presumed gone. The other replicas refuse votes for `voteHoldMs` after
   * they last heard from the leader, which may have been slightly later than this replica did.
   */
  private earliestMs(spreadMs: number): number {
    const { clock, random } = this.replica;
    return Math.max(clock.nowMs, this.holdUntilMs) + holdMarginMs + randomBetween(random, 0, spreadMs);
  }

  /**
   * Starts the `yieldMs` period at the first tick rather than at construction, because a node may take long to load all
   * its replicas.
   */
  begin(): void {
    if (this.yieldMs === 0 || this.replica.isSoleVoter) return;
    this.yieldUntilMs = this.replica.clock.nowMs + this.yieldMs;
    this.dueMs = Math.max(this.dueMs, this.yieldUntilMs);
    this.yieldMs = 0;
  }

  setPriority(priority: ElectionPriority): void {
    this.priority = priority;
  }

  noteCandidacy(): void {
    this.candidacies++;
  }

  /**
   * Called after granting a vote. Gives the candidate time to win and announce itself before this replica campaigns.
   */
  waitForWinner(): void {
    this.candidacies = Math.max(this.candidacies, 1);
    this.reset();
  }

  /** Called for a message from the leader. Refuses votes for another `voteHoldMs`, and restarts the timer. */
  hearLeader(): void {
    const { clock, options } = this.replica;
    this.isEarly = false;
    this.candidacies = 0;
    this.yieldMs = 0;
    this.firstRetryMs = 0;
    this.yieldUntilMs = Number.NEGATIVE_INFINITY;
    this.holdUntilMs = clock.nowMs + options.voteHoldMs;
    this.reset();
  }

  winElection(): void {
    this.dueMs = never;
    this.firstRetryMs = 0;
    this.isEarly = false;
    this.candidacies = 0;
  }

  /**
   * If this leader committed nothing, the group still lacks a working leader, so the next election uses short timeouts.
   */
  endLeadership(committedNothing: boolean): void {
    this.isEarly = committedNothing;
  }

  /**
   * Called when NATS reports no responders on the leader's node. The cause may be a partition between NATS servers,
   * with the leader still serving its clients, so the election starts only after its lease has certainly expired.
   */
  loseLeader(): void {
    const { role, leader } = this.replica.standing;
    if (role !== 'follower' || leader === noReplica) return;
    // NATS reports no responders for every undeliverable message. Only the first report sets the election time.
    if (this.isEarly) return;
    this.isEarly = true;
    const spreadMs = this.priority === 'normal' ? earlySpreadMs : earlySpreadMs / 4;
    this.dueMs = Math.min(this.dueMs, this.earliestMs(spreadMs) + (this.priority === 'low' ? lowPriorityDelayMs : 0));
  }

  /** Stops the timer when the group quiesces. */
  stop(): void {
    this.dueMs = never;
  }

  /**
   * Restarts the timer after quiescence. Votes are refused until `voteHoldMs` after `leaderHeardMs`, as if the leader
   * had last been heard from then.
   */
  resume(leaderHeardMs: number): void {
    this.holdUntilMs = Math.max(this.holdUntilMs, leaderHeardMs + this.replica.options.voteHoldMs);
    this.reset();
  }
}
