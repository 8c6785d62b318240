/**
 * The remaining TTLs of one shard's leases, as tracked by its leader for one term. Times are on the clock of
 * `LeaseKeeper`, which stops while the node is paused.
 *
 * Invariant: every lease in the table is in `overdue`, has a deadline no later than its expiry, or is among the table's
 * changes. So no grant, renewal or expiry has to iterate over the other leases.
 */
import type { Lease, LeaseTable } from '../../../storage/state-machine/index.js';
import type { PendingOperation } from '../groups/pending.js';
import { LeaseDeadlines } from './lease-deadlines.js';

/**
 * The allowance for clock drift. The lease holder measures the TTL on its own clock, whose rate differs by less than
 * this.
 */
const driftFraction = 0.01;
/** Deadlines of removed leases are dropped once they outnumber the live ones by this many. */
const maxStaleDeadlines = 64;

type WaitingEnd = { readonly pending: PendingOperation; readonly revision: number };

export class LedLeases {
  /** When each lease was last renewed or first seen, by the revision of its grant. */
  private readonly countedFromMs = new Map<number, number>();
  /** The leases that a client has revoked or whose end has been proposed. They can no longer be renewed. */
  private readonly ending = new Set<number>();
  /** Revocation requests, answered once the lease and all its keys are gone. */
  waiting: WaitingEnd[] = [];
  /** The index of the entry in flight, if there is one. */
  proposedAt: number | undefined;
  private readonly deadlines = new LeaseDeadlines();
  /** The leases that were due to end when last checked, in the order in which they were found. */
  private readonly overdue = new Set<number>();
  private followed: LeaseTable | undefined;

  constructor(readonly term: number) {}

  renew({ revision }: Lease, nowMs: number): void {
    this.countedFromMs.set(revision, nowMs);
  }

  leftMs(lease: Lease, nowMs: number): number {
    const fromMs = this.countedFromMs.get(lease.revision) ?? nowMs;
    return Math.max(0, Math.round(fromMs + lease.ttlMs - nowMs));
  }

  isEnding({ revision }: Lease): boolean {
    return this.ending.has(revision);
  }

  end({ revision }: Lease): void {
    this.ending.add(revision);
    this.overdue.add(revision);
  }

  /** Returns up to `count` leases that must end, or that have ended and still have keys. */
  due(leases: LeaseTable, nowMs: number, count: number): readonly Lease[] {
    const changed = leases.takeChanged();
    for (const lease of this.followed === leases ? changed : leases) this.schedule(lease, nowMs);
    this.followed = leases;
    for (let next = this.deadlines.takeDue(nowMs); next !== undefined; next = this.deadlines.takeDue(nowMs)) {
      const lease = leases.get(next);
      if (lease === undefined) this.countedFromMs.delete(next);
      else this.schedule(lease, nowMs);
    }
    const due: Lease[] = [];
    for (const revision of this.overdue) {
      if (due.length === count) break;
      const lease = leases.get(revision);
      // The lease may have been renewed since it became overdue.
      if (lease !== undefined && this.schedule(lease, nowMs)) due.push(lease);
      else this.overdue.delete(revision);
    }
    const maxKept = 2 * leases.size + maxStaleDeadlines;
    if (this.deadlines.size > maxKept || this.countedFromMs.size > maxKept) this.forgetOld(leases);
    return due;
  }

  /** Schedules the lease's next check. Returns true if it must end now. */
  private schedule(lease: Lease, nowMs: number): boolean {
    const { revision } = lease;
    const atMs = lease.isOver || this.ending.has(revision) ? nowMs : this.endOf(lease, nowMs);
    if (atMs <= nowMs) this.overdue.add(revision);
    else this.deadlines.add({ atMs, revision });
    return atMs <= nowMs;
  }

  private endOf({ revision, ttlMs }: Lease, nowMs: number): number {
    let fromMs = this.countedFromMs.get(revision);
    if (fromMs === undefined) {
      fromMs = nowMs;
      this.countedFromMs.set(revision, fromMs);
    }
    return fromMs + ttlMs * (1 + driftFraction);
  }

  private forgetOld(leases: LeaseTable): void {
    this.deadlines.keep((revision) => leases.get(revision) !== undefined);
    for (const revision of this.countedFromMs.keys()) {
      if (leases.get(revision) === undefined) this.countedFromMs.delete(revision);
    }
  }

  /** Removes and returns the revocation requests whose leases are gone. */
  takeEnded(leases: LeaseTable): readonly WaitingEnd[] {
    if (this.ending.size === 0) return [];
    for (const revision of this.ending) if (leases.get(revision) === undefined) this.ending.delete(revision);
    const isEnded = ({ revision }: WaitingEnd): boolean => leases.get(revision) === undefined;
    const ended = this.waiting.filter(isEnded);
    if (ended.length > 0) this.waiting = this.waiting.filter((one) => !isEnded(one));
    return ended;
  }
}
