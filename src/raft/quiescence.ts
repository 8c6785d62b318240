/**
 * Quiescence: an idle group sends no heartbeats and runs no timers until something wakes it.
 *
 * Invariant: the leader lease ends when the group quiesces.
 */
import { isJoint } from './configuration.js';
import type { RaftReplicaView } from './replica-view.js';
import type { RaftMessage } from './types.js';

export class Quiescence {
  /** The group is quiescent, and no timers run. */
  isQuiescent = false;
  /** On the leader: the time of the last request or wake-up. */
  private lastActivityMs: number;

  constructor(private readonly replica: RaftReplicaView) {
    this.lastActivityMs = replica.clock.nowMs;
  }

  /** Called for each request to this leader that needs entries or heartbeats. */
  recordActivity(): void {
    this.lastActivityMs = this.replica.clock.nowMs;
    this.wake();
  }

  /**
   * Whether this leader may quiesce: there was no request for a while, nothing is in flight, and every member has the
   * whole log and responded recently.
   */
  get canQuiesce(): boolean {
    const { clock, configuration, followers, heartbeats, log, options, readIndexQueue, leaderTransfer } = this.replica;
    const { quiesceAfterMs } = options;
    if (quiesceAfterMs === undefined || clock.nowMs - this.lastActivityMs < quiesceAfterMs) return false;
    if (leaderTransfer.isInProgress || readIndexQueue.hasUnconfirmedReads || isJoint(configuration)) return false;
    if (log.committed < log.lastIndex || log.applied < log.lastIndex) return false;
    for (const progress of followers.all.values()) {
      if (progress.state !== 'replicate' || progress.matchIndex < log.lastIndex) return false;
      // A member that acknowledged neither of the last two rounds may be down.
      if (progress.roundAcked < heartbeats.round - 1) return false;
    }
    return true;
  }

  /** Quiesces. The leader does so after notifying the followers, and a follower when it is notified. */
  begin(): void {
    const { electionTimer, followers, heartbeats, lease, quorumCheck } = this.replica;
    this.isQuiescent = true;
    electionTimer.stop();
    heartbeats.pause();
    quorumCheck.stop();
    lease.revoke();
    // All members were up at this point, and they are not contacted again until the group wakes.
    followers.assumeActive();
  }

  /** Ends quiescence on a message from the leader or a role change. The caller restarts the timers. */
  end(): void {
    this.isQuiescent = false;
  }

  /** Wakes a quiescent group for a message. Returns whether to process the message. */
  admits(message: RaftMessage, leaderContactMs = Number.NEGATIVE_INFINITY): boolean {
    // The heartbeat that quiesces the group is answered too.
    if (message.type === 'HeartbeatResponse') return true;
    this.wake(leaderContactMs);
    const { clock, log, options, replication, roleState } = this.replica;
    if (message.type !== 'VoteRequest' || !message.preVote || roleState.role !== 'follower') return true;
    if (clock.nowMs - clock.fromHostTime(leaderContactMs) >= options.electionTimeoutMs / 2) return true;
    // The leader may be up, and cut off from the candidate only. A repeated acknowledgement wakes it, or brings "no
    // responders", before the candidate asks again.
    replication.acknowledge(roleState.leader, log.committed);
    return false;
  }

  /**
   * Ends quiescence and restarts the timers. `leaderContactMs` (host clock) is when the leader's node was last heard
   * from, which is all that a quiescent group knows about its leader. A follower's vote hold and election timeout
   * count from that time.
   */
  wake(leaderContactMs = Number.NEGATIVE_INFINITY): void {
    if (!this.isQuiescent) return;
    const { clock, electionTimer, followers, heartbeats, quorumCheck, roleState } = this.replica;
    this.isQuiescent = false;
    this.lastActivityMs = clock.nowMs;
    if (roleState.role === 'leader') {
      heartbeats.resume();
      quorumCheck.begin();
      followers.assumeActive();
    } else {
      electionTimer.resume(Math.min(clock.nowMs, clock.fromHostTime(leaderContactMs)));
    }
  }

  /** A silent node has used up one period already, so a leader's first quorum check counts only real responses. */
  wakeForNode(leaderContactMs?: number): void {
    if (!this.isQuiescent) return;
    this.wake(leaderContactMs);
    this.replica.followers.takeActivityAndReset();
  }
}
