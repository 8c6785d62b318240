/**
 * Flow control, for nodes and clients alike (docs/internals/resources.md, "Flow control"). There is one law, Little's:
 * a stage has as much in progress as it completes within a target time. More would only wait at a later stage, where
 * it could time out after it has cost work. The excess waits in one queue, which refuses it if it keeps growing.
 */

/** A shorter time would mostly show how the completions are batched. */
const minMeasuredMs = 10;

/** Little's law: the load that takes `targetMs`, if `completed` took `elapsedMs`. */
export const sustainableLoad = (completed: number, elapsedMs: number, targetMs: number): number =>
  Math.ceil((completed * targetMs) / Math.max(minMeasuredMs, elapsedMs));

/** The time, `FlowWindow.completed` and the load in progress when a request began. */
export type FlowSample = {
  readonly startedMs: number;
  readonly completedAtStart: number;
  readonly loadAtStart: number;
};

/** The limit on the load in progress. Its owner counts the load, and reports how long some of the requests took. */
export class FlowWindow {
  size: number;
  /** The load that has completed so far. The owner adds to it. */
  completed = 0;
  private completedAtLastSample = 0;
  private readonly baseline = new LatencyBaseline();

  constructor(
    private readonly minSize: number,
    /** Light load shows little of the capacity, so fast requests do not shrink the window below this size. */
    readonly burstSize: number,
    private readonly maxSize: number,
    /** Whether requests wait for something that a smaller window would not speed up, such as a shard that is down. */
    private readonly isBlocked = (): boolean => false,
  ) {
    this.size = burstSize;
  }

  onSample({ startedMs, completedAtStart, loadAtStart }: FlowSample, nowMs: number, targetMs: number): void {
    const { size, completed } = this;
    const durationMs = nowMs - startedMs;
    const formerSize = this.baseline.record(startedMs, nowMs, completed, targetMs, size === this.minSize);
    const allowedMs = Math.max(targetMs, this.baseline.allowedMs);
    const isFast = durationMs <= allowedMs;
    // A fast request shows that the load around it delays nothing, even if that load waits for something else.
    const load = Math.max(completed - completedAtStart, isFast ? loadAtStart : 0);
    const floor = isFast ? Math.min(size, this.burstSize) : this.isBlocked() ? size : this.minSize;
    const goal = Math.max(floor, sustainableLoad(load, durationMs, allowedMs));
    // Requests end in batches, so single samples are noisy. The window takes a round trip to reach its goal, or to double.
    const progress = completed - this.completedAtLastSample;
    const change = Math.min(progress, (goal - size) * Math.min(1, progress / Math.max(1, load)));
    this.size = Math.min(this.maxSize, Math.max(size + Math.floor(change), formerSize));
    this.completedAtLastSample = completed;
  }

  /** For load that has left the window without completing, and without having used any capacity. */
  grow(load: number): void {
    this.size = Math.min(this.maxSize, this.size + Math.min(load, this.size));
  }
}

/** Mean durations that differ by less than this fraction count as equal. */
const durationTolerance = 0.1;
/** A round with this fraction of the requests would have been faster if they waited for each other. */
const shrunkFraction = 0.8;
/** Requests that take this multiple of the baseline are queueing after all. */
const maxSlowdownFactor = 1.25;
const headroomFactor = 1.5;
/** A queue builds up gradually, so a jump by this factor from one request to the next is first taken for latency. */
const jumpFactor = 2;

/**
 * Tells latency from saturation: fewer requests shorten a queue, but not a slow route. A round ends with the first sampled
 * request that began in it, so it completes about one window.
 */
class LatencyBaseline {
  private baselineMs = 0;
  private readonly round = { startedMs: Number.NEGATIVE_INFINITY, earlierCompleted: 0, samples: 0, totalMs: 0 };
  private wasAtMinimum = false;
  private lastDurationMs = 0;
  /** The largest of the latest rounds that were equally slow. */
  private slowRound: { readonly completed: number; readonly meanMs: number } | undefined;

  /** The duration that the window must allow for, or 0. */
  get allowedMs(): number {
    return headroomFactor * this.baselineMs;
  }

  /** Returns the size from which the window has shrunk in vain, or 0. */
  record(startedMs: number, nowMs: number, totalCompleted: number, targetMs: number, isAtMinimum: boolean): number {
    const round = this.round;
    const slowRound = this.slowRound;
    const durationMs = nowMs - startedMs;
    const hasJumped = durationMs > jumpFactor * this.lastDurationMs;
    this.lastDurationMs = durationMs;
    round.samples++;
    round.totalMs += durationMs;
    if (startedMs < round.startedMs) return 0;
    const meanMs = round.totalMs / round.samples;
    const completed = totalCompleted - round.earlierCompleted;
    round.startedMs = nowMs;
    round.earlierCompleted = totalCompleted;
    round.samples = 0;
    round.totalMs = 0;
    const allowedMs = Math.max(targetMs, this.allowedMs);
    // The smallest window cannot shrink to find out, so it tries to grow.
    const mayBeLatency = hasJumped || (isAtMinimum && this.wasAtMinimum);
    this.wasAtMinimum = isAtMinimum;
    if (mayBeLatency && durationMs > allowedMs) this.baselineMs = durationMs;
    else this.baselineMs = meanMs > maxSlowdownFactor * this.baselineMs ? 0 : Math.min(this.baselineMs, meanMs);
    const isEquallySlow = slowRound !== undefined && Math.abs(meanMs - slowRound.meanMs) < durationTolerance * meanMs;
    if (meanMs <= allowedMs) this.slowRound = undefined;
    else if (!isEquallySlow || completed > slowRound.completed) this.slowRound = { completed, meanMs };
    // A round that drains a queue can have the mean of the one that built it, but its last request is faster.
    else if (completed <= shrunkFraction * slowRound.completed && durationMs >= shrunkFraction * meanMs) {
      this.baselineMs = meanMs;
      return slowRound.completed;
    }
    return 0;
  }
}

// The times of a queue are fractions of a request's timeout.
/** A request finds the queue late if the one before it in line has waited this long. */
const lateFraction = 0.4;
/** A late queue is observed for at least this long. */
const minObservedFraction = 0.1;
/** A queue that has served nothing for this long grows because of an outage, which its requests may outlast. */
const outageFraction = 0.25;
const minOutageMs = 1000;
/** A request that waits this long has too little time left. */
const hopelessFraction = 0.9;
/** Under overload, a request that would wait this long is refused on arrival. */
const overloadWaitFraction = 0.03;
/** Under overload, a request that has waited this long is refused instead of started. */
const shedFraction = 0.6;

/** A queue grows if it has gained this fraction of its length. Less may be one batch of requests. */
const growthFraction = 1 / 8;
/**
 * A queue that fills this many times as fast as it drains is probably still receiving a burst. If its callers may wait
 * longer than assumed, it gets this multiple of the timeout, or just the timeout once it has this length.
 */
const burstArrivalRatio = 8;
const maxBurstWaitFactor = 2;
const maxBurstLength = 65_536;
/** Overload ends this long after the last refusal on arrival. */
const overloadHoldMs = 2000;

/** A request that would have to wait, and what it finds. */
export type QueueArrival = {
  readonly nowMs: number;
  /** The wait of the oldest request that it is in line with. */
  readonly waitMs: number;
  /** The number of all waiting requests. */
  readonly length: number;
  readonly timeoutMs: number;
  /** Whether the timeout is a guess, because the request states none. */
  readonly isAssumed: boolean;
};

/** What has happened to a queue since it became late. A request that fails in the queue is not served. */
type LateQueue = { readonly sinceMs: number; arrived: number; served: number; peakLength: number };

/**
 * Tells a burst from overload. A burst ends, so its queue shrinks, and is worth serving however long it is. A queue that
 * keeps growing would soon serve only callers that have given up. Callers that wait for a response before they send
 * again do not make it grow.
 */
export class OverloadDetector {
  private late: LateQueue | undefined;
  private lastServedMs = Number.NEGATIVE_INFINITY;
  private overloadedUntilMs = Number.NEGATIVE_INFINITY;
  /** Requests with a much longer timeout than the one that showed the overload are not affected by it. */
  private overloadedTimeoutMs = 0;

  static isLate(waitMs: number, timeoutMs: number): boolean {
    return waitMs >= lateFraction * timeoutMs;
  }

  affectsAny(nowMs: number): boolean {
    return nowMs < this.overloadedUntilMs;
  }

  isOverloaded(nowMs: number, timeoutMs: number): boolean {
    return this.affectsAny(nowMs) && timeoutMs <= this.overloadedTimeoutMs;
  }

  refusesArrival(arrival: QueueArrival): boolean {
    const { nowMs, waitMs, timeoutMs } = arrival;
    if (this.isOverloaded(nowMs, timeoutMs)) {
      if (waitMs < overloadWaitFraction * timeoutMs) return false;
    } else if (this.beginsOverload(arrival)) {
      this.overloadedTimeoutMs = 2 * timeoutMs;
      this.late = undefined;
    } else return false;
    this.overloadedUntilMs = nowMs + overloadHoldMs;
    return true;
  }

  private beginsOverload({ nowMs, waitMs, length, timeoutMs, isAssumed }: QueueArrival): boolean {
    const isLate = OverloadDetector.isLate(waitMs, timeoutMs);
    if (nowMs - this.lastServedMs > Math.max(minOutageMs, outageFraction * timeoutMs)) this.late = undefined;
    else if (isLate) this.late ??= { sinceMs: nowMs, arrived: 0, served: 0, peakLength: 0 };
    const { late } = this;
    if (late === undefined) return false;
    late.arrived++;
    late.peakLength = Math.max(late.peakLength, length);
    const { sinceMs, arrived, served, peakLength } = late;
    if (!isLate || served === 0 || nowMs - sinceMs < minObservedFraction * timeoutMs) return false;
    const expectedWaitMs = Math.max(waitMs, (length * (nowMs - sinceMs)) / served);
    const maxBurstWaitMs = peakLength < maxBurstLength ? maxBurstWaitFactor * timeoutMs : timeoutMs;
    const mayBeBurst = isAssumed && arrived >= burstArrivalRatio * served && waitMs < maxBurstWaitMs;
    return (
      arrived - served > growthFraction * peakLength && expectedWaitMs > hopelessFraction * timeoutMs && !mayBeBurst
    );
  }

  /** Whether a request whose turn has come must make way for newer ones. */
  refusesStart(nowMs: number, waitedMs: number, timeoutMs: number): boolean {
    return this.isOverloaded(nowMs, timeoutMs) && waitedMs > shedFraction * timeoutMs;
  }

  onServed(nowMs: number): void {
    this.lastServedMs = nowMs;
    if (this.late !== undefined && ++this.late.served > this.late.arrived) this.late = undefined;
  }
}
