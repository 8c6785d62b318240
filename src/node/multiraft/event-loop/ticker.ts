/**
 * The node's periodic tick. It drives the Raft timers of all groups, periodic checks, and keepalives to other nodes. It
 * slows down while every group is quiescent.
 */
import { type Clock, LatencyCounts, type LatencySnapshot, momentOf, type Timer } from '../../../base/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { RaftPeers } from './peers.js';

/** A check that runs on every tick. A duty that needs to run less often tests `nowMs` first. */
export type TickTask = { check(nowMs: number): void };

export type TickerParts = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly duties: readonly TickTask[];
};

/** The timer resolution of elections, heartbeats and leases. */
const tickMs = 10;
/** The tick interval while every group is quiescent and only keepalives have to be sent. */
const quietTickMs = 50;
/** The factor by which the keepalive interval grows while every group is quiescent. */
const quietKeepalives = 2;

export class Ticker {
  private timer: Timer | undefined;
  private tickedMs = Number.NEGATIVE_INFINITY;
  private dueMs: number | undefined;
  private recent = { ticks: 0, lateMs: 0 };
  private readonly alarms = new Set<{ readonly dueMs: number; readonly action: () => void }>();
  private readonly lateness = new LatencyCounts();

  constructor(private readonly parts: TickerParts) {}

  start(): void {
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
  }

  /** Schedules the next tick at the short interval, because an event may have woken quiescent groups. */
  hasten(): void {
    this.arm(tickMs);
  }

  /** Runs `action` in the first tick after the delay. Unlike a timer, that does not wake the process once more. */
  after(delayMs: number, action: () => void): Timer {
    const alarm = { dueMs: this.parts.clock.nowMs() + delayMs, action };
    this.alarms.add(alarm);
    return { cancel: () => void this.alarms.delete(alarm) };
  }

  /** The event loop lag: how late each tick ran. */
  get delays(): LatencySnapshot {
    return this.lateness.figures;
  }

  /** Returns the mean lag of the ticks since the last call. */
  takeLagMs(): number {
    const { ticks, lateMs } = this.recent;
    this.recent = { ticks: 0, lateMs: 0 };
    return ticks === 0 ? 0 : lateMs / ticks;
  }

  private arm(delayMs: number): void {
    this.timer?.cancel();
    this.dueMs = this.parts.clock.nowMs() + delayMs;
    this.timer = this.parts.clock.after(delayMs, () => this.tick());
  }

  private tick(): void {
    const { clock, groups, peers, duties } = this.parts;
    let isQuiet = true;
    groups.guard(() => {
      const nowMs = clock.nowMs();
      if (this.dueMs !== undefined) this.lateness.note(momentOf(this.dueMs), momentOf(nowMs));
      this.recent.ticks++;
      this.recent.lateMs += Math.max(0, nowMs - (this.dueMs ?? nowMs));
      if (this.alarms.size > 0) this.runAlarms(nowMs);
      isQuiet = this.tickGroups(nowMs);
      for (const duty of duties) duty.check(nowMs);
      peers.slowDown(isQuiet ? quietKeepalives : 1);
      if (peers.isKeepaliveDue(nowMs)) groups.schedule();
    });
    if (!groups.hasEnded) this.arm(isQuiet ? quietTickMs : tickMs);
  }

  private runAlarms(nowMs: number): void {
    const hasJumpedBack = nowMs < this.tickedMs;
    for (const alarm of [...this.alarms]) {
      if ((alarm.dueMs <= nowMs || hasJumpedBack) && this.alarms.delete(alarm)) alarm.action();
    }
  }

  /** Ticks the groups that are due. Returns whether all groups are quiescent. */
  private tickGroups(nowMs: number): boolean {
    const { groups } = this.parts;
    const hasJumpedBack = nowMs < this.tickedMs;
    this.tickedMs = nowMs;
    let isQuiet = true;
    for (const group of groups) {
      // The fast path for most groups. A quiescent group is never due.
      if (group.dueMs > nowMs && !hasJumpedBack) {
        if (group.dueMs < Number.POSITIVE_INFINITY) isQuiet = false;
        continue;
      }
      const { raft } = group;
      if (!raft.isQuiescent) {
        isQuiet = false;
        const wasLeader = raft.isLeader;
        raft.tick(nowMs);
        // A leader that steps down produces no Raft output, but must still answer its pending proposals.
        if (raft.hasReady() || raft.isLeader !== wasLeader) groups.mark(group);
      }
      group.dueMs = raft.nextDeadlineMs;
    }
    return isQuiet;
  }
}
