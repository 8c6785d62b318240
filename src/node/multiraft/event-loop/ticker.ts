/**
 * The node's periodic tick. It drives the Raft timers of all groups, periodic checks, and keepalives to other nodes. It
 * slows down while every group is quiescent.
 */
import {
  type Clock,
  compactTimestampOf,
  FixedLatencyHistogram,
  type LatencySnapshot,
  type Timer,
} from '../../../base/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { RaftPeers } from './peers.js';

/** A check that runs on every tick. A duty that needs to run less often tests `nowMs` first. */
export type TickTask = { onTick(nowMs: number, nextTickInMs: number): void };

export type TickerDeps = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly tasks: readonly TickTask[];
};

/** The timer resolution of elections, heartbeats and leases. */
const tickIntervalMs = 10;
/** The tick interval while every group is quiescent and only keepalives have to be sent. */
const quietTickIntervalMs = 50;

export class Ticker {
  private timer: Timer | undefined;
  private lastTickMs = Number.NEGATIVE_INFINITY;
  private dueMs: number | undefined;
  private recentLag = { ticks: 0, lateMs: 0 };
  private readonly alarms = new Set<{ readonly dueMs: number; readonly action: () => void }>();
  private readonly lagHistogram = new FixedLatencyHistogram();

  constructor(private readonly deps: TickerDeps) {}

  start(): void {
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
  }

  /** Schedules the next tick at the short interval, because an event may have woken quiescent groups. */
  tickSoon(): void {
    this.scheduleTick(tickIntervalMs);
  }

  /** Runs `action` in the first tick after the delay. Unlike a timer, that does not wake the process once more. */
  after(delayMs: number, action: () => void): Timer {
    const alarm = { dueMs: this.deps.clock.nowMs() + delayMs, action };
    this.alarms.add(alarm);
    return { cancel: () => void this.alarms.delete(alarm) };
  }

  /** The event loop lag: how late each tick ran. */
  get lagStats(): LatencySnapshot {
    return this.lagHistogram.stats;
  }

  /** Returns the mean lag of the ticks since the last call. */
  takeLagMs(): number {
    const { ticks, lateMs } = this.recentLag;
    this.recentLag = { ticks: 0, lateMs: 0 };
    return ticks === 0 ? 0 : lateMs / ticks;
  }

  private scheduleTick(delayMs: number): void {
    this.timer?.cancel();
    this.dueMs = this.deps.clock.nowMs() + delayMs;
    this.timer = this.deps.clock.after(delayMs, () => this.tick());
  }

  private tick(): void {
    const { clock, groups, peers, tasks } = this.deps;
    let isQuiet = true;
    groups.runGuarded(() => {
      const nowMs = clock.nowMs();
      if (this.dueMs !== undefined) this.lagHistogram.record(compactTimestampOf(this.dueMs), compactTimestampOf(nowMs));
      this.recentLag.ticks++;
      this.recentLag.lateMs += Math.max(0, nowMs - (this.dueMs ?? nowMs));
      if (this.alarms.size > 0) this.runAlarms(nowMs);
      isQuiet = this.tickGroups(nowMs);
      for (const task of tasks) task.onTick(nowMs, isQuiet ? quietTickIntervalMs : tickIntervalMs);
      if (peers.hasDueKeepalive) groups.scheduleTurn();
    });
    if (!groups.hasNodeEnded) this.scheduleTick(isQuiet ? quietTickIntervalMs : tickIntervalMs);
  }

  private runAlarms(nowMs: number): void {
    const hasJumpedBack = nowMs < this.lastTickMs;
    for (const alarm of [...this.alarms]) {
      if ((alarm.dueMs <= nowMs || hasJumpedBack) && this.alarms.delete(alarm)) alarm.action();
    }
  }

  /** Ticks the groups that are due. Returns whether all groups are quiescent. */
  private tickGroups(nowMs: number): boolean {
    const { groups } = this.deps;
    const hasJumpedBack = nowMs < this.lastTickMs;
    this.lastTickMs = nowMs;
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
        if (raft.hasReady() || raft.isLeader !== wasLeader) groups.markForTurn(group);
      }
      group.dueMs = raft.nextDeadlineMs;
    }
    return isQuiet;
  }
}
