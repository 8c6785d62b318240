/**
 * Decides when the next operation starts: after a response (closed loop), or on a schedule (open loop).
 *
 * A closed loop sends less to a stalled cluster, so its percentiles hide the stall: the operations that independent
 * clients would have sent meanwhile never happen ("coordinated omission"). An open loop measures each operation from
 * the time it was due, so a stall counts against every operation that was due during it.
 */
import { Schedule } from './schedule.js';

/** The intensity of a load: a fixed concurrency, or a fixed rate per second. */
export type Pressure =
  | { readonly type: 'closed'; readonly concurrency: number }
  | { readonly type: 'open'; readonly rate: number; readonly maxInFlight: number };

/** The minimum timer interval. Operations that fall due within it are sent together. */
const tickMs = 1;
/** The backoff after a failure, so that immediate errors do not cause a busy loop. */
const restAfterFailureMs = 5;

export type Pace = {
  /**
   * Returns the due time of the operation that may start now, with `busy` others in flight, or undefined if none may.
   */
  next(nowMs: number, busy: number): number | undefined;
  /** Returns the number of operations that are due but have not started. */
  waiting(nowMs: number): number;
  /** Returns the time until `next` must be called again even without a response, or undefined if it need not be. */
  sleepMs(nowMs: number): number | undefined;
  /** How long the slot of a failed operation stays empty. */
  readonly restAfterFailureMs: number;
};

/** A closed loop: keeps `concurrency` operations in flight until the end. */
export class ClosedPace implements Pace {
  readonly restAfterFailureMs = restAfterFailureMs;

  constructor(
    private readonly concurrency: number,
    private readonly endMs: number,
  ) {}

  next(nowMs: number, busy: number): number | undefined {
    return busy < this.concurrency && nowMs < this.endMs ? nowMs : undefined;
  }

  waiting(): number {
    return 0;
  }

  sleepMs(): undefined {
    return undefined;
  }
}

/** An open loop: starts operations in the order of the schedule, with at most `maxInFlight` in flight. */
export class OpenPace implements Pace {
  readonly restAfterFailureMs = 0;
  private begun = 0;

  constructor(
    private readonly schedule: Schedule,
    private readonly maxInFlight: number,
  ) {}

  next(nowMs: number, busy: number): number | undefined {
    if (busy >= this.maxInFlight || this.waiting(nowMs) === 0) return undefined;
    return this.schedule.dueMs(this.begun++);
  }

  waiting(nowMs: number): number {
    return this.schedule.dueBy(nowMs) - this.begun;
  }

  sleepMs(nowMs: number): number | undefined {
    const nextDue = this.schedule.dueBy(nowMs);
    return nextDue < this.schedule.total ? Math.max(tickMs, this.schedule.dueMs(nextDue) - nowMs) : undefined;
  }
}

export const paceOf = (pressure: Pressure, startMs: number, endMs: number): Pace =>
  pressure.type === 'open'
    ? new OpenPace(new Schedule(startMs, endMs, pressure.rate), pressure.maxInFlight)
    : new ClosedPace(pressure.concurrency, endMs);
