/**
 * Decides when the next operation starts: after a response (closed loop), or on a schedule (open loop).
 *
 * A closed loop sends less to a stalled cluster, so its percentiles hide the stall: the operations that independent
 * clients would have sent meanwhile never happen ("coordinated omission"). An open loop measures each operation from
 * the time it was due, so a stall counts against every operation that was due during it.
 */
import { Schedule } from './schedule.js';

/** The intensity of a load: a fixed concurrency, or a fixed rate per second. */
export type LoadIntensity =
  | { readonly type: 'closed'; readonly concurrency: number }
  | { readonly type: 'open'; readonly rate: number; readonly maxInFlight: number };

/** The minimum timer interval. Operations that fall due within it are sent together. */
const tickMs = 1;
/** The backoff after a failure, so that immediate errors do not cause a busy loop. */
const failureBackoffMs = 5;

export type LoadPacer = {
  /**
   * Returns the due time of the operation that may start now, with `inFlight` others in flight, or undefined if none may.
   */
  next(nowMs: number, inFlight: number): number | undefined;
  /** Returns the number of operations that are due but have not started. */
  overdueCount(nowMs: number): number;
  /** Returns the time until `next` must be called again even without a response, or undefined if it need not be. */
  sleepMs(nowMs: number): number | undefined;
  /** How long the slot of a failed operation stays empty. */
  readonly failureBackoffMs: number;
};

/** A closed loop: keeps `concurrency` operations in flight until the end. */
export class ClosedLoopPacer implements LoadPacer {
  readonly failureBackoffMs = failureBackoffMs;

  constructor(
    private readonly concurrency: number,
    private readonly endMs: number,
  ) {}

  next(nowMs: number, inFlight: number): number | undefined {
    return inFlight < this.concurrency && nowMs < this.endMs ? nowMs : undefined;
  }

  overdueCount(): number {
    return 0;
  }

  sleepMs(): undefined {
    return undefined;
  }
}

/** An open loop: starts operations in the order of the schedule, with at most `maxInFlight` in flight. */
export class OpenLoopPacer implements LoadPacer {
  readonly failureBackoffMs = 0;
  private startedCount = 0;

  constructor(
    private readonly schedule: Schedule,
    private readonly maxInFlight: number,
  ) {}

  next(nowMs: number, inFlight: number): number | undefined {
    if (inFlight >= this.maxInFlight || this.overdueCount(nowMs) === 0) return undefined;
    return this.schedule.dueMs(this.startedCount++);
  }

  overdueCount(nowMs: number): number {
    return this.schedule.countDueBy(nowMs) - this.startedCount;
  }

  sleepMs(nowMs: number): number | undefined {
    const nextOperationIndex = this.schedule.countDueBy(nowMs);
    return nextOperationIndex < this.schedule.operationCount
      ? Math.max(tickMs, this.schedule.dueMs(nextOperationIndex) - nowMs)
      : undefined;
  }
}

export const createPacer = (intensity: LoadIntensity, startMs: number, endMs: number): LoadPacer =>
  intensity.type === 'open'
    ? new OpenLoopPacer(new Schedule(startMs, endMs, intensity.rate), intensity.maxInFlight)
    : new ClosedLoopPacer(intensity.concurrency, endMs);
