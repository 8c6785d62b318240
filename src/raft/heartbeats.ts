/**
 * Heartbeats, and what their answers vouch for: reads, leases, the age of data (Raft §5.2; thesis §6.4).
 *
 * A follower hears of a commit with the next append or heartbeat, not by a message of its own. With the usual times that is 100 ms
 * later at most, 135 in a group that is written to often. Nothing that is promised depends on it.
 */
import { holdMarginMs } from './election-timer.js';
import { quorumReached } from './quorum.js';
import type { RaftReplica } from './replica.js';
import type { HeartbeatRequest, HeartbeatResponse } from './types.js';

const never = Number.POSITIVE_INFINITY;
/** One after another, however much is written. */
const maxBeatsLeftOut = 7;
/** One after another without word from every member that it took entries. */
const maxSilentBeatsLeftOut = 1;
/** What the newest interval counts for in the share of those in which entries were made. */
const newestWeight = 1 / 8;
/** In a group with entries in so many of the intervals the next one will follow soon. */
const oftenShare = 1 / 4;

export class Heartbeats {
  /** Rounds begun in this life; never repeats. */
  round = 0;
  dueMs = never;
  /** A round is to begin with the next output. */
  isWanted = false;
  /** Left out one after another. */
  private leftOut = 0;
  /** The same since every member took entries between two of them. */
  private silentLeftOut = 0;
  /** Share of the last intervals between heartbeats in which entries were made, a moving average. */
  private writtenShare = 0;
  private lastIndexAtBeat = 0;
  /** When followers are told again what their data's age rests on. */
  private factsDueMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly replica: RaftReplica) {}

  /** A leadership begins. */
  begin(): void {
    const { clock, log } = this.replica;
    this.leftOut = 0;
    this.silentLeftOut = 0;
    this.writtenShare = 0;
    this.lastIndexAtBeat = log.lastIndex;
    this.dueMs = clock.nowMs;
    this.factsDueMs = Number.NEGATIVE_INFINITY;
  }

  /** The leadership is over. */
  stop(): void {
    this.dueMs = never;
    this.isWanted = false;
  }

  /** The group goes quiet. */
  pause(): void {
    this.dueMs = never;
  }

  /** The quiet ended. */
  resume(): void {
    this.dueMs = this.replica.clock.nowMs;
    this.isWanted = true;
  }

  /** A heartbeat is due: begins a round with the next output, or leaves it out. */
  beat(): void {
    const { lastIndex } = this.replica.log;
    const isWritten = lastIndex > this.lastIndexAtBeat;
    this.lastIndexAtBeat = lastIndex;
    this.writtenShare += ((isWritten ? 1 : 0) - this.writtenShare) * newestWeight;
    if (this.isNeedless()) {
      this.leftOut++;
      this.setNext();
    } else {
      this.isWanted = true;
    }
  }

  /** All groups of a node beat at the same moments, so that their heartbeats share envelopes. */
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
   * Whether this beat can be spared. Appends that every member took since the last one did its work: they keep the members'
   * promises alive, prove this leadership and tell of commits. In a group that is written to often the next append comes
   * soon enough to do it as well, unless somebody waits: reads, whoever relies on the lease, and replicas that are asked
   * how old their data are, which they learn from heartbeats alone. And no member is left without a word for as long as its
   * promise lasts: what it took may have been sent long before it said so.
   */
  private isNeedless(): boolean {
    const { followers, lease, options, proposals, reads, transfer } = this.replica;
    if (this.leftOut >= maxBeatsLeftOut || !proposals.hasCommittedInTerm || followers.all.size === 0) return false;
    if (reads.isWaiting || transfer.isUnderWay) return false;
    const sentAfterMs = this.nextMs + holdMarginMs - options.voteHoldMs;
    let haveAllAccepted = true;
    for (const { state, hasAccepted, asksAge, sentMs } of followers.all.values()) {
      if (state !== 'replicate' || asksAge || sentMs < sentAfterMs) return false;
      haveAllAccepted &&= hasAccepted;
    }
    if (haveAllAccepted) {
      this.silentLeftOut = 0;
      return true;
    }
    if (this.silentLeftOut >= maxSilentBeatsLeftOut || this.writtenShare < oftenShare || lease.isAsked) return false;
    this.silentLeftOut++;
    return true;
  }

  /** Begins a round to everyone. */
  broadcast(): void {
    const { clock, configuration, followers, id, lease, log, options, outbox, proposals, quiet, standing } =
      this.replica;
    this.isWanted = false;
    this.leftOut = 0;
    this.silentLeftOut = 0;
    this.setNext();
    const quiesce = quiet.mayBegin;
    this.round++;
    lease.noteSent(this.round, clock.nowMs);
    // Rounds for reads follow each other closely: now and then is enough to tell how old data can be.
    const tellsFacts = clock.nowMs >= this.factsDueMs && proposals.hasCommittedInTerm;
    if (tellsFacts) this.factsDueMs = clock.nowMs + options.heartbeatIntervalMs / 2;
    const confirmedRound = tellsFacts ? quorumReached(configuration, followers.roundAckedBy) : 0;
    const leaderCommitIndex = tellsFacts ? log.committed : 0;
    for (const [to, progress] of followers.all) {
      progress.sentHeartbeat(clock.nowMs);
      const message: HeartbeatRequest = {
        type: 'HeartbeatRequest',
        from: id,
        to,
        term: standing.currentTerm,
        commitIndex: Math.min(progress.matchIndex, log.committed),
        round: this.round,
        answeredRound: tellsFacts ? progress.roundAcked : 0,
        confirmedRound,
        leaderCommitIndex,
      };
      outbox.send(quiesce ? { ...message, quiesce } : message);
    }
    if (quiesce) quiet.begin();
    if (followers.all.size === 0) this.confirmRounds();
  }

  /** Releases the reads, and starts the lease, that the answers so far vouch for. */
  confirmRounds(): void {
    const { configuration, followers, lease, reads } = this.replica;
    const round = quorumReached(configuration, followers.roundAckedBy);
    lease.confirmRound(round);
    reads.confirm(round);
  }

  onRequest(message: HeartbeatRequest): void {
    this.replica.hearLeader(message.from);
    const { clock, freshness, id, log, outbox, quiet, standing } = this.replica;
    // The leader sends no more than it knows this log to hold. Only an entry of its term shows that this is still that log.
    if (log.lastTerm === message.term) log.commitTo(message.commitIndex);
    const { round, answeredRound = 0, confirmedRound = 0, leaderCommitIndex = 0 } = message;
    if (leaderCommitIndex > 0) {
      const facts = { round, answeredRound, confirmedRound, leaderCommitIndex };
      freshness.onHeartbeat(standing.currentTerm, facts, clock.nowMs, log.applied);
    }
    if (message.quiesce === true && log.committed === log.lastIndex) quiet.begin();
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
    const { clock, followers, log, replication, standing } = this.replica;
    const progress = followers.get(message.from);
    if (standing.role !== 'leader' || progress === undefined) return;
    progress.noteAnswer(clock.nowMs);
    progress.answeredHeartbeat(message.round, message.asksAge);
    if (progress.matchIndex < log.lastIndex || progress.state === 'probe') {
      progress.suspect();
      replication.wantAppends();
    }
    this.confirmRounds();
  }
}
