export { delaysByKind, delaysOf, type WatchDelay } from './delays.js';
export { type WatchedBucket, type WatchStatistics, WatchWorkload } from './workload.js';
