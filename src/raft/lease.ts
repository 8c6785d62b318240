/**
 * The leader lease: the period in which the leader may serve reads without contacting a quorum (thesis §6.4.1).
 *
 * Invariants:
 * 1. A lease starts at the send time of the latest round that a quorum acknowledged, or at the creation time of an
 *    entry that a quorum holds. No follower can have received either any earlier.
 * 2. A round or entry from before a revocation never starts a lease.
 * 3. Sending TimeoutNow forbids leases for the rest of the term, since the target may act on it at any later time
 *    (docs/internals/pitfalls.md 28).
 */
import type { ReplicaView } from './replica-view.js';

type SentRound = { readonly round: number; readonly sentMs: number };

const never = Number.NEGATIVE_INFINITY;
/** After a lease read, the leader expects further ones for this long. */
const interestMs = 1000;

export class Lease {
  private sent: SentRound[] = [];
  /** Rounds up to this one may not start a lease. */
  private revokedRound = 0;
  private startMs = never;
  private isForbidden = false;
  /** The index of an uncommitted entry of this term, or 0 if none is tracked. `entryMs` is when it was created. */
  private entry = 0;
  private entryMs = 0;
  /** The time of the last attempted lease read. */
  private askedMs = never;

  constructor(private readonly replica: ReplicaView) {}

  noteSent(round: number, sentMs: number): void {
    this.sent.push({ round, sentMs });
  }

  /** Records a new entry of this term. Only one entry is tracked at a time. */
  noteEntry(index: number, nowMs: number): void {
    if (this.entry > 0) return;
    this.entry = index;
    this.entryMs = nowMs;
  }

  /**
   * A quorum holds the log up to `index`. A follower that holds an entry has heard from this leader since the entry was
   * created.
   */
  confirmEntry(index: number): void {
    if (this.entry === 0 || index < this.entry) return;
    this.startMs = Math.max(this.startMs, this.entryMs);
    this.entry = 0;
  }

  /** A quorum has acknowledged every round up to `round`. */
  confirmRound(round: number): void {
    let known = 0;
    for (; known < this.sent.length; known++) {
      const sent = this.sent[known] as SentRound;
      if (sent.round > round) break;
      if (sent.round > this.revokedRound) this.startMs = Math.max(this.startMs, sent.sentMs);
    }
    if (known > 0) this.sent.splice(0, known);
  }

  /** Ends the lease. No existing round or entry can start a new one. */
  revoke(): void {
    this.revokedRound = this.replica.heartbeats.round;
    this.entry = 0;
    this.startMs = never;
  }

  /** Forbids leases for the rest of this term. */
  forbid(): void {
    this.isForbidden = true;
  }

  /** Called when this replica becomes leader or steps down. */
  reset(): void {
    this.sent = [];
    this.revokedRound = 0;
    this.entry = 0;
    this.startMs = never;
    this.isForbidden = false;
  }

  /** Whether the lease is valid at this reading of the host's clock. */
  isValid(hostNowMs: number): boolean {
    const { clock, isSoleVoter, proposals, transfer } = this.replica;
    if (!proposals.hasCommittedInTerm || transfer.isUnderWay || clock.hasFallenTo(hostNowMs)) return false;
    return isSoleVoter || this.covers(clock.at(hostNowMs));
  }

  private covers(nowMs: number): boolean {
    return !this.isForbidden && nowMs >= this.startMs && nowMs < this.startMs + this.replica.options.leaseMs;
  }

  /** Like `isValid`, but also records that a read wants the lease, so that heartbeats keep renewing it. */
  ask(hostNowMs: number): boolean {
    this.askedMs = this.replica.clock.at(hostNowMs);
    return this.isValid(hostNowMs);
  }

  get isAsked(): boolean {
    return this.replica.clock.nowMs < this.askedMs + interestMs;
  }
}
