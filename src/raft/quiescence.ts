/**
 * Groups in which nothing happens are quiet: no heartbeats and no timers, until something happens.
 *
 * Invariant: no lease outlives the beginning of the quiet.
 */
import { isJoint } from './configuration.js';
import type { RaftReplica } from './replica.js';

export class Quiescence {
  /** Nothing happens here, and nothing is expected to: no timers run. */
  isQuiet = false;
  /** Leader: when it was last asked for anything. */
  private activeAtMs: number;

  constructor(private readonly replica: RaftReplica) {
    this.activeAtMs = replica.clock.nowMs;
  }

  /** Something was asked of this leader. */
  noteActivity(): void {
    this.activeAtMs = this.replica.clock.nowMs;
    this.wake();
  }

  /**
   * Whether this leader may go quiet: nothing was asked for a while, nothing is under way, and every member holds the
   * whole log and answered lately.
   */
  get mayBegin(): boolean {
    const { clock, configuration, followers, heartbeats, log, options, reads, transfer } = this.replica;
    const { quiesceAfterMs } = options;
    if (quiesceAfterMs === undefined || clock.nowMs - this.activeAtMs < quiesceAfterMs) return false;
    if (transfer.isUnderWay || reads.isWaiting || isJoint(configuration)) return false;
    if (log.committed < log.lastIndex || log.applied < log.lastIndex) return false;
    for (const progress of followers.all.values()) {
      if (progress.state !== 'replicate' || progress.matchIndex < log.lastIndex) return false;
      // Answers to the last two rounds: who is slow to answer is not known to be there.
      if (progress.roundAcked < heartbeats.round - 1) return false;
    }
    return true;
  }

  /** Goes quiet: a leader once it has told the others, a follower once it was told. */
  begin(): void {
    const { electionTimer, followers, heartbeats, lease, quorumCheck } = this.replica;
    this.isQuiet = true;
    electionTimer.stop();
    heartbeats.pause();
    quorumCheck.stop();
    lease.revoke();
    // They were there when it began, and nobody will ask them again before it ends.
    followers.assumeActive();
  }

  /** A word from a leader, or a change of role: the timers are set by whoever knows of it. */
  end(): void {
    this.isQuiet = false;
  }

  /**
   * Ends the quiet. A follower keeps its promise to the leader as if it had last heard it at `leaderHeardMs` (of the
   * host's clock): the leader's node was heard then, which is all a quiet group knows of its leader.
   */
  wake(leaderHeardMs = Number.NEGATIVE_INFINITY): void {
    if (!this.isQuiet) return;
    const { clock, electionTimer, followers, heartbeats, quorumCheck, standing } = this.replica;
    this.isQuiet = false;
    this.activeAtMs = clock.nowMs;
    if (standing.role === 'leader') {
      heartbeats.resume();
      quorumCheck.begin();
      followers.assumeActive();
    } else {
      electionTimer.resume(Math.min(clock.nowMs, clock.at(leaderHeardMs)));
    }
  }
}
