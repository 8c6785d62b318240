/**
 * Heartbeat rounds. Their responses confirm leadership for ReadIndex reads, the leader lease and staleness bounds (Raft
 * §5.2; thesis §6.4).
 *
 * A follower learns of a commit from the next append or heartbeat, not from a separate message. With the default timing
 * that is at most 100 ms later, or 135 ms in a frequently written group. No guarantee depends on this delay.
 */
import { CatchUp } from './catch-up.js';
import { holdMarginMs } from './election-timer.js';
import { quorumReached } from './quorum.js';
import type { ReplicaView } from './replica-view.js';
import type { HeartbeatRequest, HeartbeatResponse } from './types.js';

const never = Number.POSITIVE_INFINITY;
/** The maximum number of consecutive heartbeats skipped, however heavy the write load. */
const maxSkippedBeats = 7;
/** The maximum number of consecutive heartbeats skipped although not every member has acknowledged new entries. */
const maxUnacknowledgedSkips = 1;
/** The weight of the latest interval in the moving average `writtenShare`. */
const newestWeight = 1 / 8;
/** A group with new entries in at least this share of intervals can expect the next append soon. */
const oftenShare = 1 / 4;

export class Heartbeats {
  /** The number of the latest round. It never repeats within this incarnation of the replica. */
  round = 0;
  dueMs = never;
  /** The next `Ready` should start a round. */
  isWanted = false;
  /** The number of consecutive heartbeats skipped. */
  private skipped = 0;
  /**
   * The number of heartbeats skipped since the last round, or the last interval in which every member acknowledged
   * entries.
   */
  private unacknowledgedSkips = 0;
  /** A moving average of the share of heartbeat intervals in which entries were appended. */
  private writtenShare = 0;
  private lastIndexAtBeat = 0;
  /** When the next heartbeat with staleness information (`RoundFacts`) is due. */
  private factsDueMs = Number.NEGATIVE_INFINITY;
  /** On a follower: its progress against the commit indexes of the heartbeats. */
  readonly catchUp = new CatchUp();

  constructor(private readonly replica: ReplicaView) {}

  /** Called when this replica becomes leader. */
  begin(): void {
    const { clock, log } = this.replica;
    this.skipped = 0;
    this.unacknowledgedSkips = 0;
    this.writtenShare = 0;
    this.lastIndexAtBeat = log.lastIndex;
    this.dueMs = clock.nowMs;
    this.factsDueMs = Number.NEGATIVE_INFINITY;
  }

  /** Called when this replica steps down. */
  stop(): void {
    this.dueMs = never;
    this.isWanted = false;
  }

  /** Called when the group quiesces. */
  pause(): void {
    this.dueMs = never;
  }

  /** Called when the group wakes from quiescence. */
  resume(): void {
    this.dueMs = this.replica.clock.nowMs;
    this.isWanted = true;
  }

  /** Called when a heartbeat is due. Requests a round in the next `Ready`, or skips it. */
  beat(): void {
    const { lastIndex } = this.replica.log;
    const isWritten = lastIndex > this.lastIndexAtBeat;
    this.lastIndexAtBeat = lastIndex;
    this.writtenShare += ((isWritten ? 1 : 0) - this.writtenShare) * newestWeight;
    if (this.maySkip()) {
      this.skipped++;
      this.setNext();
    } else {
      this.isWanted = true;
    }
  }

  /** Aligned to the interval, so that all groups of a node send heartbeats at the same time and share envelopes. */
  private get nextMs(): number {
    const { clock, options } = this.replica;
    const interval = options.heartbeatIntervalMs;
    return (Math.floor(clock.nowMs / interval) + 1) * interval;
  }

  private setNext(): void {
    this.dueMs = this.nextMs;
    for (const progress of this.replica.followers.all.values()) progress.beginInterval();
  }

  /**
   * Whether this heartbeat can be skipped.
   *
   * Appends that every member acknowledged since the last heartbeat serve the same purpose: they keep the members from
   * voting for another leader, confirm leadership and carry the commit index. In a frequently written group the next
   * append comes soon enough to do so too, unless the lease is in use. A heartbeat is never skipped while reads wait,
   * or while a follower gets staleness queries, which only heartbeats can answer.
   *
   * No member goes without a message for as long as `voteHoldMs`, after which it would grant votes again. That is
   * measured from the send time, because an acknowledgement may arrive much later.
   */
  private maySkip(): boolean {
    const { followers, lease, options, proposals, reads, transfer } = this.replica;
    if (this.skipped >= maxSkippedBeats || !proposals.hasCommittedInTerm || followers.all.size === 0) return false;
    if (reads.isWaiting || transfer.isUnderWay) return false;
    const sentAfterMs = this.nextMs + holdMarginMs - options.voteHoldMs;
    let haveAllAccepted = true;
    for (const { state, hasAccepted, asksAge, sentMs } of followers.all.values()) {
      if (state !== 'replicate' || asksAge || sentMs < sentAfterMs) return false;
      haveAllAccepted &&= hasAccepted;
    }
    if (haveAllAccepted) {
      this.unacknowledgedSkips = 0;
      return true;
    }
    if (this.unacknowledgedSkips >= maxUnacknowledgedSkips || this.writtenShare < oftenShare || lease.isAsked)
      return false;
    this.unacknowledgedSkips++;
    return true;
  }

  /** Starts a round by sending a heartbeat to every member. */
  broadcast(): void {
    const { clock, configuration, followers, id, lease, log, options, outbox, proposals, quiet, standing } =
      this.replica;
    this.isWanted = false;
    this.skipped = 0;
    this.unacknowledgedSkips = 0;
    this.setNext();
    const quiesce = quiet.mayBegin;
    this.round++;
    lease.noteSent(this.round, clock.nowMs);
    // Rounds for reads follow each other closely, and only some of them need to carry staleness information.
    const sendsFacts = clock.nowMs >= this.factsDueMs && proposals.hasCommittedInTerm;
    if (sendsFacts) this.factsDueMs = clock.nowMs + options.heartbeatIntervalMs / 2;
    const confirmedRound = sendsFacts ? quorumReached(configuration, followers.roundAckedBy) : 0;
    const leaderCommitIndex = sendsFacts ? log.committed : 0;
    for (const [to, progress] of followers.all) {
      progress.sentHeartbeat(clock.nowMs);
      const message: HeartbeatRequest = {
        type: 'HeartbeatRequest',
        from: id,
        to,
        term: standing.currentTerm,
        commitIndex: Math.min(progress.matchIndex, log.committed),
        round: this.round,
        answeredRound: sendsFacts ? progress.roundAcked : 0,
        confirmedRound,
        leaderCommitIndex,
      };
      outbox.send(quiesce ? { ...message, quiesce } : message);
    }
    if (quiesce) quiet.begin();
    if (followers.all.size === 0) this.confirmRounds();
  }

  /** Releases the reads and renews the lease for the rounds that a quorum has acknowledged. */
  confirmRounds(): void {
    const { configuration, followers, lease, reads } = this.replica;
    const round = quorumReached(configuration, followers.roundAckedBy);
    lease.confirmRound(round);
    reads.confirm(round);
  }

  onRequest(message: HeartbeatRequest): void {
    this.replica.hearLeader(message.from);
    const { clock, freshness, id, log, outbox, quiet, standing } = this.replica;
    // The leader caps the commit index at this follower's `matchIndex`. That is trusted only if the last entry here is
    // of the leader's term, which proves that this is still the log that the leader matched.
    if (log.lastTerm === message.term) log.commitTo(message.commitIndex);
    const { round, answeredRound = 0, confirmedRound = 0, leaderCommitIndex = 0 } = message;
    if (leaderCommitIndex > 0) {
      const facts = { round, answeredRound, confirmedRound, leaderCommitIndex };
      freshness.onHeartbeat(standing.currentTerm, facts, clock.nowMs, log.applied);
      this.catchUp.onHeartbeat(leaderCommitIndex, clock.nowMs);
    }
    if (message.quiesce === true && log.committed === log.lastIndex) quiet.begin();
    // The host takes no output while it installs a snapshot, so responses would pile up.
    if (log.installingIndex > 0) outbox.dropHeartbeatResponse();
    outbox.send({
      type: 'HeartbeatResponse',
      from: id,
      to: message.from,
      term: standing.currentTerm,
      round: message.round,
      asksAge: freshness.isAsked(clock.nowMs),
    });
  }

  onResponse(message: HeartbeatResponse): void {
    const { clock, followers, log, pairedReads, replication, standing } = this.replica;
    const progress = followers.get(message.from);
    if (standing.role !== 'leader' || progress === undefined) return;
    progress.noteAnswer(clock.nowMs);
    progress.answeredHeartbeat(message.round, message.asksAge);
    pairedReads.onHeartbeatResponse(message.from, message.round);
    if (progress.matchIndex < log.lastIndex || progress.state === 'probe') {
      progress.suspect();
      replication.wantAppends();
    }
    this.confirmRounds();
  }
}
