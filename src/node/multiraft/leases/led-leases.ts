/**
 * The remaining TTLs of one shard's leases, as tracked by its leader for one term. Times are on the clock of
 * `LeaseKeeper`, which stops while the node is paused.
 *
 * Invariant: every lease in the table is in `overdueRevisions`, has a deadline no later than its expiry, or is among the table's
 * changes. So no grant, renewal or expiry has to iterate over the other leases.
 */
import type { LeaseTable, ShardLease } from '../../../storage/state-machine/index.js';
import type { PendingNodeOperation } from '../groups/pending.js';
import { LeaseDeadlines } from './lease-deadlines.js';

/**
 * The allowance for clock drift. The lease holder measures the TTL on its own clock, whose rate differs by less than
 * this.
 */
const driftFraction = 0.01;
/** Deadlines of removed leases are dropped once they outnumber the live ones by this many. */
const maxStaleDeadlines = 64;

type PendingRevocation = { readonly pendingOp: PendingNodeOperation; readonly revision: number };

export class LeaseTtlTracker {
  /** When each lease was last renewed or first seen, by the revision of its grant. */
  private readonly ttlStartMs = new Map<number, number>();
  /** The leases that a client has revoked or whose end has been proposed. They can no longer be renewed. */
  private readonly endingRevisions = new Set<number>();
  /** Revocation requests, answered once the lease and all its keys are gone. */
  pendingRevocations: PendingRevocation[] = [];
  /** The index of the entry in flight, if there is one. */
  proposedIndex: number | undefined;
  private readonly deadlines = new LeaseDeadlines();
  /** The leases that were due to end when last checked, in the order in which they were found. */
  private readonly overdueRevisions = new Set<number>();
  private trackedTable: LeaseTable | undefined;

  constructor(readonly term: number) {}

  renew({ revision }: ShardLease, nowMs: number): void {
    this.ttlStartMs.set(revision, nowMs);
  }

  remainingMs(lease: ShardLease, nowMs: number): number {
    const fromMs = this.ttlStartMs.get(lease.revision) ?? nowMs;
    return Math.max(0, Math.round(fromMs + lease.ttlMs - nowMs));
  }

  isEnding({ revision }: ShardLease): boolean {
    return this.endingRevisions.has(revision);
  }

  markEnding({ revision }: ShardLease): void {
    this.endingRevisions.add(revision);
    this.overdueRevisions.add(revision);
  }

  /** Returns up to `maxCount` leases that must end, or that have ended and still have keys. */
  collectDue(leases: LeaseTable, nowMs: number, maxCount: number): readonly ShardLease[] {
    const changedLeases = leases.takeChangedLeases();
    for (const lease of this.trackedTable === leases ? changedLeases : leases) this.scheduleExpiryCheck(lease, nowMs);
    this.trackedTable = leases;
    for (
      let dueRevision = this.deadlines.takeDueRevision(nowMs);
      dueRevision !== undefined;
      dueRevision = this.deadlines.takeDueRevision(nowMs)
    ) {
      const lease = leases.get(dueRevision);
      if (lease === undefined) this.ttlStartMs.delete(dueRevision);
      else this.scheduleExpiryCheck(lease, nowMs);
    }
    const dueLeases: ShardLease[] = [];
    for (const revision of this.overdueRevisions) {
      if (dueLeases.length === maxCount) break;
      const lease = leases.get(revision);
      // The lease may have been renewed since it became overdue.
      if (lease !== undefined && this.scheduleExpiryCheck(lease, nowMs)) dueLeases.push(lease);
      else this.overdueRevisions.delete(revision);
    }
    const maxTracked = 2 * leases.size + maxStaleDeadlines;
    if (this.deadlines.size > maxTracked || this.ttlStartMs.size > maxTracked) this.pruneRemoved(leases);
    return dueLeases;
  }

  /** Schedules the lease's next check. Returns true if it must end now. */
  private scheduleExpiryCheck(lease: ShardLease, nowMs: number): boolean {
    const { revision } = lease;
    const atMs = lease.isEnded || this.endingRevisions.has(revision) ? nowMs : this.expiryMsOf(lease, nowMs);
    if (atMs <= nowMs) this.overdueRevisions.add(revision);
    else this.deadlines.add({ atMs, revision });
    return atMs <= nowMs;
  }

  private expiryMsOf({ revision, ttlMs }: ShardLease, nowMs: number): number {
    let fromMs = this.ttlStartMs.get(revision);
    if (fromMs === undefined) {
      fromMs = nowMs;
      this.ttlStartMs.set(revision, fromMs);
    }
    return fromMs + ttlMs * (1 + driftFraction);
  }

  private pruneRemoved(leases: LeaseTable): void {
    this.deadlines.retain((revision) => leases.get(revision) !== undefined);
    for (const revision of this.ttlStartMs.keys()) {
      if (leases.get(revision) === undefined) this.ttlStartMs.delete(revision);
    }
  }

  /** Removes and returns the revocation requests whose leases are gone. */
  takeCompletedRevocations(leases: LeaseTable): readonly PendingRevocation[] {
    if (this.endingRevisions.size === 0) return [];
    for (const revision of this.endingRevisions)
      if (leases.get(revision) === undefined) this.endingRevisions.delete(revision);
    const isEnded = ({ revision }: PendingRevocation): boolean => leases.get(revision) === undefined;
    const completed = this.pendingRevocations.filter(isEnded);
    if (completed.length > 0)
      this.pendingRevocations = this.pendingRevocations.filter((revocation) => !isEnded(revocation));
    return completed;
  }
}
