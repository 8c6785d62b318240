/**
 * Time in the life of a node: the timers of its groups, what has to be looked at again and again, and signs of life to other nodes.
 *
 * Where every group is quiet, as where nobody asks for anything, it is looked more rarely.
 */
import { type Clock, LatencyCounts, type LatencyFigures, momentOf, type Timer } from '../../../base/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { RaftPeers } from './peers.js';

/** Something to be looked at every few milliseconds: whoever needs less looks at the time first. */
export type Duty = { check(nowMs: number): void };

export type TickerParts = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly peers: RaftPeers;
  readonly duties: readonly Duty[];
};

/** Resolution of elections, heartbeats and leases. */
const tickMs = 10;
/** The same while every group is quiet: only the links to other nodes have to be kept alive then. */
const quietTickMs = 50;
/** How much rarer the links to other nodes are kept alive while every group is quiet. */
const quietKeepalives = 2;

export class Ticker {
  private timer: Timer | undefined;
  private tickedMs = Number.NEGATIVE_INFINITY;
  private dueMs: number | undefined;
  private readonly lateness = new LatencyCounts();

  constructor(private readonly parts: TickerParts) {}

  start(): void {
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
  }

  /** Something happened that the groups' timers do not wait for, even where all are quiet. */
  hasten(): void {
    this.arm(tickMs);
  }

  /** How much later than it was due each tick came: so long something else kept the node busy. */
  get delays(): LatencyFigures {
    return this.lateness.figures;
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
      isQuiet = this.tickGroups(nowMs);
      for (const duty of duties) duty.check(nowMs);
      peers.slowDown(isQuiet ? quietKeepalives : 1);
      if (peers.isKeepaliveDue(nowMs)) groups.schedule();
    });
    if (!groups.hasEnded) this.arm(isQuiet ? quietTickMs : tickMs);
  }

  /** Whether all of them are quiet. */
  private tickGroups(nowMs: number): boolean {
    const { groups } = this.parts;
    const hasJumpedBack = nowMs < this.tickedMs;
    this.tickedMs = nowMs;
    let isQuiet = true;
    for (const group of groups) {
      // Of most groups no more than this is looked at; none of a quiet one is ever due.
      if (group.dueMs > nowMs && !hasJumpedBack) {
        if (group.dueMs < Number.POSITIVE_INFINITY) isQuiet = false;
        continue;
      }
      const { raft } = group;
      if (!raft.isQuiescent) {
        isQuiet = false;
        const wasLeader = raft.isLeader;
        raft.tick(nowMs);
        // Who leads no longer has nothing to say of it, but answers for what it has proposed.
        if (raft.hasReady() || raft.isLeader !== wasLeader) groups.mark(group);
      }
      group.dueMs = raft.nextDeadlineMs;
    }
    return isQuiet;
  }
}
