/**
 * How long the leases of one shard have left, as its leader of one term counts them. Times are of the keeper's clock, which stands still
 * while the node sleeps.
 *
 * Invariant: every lease of the table is in `overdue`, has a deadline that is not later than its end, or is among the table's changes. So no
 * grant, renewal or end walks the other leases.
 */
import type { Lease, LeaseTable } from '../../../storage/state-machine/index.js';
import type { PendingOperation } from '../groups/pending.js';
import { LeaseDeadlines } from './lease-deadlines.js';

/** Clocks of two machines run at rates that differ by less. Whoever holds a lease counts by another one than ours. */
const driftPart = 0.01;
/** Deadlines of removed leases are dropped once they outnumber the others by so many. */
const maxStaleDeadlines = 64;

type WaitingEnd = { readonly pending: PendingOperation; readonly revision: number };

export class LedLeases {
  /** By the revisions of their grants: when each was last renewed, or first seen. */
  private readonly countedFromMs = new Map<number, number>();
  /** A client asked for their end, or it is proposed: they are not renewed any more. */
  private readonly ending = new Set<number>();
  /** Answered once nothing is left of the lease. */
  waiting: WaitingEnd[] = [];
  /** What an entry that is under way was to change. */
  proposedAt: number | undefined;
  private readonly deadlines = new LeaseDeadlines();
  /** Leases that had to end when they were last checked, in that order. */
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

  /** At most `count` of the leases that have to end, or are over and still hold keys. */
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
      // It may have been renewed since.
      if (lease !== undefined && this.schedule(lease, nowMs)) due.push(lease);
      else this.overdue.delete(revision);
    }
    const maxKept = 2 * leases.size + maxStaleDeadlines;
    if (this.deadlines.size > maxKept || this.countedFromMs.size > maxKept) this.forgetOld(leases);
    return due;
  }

  /** True: the lease has to end now. */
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
    return fromMs + ttlMs * (1 + driftPart);
  }

  private forgetOld(leases: LeaseTable): void {
    this.deadlines.keep((revision) => leases.get(revision) !== undefined);
    for (const revision of this.countedFromMs.keys()) {
      if (leases.get(revision) === undefined) this.countedFromMs.delete(revision);
    }
  }

  /** Whose end was asked for and has come. */
  takeEnded(leases: LeaseTable): readonly WaitingEnd[] {
    if (this.ending.size === 0) return [];
    for (const revision of this.ending) if (leases.get(revision) === undefined) this.ending.delete(revision);
    const isEnded = ({ revision }: WaitingEnd): boolean => leases.get(revision) === undefined;
    const ended = this.waiting.filter(isEnded);
    if (ended.length > 0) this.waiting = this.waiting.filter((one) => !isEnded(one));
    return ended;
  }
}
