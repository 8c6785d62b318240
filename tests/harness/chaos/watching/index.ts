export { type Delay, delaysByKind, delaysOf } from './delays.js';
export { type WatchedBucket, Watches, type WatchStatistics } from './watches.js';
