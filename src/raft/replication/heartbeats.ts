/**
 * Heartbeat rounds. Their responses confirm leadership for ReadIndex reads, the leader lease and staleness bounds (Raft
 * §5.2; thesis §6.4).
 *
 * A follower learns of a commit from the next append or heartbeat, not from a separate message. With the default timing
 * that is at most 100 ms later, or 135 ms in a frequently written group. No guarantee depends on this delay.
 */

import { voteHoldMarginMs } from '../election/election-timer.js';
import { highestReachedByQuorum } from '../quorum.js';
import type { RaftReplicaView } from '../replica-view.js';
import type { HeartbeatRequest, HeartbeatResponse } from '../types.js';
import { CatchUpTracker } from './catch-up.js';

const noDeadline = Number.POSITIVE_INFINITY;
/** The maximum number of consecutive heartbeats skipped, however heavy the write load. */
const maxSkippedBeats = 7;
/** The maximum number of consecutive heartbeats skipped although not every member has acknowledged new entries. */
const maxUnacknowledgedSkips = 1;
/** The weight of the latest interval in the moving average `busyIntervalShare`. */
const smoothingFactor = 1 / 8;
/** A group with new entries in at least this share of intervals can expect the next append soon. */
const busyShareThreshold = 1 / 4;

export class Heartbeats {
  /** The number of the latest round. It never repeats within this incarnation of the replica. */
  round = 0;
  dueMs = noDeadline;
  /** The next `Ready` should start a round. */
  isRoundRequested = false;
  /** The number of consecutive heartbeats skipped. */
  private skippedBeats = 0;
  /**
   * The number of heartbeats skipped since the last round, or the last interval in which every member acknowledged
   * entries.
   */
  private unacknowledgedSkips = 0;
  /** A moving average of the share of heartbeat intervals in which entries were appended. */
  private busyIntervalShare = 0;
  private lastIndexAtBeat = 0;
  /** The commit index when the latest round began. */
  private commitIndexAtRound = 0;
  /** When the next heartbeat with staleness information (`StalenessInfo`) is due. */
  private stalenessInfoDueMs = Number.NEGATIVE_INFINITY;
  /** On a follower: its progress against the commit indexes of the heartbeats. */
  readonly catchUpTracker = new CatchUpTracker();

  constructor(private readonly replica: RaftReplicaView) {}

  /** Called when this replica becomes leader. */
  start(): void {
    const { clock, log } = this.replica;
    this.skippedBeats = 0;
    this.unacknowledgedSkips = 0;
    this.busyIntervalShare = 0;
    this.lastIndexAtBeat = log.lastIndex;
    this.dueMs = clock.nowMs;
    this.stalenessInfoDueMs = Number.NEGATIVE_INFINITY;
  }

  /** Called when this replica steps down. */
  stop(): void {
    this.dueMs = noDeadline;
    this.isRoundRequested = false;
  }

  /** Called when the group quiesces. */
  pause(): void {
    this.dueMs = noDeadline;
  }

  /** Called when the group wakes from quiescence. */
  resume(): void {
    this.dueMs = this.replica.clock.nowMs;
    this.isRoundRequested = true;
  }

  /** Called when a heartbeat is due. Requests a round in the next `Ready`, or skips it. */
  onBeatDue(): void {
    const { lastIndex } = this.replica.log;
    const hasNewEntries = lastIndex > this.lastIndexAtBeat;
    this.lastIndexAtBeat = lastIndex;
    this.busyIntervalShare += ((hasNewEntries ? 1 : 0) - this.busyIntervalShare) * smoothingFactor;
    if (this.canSkipBeat()) {
      this.skippedBeats++;
      this.scheduleNextBeat();
    } else {
      this.isRoundRequested = true;
    }
  }

  /** Aligned to the interval, so that all groups of a node send heartbeats at the same time and share envelopes. */
  private get nextBeatMs(): number {
    const { clock, options } = this.replica;
    const intervalMs = options.heartbeatIntervalMs;
    return (Math.floor(clock.nowMs / intervalMs) + 1) * intervalMs;
  }

  private scheduleNextBeat(): void {
    this.dueMs = this.nextBeatMs;
    for (const progress of this.replica.followers.all.values()) progress.beginHeartbeatInterval();
  }

  /**
   * Whether this heartbeat can be skipped.
   *
   * Appends that every member acknowledged since the last heartbeat serve the same purpose: they keep the members from
   * voting for another leader, confirm leadership and carry the commit index. Without such appends, every second
   * heartbeat is enough if the lease is not in use, and the members have been sent the commit index or can expect the
   * next append soon. A heartbeat is never skipped while reads wait, or while a follower gets staleness queries,
   * which only heartbeats can answer.
   *
   * No member goes without a message for as long as `voteHoldMs`, after which it would grant votes again. That is
   * measured from the send time, because an acknowledgement may arrive much later.
   */
  private canSkipBeat(): boolean {
    const { followers, lease, log, options, proposals, readIndexQueue, leaderTransfer } = this.replica;
    if (this.skippedBeats >= maxSkippedBeats || !proposals.hasCommittedInTerm || followers.all.size === 0) return false;
    if (readIndexQueue.hasUnconfirmedReads || leaderTransfer.isInProgress) return false;
    const minLastSentMs = this.nextBeatMs + voteHoldMarginMs - options.voteHoldMs;
    let haveAllAccepted = true;
    for (const { state, hasAckedSinceLastBeat, needsStalenessInfo, lastSentMs } of followers.all.values()) {
      if (state !== 'replicate' || needsStalenessInfo || lastSentMs < minLastSentMs) return false;
      haveAllAccepted &&= hasAckedSinceLastBeat;
    }
    if (haveAllAccepted) {
      this.unacknowledgedSkips = 0;
      return true;
    }
    if (this.unacknowledgedSkips >= maxUnacknowledgedSkips || lease.isInUse) return false;
    if (this.commitIndexAtRound < log.lastIndex && this.busyIntervalShare < busyShareThreshold) return false;
    this.unacknowledgedSkips++;
    return true;
  }

  /** Starts a round by sending a heartbeat to every member. */
  broadcast(): void {
    const { clock, configuration, followers, id, lease, log, options, outbox, proposals, quiescence, roleState } =
      this.replica;
    this.isRoundRequested = false;
    this.skippedBeats = 0;
    this.unacknowledgedSkips = 0;
    this.scheduleNextBeat();
    const quiesce = quiescence.canQuiesce;
    this.round++;
    this.commitIndexAtRound = log.committed;
    lease.recordRoundSent(this.round, clock.nowMs);
    // Rounds for reads follow each other closely, and only some of them need to carry staleness information.
    const sendsStalenessInfo = clock.nowMs >= this.stalenessInfoDueMs && proposals.hasCommittedInTerm;
    if (sendsStalenessInfo) this.stalenessInfoDueMs = clock.nowMs + options.heartbeatIntervalMs / 2;
    const confirmedRound = sendsStalenessInfo ? highestReachedByQuorum(configuration, followers.roundAckedBy) : 0;
    const leaderCommitIndex = sendsStalenessInfo ? log.committed : 0;
    for (const [to, progress] of followers.all) {
      progress.onHeartbeatSent(clock.nowMs);
      const message: HeartbeatRequest = {
        type: 'HeartbeatRequest',
        from: id,
        to,
        term: roleState.currentTerm,
        commitIndex: Math.min(progress.matchIndex, log.committed),
        round: this.round,
        answeredRound: sendsStalenessInfo ? progress.roundAcked : 0,
        confirmedRound,
        leaderCommitIndex,
      };
      outbox.send(quiesce ? { ...message, quiesce } : message);
    }
    if (quiesce) quiescence.begin();
    if (followers.all.size === 0) this.confirmRounds();
  }

  /** Releases the reads and renews the lease for the rounds that a quorum has acknowledged. */
  confirmRounds(): void {
    const { configuration, followers, lease, readIndexQueue } = this.replica;
    const round = highestReachedByQuorum(configuration, followers.roundAckedBy);
    lease.confirmRound(round);
    readIndexQueue.confirm(round);
  }

  onRequest(message: HeartbeatRequest): void {
    this.replica.onLeaderContact(message.from);
    const { clock, stalenessTracker, id, log, outbox, quiescence, roleState } = this.replica;
    // The leader caps the commit index at this follower's `matchIndex`. That is trusted only if the last entry here is
    // of the leader's term, which proves that this is still the log that the leader matched.
    if (log.lastTerm === message.term) log.commitTo(message.commitIndex);
    const { round, answeredRound = 0, confirmedRound = 0, leaderCommitIndex = 0 } = message;
    if (leaderCommitIndex > 0) {
      const stalenessInfo = { round, answeredRound, confirmedRound, leaderCommitIndex };
      stalenessTracker.onHeartbeat(roleState.currentTerm, stalenessInfo, clock.nowMs, log.applied);
      this.catchUpTracker.onHeartbeat(leaderCommitIndex, clock.nowMs);
    }
    if (message.quiesce === true && log.committed === log.lastIndex) quiescence.begin();
    // The host takes no output while it installs a snapshot, so responses would pile up.
    if (log.installingSnapshotIndex > 0) outbox.dropHeartbeatResponse();
    outbox.send({
      type: 'HeartbeatResponse',
      from: id,
      to: message.from,
      term: roleState.currentTerm,
      round: message.round,
      asksAge: stalenessTracker.isRecentlyQueried(clock.nowMs),
    });
  }

  onResponse(message: HeartbeatResponse): void {
    const { clock, followers, log, pairedReads, replication, roleState } = this.replica;
    const progress = followers.get(message.from);
    if (roleState.role !== 'leader' || progress === undefined) return;
    progress.recordResponse(clock.nowMs);
    progress.onHeartbeatResponse(message.round, message.asksAge);
    pairedReads.onHeartbeatResponse(message.from, message.round);
    if (progress.matchIndex < log.lastIndex || progress.state === 'probe') {
      progress.suspectLostAppend();
      replication.requestAppends();
    }
    this.confirmRounds();
  }
}
