/**
 * The election timer, which decides when a replica campaigns, and the *vote hold*: the period after hearing from a
 * leader in which the replica refuses to vote.
 *
 * Invariant: until `voteHoldUntilMs` this replica helps no candidate to replace the leader it last heard from, because that
 * leader's lease depends on it (thesis §6.4.1). `dueMs` is never earlier than that.
 */
import { noReplica, randomBetween } from '../../base/index.js';
import type { RaftReplicaView } from '../replica-view.js';

const noDeadline = Number.POSITIVE_INFINITY;
/** Allows for another replica having heard from the leader slightly later than this one. */
export const voteHoldMarginMs = 15;
/** The maximum jitter between the campaigns of followers that learn of a dead leader at the same time. */
const earlyElectionJitterMs = 40;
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
  dueMs = noDeadline;
  /** The replica grants no vote or pre-vote until this time, because a leader's lease may depend on that. */
  private voteHoldUntilMs: number;
  /** There is known to be no leader, so elections use short timeouts until a leader is heard from. */
  private usesShortTimeout = true;
  /** How long this replica lets other replicas campaign first. It is 0 once that period has started. */
  private campaignDelayMs: number;
  /** This replica does not campaign before this time. Hearing from a leader cancels the delay. */
  private noCampaignUntilMs = Number.NEGATIVE_INFINITY;
  /** The number of failed candidacies since this replica last heard from a leader. */
  private failedCandidacies = 0;

  constructor(
    private readonly replica: RaftReplicaView,
    campaignDelayMs: number,
    /** See `RaftInitialState`. It is 0 once the group has had a leader. */
    private firstRetryMs: number,
  ) {
    const { clock, roleState, log, options, id, isSoleVoter } = replica;
    this.campaignDelayMs = campaignDelayMs;
    // Before a restart this replica may have promised a leader to withhold its vote, even in a term that never reached
    // the disk (heartbeats are answered without a sync). Only a sole voter that never had another leader has promised
    // nothing.
    const isNew = roleState.currentTerm === 0 && log.lastIndex === 0;
    const needsNoVoteHold = isSoleVoter && (isNew || roleState.votedFor === id);
    this.voteHoldUntilMs = needsNoVoteHold ? clock.nowMs : clock.nowMs + options.voteHoldMs;
    if (isSoleVoter) this.dueMs = this.voteHoldUntilMs;
    else this.reset();
  }

  /** Whether votes are refused because a leader's lease may depend on this replica (thesis §4.2.3). */
  get withholdsVotes(): boolean {
    const { roleState, clock } = this.replica;
    return roleState.role === 'leader' || clock.nowMs < this.voteHoldUntilMs;
  }

  /** The ordinary timeout counts from `fromMs`. */
  reset(fromMs = this.replica.clock.nowMs): void {
    const { random, options, roleState } = this.replica;
    const { voteHoldMs, electionTimeoutMs } = options;
    if (!this.usesShortTimeout) {
      const range = timeoutRanges[roleState.leader === noReplica ? 'normal' : this.priority];
      const minMs = Math.floor(range[0] * electionTimeoutMs);
      this.dueMs = fromMs + randomBetween(random, minMs, Math.ceil(range[1] * electionTimeoutMs) - 1);
      return;
    }
    // Back off exponentially. An election needs writes on several disks, and on slow disks each attempt could otherwise
    // be preempted by the next.
    const exponentialMs = Math.min((voteHoldMs / 4) * 2 ** this.failedCandidacies, electionTimeoutMs);
    const retryMs = roleState.role === 'follower' && this.failedCandidacies === 0 ? 0 : this.firstRetryMs;
    const backoffMs = Math.max(this.failedCandidacies === 0 ? 0 : exponentialMs, retryMs);
    const dueMs = this.earliestCampaignMs(Math.floor(voteHoldMs / 2)) + backoffMs;
    this.dueMs = Math.max(dueMs, this.noCampaignUntilMs);
  }

  /**
   * Returns when to campaign once the leader is presumed gone. The other replicas refuse votes for `voteHoldMs` after
   * they last heard from the leader, which may have been slightly later than this replica did.
   */
  private earliestCampaignMs(jitterMs: number): number {
    const { clock, random } = this.replica;
    return Math.max(clock.nowMs, this.voteHoldUntilMs) + voteHoldMarginMs + randomBetween(random, 0, jitterMs);
  }

  /**
   * Starts the `campaignDelayMs` period at the first tick rather than at construction, because a node may take long to load all
   * its replicas.
   */
  startCampaignDelay(): void {
    if (this.campaignDelayMs === 0 || this.replica.isSoleVoter) return;
    this.noCampaignUntilMs = this.replica.clock.nowMs + this.campaignDelayMs;
    this.dueMs = Math.max(this.dueMs, this.noCampaignUntilMs);
    this.campaignDelayMs = 0;
  }

  setPriority(priority: ElectionPriority): void {
    this.priority = priority;
  }

  recordCandidacy(): void {
    this.failedCandidacies++;
  }

  /**
   * Called after granting a vote. Gives the candidate time to win and announce itself before this replica campaigns.
   */
  waitForWinner(): void {
    this.failedCandidacies = Math.max(this.failedCandidacies, 1);
    this.reset();
  }

  /** Called for a message from the leader. Refuses votes for another `voteHoldMs`, and restarts the timer. */
  onLeaderContact(): void {
    const { clock, options } = this.replica;
    this.usesShortTimeout = false;
    this.failedCandidacies = 0;
    this.campaignDelayMs = 0;
    this.firstRetryMs = 0;
    this.noCampaignUntilMs = Number.NEGATIVE_INFINITY;
    this.voteHoldUntilMs = clock.nowMs + options.voteHoldMs;
    this.reset();
  }

  onElectionWon(): void {
    this.dueMs = noDeadline;
    this.firstRetryMs = 0;
    this.usesShortTimeout = false;
    this.failedCandidacies = 0;
  }

  /**
   * If this leader committed nothing, the group still lacks a working leader, so the next election uses short timeouts.
   */
  onLeadershipEnded(committedNothing: boolean): void {
    this.usesShortTimeout = committedNothing;
  }

  /**
   * Called when NATS reports no responders on the leader's node. The cause may be a partition between NATS servers,
   * with the leader still serving its clients, so the election starts only after its lease has certainly expired.
   */
  onLeaderUnreachable(): void {
    const { role, leader } = this.replica.roleState;
    if (role !== 'follower' || leader === noReplica) return;
    // NATS reports no responders for every undeliverable message. Only the first report sets the election time.
    if (this.usesShortTimeout) return;
    this.usesShortTimeout = true;
    const jitterMs = this.priority === 'normal' ? earlyElectionJitterMs : earlyElectionJitterMs / 4;
    this.dueMs = Math.min(
      this.dueMs,
      this.earliestCampaignMs(jitterMs) + (this.priority === 'low' ? lowPriorityDelayMs : 0),
    );
  }

  /** Stops the timer when the group quiesces. */
  stop(): void {
    this.dueMs = noDeadline;
  }

  /**
   * Restarts the timer after quiescence. The vote hold and the timeout count from `leaderContactMs`, as if the leader had
   * last been heard from then, so a quiescent group replaces a frozen leader as soon as any other group.
   */
  resume(leaderContactMs: number): void {
    this.voteHoldUntilMs = Math.max(this.voteHoldUntilMs, leaderContactMs + this.replica.options.voteHoldMs);
    this.reset(Number.isFinite(leaderContactMs) ? leaderContactMs : undefined);
    this.dueMs = Math.max(this.dueMs, this.voteHoldUntilMs);
  }
}
