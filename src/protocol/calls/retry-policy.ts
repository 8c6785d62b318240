/** The retry policy: timeouts, backoff and limits. All times are in milliseconds. */
import { Backoff } from '../../base/index.js';

/** Interval at which deadlines, lost attempts and backoffs are checked while any operation is in flight. */
export const sweepIntervalMs = 10;
/**
 * Interval of the deadline check for operations that wait for admission. It is longer because there may be very many.
 */
export const waitingSweepIntervalMs = 50;
/** How long a node is avoided after "no responders", if there is another choice. */
export const avoidDownNodeMs = 500;
/** A node with outstanding attempts is probed after this much silence, and again at this interval. */
export const probeAfterSilenceMs = 40;
/** A node counts as reachable for this long after a response from it. */
export const reachableForMs = 2000;
/** The maximum of immediate retries in a row, so that nodes that redirect to each other cause a backoff. */
export const maxImmediateRetries = 3;

/** Leaderless buckets: the number of attempts after which the attempt timeout doubles. */
export const attemptsPerBackoffStep = 4;

/**
 * A write is not resent later than this after its first attempt. A shard deduplicates for an hour and would execute an
 * older write again. It is measured by the wall clock, which keeps running while the machine is suspended.
 */
export const maxResendSpanMs = 30 * 60_000;

/** The pause after a refused attempt. */
export const refusalBackoff: Backoff = new Backoff(20, 100);
/** The pause after a transaction has lost to another one. */
export const contentionBackoff: Backoff = new Backoff(4, 200);
/** The timeout of an attempt, by the number of earlier attempts that have timed out. */
export const attemptTimeoutBackoff: Backoff = new Backoff(400, 3200);

/** An attempt is not lost before this multiple of its node's mean response time. */
const responseTimeMultiple = 2;
const maxSlowNodeTimeoutMs = 3200;
/** Even when it is doubled, the timeout leaves half of the operation's time for another attempt. */
const maxTimeoutFraction = 1 / 4;

/**
 * `attemptTimeoutBackoff`, extended for a slow node, because a resent write goes through the log again and slows an overloaded
 * node further. `meanResponseMs` is the node's mean response time, and `timeoutMs` the operation's timeout.
 */
export const attemptTimeoutMsFor = (timedOutAttempts: number, meanResponseMs: number, timeoutMs: number): number =>
  Math.max(
    attemptTimeoutBackoff.delayMs(timedOutAttempts),
    Math.min(responseTimeMultiple * meanResponseMs, maxTimeoutFraction * timeoutMs, maxSlowNodeTimeoutMs),
  );

export const defaultTimeoutMs = 5000;
