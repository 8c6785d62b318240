/**
 * Throttles long background work. The work runs in short slices with pauses between them, so a user operation waits for
 * one slice at most and the processor stays available.
 */
import { type Clock, pause } from './clock.js';

/** There is no pause until the work has run for this long. */
const minSliceMs = 1;
/** The pause as a multiple of the time worked, which gives the work a quarter of the time. */
const pauseFactor = 3;
/** The multiple that applies while there is foreground demand. */
const yieldingPauseFactor = 9;
/** Caps the normal pause, since a long slice has probably waited for the disk rather than used the processor. */
const maxPauseMs = 20;

/** Paces one background job, which starts at construction. Call `rest` after each slice of work. */
export class BackgroundWork {
  private resumedMs: number;
  private lastDemand: number;

  /** `demand` returns a counter of foreground operations. The pauses are longer while it rises. */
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
    const times = demand === this.lastDemand ? pauseFactor : yieldingPauseFactor;
    this.lastDemand = demand;
    const restMs = times * Math.min(workedMs, maxPauseMs / pauseFactor);
    await pause(this.clock, restMs);
    this.resumedMs = this.clock.nowMs();
  }
}
