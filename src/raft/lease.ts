/**
 * A leader's lease: for how long it may answer reads without asking anyone (thesis §6.4.1).
 *
 * Invariant: a lease starts at the send time of the newest round a quorum answered, or when an entry was made that a quorum
 * holds: nobody can have it from an earlier time. What began before the lease was revoked never starts one; a transfer that was
 * announced to its target forbids leases for the rest of the term, since the target may act on it at any later time
 * (docs/pitfalls.md 28).
 */
import type { RaftReplica } from './replica.js';

type SentRound = { readonly round: number; readonly sentMs: number };

const never = Number.NEGATIVE_INFINITY;
/** How long a replica that was asked to answer under its lease expects to be asked again. */
const interestMs = 1000;

export class Lease {
  private sent: SentRound[] = [];
  /** The newest round that may not start a lease. */
  private revokedRound = 0;
  private startMs = never;
  private isForbidden = false;
  /** An entry of this leadership that is not committed yet, and when it was made; 0: none. */
  private entry = 0;
  private entryMs = 0;
  /** When this leader was last asked to answer under its lease. */
  private askedMs = never;

  constructor(private readonly replica: RaftReplica) {}

  noteSent(round: number, sentMs: number): void {
    this.sent.push({ round, sentMs });
  }

  /** A new entry of this leadership. One is followed at a time. */
  noteEntry(index: number, nowMs: number): void {
    if (this.entry > 0) return;
    this.entry = index;
    this.entryMs = nowMs;
  }

  /** A quorum holds the log up to `index`: who holds an entry heard this leader after it was made. */
  confirmEntry(index: number): void {
    if (this.entry === 0 || index < this.entry) return;
    this.startMs = Math.max(this.startMs, this.entryMs);
    this.entry = 0;
  }

  /** A quorum has answered every round up to `round`. */
  confirmRound(round: number): void {
    let known = 0;
    for (; known < this.sent.length; known++) {
      const sent = this.sent[known] as SentRound;
      if (sent.round > round) break;
      if (sent.round > this.revokedRound) this.startMs = Math.max(this.startMs, sent.sentMs);
    }
    if (known > 0) this.sent.splice(0, known);
  }

  /** No round begun so far, and no entry made so far, may start a lease any more. */
  revoke(): void {
    this.revokedRound = this.replica.heartbeats.round;
    this.entry = 0;
    this.startMs = never;
  }

  /** Not in this term any more. */
  forbid(): void {
    this.isForbidden = true;
  }

  /** A leadership begins, or ends. */
  reset(): void {
    this.sent = [];
    this.revokedRound = 0;
    this.entry = 0;
    this.startMs = never;
    this.isForbidden = false;
  }

  /** Whether it holds at this reading of the host's clock. */
  isValid(hostNowMs: number): boolean {
    const { clock, isSoleVoter, proposals, transfer } = this.replica;
    if (!proposals.hasCommittedInTerm || transfer.isUnderWay || clock.hasFallenTo(hostNowMs)) return false;
    return isSoleVoter || this.covers(clock.at(hostNowMs));
  }

  private covers(nowMs: number): boolean {
    return !this.isForbidden && nowMs >= this.startMs && nowMs < this.startMs + this.replica.options.leaseMs;
  }

  /** A read is there to be answered under the lease: it is kept alive for those that follow. Whether it holds. */
  ask(hostNowMs: number): boolean {
    this.askedMs = this.replica.clock.at(hostNowMs);
    return this.isValid(hostNowMs);
  }

  get isAsked(): boolean {
    return this.replica.clock.nowMs < this.askedMs + interestMs;
  }
}
