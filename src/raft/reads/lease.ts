/**
 * The leader lease: the period in which the leader may serve reads without contacting a quorum (thesis §6.4.1).
 *
 * Invariants:
 * 1. A lease starts at the send time of the latest round that a quorum acknowledged, or at the creation time of an
 *    entry that a quorum holds. No follower can have received either any earlier.
 * 2. A round or entry from before a revocation never starts a lease.
 * 3. Sending TimeoutNow forbids leases for the rest of the term, since the target may act on it at any later time
 *    (tests/unit/pitfalls.md 28).
 */
import { assert } from '../../base/index.js';
import type { RaftReplicaView } from '../replica-view.js';

type SentRound = { readonly round: number; readonly sentMs: number };

const neverMs = Number.NEGATIVE_INFINITY;
/** After a lease read, the leader expects further ones for this long. */
const leaseInUseWindowMs = 1000;

export class LeaderLease {
  private sentRounds: SentRound[] = [];
  /** Rounds up to this one may not start a lease. */
  private revokedRound = 0;
  private startMs = neverMs;
  private isForbidden = false;
  /** The index of an uncommitted entry of this term, or 0 if none is tracked. `trackedEntryMs` is when it was created. */
  private trackedEntryIndex = 0;
  private trackedEntryMs = 0;
  /** The time of the last attempted lease read. */
  private lastReadMs = neverMs;

  constructor(private readonly replica: RaftReplicaView) {}

  recordRoundSent(round: number, sentMs: number): void {
    assert(round > this.revokedRound, 'a new round must follow the last revocation');
    assert(round > (this.sentRounds.at(-1)?.round ?? 0), 'rounds must ascend');
    this.sentRounds.push({ round, sentMs });
  }

  /** Records a new entry of this term. Only one entry is tracked at a time. */
  recordEntry(index: number, nowMs: number): void {
    if (this.trackedEntryIndex > 0) return;
    this.trackedEntryIndex = index;
    this.trackedEntryMs = nowMs;
  }

  /**
   * A quorum holds the log up to `index`. A follower that holds an entry has heard from this leader since the entry was
   * created.
   */
  confirmEntry(index: number): void {
    if (this.trackedEntryIndex === 0 || index < this.trackedEntryIndex) return;
    this.extendFrom(this.trackedEntryMs);
    this.trackedEntryIndex = 0;
  }

  /** A quorum has acknowledged every round up to `round`. */
  confirmRound(round: number): void {
    let confirmedCount = 0;
    for (; confirmedCount < this.sentRounds.length; confirmedCount++) {
      const sentRound = this.sentRounds[confirmedCount] as SentRound;
      if (sentRound.round > round) break;
      if (sentRound.round > this.revokedRound) this.extendFrom(sentRound.sentMs);
    }
    if (confirmedCount > 0) this.sentRounds.splice(0, confirmedCount);
  }

  private extendFrom(startMs: number): void {
    assert(startMs <= this.replica.clock.nowMs, 'a lease must not start in the future');
    assert(!this.replica.quiescence.isQuiescent, 'a quiescent group has no lease');
    this.startMs = Math.max(this.startMs, startMs);
  }

  /** Ends the lease. No existing round or entry can start a new one. */
  revoke(): void {
    this.revokedRound = this.replica.heartbeats.round;
    this.trackedEntryIndex = 0;
    this.startMs = neverMs;
  }

  /** Forbids leases for the rest of this term. */
  forbidForTerm(): void {
    this.isForbidden = true;
  }

  /** Called when this replica becomes leader or steps down. */
  reset(): void {
    this.sentRounds = [];
    this.revokedRound = 0;
    this.trackedEntryIndex = 0;
    this.startMs = neverMs;
    this.isForbidden = false;
  }

  /** Whether the lease is valid at this reading of the host's clock. */
  isValid(hostNowMs: number): boolean {
    const { clock, isSoleVoter, proposals, leaderTransfer } = this.replica;
    if (!proposals.hasCommittedInTerm || leaderTransfer.isInProgress || clock.hasGoneBack(hostNowMs)) return false;
    return isSoleVoter || this.covers(clock.fromHostTime(hostNowMs));
  }

  private covers(nowMs: number): boolean {
    return !this.isForbidden && nowMs >= this.startMs && nowMs < this.startMs + this.replica.options.leaseMs;
  }

  /** Like `isValid`, but also records that a read wants the lease, so that heartbeats keep renewing it. */
  tryUseForRead(hostNowMs: number): boolean {
    this.lastReadMs = this.replica.clock.fromHostTime(hostNowMs);
    return this.isValid(hostNowMs);
  }

  get isInUse(): boolean {
    return this.replica.clock.nowMs < this.lastReadMs + leaseInUseWindowMs;
  }
}
