/** Assertions, errors and identifiers; interfaces for the clock and for randomness. */
export * from './assert.js';
export * from './byte-cursor.js';
export * from './bytes.js';
export * from './clock.js';
export { findDuplicateField } from './duplicate-field.js';
export * from './durations.js';
export * from './engine-types.js';
export * from './errors.js';
export * from './exact-json.js';
export * from './feature-level.js';
export * from './files/file-errors.js';
export * from './files/git-ignore.js';
export * from './files/package-root.js';
export * from './files/sync-directory.js';
export * from './files/text-file.js';
export * from './http-proxy.js';
export * from './id-ranges.js';
export * from './ids.js';
export * from './json-bytes.js';
export * from './latency-histogram.js';
export * from './lists.js';
export * from './logger.js';
export * from './majority.js';
export { closestName, unknownNameMessage } from './name-suggestions.js';
export * from './nats/nats-address.js';
export * from './nats/server-config.js';
export * from './node-version.js';
export * from './options.js';
export * from './ordered-keys.js';
export * from './pacing/background-pacer.js';
export { Backoff } from './pacing/backoff.js';
export * from './pacing/concurrency.js';
export * from './pacing/core-gate.js';
export * from './pacing/debt-throttle.js';
export {
  type FlowSample,
  FlowWindow,
  OverloadDetector,
  sustainableLoad,
} from './pacing/flow-control.js';
export { pollUntil } from './pacing/poll.js';
export { QueueDelayEstimator } from './pacing/queue-delay.js';
export { retryUntilAvailable } from './pacing/retry.js';
export { RetryPacer } from './pacing/retry-pacer.js';
export { TokenBucket } from './pacing/token-bucket.js';
export * from './pacing/work-queue.js';
export * from './random.js';
export { nextTick, queueMicrotask, setTimeout } from './real-timers.js';
export * from './remote-clock.js';
export * from './runtime.js';
export * from './shared-classes.js';
export * from './warnings.js';
