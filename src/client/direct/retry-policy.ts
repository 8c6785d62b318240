/** The retry policy: timeouts, backoff and limits. All times are in milliseconds. */
import { type Random, randomBetween } from '../../base/index.js';

/** Interval at which deadlines, lost attempts and backoffs are checked while any operation is in flight. */
export const sweepIntervalMs = 10;
/**
 * Interval of the deadline check for operations that wait for admission. It is longer because there may be very many.
 */
export const waitingSweepIntervalMs = 50;
/** How long a node is avoided after "no responders", if there is another choice. */
export const downMs = 500;
/** A node with outstanding attempts is probed after this much silence, and again at this interval. */
export const probeAfterMs = 40;
/** A response proves the path to its node for this long. */
export const provenMs = 2000;
/** The maximum of immediate retries in a row, so that nodes that redirect to each other cause a backoff. */
export const maxHops = 3;

/** Leaderless buckets: the number of attempts after which the attempt timeout doubles. */
export const nodesPerPatience = 4;

/**
 * A write is not resent later than this after its first attempt. A shard deduplicates for an hour and would execute an
 * older write again. It is measured by the wall clock, which keeps running while the machine is suspended.
 */
export const maxResendSpanMs = 30 * 60_000;

const firstBackOffMs = 10;
const maxBackOffMs = 100;
const firstAttemptMs = 400;
const maxAttemptMs = 3200;

/** Exponential backoff with jitter, so that clients refused together do not retry together. `nth` counts from 0. */
export function backOffMs(random: Random, nth: number): number {
  const most = Math.min(maxBackOffMs, firstBackOffMs * 2 ** Math.min(nth + 1, 10));
  return randomBetween(random, Math.ceil(most / 2), most);
}

/** The timeout of an attempt after `silences` earlier attempts have timed out. */
export const attemptTimeoutMs = (silences: number): number =>
  Math.min(maxAttemptMs, firstAttemptMs * 2 ** Math.min(silences, 10));
