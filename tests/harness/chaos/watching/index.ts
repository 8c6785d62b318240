export { delaysByKind, delaysOf } from './delays.js';
export { type WatchedBucket, type WatchStatistics, WatchWorkload } from './workload.js';
