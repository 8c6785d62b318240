/**
 * Paces bulk work that an operator waits for, such as a snapshot transfer or a backup. Unlike `BackgroundWork`, it runs
 * at full speed on an idle node, and pauses only as much as the foreground needs.
 *
 * Invariants:
 * 1. The event loop gets a turn after every slice, so a foreground operation waits for one slice at most.
 * 2. Every foreground operation buys a pause, but the work always keeps a tenth of the time.
 */
import { type Clock, pause } from './clock.js';

/** The work keeps the event loop for this long before it yields. */
const sliceMs = 1;
/** About as long as a write takes, so that an operation that meets the work finishes without meeting it again. */
const pauseMsPerOperation = 4;
/** The longest pause as a multiple of the time worked. */
const maxPauseFactor = 9;
/** A long slice has probably waited for the disk or the network, and has not used the processor. */
const maxPauseMs = 60;

/** Returns a counter of foreground operations, which never falls. */
export type Demand = () => number;

/** What long-running work calls between its slices. */
export type Pacer = { rest(): Promise<void> };

/** Paces one job, which starts at construction. Call `rest` after every few hundred microseconds of work. */
export class ForegroundPacer implements Pacer {
  private resumedMs: number;
  private lastDemand: number;

  constructor(
    private readonly clock: Clock,
    private readonly demand: Demand,
  ) {
    this.lastDemand = demand();
    this.resumedMs = clock.nowMs();
  }

  async rest(): Promise<void> {
    const { clock } = this;
    const workedMs = clock.nowMs() - this.resumedMs;
    if (workedMs < sliceMs) return;
    // Operations that arrive during a pause count towards the next one, so the pauses grow under a steady load.
    const demand = this.demand();
    const neededMs = (demand - this.lastDemand) * pauseMsPerOperation;
    this.lastDemand = demand;
    if (neededMs > 0) await pause(clock, Math.min(neededMs, maxPauseFactor * workedMs, maxPauseMs));
    else await new Promise<void>((resolve) => clock.defer(resolve));
    this.resumedMs = clock.nowMs();
  }
}
