/**
 * Long work beside the operations of users: it does a little at a time and rests in between, so that whoever waits for an
 * answer waits for one slice of it at most, and so that the processor has time for others.
 */
import { type Clock, pause } from './clock.js';

/** A slice that took less goes on at once. */
const minSliceMs = 1;
/** Rests so many times as long as it worked: a quarter of the time is its own. */
const restTimes = 3;
/** Of work that can wait, while others have something to do. */
const yieldingRestTimes = 9;
/** A slice that waited for the disk is no reason to rest for long. */
const maxRestMs = 20;

/** Of one piece of work, which begins here. Call `rest` after each slice of it. */
export class BackgroundWork {
  private resumedMs: number;
  private lastDemand: number;

  /** `demand`: a count that rises with what others do. While it does, the work rests for longer. */
  constructor(
    private readonly clock: Clock,
    private readonly demand: () => number = () => 0,
  ) {
    this.lastDemand = demand();
    this.resumedMs = clock.nowMs();
  }

  async rest(): Promise<void> {
    const workedMs = this.clock.nowMs() - this.resumedMs;
    if (workedMs < minSliceMs) return;
    const demand = this.demand();
    const times = demand === this.lastDemand ? restTimes : yieldingRestTimes;
    this.lastDemand = demand;
    const restMs = times * Math.min(workedMs, maxRestMs / restTimes);
    await pause(this.clock, restMs);
    this.resumedMs = this.clock.nowMs();
  }
}
