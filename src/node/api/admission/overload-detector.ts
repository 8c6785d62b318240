/**
 * Tells a burst from overload, after CoDel (RFC 8289): a queue that drains is useful however long it is, and a standing
 * queue only adds delay. A queue also counts as overloaded if it hardly moves, as when its shards are down.
 */

/** A wait up to this long is never a sign of overload. It is also the length of an interval. */
export const targetWaitMs = 1000;
/** The number of intervals for which a queue may stand. */
const maxStandingIntervals = 5;
/** A slow client takes long to send a burst, so a backlog may stand longer until this many requests have joined it. */
const maxBurstRequests = 65_536;
const maxStandingIntervalsOfBurst = 20;
/** A queue is stalled if less weight than this is completed in each of several successive intervals. */
const minCompletedWeight = 16;
/** These end before the default timeout does, whose failures would look like progress. */
const maxStalledIntervals = 4;
const maxRefusedPerStarted = 1 / 4;

const newIntervalCounts = () => ({ arrived: 0, started: 0, completedWeight: 0, refused: 0, maxExpiredTimeoutMs: 0 });

export class OverloadDetector {
  /** The events of the current interval, which the queue counts here. */
  intervalCounts = newIntervalCounts();
  isOverloaded = false;
  /** How many requests leave the queue within the target wait. */
  drainRate = 0;
  /** Whether the queue was refilled in the last interval, and that was not the burst which began the backlog. */
  hasLastingArrivals = false;
  /** The longest timeout that has expired in the last interval, if many requests failed in it. Otherwise 0. */
  outgrownTimeoutMs = 0;
  private wasRefilled = false;
  private backlogArrivals = 0;
  private standingIntervals = 0;
  private stalledIntervals = 0;

  /** `longestWaitMs` is the age of the oldest waiting request, or 0. */
  endInterval(longestWaitMs: number): void {
    const { arrived, started, completedWeight, refused, maxExpiredTimeoutMs } = this.intervalCounts;
    this.intervalCounts = newIntervalCounts();
    this.drainRate = started;
    this.outgrownTimeoutMs = refused > maxRefusedPerStarted * started ? maxExpiredTimeoutMs : 0;
    // Clients that send a request for each response keep the length constant, so growth would be too strict a test.
    const isRefilled = arrived > 0.75 * started;
    this.hasLastingArrivals = isRefilled && this.wasRefilled;
    this.wasRefilled ||= isRefilled;
    if (longestWaitMs < targetWaitMs) {
      this.backlogArrivals = 0;
      this.standingIntervals = 0;
      this.stalledIntervals = 0;
      this.isOverloaded &&= refused > 0;
      return;
    }
    this.backlogArrivals += arrived;
    if (isRefilled) this.standingIntervals++;
    this.stalledIntervals = completedWeight < minCompletedWeight ? this.stalledIntervals + 1 : 0;
    const maxStanding = this.backlogArrivals > maxBurstRequests ? maxStandingIntervals : maxStandingIntervalsOfBurst;
    this.isOverloaded ||= this.standingIntervals >= maxStanding || this.stalledIntervals >= maxStalledIntervals;
  }
}
